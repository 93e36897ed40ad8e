import { clearTimeout, setTimeout } from 'node:timers';
import { timerMsMax } from '@tuplet/proto';
import { onAbort } from '../calls/on-abort.ts';

/**
 * Resolves after `ms` milliseconds (at most 24 days), or at once when the signal aborts. With
 * `ref: false`, the pause does not keep the process alive.
 */
export function pause(
  ms: number,
  signal?: AbortSignal,
  options?: { readonly ref: boolean },
): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted) {
      resolve();
      return;
    }
    const done = (): void => {
      clearTimeout(timer);
      unlisten?.();
      resolve();
    };
    const timer = setTimeout(done, Math.min(ms, timerMsMax));
    if (options?.ref === false) timer.unref();
    const unlisten = signal === undefined ? undefined : onAbort(signal, done);
  });
}
