/** The joined tuples that a job or a transaction takes and updates together with its own one. */
import { failed, type Method, rejected } from '../calls/caller.ts';
import {
  busyMsMax,
  type CallOptions,
  checkOptions,
  rejectOption,
  shown,
  type WaitOptions,
  waitChecks,
} from '../calls/options.ts';
import { checked, prepare, tupleBytes } from '../calls/request-fields.ts';
import { timeLeft, withinTimeout } from '../calls/time-left.ts';
import { claimLost } from '../engine/reasons.ts';
import { errorFor, messageOf, TupletError } from '../error.ts';
import { valuesOf } from '../tuples/answers.ts';
import { Matcher, Rest } from '../tuples/matched.ts';
import type { Template } from '../tuples/template.ts';
import { templateBytes, tupleTest } from '../tuples/template.ts';

const stillRuns =
  'claim.update or claim.take is still running: wait for it before the function returns';
const hasAlready =
  'this job or transaction already has the tuple: take or update it only once, and use other templates for other tuples';

/** The claim of a tuple. */
interface Claimed {
  readonly id: number;
  readonly token: number;
  readonly tuple: unknown;
}

/** A claimed tuple that stays in the space when the work is completed. */
interface Kept {
  /** Its encoded content when it was claimed. */
  readonly old: Uint8Array;
  /** Its new content. */
  readonly bytes: Uint8Array;
}

interface JoinedTuple {
  readonly id: number;
  readonly tuple: readonly unknown[];
  readonly kept: Kept;
}

/** What completed work does with the claimed tuples. */
interface Changes<Joined> {
  /** Claims that have joined, and whose tuples are removed or changed. */
  readonly joined: readonly Joined[];
  /** Claims whose tuples return unchanged. */
  readonly returned: readonly Claimed[];
  /** The new contents, by id. */
  readonly changed: readonly (readonly [id: number, bytes: Uint8Array])[];
}

interface Owner extends Claimed {
  readonly isSettled: boolean;
  readonly isLost: boolean;
}

interface JoinCalls<Joined> {
  /** Claims a joined tuple. Resolves with undefined if there is none in time. */
  join(template: unknown, options: WaitOptions): Promise<Joined | undefined>;
  /** Whether there is a matching tuple, which other claims may have. */
  exists(template: unknown, options: CallOptions): Promise<boolean>;
}

export class JoinedTuples<Joined extends Claimed> {
  /** The claims of these tuples. */
  readonly joined: Joined[] = [];
  readonly #owner: Owner;
  readonly #calls: JoinCalls<Joined>;
  /** By id: the tuples that stay in the space when the work is completed. */
  readonly #kept = new Map<number, Kept>();
  /** Calls without a result yet. */
  readonly #running = new Set<{ promise?: Promise<unknown> }>();
  /** One tuple joins after the other, so that two updates of the same one share it. */
  #joining: Promise<unknown> = Promise.resolve();
  /** Why a call has failed. Undefined if none has, or after `undo`. */
  #failure: { readonly error: unknown } | undefined;

  constructor(owner: Owner, calls: JoinCalls<Joined>) {
    this.#calls = calls;
    this.#owner = owner;
  }

  /** See `Claim.update`. */
  update(
    method: Method,
    template: unknown,
    change: (tuple: never) => unknown,
    options?: WaitOptions,
  ): Promise<unknown> {
    return this.#run(async () => {
      // Rejects if no tuple matches, so that the program cannot miss a skipped update.
      const found = (await this.#find(method, template, options, true)) as JoinedTuple;
      const prepared = prepare(template);
      let { tuple, kept } = found;
      for (;;) {
        const next = await change(valuesOf(kept.bytes, prepared) as never);
        const now = this.#kept.get(found.id) ?? kept;
        if (now === kept) {
          try {
            this.keep(found.id, kept.old, tuple, next, 'a function that returns a tuple');
          } catch (error) {
            return failed(TupletError.from(error), method);
          }
          // Frozen, because changing this array would not change the stored tuple.
          return Object.freeze(tuple);
        }
        // Another update of this work has changed the tuple meanwhile. So this one starts from that.
        kept = now;
        tuple = valuesOf(now.bytes, prepared);
      }
    });
  }

  /** See `Claim.take`. */
  take(method: Method, template: unknown, options?: WaitOptions): Promise<unknown> {
    return this.#run(async () => {
      const found = await this.#find(method, template, options, options?.waitMs === undefined);
      if (found !== undefined) this.#kept.delete(found.id);
      return found?.tuple;
    });
  }

  /** See `Claim.undo`. */
  undo(): void {
    for (const { id, tuple } of this.joined) {
      const old = this.#kept.get(id)?.old ?? encoded(tuple);
      this.#kept.set(id, { old, bytes: old });
    }
    this.#failure = undefined;
  }

  /**
   * Keeps a claimed tuple when the work is completed, with new content. Throws if that cannot be written,
   * or has become `NaN` by mistake, such as after `n - undefined`. `expected` describes the program's
   * function in errors.
   */
  keep(
    id: number,
    old: Uint8Array,
    tuple: readonly unknown[],
    next: unknown,
    expected: string,
  ): void {
    if (!Array.isArray(next)) rejectOption('change', next, expected);
    if (next.some((value, at) => Number.isNaN(value) && !Number.isNaN(tuple[at])))
      rejectOption('change', next, `${expected} without NaN`);
    this.#kept.set(id, { old, bytes: encoded(next) });
  }

  /**
   * Returns the changes that `complete` sends. Throws if the program has probably made a mistake.
   */
  changes(results: readonly unknown[]): Changes<Joined> {
    // The error reports these calls, so they must not also be unhandled rejections.
    for (const { promise } of this.#running) promise?.catch(() => undefined);
    if (this.#running.size > 0) throw errorFor('CHANGE_FAILED', stillRuns);
    const isUnchanged = ({ id }: Claimed): boolean => {
      const kept = this.#kept.get(id);
      return kept !== undefined && Buffer.compare(kept.old, kept.bytes) === 0;
    };
    const returned = [this.#owner, ...this.joined].filter(isUnchanged);
    const joined = this.joined.filter((each) => !isUnchanged(each));
    if (this.#failure !== undefined && joined.length > 0) {
      const cause = this.#failure.error;
      const message = `a change of another tuple has failed, and it is not clear whether the others should remain: ${messageOf(cause)}; let the error end the function, or call claim.undo() to take all of them back`;
      throw errorFor('CHANGE_FAILED', message, { cause });
    }
    const changed: [number, Uint8Array][] = [];
    for (const [id, { old, bytes }] of this.#kept)
      if (Buffer.compare(old, bytes) !== 0) changed.push([id, bytes]);
    // A transaction may write a copy of a tuple that it keeps. In a job, that is a mistake.
    const isJob = !this.#kept.has(this.#owner.id);
    const kept = [...this.#kept.values()].filter(
      ({ old, bytes }) => isJob || Buffer.compare(old, bytes) !== 0,
    );
    for (const [at, result] of kept.length === 0 ? [] : results.entries())
      if (kept.some(({ bytes }) => Buffer.compare(bytes, encoded(result)) === 0))
        rejectOption(`results[${at}]`, result, 'another tuple, because an update keeps this one');
    return { joined, returned, changed };
  }

  /** Notes that a call is running, and whether it fails. `changes` needs to know both. */
  #run<Result>(call: () => Promise<Result>): Promise<Result> {
    const entry: { promise?: Promise<Result> } = {};
    const run = async (): Promise<Result> => {
      try {
        return await call();
      } catch (error) {
        this.#failure ??= { error };
        throw error;
      } finally {
        this.#running.delete(entry);
      }
    };
    this.#running.add(entry);
    entry.promise = run();
    return entry.promise;
  }

  /**
   * Returns a tuple that this work has updated, or claims another one for it. `isNeeded`: rejects if there
   * is none.
   */
  async #find(
    method: Method,
    template: unknown,
    options: WaitOptions | undefined,
    isNeeded: boolean,
  ): Promise<JoinedTuple | undefined> {
    const before = this.#joining;
    const finding = (async () => {
      checkOptions(options, waitChecks);
      const { waitMs = busyMsMax, ...callOptions } = options ?? {};
      const left = timeLeft(callOptions);
      await withinTimeout(before, left);
      const { isSettled, isLost } = this.#owner;
      if (isSettled || isLost) throw claimLost();
      const found = this.#updated(template) ?? (await this.#join(template, { ...left(), waitMs }));
      if (found === undefined && isNeeded) throw await this.explainMiss(template, waitMs, left());
      return found;
    })();
    this.#joining = finding.catch(() => undefined).then(() => before);
    try {
      return await finding;
    } catch (error) {
      return rejected(error, method);
    }
  }

  /** The first updated tuple that matches with its new content. */
  #updated(template: unknown): JoinedTuple | undefined {
    for (const [id, kept] of this.#kept)
      if (isMatch(template, kept.bytes)) {
        const tuple = valuesOf(kept.bytes, prepare(template));
        return { id, tuple, kept };
      }
    return undefined;
  }

  async #join(template: unknown, options: WaitOptions): Promise<JoinedTuple | undefined> {
    const joined = await this.#calls.join(template, options);
    if (joined === undefined) return undefined;
    const { id, tuple } = joined;
    const old = encoded(tuple);
    const kept = { old, bytes: old };
    this.joined.push(joined);
    // Until it is changed, the tuple stays as it is, also if the change throws.
    this.#kept.set(id, kept);
    return { id, tuple: tuple as readonly unknown[], kept };
  }

  /** Why a tuple could not join for `waitMs`. */
  async explainMiss(template: unknown, waitMs: number, options: CallOptions): Promise<TupletError> {
    const own = [this.#owner, ...this.joined];
    if (own.some(({ tuple }) => isMatch(template, encoded(tuple))))
      return errorFor('REQUEST_INVALID', hasAlready);
    return noneJoined(template, await this.#calls.exists(template, options), waitMs);
  }
}

/** Encodes a tuple. Throws if no space can store it. The server checks the limit of its space. */
export function encoded(tuple: unknown): Uint8Array {
  return checked(() => tupleBytes(tuple));
}

function isMatch(template: unknown, tuple: Uint8Array): boolean {
  return tupleTest(templateBytes(template as Template))(tuple);
}

/** No tuple could join in time. `isBusy`: other claims have one. */
export function noneJoined(template: unknown, isBusy: boolean, waitMs: number): TupletError {
  const field = (each: unknown): string =>
    each instanceof Matcher || each instanceof Rest ? '…' : shown(each);
  const text = Array.isArray(template) ? `[ ${template.map(field).join(', ')} ]` : 'the template';
  const message = isBusy
    ? `other claims have had all tuples that match ${text} for ${Math.round(waitMs)} ms, or an order or a limit has held them back`
    : `no tuple matches ${text}; waited ${Math.round(waitMs)} ms`;
  return errorFor(isBusy ? 'TUPLE_BUSY' : 'TUPLE_MISSING', message);
}
