/** The methods of a space: `write`, `read`, `take`, `claim`, `worker`, `notify` and all others. */

import { encodeValue, type Float, manyMax } from '@tuplet/proto';
import type { ReplaceRequestInit } from '@tuplet/proto/contract';
import { type ReadAnswer, WriteManyCall } from './calls/call.ts';
import { callerOf, failed, type Method, rejected, thrown } from './calls/caller.ts';
import { SpaceCopies } from './calls/copies.ts';
import {
  type CallOptions,
  type CancelManyOptions,
  type CancelOptions,
  type ClaimOptions,
  callChecks,
  checkedCount,
  checkedLease,
  checkOptions,
  checkTuples,
  countChecks,
  type ManyOptions,
  type ReadOneOptions,
  type ReadOptions,
  type ReplaceOptions,
  replaceChecks,
  timeoutOf,
  type WaitOptions,
  type WriteIfAbsentOptions,
  type WriteManyOptions,
  type WriteOptions,
  waitChecks,
  writeChecks,
  writeIfAbsentChecks,
  writeManyChecks,
} from './calls/options.ts';
import { toDuration, toWriteItems, tupleBytes } from './calls/request-fields.ts';
import type { SpaceAddress } from './calls/space-address.ts';
import { SpaceCalls, type SpaceHost } from './calls/space-calls.ts';
import { writeOnceAbsent } from './calls/write-if-absent.ts';
import type { ActiveClaim } from './claims/active-claim.ts';
import type { Claim } from './claims/claim.ts';
import { ClaimCalls } from './claims/claim-calls.ts';
import { type Change, transact } from './claims/transact.ts';
import { clientClosed } from './engine/reasons.ts';
import { TupletError } from './error.ts';
import { SpaceReaders } from './events/named-readers.ts';
import {
  type EventKind,
  type KindFrom,
  type Listing,
  type NotifyOptions,
  Subscription,
  type SyncKind,
} from './events/notify.ts';
import { followedView, type View, type ViewOptions, viewChecks } from './events/view.ts';
import { cancel, SpaceJobs } from './jobs/change-jobs.ts';
import { SpaceSchedules } from './jobs/schedules.ts';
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
import { type IncrementedTuple, PreparedTemplate, type Template } from './tuples/template.ts';
import type {
  AnyTuple,
  Cancelled,
  Fitting,
  Found,
  ReplacedBy,
  ResultFor,
  ReturnedFor,
  Single,
  TemplateFor,
  TupleFor,
  TuplesFor,
  TupleVersion,
} from './tuples/typed.ts';
import type { Written } from './tuples/written.ts';
import { type HandlerFor, StreamWorker, type WorkerHost } from './workers/worker.ts';
import type { BatchOptions, Worker, WorkerOptions } from './workers/worker-options.ts';

/** After these events, a template may match nothing. */
const removalKinds = ['taken', 'replaced', 'expired', 'cancelled', 'completed'] as const;
/** The states of the tuples that reads find by default. */
const visible = ['ready', 'claimed'] as const;

/**
 * A tuple space. All methods reject with TupletError. After a method has returned its promise, you
 * can change the arguments that you passed.
 *
 * `Tuple` is the type of its tuples: see `Client.space`.
 *
 * ```ts
 * const space = client.space('default');
 * await space.write(['job', 42, { path: '/a.png' }]);
 * const [, id] = await space.take(['job', t.int, t.any]); // 42
 * ```
 */
export class Space<Tuple extends readonly unknown[] = AnyTuple> {
  readonly name: string;
  /** Stops and retries jobs, and searches those that have ended. */
  readonly jobs: SpaceJobs<Tuple>;
  /** Writes tuples at regular times. */
  readonly schedules: SpaceSchedules<Tuple>;
  /** Named readers, which turn events into jobs. */
  readonly readers: SpaceReaders<Tuple>;
  /** For tools that copy spaces. */
  readonly copies: SpaceCopies;
  readonly #host: SpaceHost;
  readonly #workerHost: WorkerHost;
  readonly #calls: SpaceCalls;
  readonly #claims: ClaimCalls;

  /** Use `Client.space` to create one. */
  constructor(host: SpaceHost, workerHost: WorkerHost, address: SpaceAddress, isTraced: boolean) {
    this.name = address.name;
    this.#host = host;
    this.#workerHost = workerHost;
    this.#calls = new SpaceCalls(host, address, isTraced);
    this.#claims = new ClaimCalls(this.#calls);
    this.jobs = new SpaceJobs(this.#calls);
    this.schedules = new SpaceSchedules(this.#calls);
    this.readers = new SpaceReaders(this.#calls);
    this.copies = new SpaceCopies(this.#calls);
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
        new Subscription(this.#host.notifyHost, this.name, template, kinds, caller);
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
   * Waits for a matching tuple and claims it: the tuple stays in the space until you complete the
   * claim. If this process dies, other workers can get the tuple. Resolves with undefined if there
   * is none within `waitMs`.
   *
   * ```ts
   * const claim = await space.claim(['resize', t.string]);
   * await claim.complete([['resized', claim.tuple[1]]]);
   * ```
   */
  claim<const From extends TemplateFor<Tuple>>(
    template: Fitting<Tuple, From>,
    options?: ClaimOptions & { readonly waitMs?: undefined },
  ): Promise<Claim<Found<Tuple, From>, ResultFor<Tuple>>>;
  claim<const From extends TemplateFor<Tuple>>(
    template: Fitting<Tuple, From>,
    options: ClaimOptions,
  ): Promise<Claim<Found<Tuple, From>, ResultFor<Tuple>> | undefined>;
  claim(template: unknown, options?: ClaimOptions): Promise<unknown> {
    return this.#claims.claim(methods.claim, template, options);
  }

  /**
   * Like `claim`, but claims up to `max` tuples of one partition with one log entry. Each claim
   * ends separately. Resolves with an empty list if nothing matches within `waitMs`.
   */
  claimMany<const From extends TemplateFor<Tuple>>(
    template: Fitting<Tuple, From>,
    max: number,
    options?: ClaimOptions,
  ): Promise<Claim<Found<Tuple, From>, ResultFor<Tuple>>[]> {
    try {
      checkedCount('max', max ?? 0, [1, manyMax]);
    } catch (error) {
      return rejected(error, methods.claimMany);
    }
    return this.#claims.claim(methods.claimMany, template, options, max);
  }

  /**
   * Changes several tuples in one step, wherever they are. Takes a match of each template and calls
   * `change` with these tuples. It returns what each of them becomes, in the same order: a tuple,
   * or null to remove it. Extra tuples are written. Everything happens or nothing: if `change`
   * throws, or this process dies, all tuples stay unchanged.
   *
   * Resolves with what `change` has returned. If a template has no free match for `waitMs` (default:
   * 5 s), changes nothing and rejects with TUPLE_BUSY or TUPLE_MISSING.
   *
   * ```ts
   * await space.transact(
   *   [['account', 'ann', t.int], ['account', 'bob', t.int]],
   *   ([[, , ann], [, , bob]]) => [['account', 'ann', ann - 10], ['account', 'bob', bob + 10]],
   * );
   * ```
   */
  transact<const Templates extends readonly TemplateFor<Tuple>[]>(
    templates: Templates,
    change: Change<Tuple, Templates>,
    options?: WaitOptions,
  ): Promise<readonly (ResultFor<Tuple> | null)[]>;
  async transact(
    templates: readonly unknown[],
    change: (tuples: never) => unknown,
    options?: WaitOptions,
  ): Promise<unknown> {
    try {
      checkOptions(options, waitChecks);
      const calls = {
        claim: (template: unknown, its: ClaimOptions): Promise<ActiveClaim | undefined> =>
          this.#claims.claim(methods.claim, template, its),
        exists: this.#claims.exists,
      };
      return await transact(calls, templates, change as never, options);
    } catch (error) {
      if (!(error instanceof TupletError)) throw error;
      return failed(error, methods.transact);
    }
  }

  /**
   * Starts a worker: claims matching tuples, calls the handler for each, and writes the results that
   * it returns. If this process dies, other workers get the tuples that it was working on. Lost
   * connections and server restarts only pause the worker.
   *
   * ```ts
   * const worker = space.worker(['square', t.int], ([, n]) => [['squared', n, n * n]]);
   * await worker.close(); // waits for running handlers
   * ```
   *
   * With `batch`, the handler gets several jobs, and returns an outcome for each:
   *
   * ```ts
   * space.worker(['square', t.int], (jobs) => jobs.map(([, n]) => [['squared', n, n * n]]), {
   *   batch: 100,
   *   batchWaitMs: 500,
   * });
   * ```
   */
  worker<const From extends TemplateFor<Tuple>, Size extends number | undefined = undefined>(
    template: Fitting<Tuple, From>,
    handler: HandlerFor<Size, Found<Tuple, From>, ResultFor<Tuple>>,
    options: WorkerOptions<Found<Tuple, From>, ResultFor<Tuple>> & BatchOptions<Size> = {},
  ): Worker {
    try {
      const prepared = new PreparedTemplate(template as Template);
      const source = {
        name: this.name,
        space: this.#claims,
        template: prepared,
        converter: this.#calls.converter(prepared),
        caller: callerOf(methods.worker),
      };
      return new StreamWorker(this.#workerHost, source, handler, options);
    } catch (error) {
      throw thrown(error, methods.worker);
    }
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
   * Returns all matching tuples, however many there are. The tuples of each partition come from the
   * oldest to the newest. If a tuple is written, changed or removed in the meantime, the loop may
   * return it as it was before or after that. It returns each of the others exactly once.
   *
   * The loop reads as fast as your program handles the tuples, and continues after a lost connection.
   * It rejects if no server answers for `timeoutMs`.
   *
   * ```ts
   * for await (const [, id] of space.readEach(['job', t.int, t.any])) console.log(id);
   * ```
   */
  async *readEach<const From extends TemplateFor<Tuple>>(
    template: Fitting<Tuple, From>,
    options?: Omit<ReadOptions, 'waitMs'>,
  ): AsyncGenerator<Found<Tuple, From>, void, undefined> {
    const { readEach } = methods;
    try {
      checkOptions(options, countChecks);
    } catch (error) {
      throw thrown(error, readEach);
    }
    const { states = visible, failed, signal } = options ?? {};
    const from = { from: 'all', ...(signal && { signal }) } as const;
    const listing = { isOnly: true, states, failed, silentMsMax: timeoutOf(options) };
    for await (const { tuple } of this.#follow(readEach, template, from, listing)) {
      if (tuple === undefined) return;
      yield tuple as Found<Tuple, From>;
    }
    // Throw, or the caller would take a partial list for a complete one.
    throw clientClosed(true).during(readEach.name);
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

  /**
   * Streams events of matching tuples, or of all tuples without a template. The events of each
   * partition arrive in order, without gaps or duplicates.
   *
   * Iterate over the result with `for await`, and leave the loop to end the notification. To
   * receive the events of your own changes, `await` the result's `ready` before you make them. The
   * loop ends when the client is closed. It rejects with CANCELLED if `signal` aborts, and with
   * CURSOR_COMPACTED if the server no longer has the events that follow `from`.
   *
   * ```ts
   * for await (const { kind, tuple } of space.notify(['job', t.rest])) console.log(kind, tuple);
   * ```
   *
   * With `{ from: 'all' }`, it begins with the tuples that are already there.
   *
   * To miss no event while no process runs, use a named reader: see `readers`.
   */
  notify<
    const From extends TemplateFor<Tuple>,
    Kind extends EventKind = EventKind,
    Start extends string = 'oldest',
  >(
    template: Fitting<Tuple, From>,
    options?: NotifyOptions<Kind, Start>,
  ): Subscription<Found<Tuple, From>, KindFrom<Kind, Start>>;
  notify<Kind extends EventKind = EventKind, Start extends string = 'oldest'>(
    template?: undefined,
    options?: NotifyOptions<Kind, Start>,
  ): Subscription<ReturnedFor<Tuple>, KindFrom<Kind, Start>>;
  notify(template?: unknown, options?: NotifyOptions): unknown {
    return this.#follow(methods.notify, template, options);
  }

  #follow(
    method: Method,
    template: unknown,
    options: NotifyOptions = {},
    listing?: Listing,
  ): Subscription<unknown, EventKind | SyncKind> {
    try {
      const prepared =
        template === undefined ? undefined : new PreparedTemplate(template as Template);
      const { notifyHost } = this.#host;
      const caller = callerOf(method);
      return new Subscription(notifyHost, this.name, prepared, options, caller, listing);
    } catch (error) {
      throw thrown(error, method);
    }
  }

  /**
   * Copies all matching tuples into this process, and keeps the copy up to date. So you can read them
   * often, without a network call. Resolves when the copy is complete.
   *
   * ```ts
   * const prices = await space.view(['price', t.string, t.number], { key: ([, name]) => name });
   * const [, , price] = prices.get('apple') ?? [];
   * ```
   */
  async view<const From extends TemplateFor<Tuple>, Key = number>(
    template: Fitting<Tuple, From>,
    options: ViewOptions<Found<Tuple, From>, Key> = {},
  ): Promise<View<Found<Tuple, From>, Key>> {
    const method = methods.view;
    try {
      checkOptions(options, viewChecks);
      const { signal } = options;
      const from = { from: 'all', ...(signal && { signal }) } as const;
      const events = this.#follow(method, template, from, { states: visible });
      return await followedView(
        events as Subscription<Found<Tuple, From>, EventKind | SyncKind>,
        options,
      );
    } catch (error) {
      return rejected(error, method);
    }
  }
}

/** The public methods. Errors contain their names. */
const methods: Space = Space.prototype;
