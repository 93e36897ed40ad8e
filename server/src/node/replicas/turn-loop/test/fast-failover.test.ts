import test from 'ava';
import { Prng } from '../../../../../test/prng.ts';
import type { GroupId } from '../../../../base/ids.ts';
import { configurationOf } from '../../../../core/raft/configuration.ts';
import type { AnyGroup } from '../../raft-groups/groups.ts';
import { FastFailovers } from '../fast-failover.ts';

/** A group that records when its replica campaigns. */
class FakeGroup {
  readonly id: GroupId;
  isRemoved = false;
  readonly askedMs: number[] = [];
  readonly replica = {
    id: 0,
    lead: 0,
    isWriting: false,
    term: 5,
    configuration: configurationOf([1, 2, 3]),
    campaign: (): void => void this.askedMs.push(this.nowMs),
  };
  nowMs = 0;

  constructor(id: number, replica: number) {
    this.id = id as GroupId;
    this.replica.id = replica;
  }
}

/** Runs ticks of 10 ms, starting at 0. */
function pass(failovers: FastFailovers, groups: readonly FakeGroup[], untilMs: number): void {
  for (let nowMs = 0; nowMs <= untilMs; nowMs += 10) {
    for (const group of groups) group.nowMs = nowMs;
    failovers.tick(nowMs);
  }
}

function begun(groups: readonly FakeGroup[], lost = 1, letsOthersLead = false): FastFailovers {
  const failovers = new FastFailovers(new Prng(1, 'failovers'), () => letsOthersLead);
  for (const group of groups) failovers.begin(group as unknown as AnyGroup, lost, 0);
  return failovers;
}

test('after the loss of a leader, replicas campaign one after the other, in an order that varies by group', (t) => {
  for (const id of [0, 1, 2, 3]) {
    const both = [2, 3].map((replica) => new FakeGroup(id, replica));
    // Each replica is on its own node.
    for (const group of both) pass(begun([group]), [group], 120);
    const firsts = both.map(({ askedMs }) => askedMs[0] ?? -1);
    const [early, late] = id % 2 === 0 ? firsts : firsts.reverse();
    t.true((early ?? -1) >= 0 && (early ?? -1) <= 30, `${firsts}`);
    t.true((late ?? -1) >= 60, `${firsts}`);
    t.true((late ?? -1) <= 90, `${firsts}`);
  }
});

test('a full node campaigns after all nodes that may have room', (t) => {
  const roomy = [2, 3].map((replica) => new FakeGroup(1, replica));
  for (const group of roomy) pass(begun([group]), [group], 300);
  const full = [2, 3].map((replica) => new FakeGroup(1, replica));
  for (const group of full) pass(begun([group], 1, true), [group], 300);
  const firstOf = ({ askedMs }: FakeGroup): number => askedMs[0] ?? Number.POSITIVE_INFINITY;
  t.true(Math.max(...roomy.map(firstOf)) < Math.min(...full.map(firstOf)));
  t.true(Math.max(...full.map(firstOf)) <= 300, 'a full node campaigns if no node has room');
});

test('a learner that cannot campaign does not wait forever', (t) => {
  for (const voters of [[1], []]) {
    const learner = new FakeGroup(1, 4);
    learner.replica.configuration = configurationOf(voters);
    const failovers = begun([learner]);
    pass(failovers, [learner], 4_000);
    t.is(failovers.size, 0);
  }
});

test('a replica stops trying to campaign if it finds a leader or its group is removed', (t) => {
  const [led, gone] = [new FakeGroup(1, 3), new FakeGroup(2, 3)] as const;
  const failovers = begun([led, gone]);
  t.is(failovers.size, 2);
  led.replica.lead = 2;
  gone.isRemoved = true;
  pass(failovers, [led, gone], 1_000);
  t.deepEqual([led.askedMs, gone.askedMs], [[], []]);
  t.is(failovers.size, 0);
});

test('a replica waits with its campaign while another one is running', (t) => {
  const group = new FakeGroup(0, 2);
  const failovers = begun([group]);
  group.replica.term = 6;
  pass(failovers, [group], 50);
  t.deepEqual(group.askedMs, []);
  pass(failovers, [group], 600);
  t.true(group.askedMs.length > 0);
});

test('a replica campaigns a few times with pauses, then leaves it to the election timeout', (t) => {
  const group = new FakeGroup(0, 2);
  const failovers = begun([group]);
  pass(failovers, [group], 60_000);
  t.is(group.askedMs.length, 5);
  t.is(failovers.size, 0);
  for (const [at, askedMs] of group.askedMs.entries()) {
    if (at > 0) t.true(askedMs - (group.askedMs[at - 1] ?? 0) >= 60);
  }
});

test('a replica does not campaign while its vote is being written, but soon after a failed election', (t) => {
  const group = new FakeGroup(0, 2);
  const failovers = begun([group]);
  // Entries of the lost leader that are still being written do not delay the campaign.
  group.replica.isWriting = true;
  pass(failovers, [group], 20);
  t.is(group.askedMs.length, 1);
  group.replica.term += 1;
  pass(failovers, [group], 1_000);
  t.is(group.askedMs.length, 1);
  group.replica.isWriting = false;
  for (let nowMs = 1_010; nowMs <= 1_400; nowMs += 10) {
    group.nowMs = nowMs;
    failovers.tick(nowMs);
  }
  t.true(group.askedMs.length > 1);
});
