/** Checks of durations only hold while no fault interferes. */
import type { History } from './history.ts';

const nsPerMs = 1_000_000;
/** After a fault, delayed messages have arrived within this time. */
const afterFaultNs = 1_000 * nsPerMs;

/** Whether a fault may have delayed these processes. */
export function disturbed(
  history: History,
  from: number,
  to: number,
  processes: readonly string[],
): boolean {
  return history.faults.some(
    (fault) =>
      fault.time <= to &&
      fault.time + (fault.forMs ?? 0) * nsPerMs >= from - afterFaultNs &&
      (fault.process === undefined || processes.includes(fault.process)),
  );
}

/** Whether there were `forNs` without a fault between these times. Without `process`, those of all clients count. */
export function hasCalm(
  history: History,
  span: { readonly from: number; readonly to: number; readonly forNs: number },
  process: string | undefined,
): boolean {
  let from = span.from;
  for (const fault of history.faults) {
    if (from + span.forNs > span.to) return false;
    if (process !== undefined && (fault.process ?? process) !== process) continue;
    if (fault.time > from + span.forNs) return true;
    from = Math.max(from, fault.time + (fault.forMs ?? 0) * nsPerMs + afterFaultNs);
  }
  return from + span.forNs <= span.to;
}
