/** The system clock, which also counts the time when the machine sleeps. */
import { uptime } from 'node:os';
import { clockOffsetMs } from '../../base/clock-offset.ts';
import type { Cancel, Clock } from '../../base/environment.ts';

/** How often the node checks whether the machine was suspended, in ms. */
const sleepPollMs = 1_000;
/**
 * Minimum suspension that is detected, in ms. Some systems report their uptime in whole seconds.
 */
const sleepMsMin = 2_000;

/**
 * Monotonic time that includes the time the machine was asleep. The clock of Node.js stops during
 * sleep, but the system's uptime does not, and it cannot be set. Without this, all leases would end
 * a night late if the machine sleeps for a night. And the next leader would start from the wall
 * clock and end them all at once.
 */
export function countingSleep(nowMs: () => number, uptimeMs: () => number): () => number {
  const aheadMs = clockOffsetMs(nowMs, uptimeMs);
  let polledMs = nowMs();
  let sleptMs = 0;
  return () => {
    const now = nowMs();
    if (now - polledMs >= sleepPollMs) {
      polledMs = now;
      const gainedMs = clockOffsetMs(nowMs, uptimeMs) - aheadMs;
      if (gainedMs >= sleptMs + sleepMsMin) sleptMs = gainedMs;
    }
    return now + sleptMs;
  };
}

/** The system clock has jumped if it differs from monotonic time by this much, in ms. */
const jumpMsMin = 1_000;
/** The wall clock follows a jump that lasts for this long, in ms. */
const jumpLastsMs = 60_000;

/**
 * Unix time without short jumps. On small computers, and after a virtual machine was moved, the system
 * clock can be hours wrong for some seconds. Tokens would expire, for example.
 */
export function withoutJumps(monotonicMs: () => number, systemMs: () => number): () => number {
  let aheadMs = clockOffsetMs(monotonicMs, systemMs);
  let jump = { ms: 0, sinceMs: 0 };
  return () => {
    const offMs = clockOffsetMs(monotonicMs, systemMs) - aheadMs;
    const nowMs = monotonicMs();
    if (Math.abs(offMs - jump.ms) >= jumpMsMin) jump = { ms: offMs, sinceMs: nowMs };
    if (Math.abs(offMs) < jumpMsMin || nowMs - jump.sinceMs >= jumpLastsMs) {
      aheadMs += offMs;
      jump = { ms: 0, sinceMs: nowMs };
    }
    return nowMs + aheadMs;
  };
}

const monotonicMs = countingSleep(
  () => performance.now(),
  () => uptime() * 1_000,
);

/** The clock of this process. Pending timers keep the process alive. */
export const hostClock: Clock = {
  monotonicMs,
  wallMs: withoutJumps(monotonicMs, () => Date.now()),
  after(delayMs: number, run: () => void): Cancel {
    // Node.js warns of a negative delay, which a blocked process can compute.
    const timer = setTimeout(run, Math.max(0, delayMs));
    return () => clearTimeout(timer);
  },
  soon: (run) => void setImmediate(run),
};
