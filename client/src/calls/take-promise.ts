/** The promise of a take, which knows whether a tuple would reach only races that are already over. */

/** The first line of a stack whose caller is the built-in `Promise.race` or `Promise.any`. */
const raceFrame = /^ +at \w+\.(race|any) \(<anonymous>\)$/m;

export class TakePromise<Result> extends Promise<Result> {
  /** How often the program has awaited it or passed it on, other than to a race. */
  #uses = 0;
  /** The functions that resolve its races. */
  #races: ((value: unknown) => unknown)[] | undefined;
  #onUse: (() => void) | undefined;

  static of<Result>(start: (promise: TakePromise<Result>) => Promise<Result>): Promise<Result> {
    let resolve: ((result: Result) => void) | undefined;
    let reject: ((error: unknown) => void) | undefined;
    const promise = new TakePromise<Result>((onResult, onError) => {
      resolve = onResult;
      reject = onError;
    });
    void start(promise).then(resolve, reject);
    return promise;
  }

  static {
    // `await`, `then` and `Promise.resolve` each read this once. With `Promise`, `await` needs no extra microtasks.
    Reflect.defineProperty(TakePromise.prototype, 'constructor', {
      get(this: object) {
        if (#uses in this) this.#used();
        return Promise;
      },
    });
  }

  // biome-ignore lint/suspicious/noThenProperty: it is a promise.
  override then<Fulfilled = Result, Rejected = never>(
    onFulfilled?: ((result: Result) => Fulfilled | PromiseLike<Fulfilled>) | null,
    onRejected?: ((error: unknown) => Rejected | PromiseLike<Rejected>) | null,
  ): Promise<Fulfilled | Rejected> {
    // A stack takes microseconds, so first rule out what a race does not do.
    if (this.#uses === 1 && onFulfilled?.name === '' && onRejected && isCalledByRace()) {
      this.#races ??= [];
      this.#races.push(onFulfilled as (value: unknown) => unknown);
      // A race reads `constructor` once before this call, and once below.
      this.#uses -= 2;
    }
    return super.then(onFulfilled, onRejected);
  }

  /** Whether only races wait for it. */
  get isRaced(): boolean {
    return this.#races !== undefined && this.#uses === 0;
  }

  /** Call it when tuples have arrived. Each race that is still open now has this promise as its winner. */
  win(): boolean {
    if (!this.isRaced) return true;
    let isWanted = false;
    const follow = super.then.bind(this);
    const probe = {
      // biome-ignore lint/suspicious/noThenProperty: only a race that is still open reads it.
      get then() {
        isWanted = true;
        return follow;
      },
    };
    for (const resolve of this.#races?.splice(0) ?? []) resolve(probe);
    return isWanted;
  }

  /** Calls `listener` once, when the program next awaits or races this promise. */
  onNextUse(listener: () => void): void {
    this.#onUse = listener;
  }

  #used(): void {
    const listener = this.#onUse;
    this.#uses += 1;
    this.#onUse = undefined;
    listener?.();
  }
}

function isCalledByRace(): boolean {
  const { stackTraceLimit } = Error;
  const trace: { stack?: unknown } = {};
  Reflect.set(Error, 'stackTraceLimit', 1);
  Error.captureStackTrace(trace, TakePromise.prototype.then);
  Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
  return raceFrame.test(String(trace.stack));
}
