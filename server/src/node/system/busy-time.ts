/** Measures how long this thread has had work. */
import { readFileSync } from 'node:fs';

/**
 * The time in which this thread has run, or has waited for a CPU, in ms. The event loop counts the wait after a wake-up
 * as idle, so under a CPU limit, its own figure stays low however overloaded the node is. Only Linux reports that wait.
 */
export function busyMs(): number {
  try {
    const [ranNs, waitedNs] = readFileSync('/proc/thread-self/schedstat', 'ascii').split(' ');
    // Some sandboxes report zeros.
    if (Number(ranNs) > 0) return (Number(ranNs) + Number(waitedNs)) / 1e6;
  } catch {
    // This is not Linux.
  }
  return performance.eventLoopUtilization().active;
}
