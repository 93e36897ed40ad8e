import { setTimeout as sleep } from 'node:timers/promises';

/** Resolves with true after `ms`, or with false when the signal aborts. */
export function pause(ms: number, signal: AbortSignal): Promise<boolean> {
  const over = sleep(ms, true, { signal });
  return over.catch(() => false);
}
