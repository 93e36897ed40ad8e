/** Rendezvous hashing (Thaler and Ravishankar 1998): sorts nodes differently for each group, and partitions for each worker. */
import { hash64, Writer } from '@tuplet/proto';

/**
 * Returns the weight of a node for a group. The heaviest node comes first. The formula must never
 * change.
 */
function weightOf(group: number, node: number): bigint {
  const writer = new Writer(16);
  writer.uint32(group);
  writer.uint32(node);
  return hash64(writer.finish());
}

/**
 * Returns the node with the lowest cost. Later costs count only if the earlier ones are equal. If
 * all are equal, the heaviest node wins.
 */
export function bestBy<T extends { readonly id: number }>(
  group: number,
  nodes: readonly T[],
  costsOf: (node: T) => readonly number[],
): T | undefined {
  let best: { node: T; costs: readonly number[]; weight: bigint } | undefined;
  for (const node of nodes) {
    const one = { node, costs: costsOf(node), weight: weightOf(group, node.id) };
    if (best === undefined || isBetter(one, best)) best = one;
  }
  return best?.node;
}

interface Candidate {
  readonly costs: readonly number[];
  readonly weight: bigint;
}

function isBetter(one: Candidate, other: Candidate): boolean {
  for (const [at, cost] of one.costs.entries()) {
    const its = other.costs[at] ?? 0;
    if (cost !== its) return cost < its;
  }
  return one.weight > other.weight;
}
