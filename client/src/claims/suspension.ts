/**
 * Ends the handler of a job that has begun to wait (decision 0034). The call rejects, so that `finally` blocks run. They
 * can give back only what this run has borrowed. If a `catch` block may have acted elsewhere, the program gets a warning.
 */
import { setImmediate } from 'node:timers';
import { errorFor, TupletError } from '../base/error.ts';
import { warnOnce } from '../base/warn-once.ts';

/** Watches a handler from the start of its wait until it has ended. */
export class Suspension {
  /** The error that the handler gets. */
  readonly error: TupletError;
  readonly #method: string;
  /** Whether the program has read `error.reason`, as a `catch` block that rethrows it does. */
  #isRecognized = false;
  /** Whether the handler has called the claim or the space since. */
  #hasCalled = false;
  /** Whether the handler has waited for I/O since. */
  #isSlow = false;

  /** `method` is the one that the handler has called. */
  constructor(method: string) {
    this.#method = method.replace('claim.', '');
    this.error = suspended().during(method);
    Object.defineProperty(this.error, 'reason', {
      get: () => {
        this.#isRecognized = true;
        return 'JOB_SUSPENDED';
      },
    });
    setImmediate(() => {
      this.#isSlow = true;
    });
  }

  /** The error for a later call of the handler. */
  refusal(): TupletError {
    this.#hasCalled = true;
    return suspended();
  }

  /** Call it when the handler has ended. `thrown` is undefined if it has returned. Giving back takes time. */
  handlerEnded(handler: object, thrown: unknown, hasBorrowed: boolean): void {
    if (thrown instanceof TupletError && thrown !== this.error && !this.#hasCalled) {
      warnOnce(
        `a call has failed with ${thrown.reason} while its job began to wait, so a finally block may not have given back what it has borrowed`,
      );
      return;
    }
    const isSlow = this.#isSlow && !hasBorrowed;
    const mayHaveActed = !this.#isRecognized && (isSlow || catches(handler, this.#method));
    if (thrown === this.error && !this.#hasCalled && !mayHaveActed) return;
    warnOnce(
      `a handler has continued after its job began to wait in claim.${this.#method}, although the job has not failed\nIts results were ignored, and it could change only the tags that it had changed outside steps, but it can have had other effects. Await each wait, and begin each catch block around one with: if (error.reason === 'JOB_SUSPENDED') throw error`,
    );
  }
}

/** Returns a new JOB_SUSPENDED error. */
export function suspended(): TupletError {
  const message = 'the job waits, and its handler will run again; rethrow this error';
  return errorFor('JOB_SUSPENDED', message);
}

/** The answers of `catches`, by handler and method. */
const catching = new WeakMap<object, Record<string, boolean>>();

/** A `catch` block that rethrows at once looks like `finally` at run time, so only the source can tell. */
function catches(handler: object, method: string): boolean {
  const known = catching.get(handler) ?? {};
  catching.set(handler, known);
  // A `try`, then the call before any `catch` or `finally`, and then a `catch` before the next `try`.
  const around = String.raw`\btry\s*\{(?:(?!\}\s*(?:catch|finally)\b)[^])*\.${method}\((?:(?!\btry\s*\{)[^])*\}\s*catch\b`;
  known[method] ??= new RegExp(around).test(String(handler));
  return known[method];
}
