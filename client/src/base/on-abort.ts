/** The functions to call when a signal aborts. */
const callbacks = new WeakMap<AbortSignal, Set<() => void>>();

/**
 * Calls `abort` when the signal aborts. Call the returned function when the work has ended. Each
 * call needs its own `abort` function.
 *
 * All calls with the same signal share a listener. With more than ten listeners, Node.js warns
 * about a leak, and adding more becomes slow.
 */
export function onAbort(signal: AbortSignal, abort: () => void): () => void {
  const present = callbacks.get(signal);
  const all = present ?? new Set();
  all.add(abort);
  if (present === undefined) {
    callbacks.set(signal, all);
    signal.addEventListener('abort', runAll, { once: true });
  }
  return () => {
    all.delete(abort);
    if (all.size > 0 || callbacks.get(signal) !== all) return;
    callbacks.delete(signal);
    signal.removeEventListener('abort', runAll);
  };
}

function runAll(this: AbortSignal): void {
  const all = callbacks.get(this);
  callbacks.delete(this);
  for (const abort of all ?? []) abort();
}
