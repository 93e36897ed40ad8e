import { pause } from '../grpc/pause.ts';
import type { CallOptions } from './options.ts';
import { timeLeft } from './time-left.ts';

/**
 * The pause between two attempts, in ms. It doubles each time, from the first value up to the
 * second.
 */
const pauses = { firstMs: 10, maxMs: 1_000 } as const;

/** Events after which another attempt can succeed. */
interface Removals extends AsyncIterator<unknown>, AsyncDisposable {
  readonly ready: Promise<void>;
}

/**
 * Repeats an attempt to write until it succeeds or `waitMs` is over. Tries again after each removal
 * that `watch` reports, and also after growing pauses: a taken tuple counts as present until its
 * receipt is confirmed, and no event reports that.
 */
export async function writeOnceAbsent<Result>(
  attempt: (options: CallOptions) => Promise<Result | undefined>,
  watch: () => Removals,
  waitMs: number,
  options: CallOptions | undefined,
): Promise<Result | undefined> {
  const endMs = performance.now() + waitMs;
  const left = timeLeft(options);
  const written = await attempt(left());
  if (written !== undefined) return written;
  const removals = watch();
  try {
    let pauseMs: number = pauses.firstMs;
    const wake = (): void => {
      removed = undefined;
      pauseMs = pauses.firstMs;
    };
    // Not awaited, because the stream has no timeout. It misses the removals before it is ready.
    let removed: Promise<void> | undefined = removals.ready.then(wake);
    removed.catch(() => undefined);
    for (;;) {
      const result = await attempt(left());
      const leftMs = endMs - performance.now();
      if (result !== undefined || leftMs <= 0) return result;
      const ms = Math.min(pauseMs, leftMs, left().timeoutMs ?? leftMs);
      removed ??= removals.next().then(wake);
      const waiting = new AbortController();
      await Promise.race([removed, pause(ms, waiting.signal)]).finally(() => waiting.abort());
      pauseMs = Math.min(pauseMs * 2, pauses.maxMs);
    }
  } finally {
    await removals[Symbol.asyncDispose]();
  }
}
