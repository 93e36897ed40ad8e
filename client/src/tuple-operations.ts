/** The methods of a space that write, read, take and change tuples with a single call. */
import { encodeValue, type Float } from '@tuplet/proto';
import type { ReplaceRequestInit } from '@tuplet/proto/contract';
import { type ReadAnswer, WriteManyCall } from './calls/call.ts';
import { callerOf, rejected } from './calls/caller.ts';
import {
  type CallOptions,
  type CancelManyOptions,
  type CancelOptions,
  callChecks,
  checkedLease,
  checkOptions,
  checkTuples,
  type ManyOptions,
  type ReadOneOptions,
  type ReadOptions,
  type ReplaceOptions,
  replaceChecks,
  type WaitOptions,
  type WriteIfAbsentOptions,
  type WriteManyOptions,
  type WriteOptions,
  writeChecks,
  writeIfAbsentChecks,
  writeManyChecks,
} from './calls/options.ts';
import { toDuration, toWriteItems, tupleBytes } from './calls/request-fields.ts';
import type { SpaceCalls } from './calls/space-calls.ts';
import { writeOnceAbsent } from './calls/write-if-absent.ts';
import { Subscription } from './events/notify.ts';
import { cancel } from './jobs/change-jobs.ts';
import {
  idOf,
  isVersion,
  metaOf,
  type Renewed,
  type Replaced,
  readIncremented,
  readRenewed,
  readReplaced,
  readSureWrite,
  readWriteAnswer,
  type TupleReference,
} from './tuples/answers.ts';
import type { IncrementedTuple } from './tuples/matched.ts';
import { PreparedTemplate, type Template } from './tuples/template.ts';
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

/** After these events, a template may match nothing. */
const removalKinds = ['taken', 'replaced', 'expired', 'cancelled', 'completed'] as const;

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
    try {
      checkOptions(options, writeChecks);
      const { leaseMs, delayMs, replaces, maxDelayMs } = options ?? {};
      const old = replaces === undefined ? undefined : new PreparedTemplate(replaces as Template);
      const request = {
        tuple: tupleBytes(tuple),
        lease: toDuration(leaseMs),
        delay: toDuration(delayMs),
        replaces: old?.encode(),
        delayMax: toDuration(maxDelayMs),
      };
      return this.#calls.send('write', methods.write, request, readSureWrite, options);
    } catch (error) {
      return rejected(error, methods.write);
    }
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
    try {
      checkOptions(options, writeManyChecks);
      checkTuples('tuples', tuples);
      const items = toWriteItems(tuples as readonly unknown[], options);
      const input = this.#calls.input('writeMany', methods.writeMany, { items }, options);
      return this.#calls.start(new WriteManyCall(input), options?.signal);
    } catch (error) {
      return rejected(error, methods.writeMany);
    }
  }

  /**
   * Writes a tuple only if no tuple matches `absent`. Tuples in all states count, including claimed
   * and dead ones. Resolves with undefined if one matches. `absent` must start with the same value
   * as the new tuple. If the space has a rule for this tag, the fields of the rule must be the
   * same, too.
   *
   * With `waitMs`, the call waits until no tuple matches. So you can use a tuple as a lock:
   *
   * ```ts
   * const lock = await space.writeIfAbsent(['lock', 'report'], ['lock', 'report'], {
   *   leaseMs: 60_000, // in case this process dies
   *   waitMs: 5_000,
   * });
   * if (lock !== undefined) await space.cancel(lock); // when the work is done
   * ```
   */
  writeIfAbsent<const Fields extends readonly unknown[], const From extends TemplateFor<Tuple>>(
    tuple: TupleFor<Tuple, Fields>,
    absent: Fitting<Tuple, From>,
    options?: WriteIfAbsentOptions,
  ): Promise<Written | undefined> {
    const method = methods.writeIfAbsent;
    try {
      checkOptions(options, writeIfAbsentChecks);
      const waitMs = options?.waitMs ?? 0;
      const template = new PreparedTemplate(absent as Template);
      const request = {
        tuple: tupleBytes(tuple),
        lease: toDuration(options?.leaseMs),
        absent: template.encode(),
        delay: toDuration(options?.delayMs),
      };
      const attempt = (left: CallOptions | undefined): Promise<Written | undefined> =>
        this.#calls.send('writeIfAbsent', method, { ...request }, readWriteAnswer, left);
      if (waitMs === 0) return attempt(options);
      const signal = options?.signal;
      const kinds = { kinds: removalKinds, ...(signal === undefined ? {} : { signal }) };
      const caller = callerOf(method);
      const removals = (): Subscription<unknown> =>
        new Subscription(
          this.#calls.host.notifyHost,
          this.#calls.spaceName,
          template,
          kinds,
          caller,
        );
      return writeOnceAbsent(attempt, removals, waitMs, options).catch((error) =>
        rejected(error, method),
      );
    } catch (error) {
      return rejected(error, method);
    }
  }

  /**
   * Returns a matching tuple without removing it. Resolves with undefined if there is none. To wait
   * for one, set `waitMs`.
   *
   * It also finds a tuple that a worker or a transaction has. To find a delayed, queued or dead one,
   * set `states`.
   */
  read<const From extends TemplateFor<Tuple>>(
    template: Fitting<Tuple, From>,
    options?: ReadOneOptions,
  ): Promise<Found<Tuple, From> | undefined> {
    return this.#calls.find('read', methods.read, template, options);
  }

  /**
   * Waits for a matching tuple, removes it and returns it. No other call gets the same tuple.
   * Resolves with undefined if there is none within `waitMs`.
   *
   * If you abort or the call times out, the promise rejects, unless a tuple was already taken: then
   * it resolves with that tuple. If no server can say whether a tuple was taken, the promise
   * rejects with `definite: false` after one session lease. By then a taken tuple has returned to
   * the space.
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
    options?: WaitOptions & { readonly waitMs?: undefined },
  ): Promise<Found<Tuple, From>>;
  take<const From extends TemplateFor<Tuple>>(
    template: Fitting<Tuple, From>,
    options: WaitOptions,
  ): Promise<Found<Tuple, From> | undefined>;
  take(template: unknown, options?: WaitOptions): Promise<unknown> {
    return this.#calls.find('take', methods.take, template, options);
  }

  /** Removes and returns a matching tuple. Resolves with undefined if there is none now. */
  takeIfExists<const From extends TemplateFor<Tuple>>(
    template: Fitting<Tuple, From>,
    options?: CallOptions,
  ): Promise<Found<Tuple, From> | undefined> {
    return this.#calls.find('takeIfExists', methods.takeIfExists, template, options);
  }

  /**
   * Returns up to `max` matching tuples. If it returns fewer, no others matched.
   *
   * With `min`, it waits until that many tuples match. The list is empty if `waitMs` ends before that.
   *
   * Rejects with REQUEST_TOO_LARGE if the tuples exceed 3.5 MiB. Also rejects if a partition that
   * can contain matches does not answer.
   */
  readMany<const From extends TemplateFor<Tuple>>(
    template: Fitting<Tuple, From>,
    options?: ReadOptions & ManyOptions,
  ): Promise<Found<Tuple, From>[]> {
    return this.#calls.find('readMany', methods.readMany, template, options);
  }

  /**
   * Like `readMany`, but removes the tuples. They all come from one partition, and the list is
   * shorter if it would exceed 3.5 MiB. To take every match, repeat the call until the list is empty.
   */
  takeMany<const From extends TemplateFor<Tuple>>(
    template: Fitting<Tuple, From>,
    options?: WaitOptions & ManyOptions,
  ): Promise<Found<Tuple, From>[]> {
    return this.#calls.find('takeMany', methods.takeMany, template, options);
  }

  /**
   * Atomically replaces a tuple. The new tuple must have the same slot. It keeps the id and age,
   * and also the lease unless you set `leaseMs`. Resolves with undefined if nothing matched. If workers
   * or transactions have all matches for 5 s, rejects with TUPLE_BUSY.
   *
   * `target` is a pinned template, a tuple that the SDK has returned, or its version from
   * `metaOf(tuple)`. In the last two cases, the call rejects with REVISION_CHANGED if the tuple has
   * changed since.
   */
  replace<const From extends TemplateFor<Tuple>, const Fields extends readonly unknown[]>(
    target: Fitting<Tuple, From> | TupleVersion,
    tuple: TupleFor<Tuple, Fields>,
    options?: ReplaceOptions,
  ): Promise<Replaced<ReplacedBy<Tuple, From>> | undefined> {
    type Result = Replaced<ReplacedBy<Tuple, From>> | undefined;
    let template: PreparedTemplate | undefined;
    const encode = (): ReplaceRequestInit => {
      const version = isVersion(target) ? target : metaOf(target as readonly unknown[]);
      // Of a tuple that was read, the template only says which types the old fields have.
      if (!isVersion(target)) template = new PreparedTemplate(target as Template);
      return {
        target: version
          ? { kind: 'version', value: { tupleId: version.id, revision: version.revision } }
          : template && { kind: 'template', value: template.encode() },
        tuple: tupleBytes(tuple),
        lease: toDuration(options?.leaseMs),
      };
    };
    const read: ReadAnswer<Result> = (bytes, start, end) =>
      readReplaced(bytes, start, end, this.#calls.converter(template)) as Result;
    return this.#calls.plain('replace', methods.replace, encode, read, options, replaceChecks);
  }

  /**
   * Adds `delta` to the number at position `field` (from 0) of a matching tuple, and returns the
   * new tuple. Resolves with undefined if nothing matched. The template must be pinned. For an int,
   * `delta` must be a whole number. Use `t.bigint` in the template for numbers beyond ±(2^53−1). If
   * workers or transactions have all matches for 5 s, rejects with TUPLE_BUSY.
   */
  increment<const From extends TemplateFor<Tuple>>(
    template: Fitting<Tuple, From>,
    field: number,
    delta: number | bigint | Float = 1,
    options?: CallOptions,
  ): Promise<IncrementedTuple<From> | undefined> {
    try {
      checkOptions(options, callChecks);
      const prepared = new PreparedTemplate(template as Template);
      const request = { template: prepared.encode(), field, delta: encodeValue(delta) };
      const converter = this.#calls.converter(prepared.incremented(field));
      type Result = IncrementedTuple<From> | undefined;
      const read = (bytes: Uint8Array, start: number, end: number): Result =>
        readIncremented(bytes, start, end, converter) as Result;
      return this.#calls.send('increment', methods.increment, request, read, options);
    } catch (error) {
      return rejected(error, methods.increment);
    }
  }

  /**
   * Counts matching tuples, or all tuples without a template. A tuple counts until its work is done:
   * also while it is claimed, delayed, queued or dead.
   */
  count<const From extends TemplateFor<Tuple>>(
    template?: Fitting<Tuple, From>,
    options?: CallOptions & Omit<ReadOptions, 'waitMs'>,
  ): Promise<number> {
    return this.#calls.count(methods.count, template, options);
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
    const encode = () => ({
      tupleId: idOf(tuple),
      lease: toDuration(checkedLease('leaseMs', leaseMs)),
    });
    return this.#calls.plain('renew', methods.renew, encode, readRenewed, options, callChecks);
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
    return cancel(this.#calls, methods.cancel, target, options);
  }
}

/** The public methods. Errors contain their names. */
const methods: TupleOperations = TupleOperations.prototype;
