import { callerOf, callersOf, framesOf } from './caller.ts';
import type { WaitOptions } from './options.ts';

/**
 * How many more takes of this process are watched. Each costs a microsecond, and a program that
 * makes this mistake makes it in its first calls.
 */
let watched = 100;

type Handlers = Parameters<Promise<unknown>['then']>;

/** The prototype of promises that notice `Promise.race`. `await` does not call their `then`. */
const watchedPromise: object = Object.create(Promise.prototype, {
  // biome-ignore lint/suspicious/noThenProperty: it only adds a warning.
  then: {
    value: function then(this: Promise<unknown>, ...handlers: Handlers): Promise<unknown> {
      const [caller = ''] = watched === 0 ? [] : callersOf(then);
      if (caller === 'race' || caller === 'any') {
        watched = 0;
        process.emitWarning(
          `a take in Promise.${caller} continues if another promise wins, and removes a tuple that your program never gets; use waitMs or signal instead`,
          { type: 'TupletWarning', detail: framesOf(callerOf(then)).trimStart() },
        );
      }
      return Promise.prototype.then.apply(this, handlers);
    },
  },
});

/**
 * Warns if the program passes the promise of a take to `Promise.race`, for example to limit how long
 * it waits. Otherwise, the program would lose a tuple without a sign.
 */
export function watchRaces<Result>(
  taking: Promise<Result>,
  options: WaitOptions | undefined,
): Promise<Result> {
  if (watched === 0 || options?.waitMs !== undefined || options?.signal !== undefined)
    return taking;
  watched -= 1;
  return Object.setPrototypeOf(taking, watchedPromise);
}
