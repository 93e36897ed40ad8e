/**
 * Deliberate bugs of partitions with several replicas, which a single node cannot show. See
 * table.ts.
 */
import { type Edit, focused, type Mutant, tested } from './table.ts';

const group = 'server/dist/src/node/replicas/raft-groups/group.js';
const replica = 'server/dist/src/node/replicas/raft-groups/replica.js';
const replicas = 'server/dist/src/node/replicas/local-replicas.js';
const maker = 'server/dist/src/node/replicas/group-maker.js';
const loop = 'server/dist/src/node/replicas/turn-loop/turn-loop.js';
const installer = 'server/dist/src/node/replicas/snapshots/snapshot-installer.js';
const room = 'server/dist/src/node/replicas/capacity/full-disk-or-memory.js';
const takes = 'server/dist/src/core/partition-leader/tuples/takes.js';
const sessions = 'server/dist/src/core/partition/sessions/sessions.js';
const savedSession = 'server/dist/src/core/partition/sessions/saved-session.js';
const sessionlessTake = 'server/dist/src/node/calls/router/takes/sessionless-take.js';

function several(name: string, ...edits: readonly Edit[]): Mutant {
  return { world: 'partition', name, edits };
}

function one(name: string, file: string, find: string, replace: string): Mutant {
  return several(name, { file, find, replace });
}

/** Only with several nodes can a take arrive after its own return or receipt. */
const returned: readonly Mutant[] = [
  one(
    'a returned take can still get a tuple',
    sessions,
    'known.operations.set(sequence, closedOperation);\n        return held;',
    'return held;',
  ),
  one(
    'a take can get a second tuple after its receipt',
    sessions,
    'known.operations.set(sequence, handed.length === 0 ? closedOperation : rest',
    'if (handed.length === 0)\n            known.operations.delete(sequence);\n        else\n            known.operations.set(sequence, rest',
  ),
  one('snapshots omit closed operations', savedSession, 'closed.push(sequence);', ';'),
];

/** All mutants of this file. */
export const partitionMutants: readonly Mutant[] = [
  ...returned,
  // L1.
  several(
    'a leader serves before its log is applied',
    {
      file: group,
      find: 'if (leadership === undefined || this.appliedIndex < leadership.leadIndex)',
      replace: 'if (leadership === undefined)',
    },
    {
      file: group,
      find: 'leadership.leadIndex = this.propose(this.leadCommand, nowMs);',
      replace:
        'leadership.leadIndex = this.propose(this.leadCommand, nowMs);\n        this.beginServing();',
    },
    { file: group, find: 'index === this.#leadership?.leadIndex &&', replace: 'false &&' },
  ),
  // L2.
  one(
    'a deposed leader answers reads',
    replica,
    'if (this.confirmsAlone)',
    'if (this.leads || this.confirmsAlone)',
  ),
  // W4: only the leadership that made an offer may log its acceptance. This mutant accepts every
  // current offer: in 400 seeds no two leaderships gave offers of one operation the same number (a
  // unit test covers that).
  one(
    'a new leader accepts an offer of an old epoch',
    takes,
    'epoch === this.#context.epoch && offer === waiter?.offer',
    '(epoch === this.#context.epoch ? offer === waiter?.offer : (waiter?.tuples.length ?? 0) > 0)',
  ),
  // A leader keeps its proposals decoded, and only entries of its own leadership are among them.
  one(
    'a leader confuses its old proposals with later entries',
    group,
    'this.#proposals.clear();',
    '',
  ),
  // C1, C3: a router resends what it sent on a broken link, even to the same leadership.
  {
    ...several(
      'a take is not resent after a broken link',
      {
        file: 'server/dist/src/node/calls/router/takes/direct-take.js',
        find: 'if (partition === this.#partition)\n            this.#epoch = undefined;',
        replace: '',
      },
      {
        file: 'server/dist/src/node/calls/router/takes/offered-take.js',
        find: 'this.#epochs[at] = undefined;',
        replace: '',
      },
    ),
    test: 'server/dist/src/node/calls/router/takes/test/takes.test.js',
  },
  // S4: a node pauses together with the home of its session.
  one(
    'a node delivers tuples of its own session after the lease',
    sessionlessTake,
    'if (operation.isHeld())',
    'if (true)',
  ),
  one(
    'term and vote are written seconds later, with the commit index',
    replica,
    'batch.writes.push({ group: this.group, entries, hardState });',
    'batch.writes.push({ group: this.group, entries });',
  ),
  one(
    'a node ticks before it has noticed a change of leadership',
    loop,
    'this.#settleRoles(this.#groups, nowMs);\n        if (this.#drained',
    'if (this.#drained',
  ),
  one(
    "a new leader's timestamps start at its own clock",
    group,
    'const clocks = this.#votesTerm === term ? [...this.#voterClocks.values()] : [];',
    'const clocks = [];',
  ),
  one(
    "a new leader's timestamps start at the highest clock of the votes",
    group,
    'clocks[(clocks.length - 1) >> 1]',
    'clocks[clocks.length - 1]',
  ),
  one(
    'a leader drops entries that a learner lacks, and sends no snapshot',
    'server/dist/src/core/raft/log.js',
    'return this.#isSnapshotWanted;',
    'return false;',
  ),
  one(
    'installing a snapshot keeps the old state',
    installer,
    "assert(state instanceof PartitionState, 'the state of a partition must be a space');\n            group.replaceState(state, past);",
    "assert(state instanceof PartitionState, 'the state of a partition must be a space');",
  ),
  tested(
    'server/dist/src/node/replicas/test/cluster.test.js',
    one(
      'a removed replica returns at the next start',
      replicas,
      'await this.#parts.storage.bury(partition, replica);',
      '',
    ),
  ),
  focused(
    'moves',
    one(
      'a new replica starts with the log of a removed one',
      maker,
      'this.#recovered.forget(partition);',
      '',
    ),
  ),
  one(
    'a full node keeps its leaderships',
    room,
    'handOver(group, peers, nowMs);\n            if',
    ';\n            if',
  ),
  one(
    'a leader sends new data to full followers',
    room,
    'if (full !== undefined && !isMajority(half',
    'if (false && !isMajority(half',
  ),
  {
    ...one(
      'a read of many omits partitions that did not answer',
      'server/dist/src/node/calls/router/reads/read-call.js',
      'endWait() {',
      'end(answer) {\n        super.end("reason" in answer && this.#found.length > 0 ? this.#answer() : answer);\n    }\n    endWait() {',
    ),
    test: 'server/dist/src/node/calls/router/test/router.test.js',
  },
];
