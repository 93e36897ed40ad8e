/** `replace` and `increment` wait for a tuple that a worker or a transaction has. */

import { noneJoined } from '../engine/reasons.ts';
import { TupletError } from '../error.ts';
import { failed, type Method } from './caller.ts';
import { busyMsMax, type CallOptions, shown } from './options.ts';
import type { SpaceCalls } from './space-calls.ts';
import { timeLeft } from './time-left.ts';

/**
 * Makes a change. If it finds no free match, but other claims have one, repeats the change when that is
 * free. Resolves with undefined if nothing matches, and rejects with TUPLE_BUSY if that takes too long.
 */
export function changeWhenFree<Result>(
  change: (options: CallOptions | undefined) => Promise<Result | undefined>,
  calls: SpaceCalls,
  method: Method,
  template: unknown,
  options: CallOptions | undefined,
): Promise<Result | undefined> {
  const { timeoutMs, signal } = options ?? {};
  const left = timeLeft({ timeoutMs, signal } as CallOptions);
  const repeat = async (): Promise<Result | undefined> => {
    const endMs = performance.now() + busyMsMax;
    // This also counts ready tuples, because a claim may just have ended.
    const states = ['ready', 'claimed'] as const;
    while ((await calls.count(method, template, { ...left(), states })) > 0) {
      const waitMs = endMs - performance.now();
      if (waitMs <= 0) throw noneJoined(shown(template), true, busyMsMax);
      await calls.find('read', method, template, { ...left(), states: ['ready'], waitMs });
      const result = await change(left());
      if (result !== undefined) return result;
    }
    return undefined;
  };
  // Without `await`, so that the stack of an error begins in the program.
  return change(options).then(
    (result) => result ?? repeat().catch((error) => failed(TupletError.from(error), method)),
  );
}
