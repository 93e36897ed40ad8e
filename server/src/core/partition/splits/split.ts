/** Applies the entry of a split (protocol Y1). */
import { counterOfRevision } from '../../../base/ids.ts';
import type { SplitCommand } from '../../../schema/gen/log.ts';
import { canCut } from './blockers.ts';
import type { SplitParts } from './split-parts.ts';

/** Returns whether the partition splits. If so, the caller must run `divide` before the next entry. */
export function applySplit(state: SplitParts, command: SplitCommand): boolean {
  const { attempt, child, cut, voters, layout, earlier } = command;
  if (attempt <= state.changeAttempt) return false;
  state.changeAttempt = attempt;
  if (cut === undefined || !canCut(state, cut)) return false;
  const { partition: parent, appliedIndex: index, revision } = state;
  const counter = Math.max(state.tupleCounter, counterOfRevision(revision), earlier?.counter ?? 0);
  const split = { parent, child, cut, index, counter, revision, layout };
  state.tupleCounter = counter;
  state.family.addChild(split);
  state.preparation = undefined;
  state.division = { split, voters, removal: earlier?.removal };
  return true;
}
