import { malformed, type Writer } from '@tuplet/proto';
import test from 'ava';
import { StepKind, Transition } from '../../../../core/raft/configuration-change.ts';
import { Entry, EntryKind, Message, MessageKind, noBytes } from '../../../../core/raft/message.ts';
import { LevelTooLow } from '../../../../schema/levels.ts';
import type { GroupEntry } from '../group.ts';
import { emptyBatch } from './testing-groups.ts';
import { wordMembers } from './testing-word-group.ts';

/** Ticks within which an isolated leader steps down and another one can be elected. */
const electionTicksMax = 25;

test('a leadership serves when its first entry is applied, and ends once', (t) => {
  const members = wordMembers(3);
  const { group, replica } = members.of(1);
  members.of(1).isApplyHeld = true;
  members.lead(1);
  t.deepEqual(group.leaderships, []);
  t.is(group.epoch, undefined, 'the first entry is not applied');
  members.of(1).isApplyHeld = false;
  members.tick(2);
  t.deepEqual(group.leaderships, ['serve 2']);
  t.is(group.epoch, 2 as never);
  for (let again = 0; again < 3; again += 1) group.settleRole(0);
  replica.resign();
  group.settleRole(0);
  group.settleRole(0);
  t.deepEqual(group.leaderships, ['serve 2', 'end']);
  t.is(group.epoch, undefined);
  t.false(group.takesWork);
});

test('a leadership ends with its term, even if the same replica leads a later one', (t) => {
  const members = wordMembers(1);
  const { group, replica } = members.lead(1);
  replica.resign();
  replica.campaign();
  // It is elected again before the group notices the loss.
  for (let write = 0; write < 2; write += 1) {
    const batch = emptyBatch();
    replica.collect(batch);
    for (const { write } of batch.pending) replica.written(write);
  }
  replica.collect(emptyBatch());
  t.true(replica.leads);
  group.settleRole(0);
  t.deepEqual(group.leaderships, ['serve 2', 'end']);
  t.is(group.leadTerm, 3 as never);
});

test('a leader that reaches no other replica stops serving', (t) => {
  const members = wordMembers(3);
  const { group } = members.lead(1);
  members.cut.add(1);
  members.tick(electionTicksMax);
  t.deepEqual(group.leaderships, ['serve 2', 'end']);
});

test('each replica decodes an entry once', (t) => {
  const members = wordMembers(3);
  const { group } = members.lead(1);
  for (const word of ['a', 'b', 'c']) group.propose(word, 0);
  t.is(group.inFlightEntries, 3);
  t.true(group.inFlightBytes > 0);
  members.exchange();
  members.tick(1);
  t.deepEqual(group.words, ['lead', 'a', 'b', 'c']);
  t.deepEqual(group.decoded, ['lead', 'a', 'b', 'c']);
  t.deepEqual([group.inFlightEntries, group.inFlightBytes], [0, 0]);
  t.deepEqual(members.of(2).group.words, ['lead', 'a', 'b', 'c']);
  t.deepEqual(members.of(2).group.decoded, ['lead', 'a', 'b', 'c']);
});

test('a command that needs a higher level than this leader knows is written at that level', (t) => {
  const members = wordMembers(3);
  const { group } = members.lead(1);
  const writeEntry = (writer: Writer, { level, command }: GroupEntry<string>): void => {
    if (level < 99) throw new LevelTooLow('a word', 99, level);
    writer.raw(new TextEncoder().encode(`1 ${command}`));
  };
  Object.assign(group, { writeEntry });
  group.propose('new', 0);
  members.exchange();
  members.tick(1);
  t.deepEqual(members.of(2).group.words, ['lead', 'new']);
  t.is(group.dataLevel, 99);
});

test('a replica ignores a leader whose entries it cannot read, and listens again after a while', (t) => {
  const { group } = wordMembers(3).of(2);
  const decode = (): never => {
    throw malformed('a new word');
  };
  Object.assign(group, { decode });
  const append = new Message(MessageKind.append, 1, 2, 5);
  append.entries = [new Entry(5, 4, EntryKind.normal, Uint8Array.of(1))];
  const heartbeat = new Message(MessageKind.heartbeat, 1, 2, 5);
  const told: string[] = [];
  const ignores = (message: Message, nowMs: number): boolean =>
    group.ignores(message, nowMs, (error) => told.push(error.message));
  t.false(ignores(heartbeat, 0));
  t.true(ignores(append, 0));
  t.true(ignores(heartbeat, 9_999));
  t.false(ignores(heartbeat, 10_000));
  t.true(ignores(append, 10_000));
  t.is(told.length, 2);
});

test('entries of a lost leadership are not confused with others at the same index', (t) => {
  const members = wordMembers(3);
  const { group } = members.lead(1);
  members.cut.add(1);
  for (const word of ['lost', 'lost', 'lost']) group.propose(word, 0);
  members.exchange();
  members.tick(electionTicksMax);
  t.is(group.inFlightEntries, 0);
  const other = members.all.find(({ replica }) => replica.leads);
  if (other === undefined) return t.fail('another is elected');
  other.group.propose('kept', 0);
  members.exchange();
  members.cut.clear();
  members.tick(electionTicksMax);
  for (const each of members.all) {
    t.false(each.group.words.includes('lost'), `replica ${each.id}`);
    t.is(each.group.words.filter((word) => word === 'kept').length, 1, `replica ${each.id}`);
  }
});

test("an entry from a replica's earlier leadership is applied if it is committed later", (t) => {
  const members = wordMembers(3);
  const { group, replica } = members.lead(1);
  members.cut.add(1);
  group.propose('late', 0);
  members.exchange();
  replica.resign();
  group.settleRole(0);
  t.is(group.inFlightEntries, 0, 'no caller waits for the entry');
  members.cut.clear();
  members.lead(1);
  t.deepEqual(group.words, ['lead', 'late', 'lead']);
});

test('during a transfer, new work is rejected, and the transfer starts when all entries are applied', (t) => {
  const members = wordMembers(3);
  const { group } = members.lead(1);
  const target = members.of(2);
  members.of(1).isApplyHeld = true;
  group.propose('last', 0);
  members.exchange();
  group.handOver(2, 0);
  members.tick(1);
  t.false(group.takesWork);
  t.is(group.epoch, 2 as never, 'the leader still answers the calls that it accepted');
  t.false(target.replica.leads);
  members.of(1).isApplyHeld = false;
  members.nowMs = 199;
  members.exchange();
  members.tick(1);
  t.deepEqual(group.leaderships, ['serve 2', 'end']);
  t.deepEqual(target.group.leaderships, ['serve 3']);
  t.true(group.words.includes('last'));
  t.is(group.lostCount, 0, 'the old leader had applied its own entry');
});

test('a leadership ends as soon as an applied entry makes Raft log the removal of the leader', (t) => {
  const members = wordMembers(3);
  const leader = members.lead(1);
  const { group, replica } = leader;
  leader.isApplyHeld = true;
  const steps = [{ kind: StepKind.remove, replica: 1 }];
  replica.proposeChange({ transition: Transition.implicit, steps, context: noBytes });
  members.exchange();
  // A new leader leaves a joint configuration only when it has applied the log that it has found.
  replica.pendingChangeIndex = group.propose('found', 0);
  members.exchange();
  group.applyCommitted(leader.slice, 10);
  t.false(replica.admitsProposals);
  t.false(group.takesWork);
});

test('a transfer waits at most 200 ms', (t) => {
  const members = wordMembers(3);
  const { group } = members.lead(1);
  members.of(1).isApplyHeld = true;
  group.propose('slow', 0);
  members.exchange();
  group.handOver(2, 0);
  for (const nowMs of [199, 200]) {
    t.true(members.of(1).replica.leads);
    members.nowMs = nowMs;
    members.tick(1);
  }
  t.false(members.of(1).replica.leads);
  t.true(members.of(2).replica.leads);
  t.is(group.inFlightEntries, 0);
});

test('a transfer to a replica without a vote does not interrupt work', (t) => {
  const members = wordMembers(3);
  const { group } = members.lead(1);
  group.handOver(9, 0);
  t.deepEqual(group.leaderships, ['serve 2']);
  t.true(group.takesWork, 'the replica does not vote, so work continues');
});

test('if the target of a transfer is lost, the old leader ends its term and may win the next', (t) => {
  const members = wordMembers(3);
  const { group, replica } = members.lead(1);
  members.cut.add(2);
  group.handOver(2, 0);
  members.exchange();
  t.deepEqual(group.leaderships, ['serve 2', 'end'], 'the leadership ends with the transfer');
  t.true(replica.leads, 'the Raft core still leads, until another replica does');
  members.tick(11);
  t.false(replica.leads && replica.term === 2, 'the leader resigns');
  t.deepEqual(group.leaderships.slice(0, 2), ['serve 2', 'end']);
  t.not(group.leaderships[2], 'serve 2');
  members.cut.clear();
  members.tick(2 * electionTicksMax);
  t.is(members.all.filter(({ group: { epoch } }) => epoch !== undefined).length, 1);
});

/** The timestamp of the first entry of replica 1's leadership, with these wall clocks. */
function firstTimestampOf(
  walls: readonly number[],
  options: { readonly silent?: readonly number[]; readonly lastMs?: number } = {},
): number | undefined {
  const members = wordMembers(walls.length);
  if (options.lastMs !== undefined) {
    for (const member of members.all) member.wallMs = options.lastMs;
    members.lead(2);
    members.tick(1);
    members.of(2).replica.resign();
    members.exchange();
  }
  const before = members.of(1).group.timestamps.length;
  for (const [at, wallMs] of walls.entries()) members.of(at + 1).wallMs = wallMs;
  for (const id of options.silent ?? []) members.cut.add(id);
  members.lead(1);
  return members.of(1).group.timestamps[before];
}

test("a leadership's timestamps start at the lower median of the voters' wall clocks (§4) [4.24]", (t) => {
  t.is(firstTimestampOf([5_000]), 5_000, 'alone');
  t.is(firstTimestampOf([5_000, 7_000]), 5_000, 'a single clock');
  t.is(firstTimestampOf([7_000, 5_000]), 5_000, 'the lower of two');
  t.is(firstTimestampOf([5_000, 7_000, 9_000]), 7_000, 'the middle of three');
  t.is(firstTimestampOf([900_000_000, 5_000, 7_000]), 7_000, "the leader's own clock is far ahead");
  t.is(firstTimestampOf([5_000, 900_000_000, 7_000]), 7_000, "a voter's clock is far ahead");
  t.is(
    firstTimestampOf([900_000_000, 5_000, 1], { silent: [3] }),
    5_000,
    'the third replica does not vote',
  );
});

test("timestamps continue from the last one if the voters' clocks are behind it [4.24]", (t) => {
  t.is(firstTimestampOf([5_000, 6_000, 7_000], { lastMs: 8_000 }), 8_000);
  t.is(firstTimestampOf([5_000, 9_000, 9_500], { lastMs: 8_000 }), 9_000);
});

test("timestamps advance while there is no leader, even if a voter's wall clock is far behind [4.24]", (t) => {
  const members = wordMembers(3);
  members.lead(2);
  members.tick(2);
  const last = members.of(2).group.timestamps.at(-1) ?? 0;
  members.cut.add(2);
  members.nowMs += 60_000;
  members.of(3).wallMs = 1;
  const { group } = members.lead(1);
  t.is(group.timestamps.at(-1), last + 60_000);
});

test('timestamps continue from the end of the log, even if it was not applied when the leadership began', (t) => {
  const members = wordMembers(3);
  for (const [id, wallMs] of [1_000_000, 1_000_000, 1_000].entries())
    members.of(id + 1).wallMs = wallMs;
  members.cut.add(3);
  members.lead(1);
  members.cut.delete(3);
  members.tick(2);
  // Replica 3 has an entry from two hours later in its log, but does not know that it is committed.
  const { group } = members.of(1);
  group.propose('late', 7_200_000);
  let isThere = false;
  members.loses = ({ to, kind, entries }) => {
    if (to !== 3) return false;
    const brings = kind === MessageKind.append && entries.length > 0 && !isThere;
    if (brings) isThere = true;
    return !brings;
  };
  members.exchange();
  const late = group.timestamps.at(-1) ?? 0;
  t.is(late, 1_000_000 + 7_200_000);
  members.loses = () => false;
  members.cut.add(1);
  const next = members.lead(3).group;
  t.is(next.timestamps.at(-2), late, 'the clock of the new leader is behind the log');
  t.is(next.timestampMs(members.nowMs) as number, late);
  t.is(next.timestampMs(members.nowMs + 5) as number, late + 5);
});

test('wall clocks count only in the election that they were sent for', (t) => {
  const members = wordMembers(3);
  const { group } = members.of(1);
  members.of(1).wallMs = 6_000;
  members.of(3).wallMs = 5_000;
  for (const id of [2, 3]) group.votedFor(id, 1, 900_000_000);
  members.cut.add(2);
  members.lead(1);
  t.deepEqual(group.timestamps, [5_000], "the leader's own clock and that of replica 3");

  const alone = wordMembers(1);
  alone.of(1).group.votedFor(2, 1, 500);
  t.deepEqual(alone.lead(1).group.timestamps, [1_000], 'the vote came in an earlier term');
});

test('a late vote of an earlier term changes nothing', (t) => {
  const members = wordMembers(1);
  const { group } = members.of(1);
  group.votedFor(2, 2, 500);
  group.votedFor(3, 1, 900_000_000);
  group.votedFor(4, 1, 900_000_000);
  t.deepEqual(members.lead(1).group.timestamps, [500]);
});

test('reads that wait for confirmation end with the leadership, and do not return in a later one (L2)', (t) => {
  const members = wordMembers(3);
  const { replica } = members.lead(1);
  members.cut.add(1);
  let runs = 0;
  replica.confirm(() => (runs += 1));
  members.exchange();
  replica.confirm(() => (runs += 1));
  members.tick(electionTicksMax);
  t.false(replica.leads);
  members.cut.clear();
  members.tick(electionTicksMax);
  const leader = members.all.find((each) => each.replica.leads);
  leader?.group.handOver(1, members.nowMs);
  members.tick(electionTicksMax);
  t.true(replica.leads);
  t.is(runs, 0);
  replica.confirm(() => (runs += 1));
  members.tick(2);
  t.is(runs, 1);
});

test('a leader that is cut off gives out no read index (L2)', (t) => {
  const members = wordMembers(3);
  const { group } = members.lead(1);
  members.cut.add(1);
  const indexes: unknown[] = [];
  group.readIndex((index) => indexes.push(index));
  members.tick(2 * electionTicksMax);
  t.deepEqual(indexes, [undefined]);
});

test('a read that was not confirmed when the leadership ended gets no answer (L2)', (t) => {
  const members = wordMembers(3);
  const leader = members.lead(1);
  let runs = 0;
  leader.replica.confirm(() => (runs += 1));
  leader.replica.step(new Message(MessageKind.heartbeat, 2, 1, 9));
  leader.turn(0);
  t.false(leader.replica.leads);
  t.is(runs, 0);
});
