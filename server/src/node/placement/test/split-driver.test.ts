import test from 'ava';
import { HandClock } from '../../../../test/router/bench.ts';
import { present } from '../../../base/assert.ts';
import type { LogIndex, PartitionId, Slot, Term } from '../../../base/ids.ts';
import { PlannedCluster } from '../../../core/cluster/test/testing-placement.ts';
import { PartitionState } from '../../../core/partition/partition-state.ts';
import type { MapPort } from '../../groups/map-port.ts';
import { SplitDriver } from '../split-driver.ts';

test('a split is published only when its child has a leader [6.17]', (t) => {
  const cluster = new PlannedCluster(['', '', ''], 1, 3);
  cluster.apply({ kind: 'begin-split', parent: 1 as PartitionId, cut: { slot: 9 as Slot } });
  const { attempt, parent, child, cut } = present(cluster.map.pendingSplit, 'a split has begun');
  const splits = [{ parent, child, cut, index: 1 as LogIndex, counter: 0 }];
  const [clock, led] = [new HandClock(), new Set([parent])];
  const onChange = () => () => undefined;
  new SplitDriver({
    clock,
    host: {
      map: { cluster: cluster.map, onChange } as unknown as MapPort,
      epochOf: (partition) => (led.has(partition) ? (2 as Term) : undefined),
      stateOfPartition: (partition) =>
        Object.assign(new PartitionState({ partition, splits }), { splitAttempt: attempt }),
      split: () => t.fail('the parent has split already'),
    },
    directory: { onChange },
    change: (command, answer) => answer(cluster.apply(command)),
  });
  clock.turn();
  t.is(cluster.map.partitions, 1);
  led.add(child);
  clock.advance(100);
  t.is(cluster.map.partitions, 2);
});
