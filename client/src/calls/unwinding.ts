/**
 * Keeps the error that ends abandoned code from ending the process. That code can have started several calls or helper
 * functions, and awaits only one of them before it ends. The others would be unhandled rejections.
 */
import { setImmediate } from 'node:timers';
import type { TupletError } from '../base/error.ts';
import { handlerScope, transactionScope } from './nested-call-checks.ts';

/** Undefined outside Node.js. */
const hooks = globalThis.process?.getBuiltinModule?.('node:v8')?.promiseHooks;

/** The runs of transactions and handlers that unwind in this turn of the event loop. */
const abandoned = new Set<object | undefined>();

/**
 * Like `promise`, unless that rejects and `ending` returns an error. Then it rejects with that error, and the rejections
 * that follow from it count as handled.
 */
export function unwinding<Result>(
  promise: Promise<Result>,
  ending: () => TupletError | undefined,
): Promise<Result> {
  const returned: Promise<Result> = promise.catch((error) => {
    const replacement = ending();
    if (replacement === undefined) throw error;
    returned.catch(ignore);
    if (abandoned.size === 0) handleRejections();
    abandoned.add(runningCode());
    throw replacement;
  });
  return returned;
}

function handleRejections(): void {
  const own = new WeakSet<Promise<unknown>>();
  const stop = hooks?.onSettled((promise) => {
    const code = runningCode();
    if (code === undefined || !abandoned.has(code) || own.has(promise)) return;
    // Node.js looks for unhandled rejections only after the microtasks.
    queueMicrotask(() => own.add(promise.catch(ignore)));
  });
  setImmediate(() => {
    stop?.();
    abandoned.clear();
  });
}

function runningCode(): object | undefined {
  return transactionScope.getStore() ?? handlerScope.getStore();
}

function ignore(): void {}
