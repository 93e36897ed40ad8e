import test from 'ava';
import { HandClock } from '../../../test/router/bench.ts';
import type { MapPort } from '../../node/replicas/raft-groups/map-port.ts';
import { finishUpgrade } from '../finish-upgrade.ts';

const dayMs = 24 * 3_600_000;

/** The leader of a map with two nodes, and the levels to which it has raised the cluster. */
function leader() {
  const clock = new HandClock();
  const raised: number[] = [];
  const cluster = {
    level: 12,
    isLevelHeld: false,
    levelMax: 13,
    nodes: () => [
      { state: 'member', levelMax: 13 },
      { state: 'member', levelMax: cluster.levelMax },
    ],
  };
  const map = { cluster, epoch: () => 1 } as unknown as MapPort;
  finishUpgrade(clock, map, (command) => {
    if (command.kind === 'set-level') raised.push(command.level);
  });
  return { clock, cluster, raised };
}

test('the level rises when all nodes have supported a higher one for a day', (t) => {
  const { clock, cluster, raised } = leader();
  clock.advance(dayMs);
  // A node goes back to the older version, and is upgraded again.
  cluster.levelMax = 12;
  clock.advance(60_000);
  cluster.levelMax = 13;
  clock.advance(dayMs);
  t.deepEqual(raised, []);
  clock.advance(60_000);
  t.deepEqual(raised, [13]);
});

test('a level that an operator has chosen does not rise by itself', (t) => {
  const { clock, cluster, raised } = leader();
  cluster.isLevelHeld = true;
  clock.advance(3 * dayMs);
  t.deepEqual(raised, []);
});
