/** Deliberate bugs of the Raft core and of its host's promises. See table.ts. */
import type { RaftProfile } from '../raft/settings.ts';
import type { Edit, Mutant } from './table.ts';

const election = 'server/dist/src/core/raft/election.js';
const log = 'server/dist/src/core/raft/log.js';
const membership = 'server/dist/src/core/raft/membership.js';
const progress = 'server/dist/src/core/raft/follower-progress.js';
const node = 'server/dist/src/core/raft/raft-node.js';
const replication = 'server/dist/src/core/raft/replication.js';
const state = 'server/dist/src/core/raft/state.js';
const step = 'server/dist/src/core/raft/step.js';
const host = 'server/dist/sim/raft/replica.js';

function several(name: string, edits: readonly Edit[], profile?: RaftProfile): Mutant {
  return { world: 'raft', name, edits, ...(profile === undefined ? {} : { profile }) };
}

function one(
  name: string,
  file: string,
  find: string,
  replace: string,
  profile?: RaftProfile,
): Mutant {
  return several(name, [{ file, find, replace }], profile);
}

const elections: readonly Mutant[] = [
  one(
    'a replica votes twice in a term',
    election,
    '(raft.vote === noReplica && raft.lead === noReplica)',
    'raft.role === Role.follower',
  ),
  one(
    'a vote is sent before it is durable',
    state,
    'kind === MessageKind.voteAnswer ||',
    '(kind === MessageKind.voteAnswer && message.to === this.id) ||',
  ),
  one(
    'a candidate leads before its own vote is durable',
    election,
    'raft.self()?.ballot === Ballot.granted',
    'true',
    'crashes',
  ),
  one(
    'a duplicate vote counts',
    progress,
    'const member = this.find(id);\n        if (member === undefined || member.ballot !== Ballot.none)',
    'const voter = this.find(id);\n        const member = voter?.ballot === Ballot.none ? voter : this.#incoming.find(({ ballot }) => ballot === Ballot.none);\n        if (member === undefined)',
  ),
  one(
    'replicas campaign without a pre-vote',
    election,
    'if (raft.options.preVote && !isTransfer)',
    'if (false)',
  ),
  one(
    'a leader of an earlier term gets no answer',
    step,
    'raft.send(new Message(MessageKind.appendAnswer, raft.id, from, raft.term));',
    '',
  ),
  one(
    'a vote requested before a restart counts',
    election,
    'if (message.context !== raft.life)\n        return;',
    '',
    'crashes',
  ),
  one(
    'a late answer to an earlier pre-vote counts',
    step,
    'if (message.reject || message.term > raft.term)',
    'if (true)',
  ),
  one(
    'a replica votes for a candidate with a shorter log',
    log,
    '(lastTerm === term && lastIndex >= this.lastIndex)',
    'lastTerm === term',
  ),
  one(
    'a replica campaigns with an unapplied configuration',
    election,
    "if (raft.unappliedChange(raft.log.committed) !== undefined)\n        return 'change-unapplied';",
    '',
    'membership',
  ),
  one(
    'a replica that lost its leader forgets its vote',
    node,
    'this.lead = noReplica;',
    'this.lead = noReplica;\n        this.vote = noReplica;',
    'crashes',
  ),
  one(
    'a replica votes although it still hears from its leader',
    election,
    'raft.options.checkQuorum &&',
    'false &&',
  ),
  one(
    'an election in a joint configuration needs only one half',
    progress,
    'return jointVote(voteOf(this.#incoming), voteOf(this.#outgoing));',
    'return voteOf(this.#incoming);',
    'membership',
  ),
];

const entries: readonly Mutant[] = [
  one(
    'an entry of an earlier term is committed by counting replicas',
    replication,
    'if (index <= log.committed || log.term(index) !== raft.term)',
    'if (index <= log.committed)',
    'crashes',
  ),
  one(
    'a follower does not compare the previous term',
    log,
    'if (this.term(previous) !== previousTerm)',
    'if (previous > this.lastIndex)',
  ),
  one(
    'entries are acknowledged before their fsync',
    state,
    'if (kind === MessageKind.appendAnswer ||',
    'if ((kind === MessageKind.appendAnswer && (message.to === this.id || message.reject)) ||',
  ),
  one(
    'empty appends are acknowledged before the fsync of earlier entries',
    replication,
    'answer.index = last;\n        raft.send(answer);',
    'answer.index = last;\n        if (message.entries.length === 0)\n            raft.messages.push(answer);\n        else\n            raft.send(answer);',
  ),
  one(
    'a leader counts its own entries before its fsync',
    node,
    'this.log.push(new Entry(this.term, index, EntryKind.normal, payload));',
    'this.log.push(new Entry(this.term, index, EntryKind.normal, payload));\n        this.self()?.maybeUpdate(index);',
  ),
  one(
    'the completion of an old write marks newer entries as durable',
    log,
    'if (cuts === this.#cuts)\n            this.durable = Math.max(this.durable, lastIndex);',
    'this.durable = this.#written;',
  ),
  one(
    'the completion of a write counts for entries that have replaced its own',
    log,
    'if (cuts === this.#cuts)\n            this.durable = Math.max(this.durable, lastIndex);',
    'this.durable = Math.max(this.durable, Math.min(lastIndex, this.#written));',
    'crashes',
  ),
  one(
    'a replica applies entries that are not durable on its own disk',
    log,
    'Math.min(this.committed, this.durable)',
    'this.committed',
  ),
  one(
    "a heartbeat sends a commit index beyond the follower's match",
    replication,
    'message.commit = Math.min(member.match, log.committed);',
    'message.commit = log.committed;',
  ),
  one(
    'an old append removes newer entries',
    log,
    'if (this.term(index) === term)\n                continue;',
    '',
  ),
  one(
    'the next index falls to the matched one',
    progress,
    'this.next = Math.max(this.next, index + 1);',
    '',
  ),
  one(
    'a compacted previous index counts as a conflict',
    replication,
    'if (message.index < log.committed) {',
    'if (false) {',
    'snapshots',
  ),
  one(
    'a leader waits for a lost append',
    replication,
    'from.active = true;\n    from.paused = false;',
    'from.active = true;',
  ),
  one(
    'a leader accepts proposals during a transfer',
    membership,
    'return raft.transferTarget === noReplica ? undefined : transferring;',
    'return undefined;',
  ),
];

const snapshots: readonly Mutant[] = [
  one(
    'a snapshot older than the applied state is installed',
    membership,
    'if (snapshot.index <= log.committed)\n        return false;',
    '',
    'snapshots',
  ),
  one(
    'a snapshot does not replace the entries of the log',
    log,
    'this.#entries = [];\n        this.#cuts += 1;',
    'this.#cuts += 1;',
    'snapshots',
  ),
  one(
    'the configuration of a snapshot is ignored',
    membership,
    'useConfiguration(raft, snapshot.configuration, snapshot.index);',
    '',
    'snapshots',
  ),
  one(
    'the log is compacted beyond the applied index',
    host,
    'const index = this.appliedIndex;\n        if (this.#cutting',
    'const index = Math.max(this.appliedIndex, Math.min(this.durablyCommitted, this.storage.lastIndex()));\n        if (this.#cutting',
    'snapshots',
  ),
];

const changes: readonly Mutant[] = [
  one(
    'a change is logged before the previous one is applied',
    membership,
    'if (raft.pendingChangeIndex > raft.log.applied)',
    'if (false)',
  ),
  one(
    'a new leader ignores changes in its log',
    election,
    'raft.pendingChangeIndex = raft.log.lastIndex;',
    'raft.pendingChangeIndex = 0;',
    'membership',
  ),
  one(
    'a configuration takes effect before it is applied',
    membership,
    'noteLeaving(raft, entry);',
    "noteLeaving(raft, entry);\n    const early = applyChange(raft.tracker.configuration, decodeChange(payload));\n        if (early.kind === 'changed')\n            raft.tracker.use(early.configuration, raft.log.lastIndex);",
    'membership',
  ),
  several(
    'a simple change replaces two voters',
    [
      {
        file: 'server/dist/src/core/raft/configuration-change.js',
        find: "if (movedVoters(from.voters, draft.voters) > 1)\n        return rejected('more than one voter');",
        replace: '',
      },
      {
        file: 'server/dist/src/core/raft/configuration-change.js',
        find: 'return transition !== Transition.auto || steps.length > 1;',
        replace: 'return transition !== Transition.auto;',
      },
    ],
    'membership',
  ),
  one(
    'a joint configuration commits with only one half',
    progress,
    'return this.#outgoing.length === 0',
    'return true',
    'membership',
  ),
  several('learners count as voters', [
    {
      file: progress,
      find: 'this.#incoming = members.filter(({ id }) => configuration.voters.includes(id));',
      replace:
        'this.#incoming = members.filter(({ id, learner }) => learner || configuration.voters.includes(id));',
    },
    {
      file: progress,
      find: "assert(this.#incoming.length === configuration.voters.length, 'each voter must have a progress');",
      replace: '',
    },
  ]),
  several(
    // The first safeguard: a leader that is about to leave logs nothing.
    'a leader counts itself after its removal',
    [
      {
        file: membership,
        find: 'self.learner || raft.leavesAtIndex > raft.log.applied',
        replace: 'self.learner',
      },
      {
        file: replication,
        find: 'const index = raft.tracker.committedIndex();',
        replace:
          'const matches = raft.tracker.members.filter(({ learner }) => !learner).map(({ match }) => match);\n    const needed = Math.floor(matches.length / 2) + 1;\n    const isMember = raft.self() !== undefined || matches.length === 0;\n    matches.push(log.durable);\n    matches.sort((left, right) => right - left);\n    const index = isMember ? raft.tracker.committedIndex() : matches[needed - 1];',
      },
    ],
    'membership',
  ),
  one(
    'a removed leader accepts proposals',
    membership,
    'if (self === undefined || self.learner || raft.leavesAtIndex > raft.log.applied)',
    'if (false)',
    'membership',
  ),
  one(
    'a commit index in a vote request counts for any entry',
    election,
    'if (log.term(commit) !== commitTerm)',
    'if (commit > log.lastIndex)',
    'crashes',
  ),
  one(
    'the commit index in a rejected vote is ignored',
    step,
    'if (message.commitTerm > 0)',
    'if (false)',
    'membership',
  ),
  one(
    'a replica id is reused',
    'server/dist/sim/raft/group.js',
    'const replica = new RaftReplica(this.#nextId, start, this.#around);\n        this.#nextId += 1;',
    'const old = [...this.removedAt.keys()].find((id) => this.find(id) === undefined);\n        if (old !== undefined)\n            this.removedAt.delete(old);\n        const replica = new RaftReplica(old ?? this.#nextId, start, this.#around);\n        if (old === undefined)\n            this.#nextId += 1;',
    'membership',
  ),
];

const readers: readonly Mutant[] = [
  one(
    'a leader reads before it has committed an entry of its own term',
    state,
    'return this.log.term(this.log.committed) === this.term;',
    'return true;',
  ),
  one(
    'a leader answers reads without a quorum',
    replication,
    'reads.confirm(tracker.confirmedRound());',
    'reads.confirm(round);',
  ),
];

const ticks: readonly Mutant[] = [
  one(
    'a slow disk blocks the ticks',
    host,
    'this.#turn((node) => node.tick());',
    'if (!this.isWriting)\n            this.#turn((node) => node.tick());',
  ),
  one(
    'missed ticks are made up for in a burst',
    host,
    'this.#turn((node) => node.tick());',
    'const { nowUs } = this.#around.scheduler;\n        const periodUs = (tickMs * 1_000) / this.#rate;\n        const due = Math.max(1, Math.round((nowUs - (this.lastTickUs ?? nowUs)) / periodUs));\n        this.lastTickUs = nowUs;\n        this.#turn((node) => {\n            for (let at = 0; at < due; at += 1)\n                node.tick();\n        });',
  ),
];

/** All mutants of this file. */
export const raftMutants: readonly Mutant[] = [
  ...elections,
  ...entries,
  ...snapshots,
  ...changes,
  ...readers,
  ...ticks,
];
