import { clearTimeout, setTimeout } from 'node:timers';
import { onAbort } from '../base/on-abort.ts';
import { timerMs } from './clock.ts';

/** Resolves after `ms` milliseconds (at most 24 days), or at once when the signal aborts. */
export function pause(ms: number, signal?: AbortSignal): Promise<void> {
  if (signal?.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const done = (): void => {
      clearTimeout(timer);
      unlisten?.();
      resolve();
    };
    const timer = setTimeout(done, timerMs(ms));
    const unlisten = signal === undefined ? undefined : onAbort(signal, done);
  });
}
