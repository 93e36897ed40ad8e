/** The order of a take across partitions (semantics 3.24). Leaders rank their offers, and the router compares them. */
import { compareBytes } from '@tuplet/proto';
import { compareAges } from '../../../../core/partition/tuples/write.ts';
import type { Query, Rank } from '../../../../schema/gen/coordination.ts';

/** Negative if the take must get the tuple of `one` first. */
export function compareRanks(one: Rank, other: Rank, { order, max }: Query): number {
  const age = compareAges(one, other);
  const key = compareBytes(one.key, 0, one.key.length, other.key, 0, other.key.length);
  const isDescending = order === undefined || order.isDescending;
  const urgency = one.alternative - other.alternative || (isDescending ? -key : key);
  if (urgency !== 0) return urgency;
  if (one.turn === undefined || one.turn.slot !== other.turn?.slot) return age;
  // One take can make a difference of `max`. If that decided, partitions would alternate, however many keys they have.
  const load = one.turn.load - other.turn.load;
  return Math.abs(load) > max ? load : one.turn.restedAtMs - other.turn.restedAtMs || age;
}
