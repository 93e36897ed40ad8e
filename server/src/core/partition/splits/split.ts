/** Applies the entry of a split (protocol Y1). */
import type { SplitCommand } from '../../../schema/gen/log.ts';
import { canCut } from './blockers.ts';
import type { SplitParts } from './split-parts.ts';

/** Returns whether the partition splits. If so, the caller must run `divide` before the next entry. */
export function applySplit(state: SplitParts, command: SplitCommand): boolean {
  const { attempt, child, cut, voters } = command;
  if (attempt <= state.splitAttempt) return false;
  state.splitAttempt = attempt;
  if (cut === undefined || !canCut(state, cut)) return false;
  const { partition: parent, appliedIndex: index, tupleCounter: counter } = state;
  const split = { parent, child, cut, index, counter };
  state.family.addChild(split);
  state.preparation = undefined;
  state.division = { split, voters };
  return true;
}
