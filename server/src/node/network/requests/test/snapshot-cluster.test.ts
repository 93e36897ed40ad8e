import test from 'ava';
import { HandClock } from '../../../../../test/router/bench.ts';
import type { NodeId } from '../../../../base/ids.ts';
import { PlannedCluster } from '../../../../core/cluster/test/testing-placement.ts';
import type { PeerRpc } from '../peer-rpc.ts';
import { snapshotCluster } from '../snapshot-cluster.ts';

test('a snapshot of the cluster fails if a partition has a child that the map lacks [6.17]', async (t) => {
  const self = 1 as NodeId;
  const begin = (layout: number | undefined) => {
    const invoke = (_: NodeId, { kind }: { kind: string }, answer: (found: object) => void) =>
      answer({ kind, partitions: [1], layout });
    return snapshotCluster({
      self,
      clock: new HandClock(),
      map: new PlannedCluster([''], 1, 1).map,
      reachable: () => new Set([self]),
      isLeaving: () => false,
      invoke: invoke as PeerRpc['invoke'],
    }).next();
  };
  t.like(await begin(undefined), { value: { nodes: [self] } });
  t.like(await begin(1), { value: { reason: 'NO_LEADER' } });
});
