import type { EngineRandom } from './environment.ts';

/** First pause before a retry or reconnect, in ms. It doubles each time. */
const backOffFirstMs = 25;
/**
 * Longest pause before a retry or reconnect, in ms. After a restart, a server ends the sessions whose
 * clients do not return within their lease, which can be as short as 3 s (`docs/guides/lock.md`).
 */
const backOffMaxMs = 1_000;

/**
 * Returns how long to wait before the next retry or reconnect, after this many failures in a row, in
 * ms. The pause doubles up to a limit. A random factor of 0.5 to 1 prevents many clients from
 * reconnecting at the same time.
 */
export function backOffMs(failures: number, random: EngineRandom): number {
  const fullMs = Math.min(backOffMaxMs, backOffFirstMs * 2 ** Math.min(failures - 1, 16));
  return fullMs * (0.5 + random.uint32() / 2 ** 33);
}
