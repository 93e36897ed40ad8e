/** Applies the entry of a split (protocol Y1). */
import { DecodeError, Reader } from '@tuplet/proto';
import { lengthTag } from '../../../base/wire-fields.ts';
import type { SplitCommand } from '../../../schema/gen/log.ts';
import type { Outcome } from '../outcome.ts';
import type { PartitionState } from '../partition-state.ts';
import { canCut } from './blockers.ts';

/** If the partition splits, sets `state.division`. The caller must then run `divide` before the next entry. */
export function applySplit(state: PartitionState, command: SplitCommand): Outcome {
  const { attempt, child, cut, voters } = command;
  if (attempt <= state.splitAttempt) return { kind: 'miss' };
  state.splitAttempt = attempt;
  if (cut === undefined || !canCut(state, cut)) return { kind: 'miss' };
  const { partition: parent, appliedIndex: index, tupleCounter: counter } = state;
  const split = { parent, child, cut, index, counter };
  state.family.addChild(split);
  state.preparation = undefined;
  state.division = { split, voters };
  return { kind: 'done' };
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
