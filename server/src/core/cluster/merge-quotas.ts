/** Merges a change into the quotas of a space, so that it does not undo the changes of other clients. */
import type { SetQuotasCommand, SpaceQuotas } from '../../schema/gen/map.ts';

const none: SpaceQuotas = { tuplesMax: 0, bytesMax: 0, writeRateMax: 0 };

/**
 * Returns the quotas after a change, or undefined if there are none. The caller must check them, and
 * apply `withHistoryOf`.
 */
export function mergeQuotas(
  old: SpaceQuotas = none,
  { quotas, kept }: SetQuotasCommand,
): SpaceQuotas | undefined {
  const change = quotas ?? none;
  const merged = {
    ...change,
    tuplesMax: (kept?.tuplesMax ? old : change).tuplesMax,
    bytesMax: (kept?.bytesMax ? old : change).bytesMax,
    writeRateMax: (kept?.writeRateMax ? old : change).writeRateMax,
    readerBytesMax: (kept?.readerBytesMax ? old : change).readerBytesMax,
  };
  const { tuplesMax, bytesMax, writeRateMax, readerBytesMax, keepDoneMs, doneBytesMax } = merged;
  // Each write in a space with quotas is counted, even if all of them are 0.
  const isEmpty =
    tuplesMax + bytesMax + writeRateMax === 0 &&
    (readerBytesMax ?? keepDoneMs ?? doneBytesMax) === undefined;
  return isEmpty ? undefined : merged;
}
