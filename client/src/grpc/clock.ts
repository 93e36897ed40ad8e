/** Time and random numbers in Node.js. */

import { uptime } from 'node:os';
import { clearTimeout, setImmediate, setTimeout } from 'node:timers';
import { timerMsMax } from '@tuplet/proto';
import type { EngineClock, EngineRandom } from '../engine/environment.ts';

/**
 * If monotonic time and the wall clock differ by more than this many ms, the wall clock has jumped.
 */
export const jumpMs = 1_000;

/** Node.js warns of a delay that is negative or too long. A blocked process can compute a negative one. */
export function timerMs(delayMs: number): number {
  return Math.min(Math.max(0, Math.ceil(delayMs)), timerMsMax);
}

/**
 * Runs urgent work now, so that its messages are written to the socket together with those of the
 * current event. Other work runs at the end of the turn. That costs two more event-loop waits,
 * which are most of the latency of a single call.
 */
function endTurn(run: () => void, isUrgent: () => boolean): void {
  if (isUrgent()) run();
  else setImmediate(run);
}

/**
 * The engine's clock in Node.js. Monotonic time stops while a machine sleeps, but leases continue.
 * The uptime of the system includes sleep, and cannot be set. Reading it is slow, so the clock does
 * that only if the wall clock has jumped, as it does after sleep. The SDK imports its timers from
 * `node:timers`, so that fake timers in a user's tests do not end claims and connections.
 */
export function nodeClock(
  monotonicMs: () => number = () => performance.now(),
  wallMs: () => number = () => Date.now(),
  uptimeMs: () => number = () => uptime() * 1_000,
): EngineClock {
  let sleptMs = 0;
  let offsetMs = wallMs() - monotonicMs();
  const aheadMs = uptimeMs() - monotonicMs();
  return {
    nowMs: () => {
      const nowMs = monotonicMs();
      const driftMs = wallMs() - nowMs - offsetMs;
      if (Math.abs(driftMs) > jumpMs) {
        offsetMs += driftMs;
        // In this order, so that a pause of the process between the two does not count as sleep.
        const asleepMs = uptimeMs() - monotonicMs() - aheadMs;
        if (asleepMs > sleptMs + jumpMs) sleptMs = asleepMs;
      }
      return nowMs + sleptMs;
    },
    after: (delayMs, run) => {
      // Timers can fire too early. Then set them again.
      const timer = setTimeout(run, timerMs(delayMs));
      return () => clearTimeout(timer);
    },
    soon: (run, isUrgent) => {
      // grpc-js delivers answers in a promise. A callback of `nextTick` that is added there runs
      // after all pending promises.
      if (isUrgent === undefined) setImmediate(run);
      else process.nextTick(endTurn, run, isUrgent);
    },
  };
}

/** The same clock, but its timers do not keep the process running. */
export function unrefClock(clock: EngineClock): EngineClock {
  return {
    ...clock,
    after: (delayMs, run) => {
      const timer = setTimeout(run, timerMs(delayMs)).unref();
      return () => clearTimeout(timer);
    },
  };
}

/** A clock that all threads of Node.js share, in ms. It stops while the machine sleeps. */
export function sharedMs(): number {
  const [seconds, nanos] = process.hrtime();
  return seconds * 1_000 + nanos / 1_000_000;
}

/** Spreads retries over time. */
export const random: EngineRandom = { uint32: () => Math.floor(Math.random() * 2 ** 32) };
