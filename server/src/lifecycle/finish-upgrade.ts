import type { Cancel, Clock } from '../base/environment.ts';
import { every } from '../base/every.ts';
import { commonLevel } from '../core/cluster/nodes.ts';
import type { MapPort } from '../node/replicas/raft-groups/map-port.ts';

/** How often the leader of the cluster map compares the levels of the nodes, in ms. */
const levelPollMs = 60_000;
/**
 * How long all nodes must support a higher level before it rises by itself, in ms. Until then, each
 * node can go back to the version before.
 */
const levelWaitMs = 24 * 3_600_000;

/**
 * Completes an upgrade that its operator has not completed: raises the level of the cluster when all
 * nodes have supported a higher one for a day. Does nothing after the operator has lowered it. Runs
 * until cancelled.
 */
export function finishUpgrade(
  clock: Clock,
  map: Pick<MapPort, 'cluster' | 'epoch'>,
  change: MapPort['change'],
): Cancel {
  let seen: { readonly level: number; readonly sinceMs: number } | undefined;
  const { cluster } = map;
  return every(clock, levelPollMs, () => {
    const level = commonLevel(cluster.nodes());
    if (map.epoch() === undefined || cluster.isLevelHeld || level <= cluster.level) {
      seen = undefined;
      return;
    }
    const nowMs = clock.monotonicMs();
    if (seen?.level !== level) seen = { level, sinceMs: nowMs };
    // If the map rejects this, the next poll tries again.
    if (nowMs - seen.sinceMs >= levelWaitMs)
      change({ kind: 'set-level', level, held: false }, () => undefined);
  });
}
