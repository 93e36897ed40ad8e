/** Shares the `timeoutMs` of a call between the requests that it sends one after the other. */

import { TupletError } from '../base/error.ts';
import { onAbort } from '../base/on-abort.ts';
import type { CallOptions } from '../base/options.ts';
import { timedOut } from '../engine/client-errors.ts';
import { pause } from '../grpc/pause.ts';

/**
 * Starts the timeout of a call. Returns a function that gives the options
 * of its next request, with the time that is left. That function throws DEADLINE if none is left: pass
 * false if an earlier request has changed something. Without `timeoutMs`, each request has the default.
 */
export function timeLeft<Options extends CallOptions>(
  options: Options = {} as Options,
): (isDefinite?: boolean) => Options {
  const timeoutMs = options?.timeoutMs;
  // The first request rejects invalid options.
  if (typeof timeoutMs !== 'number' || !(timeoutMs >= 0)) return () => options;
  const endMs = performance.now() + timeoutMs;
  return (isDefinite = true) => {
    const leftMs = Math.ceil(endMs - performance.now());
    if (leftMs <= 0) throw timedOut(isDefinite, timeoutMs, undefined);
    return { ...options, timeoutMs: leftMs };
  };
}

/**
 * Waits for a promise. Rejects if the call times out or aborts first. `left` is from
 * `timeLeft`.
 */
export async function withinTimeout<Result>(
  promise: Promise<Result>,
  left: () => CallOptions,
): Promise<Result> {
  const { timeoutMs, signal } = left();
  if (timeoutMs === undefined && signal === undefined) return promise;
  const done = new AbortController();
  const end = (): void => done.abort();
  promise.then(end, end);
  const unlisten = signal === undefined ? undefined : onAbort(signal, end);
  try {
    while (!done.signal.aborted && !signal?.aborted)
      await pause(left().timeoutMs ?? Number.POSITIVE_INFINITY, done.signal);
  } finally {
    unlisten?.();
  }
  if (signal?.aborted) throw TupletError.cancelled(signal.reason);
  return promise;
}
