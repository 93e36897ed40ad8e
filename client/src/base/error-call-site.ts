/** Adds the name of the SDK method and the line of the program to errors. */
import { invalidArgument, TupletError } from './error.ts';

/** A public method of the SDK. Errors contain its name. */
// biome-ignore lint/complexity/noBannedTypes: any method will do, and it is never called.
export type Method = Function;

/** A call of a method, with its stack. V8 formats the stack only if it is read. */
export interface Caller {
  readonly method: Method;
  readonly stack?: unknown;
}

/**
 * Returns the current call of `method`, with the stack of the program and without the functions of
 * the SDK. The stack is empty if `method` is not running. Takes several microseconds, so use it
 * only for errors and rare calls.
 */
export function callerOf(method: Method): Caller {
  const caller = { method };
  Error.captureStackTrace(caller, method);
  return caller;
}

/**
 * Rejects with a copy of the error that contains the name of the method and the stack of the
 * program. If the caller is not known, the stack shows the functions that await the returned
 * promise. So successful calls do not pay for stacks.
 */
export async function failed(error: TupletError, from: Method | Caller): Promise<never> {
  const caller = typeof from === 'function' ? callerOf(from) : from;
  // V8 finds the awaiting functions only after two microtasks.
  await undefined;
  await undefined;
  const mine = error.during(caller.method.name);
  Error.captureStackTrace(mine, failed);
  // The original stack shows only the SDK.
  if (mine.cause instanceof TupletError)
    mine.cause.stack = `${mine.cause.name}: ${mine.cause.message}`;
  throw blamedOn(caller, mine);
}

/** Rejects with an error in the arguments of `method`. */
export function rejected(error: unknown, method: Method): Promise<never> {
  return failed(invalidArgument(error), method);
}

/** Replaces the stack of an error by that of the caller, if known. Returns the error. */
export function blamedOn(caller: Caller | undefined, error: TupletError): TupletError {
  const frames = (caller && framesOf(caller)) || framesOf(error);
  error.stack = `${error.name}: ${error.message}${frames}`;
  return error;
}

/** Returns the error that `method` must throw, with its name and the stack of its caller. */
export function thrown(error: unknown, method: Method): TupletError {
  const mine = invalidArgument(error).during(method.name);
  Error.captureStackTrace(mine, method);
  return mine;
}

/** The lines of a stack without its header and the functions of Node.js. Can be empty. */
export function framesOf({ stack }: { readonly stack?: unknown }): string {
  const lines = typeof stack === 'string' ? stack.split('\n') : [];
  const first = lines.findIndex((line) => frame.test(line));
  if (first < 0) return '';
  const frames = lines.slice(first).filter((line) => !line.includes('(node:internal/'));
  return frames.map((line) => `\n${line}`).join('');
}

const frame = /^ {4}at /;
