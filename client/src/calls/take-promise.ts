/** The promise of a take, which knows whether a tuple would reach only races that are already over. */

/** The first line of a stack whose caller is the built-in `Promise.race` or `Promise.any`. */
const raceFrame = /^ +at \w+\.(race|any) \(<anonymous>\)$/m;

/** What the program has done with a take. The results of `catch` share it. */
interface Usage {
  /** How often the program has awaited it or passed it on, other than to a race. */
  uses: number;
  /** For each of its races: lets the take win, and returns whether that race was still open. */
  races: (() => boolean)[] | undefined;
  onUse: (() => void) | undefined;
}

export class TakePromise<Result> extends Promise<Result> {
  #usage: Usage = { uses: 0, races: undefined, onUse: undefined };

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
        if (#usage in this) this.#used();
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
    const usage = this.#usage;
    if (usage.uses === 1 && onFulfilled?.name === '' && onRejected && isCalledByRace()) {
      usage.races ??= [];
      usage.races.push(() => this.#settleRace(onFulfilled as (value: unknown) => unknown));
      // A race reads `constructor` once before this call, and once below.
      usage.uses -= 2;
    }
    return super.then(onFulfilled, onRejected);
  }

  /** Catching errors is no use of the tuples. */
  override catch<Rejected = never>(
    onRejected?: ((error: unknown) => Rejected | PromiseLike<Rejected>) | null,
  ): Promise<Result | Rejected> {
    const caught = new TakePromise<Result | Rejected>((resolve, reject) => {
      super.then(undefined, onRejected).then(resolve, reject);
    });
    this.#usage.uses -= 1;
    caught.#usage = this.#usage;
    return caught;
  }

  /** Whether only races wait for it. */
  get isRaced(): boolean {
    return this.#usage.races !== undefined && this.#usage.uses === 0;
  }

  /** Call it when tuples have arrived. Each race that is still open now has this promise as its winner. */
  win(): boolean {
    if (!this.isRaced) return true;
    return (this.#usage.races?.splice(0) ?? []).map((settle) => settle()).includes(true);
  }

  #settleRace(resolve: (value: unknown) => unknown): boolean {
    let isWanted = false;
    const follow = super.then.bind(this);
    const probe = {
      // biome-ignore lint/suspicious/noThenProperty: only a race that is still open reads it.
      get then() {
        isWanted = true;
        return follow;
      },
    };
    resolve(probe);
    return isWanted;
  }

  /** Calls `listener` once, when the program next awaits or races this promise. */
  onNextUse(listener: () => void): void {
    this.#usage.onUse = listener;
  }

  #used(): void {
    const usage = this.#usage;
    const listener = usage.onUse;
    usage.uses += 1;
    usage.onUse = undefined;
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
