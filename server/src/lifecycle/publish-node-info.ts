/** Publishes the name, zone, machine and address of this node in the cluster map. */
import { isDeepStrictEqual } from 'node:util';
import type { Cancel, Clock } from '../base/environment.ts';
import { every } from '../base/every.ts';
import type { NodeId } from '../base/ids.ts';
import type { ClusterMap } from '../core/cluster/cluster-map.ts';
import type { MapPort } from '../node/replicas/raft-groups/map-port.ts';
import type { MapCommand, NodeDescription } from '../schema/gen/map.ts';
import { levels } from '../schema/levels.ts';

/** Pause before a node tries again to store its description in the cluster map, in ms. */
const describeAgainMs = 1_000;

export interface NodeInfoOptions {
  readonly self: NodeId;
  readonly clock: Clock;
  readonly cluster: Pick<ClusterMap, 'node'>;
  /** What to publish. Missing values stay unchanged in the map. */
  readonly wanted: Partial<NodeDescription>;
  /** Whether a machine without a name gets the name of this node. */
  readonly needsMachine?: boolean;
  readonly change: MapPort['change'];
  /** Called when the map has rejected the description for good. */
  readonly onRejected: (message: string) => void;
}

/**
 * Writes the options of this node into the cluster map, and repeats that until the map has them.
 * Runs until cancelled.
 */
export function publishNodeInfo(options: NodeInfoOptions): Cancel {
  const { clock, change, onRejected } = options;
  let isRejected = false;
  const poll = (): void => {
    const next = isRejected ? undefined : nextCommand(options);
    if (next === undefined || next === 'unknown') return;
    change(next, (outcome) => {
      if (outcome.kind !== 'rejected' || !outcome.problem.reason.startsWith('NODE_')) return;
      isRejected = true;
      onRejected(
        `the cluster rejected the new description of this node and keeps the old one: ${outcome.problem.message}`,
      );
    });
  };
  poll();
  // Never finished: this node's copy of the map may be outdated.
  return every(clock, describeAgainMs, poll);
}

/** The next missing change of the map. `unknown`: the map does not contain this node yet. */
function nextCommand({
  self,
  cluster,
  wanted,
  needsMachine,
}: NodeInfoOptions): MapCommand | 'unknown' | undefined {
  const record = cluster.node(self);
  if (record === undefined) return 'unknown';
  const { machine: named = record.machine, ...others } = wanted;
  const machine = named ?? (needsMachine ? (wanted.name ?? record.name) : undefined);
  const {
    id: node,
    key: _,
    state: _state,
    ...described
  } = { ...record, ...others, ...(machine !== undefined && { machine }), ...levels };
  if (isDeepStrictEqual({ ...record, ...described }, record)) return undefined;
  return { kind: 'describe-node', node, ...described };
}
