import test from 'ava';
import { Tracker } from '../../../../core/raft/follower-progress.ts';
import { nodeStatus } from '../node-status.ts';

test('a replica that answers always counts as active, even right after a quorum check', (t) => {
  const tracker = new Tracker(1, 1);
  tracker.use(
    { voters: [1, 2], learners: [], learnersNext: [], outgoing: [], autoLeave: false },
    1,
  );
  const status = () => ({ id: 1, term: 1, committed: 1, members: tracker.members });
  const host = {
    map: { cluster: { placements: () => [{ group: 1 }] } },
    loadOf: () => undefined,
    replicaSizes: () => [],
    copyProgress: () => undefined,
    replicaOf: () => ({ leads: true, status }),
  } as unknown as Parameters<typeof nodeStatus>[0];
  const clock = { wallMs: () => 0 } as Parameters<typeof nodeStatus>[1];
  const activity = () =>
    nodeStatus(host, clock, new Set()).groups[0]?.replicas.map(({ isActive }) => isActive);
  tracker.clearActive(1);
  t.deepEqual(activity(), [true, true]);
  // Replica 2 has not answered since the last check.
  tracker.clearActive(1);
  t.deepEqual(activity(), [true, false]);
});
