/** Compares two clocks, even if the process is interrupted between reading one and the other. */

/** If reading both clocks takes longer than this, they are read again, in ms. */
const readMsMax = 100;
const attemptsMax = 5;

/**
 * How far another clock is ahead of the monotonic one, in ms. With a plain difference, each pause of a
 * process that lacks CPU could look like a jump of a clock.
 */
export function clockOffsetMs(monotonicMs: () => number, otherMs: () => number): number {
  for (let attempt = 1; ; attempt += 1) {
    const beforeMs = monotonicMs();
    const offsetMs = otherMs() - beforeMs;
    if (monotonicMs() - beforeMs <= readMsMax || attempt === attemptsMax) return offsetMs;
  }
}
