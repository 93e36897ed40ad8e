import test from 'ava';
import { HandClock } from '../../../test/router/bench.ts';
import { present } from '../../base/assert.ts';
import type { NodeId } from '../../base/ids.ts';
import { PlannedCluster } from '../../core/cluster/test/testing-placement.ts';
import type { MapOutcome } from '../../schema/gen/coordination.ts';
import type { MapCommand } from '../../schema/gen/map.ts';
import { levels } from '../../schema/levels.ts';
import { publishNodeInfo } from '../publish-node-info.ts';

test('a node publishes its levels again if its copy of the map was outdated at the start', (t) => {
  const cluster = new PlannedCluster([''], 4, 1);
  const clock = new HandClock();
  const self = 1 as NodeId;
  const change = (command: MapCommand): void => void cluster.apply(command);
  const common = { clock, cluster: cluster.map, change, onRejected: () => undefined };
  t.teardown(publishNodeInfo({ ...common, self, wanted: {} }));
  clock.advance(1_000);
  const { id, key: _, state: _state, ...described } = present(cluster.map.node(self), 'node 1');
  cluster.apply({ kind: 'describe-node', node: id, ...described, levelMax: levels.levelMax + 1 });
  t.is(cluster.map.node(self)?.levelMax, levels.levelMax + 1);
  clock.advance(1_000);
  t.is(cluster.map.node(self)?.levelMax, levels.levelMax);
});

test('a node publishes its machine until the map has it', (t) => {
  const cluster = new PlannedCluster([''], 4, 3);
  const clock = new HandClock();
  const self = 1 as NodeId;
  let asked = 0;
  const change = (command: MapCommand, answer: (outcome: MapOutcome) => void): void => {
    asked += 1;
    // The first request is lost.
    if (asked > 1) answer(cluster.apply(command));
  };
  const common = { clock, cluster: cluster.map, change, onRejected: () => undefined };
  t.teardown(publishNodeInfo({ ...common, self, wanted: { machine: 'a' } }));
  for (let each = 0; each < 3; each += 1) clock.advance(1_000);
  t.is(cluster.map.node(self)?.machine, 'a');
  t.is(asked, 2);
});
