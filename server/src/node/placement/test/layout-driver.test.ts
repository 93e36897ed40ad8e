import test from 'ava';
import { HandClock } from '../../../../test/router/bench.ts';
import { present } from '../../../base/assert.ts';
import type { LogIndex, PartitionId, Slot, Term } from '../../../base/ids.ts';
import { PlannedCluster } from '../../../core/cluster/test/testing-placement.ts';
import { PartitionState } from '../../../core/partition/partition-state.ts';
import type { MapPort } from '../../replicas/raft-groups/map-port.ts';
import { LayoutDriver } from '../layout-driver.ts';

test('a split is published only when its child has a leader [6.17]', (t) => {
  const cluster = new PlannedCluster(['', '', ''], 1, 3);
  const cut = { slot: 9 as Slot };
  cluster.apply({ kind: 'begin-split', parent: 1 as PartitionId, cut });
  const { attempt, parent, child } = present(cluster.map.pendingChange, 'a split has begun');
  const index = 1 as LogIndex;
  const splits = [{ parent, child, cut, index, revision: index, counter: 1, layout: 1 }];
  const [clock, led] = [new HandClock(), new Set([parent])];
  const onChange = () => () => undefined;
  new LayoutDriver({
    clock,
    host: {
      map: { cluster: cluster.map, onChange } as unknown as MapPort,
      epochOf: (partition) => (led.has(partition) ? (2 as Term) : undefined),
      stateOfPartition: (partition) =>
        Object.assign(new PartitionState({ partition, splits }), { changeAttempt: attempt }),
      isObsolete: () => false,
      replicaOf: () => undefined,
      replicas: { remove: () => Promise.resolve(true) },
      dispatcher: { resendTo: () => undefined },
      changeLayout: () => t.fail('the parent has split already'),
    },
    directory: { onChange },
    change: (command, answer) => answer(cluster.apply(command)),
  });
  clock.turn();
  t.is(cluster.map.lineage.partitions.length, 1);
  led.add(child);
  clock.advance(100);
  t.is(cluster.map.lineage.partitions.length, 2);
});
