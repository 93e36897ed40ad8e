/** A space: adds claims, workers, transactions and streams to the operations on tuples. */

import { manyMax } from '@tuplet/proto';
import { callerOf, type Method, rejected, thrown } from './calls/caller.ts';
import { SpaceCopies } from './calls/copies.ts';
import {
  type ClaimOptions,
  checkedCount,
  checkOptions,
  claimChecks,
  countChecks,
  type ReadOptions,
  timeoutOf,
  waitChecks,
} from './calls/options.ts';
import { prepare } from './calls/request-fields.ts';
import type { SpaceAddress } from './calls/space-address.ts';
import { SpaceCalls, type SpaceHost } from './calls/space-calls.ts';
import type { Claim } from './claims/claim.ts';
import { ClaimCalls } from './claims/claim-calls.ts';
import { clientClosed } from './engine/reasons.ts';
import type { EventKind, SyncKind } from './events/event.ts';
import { SpaceReaders } from './events/named-readers.ts';
import { type KindFrom, type Listing, type NotifyOptions, Subscription } from './events/notify.ts';
import { followedView, type View, type ViewOptions, viewChecks } from './events/view.ts';
import { GridOperations } from './grid/grid-operations.ts';
import { SpaceJobs } from './jobs/change-jobs.ts';
import { SpaceSchedules } from './jobs/schedules.ts';
import { transact } from './transactions/transact.ts';
import type { TransactionFunction, TransactOptions } from './transactions/transaction.ts';
import type { MatchedTuple } from './tuples/matched.ts';
import type { Template } from './tuples/template.ts';
import { type HandlerFor, StreamWorker, type WorkerHost } from './workers/worker.ts';
import type { BatchOptions, Worker, WorkerOptions } from './workers/worker-options.ts';

/**
 * A tuple space. All methods reject with TupletError. After a method has returned its promise, you
 * can change the arguments that you passed.
 *
 * ```ts
 * const space = client.space('default');
 * await space.write(['job', 42, { path: '/a.png' }]);
 * const [, id] = await space.take(['job', t.int, t.any]); // 42
 * ```
 */
export class Space extends GridOperations {
  readonly name: string;
  /** Stops and retries jobs, and searches those that have ended. */
  readonly jobs: SpaceJobs;
  /** Writes tuples at regular times. */
  readonly schedules: SpaceSchedules;
  /** Named readers, which turn events into jobs. */
  readonly readers: SpaceReaders;
  /** For tools that copy spaces. */
  readonly copies: SpaceCopies;
  readonly #host: SpaceHost;
  readonly #workerHost: WorkerHost;
  readonly #calls: SpaceCalls;
  readonly #claims: ClaimCalls;

  /** Use `Client.space` to create one. */
  constructor(host: SpaceHost, workerHost: WorkerHost, address: SpaceAddress, isTraced: boolean) {
    const calls = new SpaceCalls(host, address, isTraced);
    super(calls);
    this.name = address.name;
    this.#host = host;
    this.#workerHost = workerHost;
    this.#calls = calls;
    this.#claims = new ClaimCalls(this.#calls);
    this.jobs = new SpaceJobs(this.#calls);
    this.schedules = new SpaceSchedules(this.#calls);
    this.readers = new SpaceReaders(this.#calls);
    this.copies = new SpaceCopies(this.#calls);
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
  claim<const From extends Template>(
    template: From,
    options?: ClaimOptions & { readonly waitMs?: undefined },
  ): Promise<Claim<MatchedTuple<From>>>;
  claim<const From extends Template>(
    template: From,
    options: ClaimOptions,
  ): Promise<Claim<MatchedTuple<From>> | undefined>;
  claim(template: unknown, options?: ClaimOptions): Promise<unknown> {
    return this.#calls.run(methods.claim, options, claimChecks, () =>
      this.#claims.claim(template, options),
    );
  }

  /**
   * Like `claim`, but claims up to `limit` tuples. It can get fewer although more match. Each claim
   * ends separately. Resolves with an empty list if nothing matches within `waitMs`.
   */
  claimMany<const From extends Template>(
    template: From,
    limit: number,
    options?: ClaimOptions,
  ): Promise<Claim<MatchedTuple<From>>[]> {
    return this.#calls.run(methods.claimMany, options, claimChecks, () => {
      checkedCount('limit', limit ?? 0, [1, manyMax]);
      return this.#claims.claimMany(template, limit, options) as Promise<never>;
    });
  }

  /**
   * Runs a function as one transaction: all its reads and changes happen at one instant, wherever the tuples are.
   * If something that it has read changes before the commit, it runs again. So it must have no effects outside of `tx`.
   *
   * ```ts
   * await space.transact(async (tx) => {
   *   if (await tx.get('name', name)) throw new Error('taken');
   *   tx.put(['name', name, user]);
   *   tx.increment(['wallet', user, t.atLeast(10)], 2, -10);
   * });
   * ```
   *
   * Resolves with what the function returns. If it throws, nothing changes, and the call rejects with that error.
   * It rejects with CONDITION_FAILED or KEY_EXISTS if a change is not possible, and with CONFLICT if it still
   * conflicts at its timeout. By default, that is 30 s after its start or its last wait.
   */
  transact<Result>(run: TransactionFunction<Result>, options?: TransactOptions): Promise<Result> {
    return this.#calls.run(methods.transact, options, waitChecks, () =>
      transact(this.#calls, run, options),
    ) as Promise<Result>;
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
  worker<const From extends Template, Size extends number | undefined = undefined>(
    template: From,
    handler: HandlerFor<Size, MatchedTuple<From>>,
    options: WorkerOptions<MatchedTuple<From>> & BatchOptions<Size> = {},
  ): Worker {
    try {
      const prepared = prepare(template);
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
   * Returns all matching tuples, however many there are. The tuples of each partition come from the
   * oldest to the newest. If a tuple is written, changed or removed in the meantime, the loop may
   * return it as it was before or after that. It returns each of the others exactly once.
   *
   * The loop reads as fast as your program handles the tuples, and continues after a lost connection.
   * It rejects if no server answers for `timeoutMs`. It can also reject with CURSOR_COMPACTED if it
   * stalls for ten minutes; use `readPage` for such work.
   *
   * ```ts
   * for await (const [, id] of space.readEach(['job', t.int, t.any])) console.log(id);
   * ```
   */
  async *readEach<const From extends Template>(
    template: From,
    options?: Omit<ReadOptions, 'waitMs'>,
  ): AsyncGenerator<MatchedTuple<From>, void, undefined> {
    const { readEach } = methods;
    try {
      checkOptions(options, countChecks);
      this.#calls.checkOutsideTransaction(readEach);
    } catch (error) {
      throw thrown(error, readEach);
    }
    const { states, failed, signal } = options ?? {};
    const from = { from: 'all', ...(signal && { signal }) } as const;
    const listing = { isOnly: true, states, failed, silentMsMax: timeoutOf(options) };
    for await (const { tuple } of this.#follow(readEach, template, from, listing)) {
      if (tuple === undefined) return;
      yield tuple as MatchedTuple<From>;
    }
    // Throw, or the caller would take a partial list for a complete one.
    throw clientClosed(true).during(readEach.name);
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
    const From extends Template,
    Kind extends EventKind = EventKind,
    Start extends string = 'oldest',
  >(
    template: From,
    options?: NotifyOptions<Kind, Start>,
  ): Subscription<MatchedTuple<From>, KindFrom<Kind, Start>>;
  notify<Kind extends EventKind = EventKind, Start extends string = 'oldest'>(
    template?: undefined,
    options?: NotifyOptions<Kind, Start>,
  ): Subscription<unknown[], KindFrom<Kind, Start>>;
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
      const prepared = template === undefined ? undefined : prepare(template);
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
  async view<const From extends Template, Key = number>(
    template: From,
    options: ViewOptions<MatchedTuple<From>, Key> = {},
  ): Promise<View<MatchedTuple<From>, Key>> {
    const method = methods.view;
    try {
      checkOptions(options, viewChecks);
      const { signal } = options;
      const from = { from: 'all', ...(signal && { signal }) } as const;
      const events = this.#follow(method, template, from);
      return await followedView(
        events as Subscription<MatchedTuple<From>, EventKind | SyncKind>,
        options,
      );
    } catch (error) {
      return rejected(error, method);
    }
  }
}

/** The public methods. Errors contain their names. */
const methods: Space = Space.prototype;
