/** Applies the entry of a split (protocol Y1). */

import { DecodeError, Reader } from '@tuplet/proto';
import { lengthTag } from '../../../base/wire-fields.ts';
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

/** The field of a split in `Entry`. */
const splitTag = lengthTag(35);

/** Whether an encoded entry is a split. Much faster than decoding it. */
export function isSplitEntry(payload: Uint8Array): boolean {
  const reader = new Reader(payload);
  try {
    let tag = reader.tag();
    for (; tag < lengthTag(3); tag = reader.tag()) reader.uint64();
    return tag === splitTag;
  } catch (error) {
    // The decoder will say what is wrong.
    if (error instanceof DecodeError) return false;
    throw error;
  }
}
