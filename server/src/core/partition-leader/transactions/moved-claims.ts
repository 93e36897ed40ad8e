/** A claim from before a split can be in several partitions, so its commit names it in each of them (protocol Y7). */
import type { SpaceId } from '../../../base/ids.ts';
import type { CommitChange } from '../../../schema/gen/coordination.ts';
import type { PartChange } from '../../../schema/gen/log.ts';
import { noRow } from '../../partition/store/rows.ts';
import type { LeaderBasics } from '../context/leader-basics.ts';

/** Leaves out the claims that are not in this partition. `missing` has their positions. */
export function withoutMovedClaims(
  context: LeaderBasics,
  space: SpaceId,
  all: readonly PartChange[],
): { readonly changes: readonly PartChange[]; readonly missing: readonly number[] } {
  const missing = positionsOfClaims(context, space, all, 'missing');
  if (missing.size === 0) return { changes: all, missing: [] };
  return { changes: all.filter(({ position }) => !missing.has(position)), missing: [...missing] };
}

/**
 * The home does not ask other partitions for the claims that it has itself. Otherwise each running job would need a
 * prepare after a split, just when the nodes are overloaded.
 */
export function withoutOtherHolders(context: LeaderBasics, change: CommitChange): CommitChange {
  const [own, ...others] = change.parts;
  if (own === undefined || others.length === 0) return change;
  const found = positionsOfClaims(context, change.space, own.changes, 'found');
  if (found.size === 0) return change;
  const needed = others
    .map((part) => ({ ...part, changes: part.changes.filter((each) => !found.has(each.position)) }))
    .filter(({ changes, reads }) => changes.length + reads.length > 0);
  return { ...change, parts: [own, ...needed] };
}

/** The positions of the claims that are found or missing here. Considers only claims that a split may have moved. */
function positionsOfClaims(
  { state }: LeaderBasics,
  space: SpaceId,
  changes: readonly PartChange[],
  wanted: 'found' | 'missing',
): ReadonlySet<number> {
  const isWanted = ({ action }: PartChange): boolean =>
    action.kind === 'claim' &&
    action.holders > 1 &&
    (state.tuples.rowIn(space, action.claim.tuple) === noRow) === (wanted === 'missing');
  return new Set(changes.filter(isWanted).map(({ position }) => position));
}
