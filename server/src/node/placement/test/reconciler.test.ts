import test from 'ava';
import { HandClock } from '../../../../test/router/bench.ts';
import type { GroupId, LogIndex, NodeId, PartitionId } from '../../../base/ids.ts';
import { ChangingCluster } from '../../../core/cluster/test/testing-changes.ts';
import { configurationOf } from '../../../core/raft/configuration.ts';
import { type Change, StepKind, Transition } from '../../../core/raft/configuration-change.ts';
import { ProgressState } from '../../../core/raft/follower-progress.ts';
import type { MapOutcome } from '../../../schema/gen/coordination.ts';
import type { MapCommand } from '../../../schema/gen/map.ts';
import type { Replica } from '../../replicas/raft-groups/replica.ts';
import { type ReconciledHost, Reconciler } from '../reconciler.ts';

const p1 = 1 as PartitionId;

/** The parts of a replica that a reconciler reads. */
interface FakeReplica {
  id: number;
  leads: boolean;
  lastChangeIndex: number;
  readonly members: Map<number, { match: number; learner: boolean }>;
  isChangePending: boolean;
}

/** A host with one partition's replica. It records its calls. */
class FakeHost {
  /** Nodes 1 to 3 have a replica of the partition, and node 4 has joined. */
  readonly planned = new ChangingCluster();
  partition = p1;
  readonly clock = new HandClock();
  replica: FakeReplica | undefined;
  lagging = new Set<number>();
  renewal: Promise<void> | undefined;
  isSettled = true;
  readonly made: number[] = [];
  readonly buried: number[] = [];
  readonly changes: Change[] = [];
  readonly handOvers: number[] = [];
  readonly placed: MapCommand[] = [];
  answer: ((outcome: MapOutcome) => void) | undefined;
  #changed: () => void = () => undefined;

  begin(self: number): Reconciler {
    this.planned.join();
    const host: ReconciledHost = {
      awaitsSplit: () => false,
      starter: { hasPartitions: true, isNew: false, wasRestored: false },
      map: {
        cluster: this.planned.map,
        onChange: (run: () => void) => {
          this.#changed = run;
          return () => undefined;
        },
      } as unknown as ReconciledHost['map'],
      replicaOf: (group) => (group === this.partition ? this.#view() : undefined),
      proposeChange: (_group, change) => {
        this.changes.push(change);
        return { kind: 'appended' };
      },
      handOver: (_group, to) => void this.handOvers.push(to),
      laggingReplicas: () => this.lagging,
      renewSnapshot: () => this.renewal,
      isConfigurationSettled: () => this.isSettled,
      replicas: {
        create: async (_partition, replica) => {
          this.made.push(replica);
          this.replica = follower(replica);
          return true;
        },
        remove: async () => {
          this.buried.push(this.replica?.id ?? 0);
          this.replica = undefined;
          return true;
        },
      },
    };
    return new Reconciler({
      self: self as NodeId,
      clock: this.clock,
      host,
      change: (command, answer) => {
        this.placed.push(command);
        this.answer = answer;
      },
      onMade: () => undefined,
      onBuried: () => undefined,
    });
  }

  apply(command: MapCommand): void {
    this.planned.apply(command);
    this.#changed();
  }

  #view(): Replica | undefined {
    const { replica } = this;
    if (replica === undefined) return undefined;
    const { id, leads, lastChangeIndex, members, isChangePending } = replica;
    const voters = [...members].filter(([, { learner }]) => !learner).map(([each]) => each);
    const learners = [...members].filter(([, { learner }]) => learner).map(([each]) => each);
    const status = {
      id,
      configuration: { ...configurationOf(voters), learners },
      configurationIndex: 3,
      isChangePending,
      applied: 50,
      committed: 5_000,
      members: [...members].map(([each, { match, learner }]) => ({
        id: each,
        match,
        next: 5_001,
        learner,
        active: true,
        state: ProgressState.replicate,
        backlogEnd: 0,
      })),
    };
    const view = { id, leads, lastChangeIndex, admitsProposals: leads, status: () => status };
    return view as unknown as Replica;
  }
}

function follower(id: number): FakeReplica {
  return { id, leads: false, lastChangeIndex: 3, members: new Map(), isChangePending: false };
}

function leader(id: number): FakeReplica {
  const members = new Map([1, 2, 3].map((each) => [each, { match: 5_000, learner: false }]));
  return { ...follower(id), leads: true, members };
}

const move: MapCommand = {
  kind: 'begin-move',
  group: p1 as GroupId,
  add: 4 as NodeId,
  remove: 3,
};

test('a joining replica is created once, and removed if its move is cancelled', async (t) => {
  const host = new FakeHost();
  host.begin(4);
  host.clock.advance(5_000);
  t.deepEqual(host.made, []);
  host.apply(move);
  host.clock.advance(5_000);
  t.deepEqual(host.made, [256]);
  await Promise.resolve();
  // The move is cancelled before the replica votes. The leader then reports the configuration
  // without it.
  host.apply({ kind: 'begin-move', group: p1 as GroupId, add: undefined, remove: 256 });
  host.clock.advance(5_000);
  t.deepEqual(host.buried, []);
  const report = { kind: 'placed', group: p1 as GroupId, voters: [1, 2, 3], learners: [] } as const;
  host.apply({ ...report, index: 9 as LogIndex });
  host.clock.advance(5_000);
  await Promise.resolve();
  t.deepEqual(host.buried, [256]);
  t.deepEqual(host.made, [256]);
});

test('a replica is removed only once the reported configuration covers the last change in its log', (t) => {
  const host = new FakeHost();
  host.begin(3);
  host.replica = { ...follower(3), lastChangeIndex: 10 };
  host.apply(move);
  const report = { kind: 'placed', group: p1 as GroupId, learners: [] } as const;
  host.apply({ ...report, voters: [1, 2, 256], index: 9 as LogIndex });
  host.clock.advance(5_000);
  t.deepEqual(host.buried, []);
  host.apply({ ...report, voters: [1, 2, 256], index: 10 as LogIndex });
  host.clock.advance(5_000);
  t.deepEqual(host.buried, [3]);
});

test('a replica with a number that the map has not assigned yet is left alone', (t) => {
  const host = new FakeHost();
  host.begin(4);
  host.replica = { ...follower(256), lastChangeIndex: 0 };
  host.clock.advance(10_000);
  t.deepEqual(host.buried, []);
});

test('a node that has missed the reuse of a number replaces its replica of the old partition', async (t) => {
  const host = new FakeHost();
  const child = host.planned.split(1, 2_000);
  host.planned.merge(child);
  host.planned.remove(child);
  t.is(host.planned.split(1, 3_000), child);
  host.partition = child;
  host.replica = follower(256);
  host.begin(1);
  await Promise.resolve();
  host.clock.advance(5_000);
  t.deepEqual([host.buried, host.made], [[256], [259]]);
});

test('a new replica waits for one fresh snapshot, and gets its vote when it has applied the log', async (t) => {
  const host = new FakeHost();
  host.begin(1);
  host.replica = leader(1);
  host.renewal = Promise.resolve();
  host.apply(move);
  t.is(host.changes.length, 0);
  await host.renewal;
  host.clock.advance(100);
  t.is(host.changes.length, 1);
  host.replica.members.set(256, { match: 5_000, learner: true });
  host.lagging.add(256);
  host.clock.advance(1_000);
  t.is(host.changes.length, 1);
  host.lagging.clear();
  host.clock.advance(100);
  t.is(host.changes.length, 2);
});

test('a leader adds a learner, waits for it, and replaces the leaving replica in one joint change', (t) => {
  const host = new FakeHost();
  host.begin(1);
  host.replica = leader(1);
  host.apply(move);
  t.is(host.changes.length, 1);
  t.deepEqual(host.changes[0]?.steps, [{ kind: StepKind.learner, replica: 256 }]);
  host.replica.isChangePending = true;
  host.clock.advance(1_000);
  t.is(host.changes.length, 1, 'one change at a time');
  host.replica.isChangePending = false;
  host.replica.members.set(256, { match: 10, learner: true });
  host.clock.advance(1_000);
  t.is(host.changes.length, 1, 'the replica has not caught up');
  host.replica.members.set(256, { match: 4_900, learner: true });
  host.clock.advance(100);
  t.deepEqual(host.changes[1], {
    transition: Transition.implicit,
    steps: [
      { kind: StepKind.voter, replica: 256 },
      { kind: StepKind.remove, replica: 3 },
    ],
    context: host.changes[1]?.context ?? new Uint8Array(),
  });
  t.deepEqual(host.placed, []);
});

test('a leader that leaves transfers leadership to a remaining replica, and changes nothing', (t) => {
  const host = new FakeHost();
  host.begin(3);
  host.replica = leader(3);
  host.replica.members.set(256, { match: 5_000, learner: true });
  host.apply(move);
  t.deepEqual(host.handOvers, [1]);
  t.deepEqual(host.changes, []);
});

test('a configuration is reported once a majority has applied it, and repeated until it is confirmed', (t) => {
  const host = new FakeHost();
  host.isSettled = false;
  host.begin(1);
  host.replica = leader(1);
  host.replica.members.delete(3);
  host.replica.members.set(256, { match: 5_000, learner: false });
  host.apply(move);
  host.clock.advance(3_000);
  t.deepEqual(host.placed, []);
  host.isSettled = true;
  host.clock.advance(3_000);
  t.deepEqual(host.placed, [
    {
      kind: 'placed',
      group: p1 as GroupId,
      index: 50 as LogIndex,
      voters: [1, 2, 256],
      learners: [],
    },
  ]);
  const problem = { reason: 'NO_LEADER', field: '', message: '' } as const;
  host.answer?.({ kind: 'rejected', problem });
  host.clock.advance(100);
  t.is(host.placed.length, 2, 'the report was not accepted, so it is repeated');
});

test('a regular check of all groups finds changes by a leader with an outdated map', (t) => {
  const host = new FakeHost();
  host.begin(1);
  host.replica = leader(1);
  // A leader with an old map has added it again as a learner.
  host.replica.members.set(9, { match: 5_000, learner: true });
  host.clock.advance(2_100);
  t.deepEqual(host.changes[0]?.steps, [{ kind: StepKind.remove, replica: 9 }]);
});
