/** The methods of a space that write, read, take and change tuples with a single call. */
import { encodeValue, type Float } from '@tuplet/proto';
import type { ReplaceRequestInit } from '@tuplet/proto/contract';
import {
  type CallOptions,
  type CancelManyOptions,
  type CancelOptions,
  callChecks,
  cancelChecks,
  cancelManyChecks,
  checkedLease,
  checkTuples,
  countChecks,
  type ManyOptions,
  manyChecks,
  type OrderOptions,
  orderChecks,
  type ReadOneOptions,
  type ReadOptions,
  type ReplaceOptions,
  readChecks,
  readOneChecks,
  replaceChecks,
  type TakeOptions,
  takeChecks,
  type WriteIfAbsentOptions,
  type WriteManyOptions,
  type WriteOptions,
  writeChecks,
  writeIfAbsentChecks,
  writeManyChecks,
} from './calls/options.ts';
import { prepare, toDuration, toWriteItems, tupleBytes } from './calls/request-fields.ts';
import type { SpaceCalls } from './calls/space-calls.ts';
import { cancel, isTemplate } from './jobs/change-jobs.ts';
import {
  idOf,
  isVersion,
  metaOf,
  type Renewed,
  type Replaced,
  type TupleReference,
  timestampOf,
  toWritten,
  tupleOf,
} from './tuples/answers.ts';
import type { IncrementedTuple } from './tuples/matched.ts';
import type {
  AnyTuple,
  Cancelled,
  Fitting,
  Found,
  ReplacedBy,
  Single,
  TemplateFor,
  TupleFor,
  TuplesFor,
  TupleVersion,
} from './tuples/typed.ts';
import type { Written } from './tuples/written.ts';

const takeIfExistsChecks = { ...callChecks, ...orderChecks };
const readManyChecks = { ...readChecks, ...manyChecks };
const takeManyChecks = { ...takeChecks, ...manyChecks };

/** The part of `Space` that has no claims and no streams. */
export class TupleOperations<Tuple extends readonly unknown[] = AnyTuple> {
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
   *
   * To debounce, let each write replace the older versions:
   *
   * ```ts
   * await space.write(['index', page, text], { replaces: ['index', page, t.any], delayMs: 5_000 });
   * ```
   */
  write<
    const Fields extends readonly unknown[],
    const From extends TemplateFor<Tuple> = TemplateFor<Tuple>,
  >(tuple: TupleFor<Tuple, Fields>, options?: WriteOptions<From>): Promise<Written> {
    return this.#calls.run(methods.write, options, writeChecks, () => {
      const { leaseMs, delayMs, replaces, maxDelayMs } = options ?? {};
      const request = {
        tuple: tupleBytes(tuple),
        lease: toDuration(leaseMs),
        delay: toDuration(delayMs),
        replaces: replaces === undefined ? undefined : prepare(replaces).encode(),
        delayMax: toDuration(maxDelayMs),
      };
      return this.#calls.send('write', request, options, ({ written }) => toWritten(written));
    });
  }

  /**
   * Writes 1 to 1,000 tuples. The tuples of one partition are written together or not at all. If a
   * partition fails, the call retries it, and no tuple is written twice.
   *
   * Rejects unless all tuples are written. If some are, `outcomes` in the error tells for each tuple
   * whether it was written:
   *
   * ```ts
   * const failed = jobs.filter((_, at) => error.outcomes?.[at]?.kind !== 'written');
   * ```
   */
  writeMany<const Tuples extends readonly (readonly unknown[])[]>(
    tuples: TuplesFor<Tuple, Tuples>,
    options?: WriteManyOptions,
  ): Promise<readonly Written[]> {
    return this.#calls.run(methods.writeMany, options, writeManyChecks, () => {
      checkTuples('tuples', tuples);
      return this.#calls.writeMany(toWriteItems(tuples as readonly unknown[], options), options);
    });
  }

  /**
   * Writes a tuple only if no tuple matches `absent`. Tuples in all states count, including claimed
   * and dead ones. Resolves with undefined if one matches. `absent` must start with the same value
   * as the new tuple.
   */
  writeIfAbsent<const Fields extends readonly unknown[], const From extends TemplateFor<Tuple>>(
    tuple: TupleFor<Tuple, Fields>,
    absent: Fitting<Tuple, From>,
    options?: WriteIfAbsentOptions,
  ): Promise<Written | undefined> {
    return this.#calls.run(methods.writeIfAbsent, options, writeIfAbsentChecks, () => {
      const request = {
        tuple: tupleBytes(tuple),
        lease: toDuration(options?.leaseMs),
        absent: prepare(absent).encode(),
        delay: toDuration(options?.delayMs),
      };
      return this.#calls.send('writeIfAbsent', request, options, ({ written }) =>
        written ? toWritten(written) : undefined,
      );
    });
  }

  /**
   * Returns a matching tuple without removing it. Resolves with undefined if there is none. To wait
   * for one, set `waitMs`.
   *
   * It also finds a tuple that a worker or a transaction has. To find a delayed or dead one,
   * set `states`.
   */
  read<const From extends TemplateFor<Tuple>>(
    template: Fitting<Tuple, From>,
    options?: ReadOneOptions,
  ): Promise<Found<Tuple, From> | undefined> {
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
  take<const From extends TemplateFor<Tuple>>(
    template: Fitting<Tuple, From>,
    options?: TakeOptions & { readonly waitMs?: undefined },
  ): Promise<Found<Tuple, From>>;
  take<const From extends TemplateFor<Tuple>>(
    template: Fitting<Tuple, From>,
    options: TakeOptions,
  ): Promise<Found<Tuple, From> | undefined>;
  take(template: unknown, options?: TakeOptions): Promise<unknown> {
    return this.#calls.run(methods.take, options, takeChecks, () =>
      this.#calls.find('take', template, options, true),
    );
  }

  /** Removes and returns a matching tuple. Resolves with undefined if there is none now. */
  takeIfExists<const From extends TemplateFor<Tuple>>(
    template: Fitting<Tuple, From>,
    options?: CallOptions & OrderOptions,
  ): Promise<Found<Tuple, From> | undefined> {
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
  readMany<const From extends TemplateFor<Tuple>>(
    template: Fitting<Tuple, From>,
    options?: ReadOptions & OrderOptions & ManyOptions,
  ): Promise<Found<Tuple, From>[]> {
    return this.#calls.run(methods.readMany, options, readManyChecks, () =>
      this.#calls.find('readMany', template, options),
    );
  }

  /**
   * Removes and returns up to `limit` matches. They all come from one partition, and the list is
   * shorter if it would exceed 3.5 MiB. To take every match, repeat the call until the list is empty.
   */
  takeMany<const From extends TemplateFor<Tuple>>(
    template: Fitting<Tuple, From>,
    options?: TakeOptions & ManyOptions,
  ): Promise<Found<Tuple, From>[]> {
    return this.#calls.run(methods.takeMany, options, takeManyChecks, () =>
      this.#calls.find('takeMany', template, options),
    );
  }

  /**
   * Atomically replaces a tuple. The new tuple must have the same tag and key. It keeps the id and age,
   * and also the lease unless you set `leaseMs`. Resolves with undefined if nothing matched. If workers
   * or transactions have all matches for 5 s, rejects with TUPLE_BUSY.
   *
   * `target` is a template with a plain tag, a tuple that the SDK has returned, or its version from
   * `metaOf(tuple)`. In the last two cases, the call rejects with REVISION_CHANGED if the tuple has
   * changed since.
   */
  replace<const From extends TemplateFor<Tuple>, const Fields extends readonly unknown[]>(
    target: Fitting<Tuple, From> | TupleVersion,
    tuple: TupleFor<Tuple, Fields>,
    options?: ReplaceOptions,
  ): Promise<Replaced<ReplacedBy<Tuple, From>> | undefined> {
    return this.#calls.run(methods.replace, options, replaceChecks, () => {
      const version = isVersion(target) ? target : metaOf(target as readonly unknown[]);
      // Of a tuple that was read, the template only says which types the old fields have.
      const template = isVersion(target) ? undefined : prepare(target);
      const request: ReplaceRequestInit = {
        target: version
          ? { kind: 'version', value: { tupleId: version.id, revision: version.revision } }
          : template && { kind: 'template', value: template.encode() },
        tuple: tupleBytes(tuple),
        lease: toDuration(options?.leaseMs),
      };
      return this.#calls.send('replace', request, options, ({ written, replaced }) => {
        if (written === null) return undefined;
        const old = tupleOf(replaced, this.#calls.converter(template));
        return { written: toWritten(written), replaced: old as ReplacedBy<Tuple, From> };
      });
    });
  }

  /**
   * Adds `delta` to the number at position `field` (from 0) of a matching tuple, and returns the
   * new tuple. Resolves with undefined if nothing matched. The template must have a plain tag. For an int,
   * `delta` must be a whole number. Use `t.bigint` in the template for numbers beyond ±(2^53−1). If
   * workers or transactions have all matches for 5 s, rejects with TUPLE_BUSY.
   */
  increment<const From extends TemplateFor<Tuple>>(
    template: Fitting<Tuple, From>,
    field: number,
    delta: number | bigint | Float = 1,
    options?: CallOptions,
  ): Promise<IncrementedTuple<From> | undefined> {
    return this.#calls.run(methods.increment, options, callChecks, () => {
      const prepared = prepare(template);
      const request = { template: prepared.encode(), field, delta: encodeValue(delta) };
      const converter = this.#calls.converter(prepared.incremented(field));
      return this.#calls.send('increment', request, options, ({ found }) =>
        found ? (tupleOf(found, converter) as IncrementedTuple<From>) : undefined,
      );
    });
  }

  /**
   * Counts matching tuples, or all tuples without a template. A tuple counts until its work is done:
   * also while it is claimed, delayed or dead.
   */
  count<const From extends TemplateFor<Tuple>>(
    template?: Fitting<Tuple, From>,
    options?: CallOptions & Omit<ReadOptions, 'waitMs'>,
  ): Promise<number> {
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
   * tuples: repeat it. Rejects with TUPLE_BUSY if a transaction keeps a match for 5 s.
   */
  cancel<const From extends TemplateFor<Tuple>>(
    template: Fitting<Tuple, From>,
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
