/** The methods of a space that write, read, take and change tuples with a single call. */
import { decodeValue, type Float } from '@tuplet/proto';
import { required } from './calls/answer-fields.ts';
import {
  type CallOptions,
  type CancelManyOptions,
  type CancelOptions,
  callChecks,
  cancelChecks,
  cancelManyChecks,
  checkedLease,
  countChecks,
  type Field,
  type ManyOptions,
  manyChecks,
  type OrderOptions,
  orderChecks,
  type ReadOneOptions,
  type ReadOptions,
  readChecks,
  readOneChecks,
  type TakeOptions,
  takeChecks,
  type WriteManyOptions,
  type WriteOptions,
  writeChecks,
  writeManyChecks,
} from './calls/options.ts';
import {
  checkTuples,
  optionsFor,
  toDuration,
  toWriteItems,
  tupleBytes,
} from './calls/request-fields.ts';
import type { SpaceCalls } from './calls/space-calls.ts';
import { cancel, isTemplate } from './jobs/change-jobs.ts';
import { toIncrement } from './transactions/changes.ts';
import {
  idOf,
  type Renewed,
  type TupleReference,
  timestampOf,
  toWritten,
} from './tuples/answers.ts';
import type { MatchedTuple } from './tuples/matched.ts';
import type { Template } from './tuples/template.ts';
import type { Cancelled, GivenTuple, Single, Storable } from './tuples/typed.ts';
import { fromStored } from './tuples/value.ts';
import type { Written } from './tuples/written.ts';

const takeIfExistsChecks = { ...callChecks, ...orderChecks };
const readManyChecks = { ...readChecks, ...manyChecks };
const takeManyChecks = { ...takeChecks, ...manyChecks };

/** The part of `Space` that has no claims and no streams. */
export class TupleOperations {
  readonly #calls: SpaceCalls;

  /** Use `Client.space`. */
  constructor(calls: SpaceCalls) {
    this.#calls = calls;
  }

  /**
   * Writes a tuple. When the promise resolves, the tuple is on disk on a majority of replicas.
   *
   * ```ts
   * await space.write(['session', 'ann'], { leaseMs: 60_000 }); // expires after a minute
   * ```
   *
   * If the tag has a unique key that another tuple has, rejects with KEY_EXISTS: see `put`.
   */
  write<const Fields extends GivenTuple>(
    tuple: Storable<Fields>,
    options?: WriteOptions,
  ): Promise<Written> {
    return this.#calls.run(methods.write, optionsFor(tuple, options), writeChecks, () => {
      const { leaseMs, delayMs } = options ?? {};
      const request = {
        tuple: tupleBytes(tuple),
        lease: toDuration(leaseMs),
        delay: toDuration(delayMs),
      };
      return this.#calls.send('write', request, options, ({ written }) => toWritten(written));
    });
  }

  /**
   * Writes 1 to 1,000 tuples, all or none, and resolves with their ids. If a unique key exists, rejects with
   * BATCH_HAS_DUPLICATE.
   */
  writeMany<const Tuples extends readonly GivenTuple[]>(
    tuples: Storable<Tuples>,
    options?: WriteManyOptions,
  ): Promise<readonly number[]> {
    return this.#calls.run(methods.writeMany, options, writeManyChecks, () => {
      checkTuples('tuples', tuples);
      const items = toWriteItems(tuples as readonly unknown[], options);
      return this.#calls.send('writeMany', { items }, options, ({ tupleIds }) => tupleIds);
    });
  }

  /**
   * Returns a matching tuple without removing it. Resolves with undefined if there is none. To wait
   * for one, set `waitMs`.
   *
   * It also finds a tuple that is claimed, delayed or dead. To leave those out, set `states`.
   */
  read<const From extends Template>(
    template: From,
    options?: ReadOneOptions,
  ): Promise<MatchedTuple<From> | undefined> {
    return this.#calls.run(methods.read, options, readOneChecks, () =>
      this.#calls.find('read', template, options),
    );
  }

  /**
   * Waits for a matching tuple, removes it and returns it. No other call gets the same tuple.
   * Resolves with undefined if there is none within `waitMs`.
   *
   * If you abort or the call times out, the promise rejects, unless a tuple was already taken: then
   * it resolves with that tuple. If no server can say whether a tuple was taken, the promise
   * rejects with `definite: false` within one session lease. A tuple that was taken returns to the space.
   *
   * To limit the wait, use `waitMs` or `signal`, not `Promise.race`: the take would continue, and
   * remove a tuple that your program never gets.
   *
   * ```ts
   * const [, id] = await space.take(['job', t.int]);
   * const next = await space.take(['job', t.int], { waitMs: 5_000 }); // undefined: none in 5 s
   * ```
   */
  take<const From extends Template>(
    template: From,
    options?: TakeOptions & { readonly waitMs?: undefined },
  ): Promise<MatchedTuple<From>>;
  take<const From extends Template>(
    template: From,
    options: TakeOptions,
  ): Promise<MatchedTuple<From> | undefined>;
  take(template: unknown, options?: TakeOptions): Promise<unknown> {
    return this.#calls.run(methods.take, options, takeChecks, () =>
      this.#calls.find('take', template, options, true),
    );
  }

  /** Removes and returns a matching tuple. Resolves with undefined if there is none now. */
  takeIfExists<const From extends Template>(
    template: From,
    options?: CallOptions & OrderOptions,
  ): Promise<MatchedTuple<From> | undefined> {
    return this.#calls.run(methods.takeIfExists, options, takeIfExistsChecks, () =>
      this.#calls.find('take', template, options),
    );
  }

  /**
   * Returns all matching tuples, or the first `limit` of them.
   *
   * With `min`, it waits until that many tuples match. The list is empty if `waitMs` ends before that.
   *
   * Rejects with REQUEST_TOO_LARGE if these are more than 1,000 tuples or 3.5 MiB: use `readPage` or
   * `readEach` for those. Also rejects if a partition that can contain matches does not answer.
   */
  readMany<const From extends Template>(
    template: From,
    options?: ReadOptions & OrderOptions & ManyOptions,
  ): Promise<MatchedTuple<From>[]> {
    return this.#calls.run(methods.readMany, options, readManyChecks, () =>
      this.#calls.find('readMany', template, options),
    );
  }

  /**
   * Removes and returns up to `limit` matches. The list is shorter if it would exceed 3.5 MiB, and can be
   * shorter with `waitMs`. To take every match, repeat the call until the list is empty.
   */
  takeMany<const From extends Template>(
    template: From,
    options?: TakeOptions & ManyOptions,
  ): Promise<MatchedTuple<From>[]> {
    return this.#calls.run(methods.takeMany, options, takeManyChecks, () =>
      this.#calls.find('takeMany', template, options),
    );
  }

  /**
   * Adds `delta` to the number in a field of a matching tuple, and resolves with the sum. Resolves
   * with undefined if nothing matches. The template needs plain values for the tag, and for its key if it has one. For
   * an int, `delta` must be a whole number, and a sum beyond ±(2^53−1) is a bigint. If all matches stay claimed for 5 s,
   * rejects with TUPLE_BUSY.
   *
   * ```ts
   * const left = await space.increment(['stock', 'tea', t.atLeast(1)], 2, -1); // undefined: sold out
   * ```
   */
  increment(
    template: Template,
    field: Field,
    delta: number | bigint | Float = 1,
    options?: CallOptions,
  ): Promise<number | bigint | undefined> {
    return this.#calls.run(methods.increment, options, callChecks, () => {
      const transaction = { changes: [toIncrement(template, field, delta)] };
      return this.#calls
        .send('commit', { transaction }, options, ({ result }) => {
          const sum = required(result?.kind === 'sum' ? result.value : null, 'sum');
          return fromStored(decodeValue(sum)) as number | bigint;
        })
        .catch((error) =>
          error.reason === 'CONDITION_FAILED' ? undefined : Promise.reject(error),
        );
    });
  }

  /**
   * Counts matching tuples, or all tuples without a template. A tuple counts until its work is done:
   * also while it is claimed, delayed or dead.
   */
  count(template?: Template, options?: CallOptions & Omit<ReadOptions, 'waitMs'>): Promise<number> {
    return this.#calls.run(methods.count, options, countChecks, () =>
      this.#calls.count(template, options),
    );
  }

  /**
   * Sets a new lease for a tuple. Without `leaseMs`, it never expires. Resolves with undefined if
   * the tuple no longer exists.
   */
  renew(
    tuple: TupleReference,
    leaseMs?: number,
    options?: CallOptions,
  ): Promise<Renewed | undefined> {
    return this.#calls.run(methods.renew, options, callChecks, () => {
      const request = { tupleId: idOf(tuple), lease: toDuration(checkedLease('leaseMs', leaseMs)) };
      return this.#calls.send('renew', request, options, ({ renewed, leaseEnd }) =>
        renewed ? { leaseEnd: timestampOf(leaseEnd) } : undefined,
      );
    });
  }

  /**
   * Removes all matching tuples, whatever their state, and resolves with their number. If a worker
   * has claimed one, `claim.signal` aborts there, and the worker can write no results. The call also removes
   * the matches that running jobs write meanwhile. To remove only dead letters, pass `{ states: ['dead'] }`.
   *
   * Instead of a template, you can pass a tuple that the SDK has returned, or its id. The call then
   * resolves with whether the tuple was removed. It is false if the tuple no longer exists.
   *
   * ```ts
   * await space.cancel(['resize', 'cat.png', t.rest], { reason: 'the file was deleted' });
   * ```
   *
   * With a template, the default of `timeoutMs` is 5 minutes. If the call fails, it can have removed some
   * tuples: repeat it.
   */
  cancel<const From extends Template>(
    template: From,
    options?: CancelManyOptions,
  ): Promise<Cancelled<From>>;
  cancel<Reference extends TupleReference>(
    tuple: Reference & Single<Reference>,
    options?: CancelOptions,
  ): Promise<boolean>;
  cancel(target: unknown, options?: CancelManyOptions): Promise<unknown> {
    const checks = isTemplate(target) ? cancelManyChecks : cancelChecks;
    return this.#calls.run<unknown, CancelOptions>(methods.cancel, options, checks, () =>
      cancel(this.#calls, target, options),
    );
  }
}

/** The public methods. Errors contain their names. */
const methods: TupleOperations = TupleOperations.prototype;
