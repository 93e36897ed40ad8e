/** Warns of retries that do not end soon (thresholds.md). */
import type { TupletError } from '../base/error.ts';

/** Warn after this many failures in a row, which take longer than an election. */
const failuresMin = 8;
/** A process repeats the warning for a reason after this many ms. */
const repeatMs = 60_000;
const nextWarningMs = new Map<string, number>();

/** Call it before each retry, with the number of failures in a row. */
export function warnOfRetries(failures: number, { reason, message }: TupletError): void {
  if (failures < failuresMin || performance.now() < (nextWarningMs.get(reason) ?? 0)) return;
  nextWarningMs.set(reason, performance.now() + repeatMs);
  const text = `still retrying after ${failures} failures: ${reason}: ${message}`;
  process.emitWarning(text, 'TupletWarning');
}
