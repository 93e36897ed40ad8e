/** The class Space, whose methods check their options and leave the work to other files. */

import { decodeValue, type Float } from '@tuplet/proto';
import type { CommitResponse } from '@tuplet/proto/contract';
import { callerOf, type Method, rejected, thrown } from './base/error-call-site.ts';
import {
  type CallOptions,
  type CancelOptions,
  type ClaimOptions,
  callChecks,
  cancelChecks,
  checkedLease,
  checkOptions,
  claimChecks,
  countChecks,
  type Field,
  type IncrementOptions,
  incrementChecks,
  type ManyOptions,
  manyChecks,
  type OrderOptions,
  orderChecks,
  type PutOptions,
  putChecks,
  type ReadIfExistsOptions,
  type ReadOptions,
  readChecks,
  readIfExistsChecks,
  rejectOption,
  type SelectOptions,
  type TakeOptions,
  takeChecks,
  timeoutOf,
  type UpdateOptions,
  updateChecks,
  type WriteManyOptions,
  type WriteOptions,
  waitChecks,
  writeChecks,
  writeManyChecks,
} from './base/options.ts';
import { required } from './calls/answer-fields.ts';
import { checkScope } from './calls/nested-call-checks.ts';
import {
  checkTuples,
  keyBytes,
  optionsFor,
  prepare,
  tagBytes,
  toDuration,
  toNewTuples,
  tupleBytes,
} from './calls/request-fields.ts';
import type { SpaceAddress } from './calls/space-address.ts';
import { SpaceCalls, type SpaceHost } from './calls/space-calls.ts';
import { SpaceCopies } from './calls/write-copies.ts';
import type { Claim } from './claims/claim.ts';
import { ClaimCalls } from './claims/claim-calls.ts';
import { clientClosed } from './engine/client-errors.ts';
import type { EventKind, SyncKind } from './events/event.ts';
import { SpaceReaders } from './events/named-readers.ts';
import { type KindFrom, type Listing, type NotifyOptions, Subscription } from './events/notify.ts';
import { followedView, type View, type ViewOptions, viewChecks } from './events/view.ts';
import { type Definition, define, type TagDefinition, toTagDefinition } from './grid/definition.ts';
import {
  type Aggregate,
  aggregate,
  aggregateChecks,
  count,
  type Page,
  type PageOptions,
  pageChecks,
  readPage,
} from './grid/queries.ts';
import { cancelOrDelete, keepCancel, SpaceJobs } from './jobs/change-jobs.ts';
import { SpaceSchedules } from './jobs/schedules.ts';
import {
  type WaitQueueOptions,
  type WaitQueues,
  waitQueueChecks,
  waitQueues,
} from './jobs/wait-queues.ts';
import { sumCheckOf, toDelete, toIncrement, toPut, toUpdate } from './transactions/changes.ts';
import { incrementInTurn, transact } from './transactions/transact.ts';
import type { TransactionFunction, TransactOptions } from './transactions/transaction.ts';
import {
  idOf,
  type Renewed,
  type TupleReference,
  timestampOf,
  toWritten,
  tupleOf,
  tuplesByKey,
} from './tuples/answers.ts';
import type { GivenTuple, Storable, TagOrType, WithTag } from './tuples/argument-types.ts';
import type { MatchedTuple } from './tuples/matched-types.ts';
import { namingOf } from './tuples/named-fields.ts';
import type { Template } from './tuples/template.ts';
import type { FieldTypes, FieldValues, NewValues, TupleType } from './tuples/tuple-type.ts';
import { fromStored, type Value, type Writable } from './tuples/value.ts';
import type { Written } from './tuples/written.ts';
import { type HandlerFor, StreamWorker, type WorkerHost } from './workers/worker.ts';
import type { BatchOptions, Worker, WorkerOptions } from './workers/worker-api.ts';

const takeIfExistsChecks = { ...callChecks, ...orderChecks };
const readManyChecks = { ...readChecks, ...manyChecks };
const takeManyChecks = { ...takeChecks, ...manyChecks };
const claimManyChecks = { ...claimChecks, ...manyChecks };

/**
 * A tuple space. All methods reject with TupletError. They copy their arguments before they return, so you
 * can reuse those.
 *
 * ```ts
 * const space = client.space('default');
 * await space.write(['job', 42, { path: '/a.png' }]);
 * const [, id] = await space.take(['job', t.int, t.any]); // 42
 * ```
 */
export class Space {
  readonly name: string;
  /** Retries jobs, and searches those that have ended. */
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

  // The four verbs

  /**
   * Writes a tuple. When the promise resolves, the tuple is on disk on a majority of replicas.
   *
   * ```ts
   * await space.write(['session', 'ann'], { leaseMs: 60_000 }); // expires after a minute
   * ```
   *
   * Rejects with KEY_EXISTS if the tuple's unique key is already in use. To overwrite a record, use `put`.
   */
  write<const Fields extends GivenTuple>(
    tuple: Storable<Fields>,
    options?: WriteOptions,
  ): Promise<Written> {
    return this.#calls.run(methods.write, optionsFor(tuple, options), writeChecks, () => {
      const { leaseMs, delayMs } = options ?? {};
      const item = {
        tuple: tupleBytes(tuple),
        lease: toDuration(leaseMs),
        delay: toDuration(delayMs),
      };
      return this.#calls.send(
        'write',
        { items: [item] },
        options,
        ({ tupleIds, revision, leaseEnd }) =>
          toWritten({ tupleId: required(tupleIds[0], 'id'), revision, leaseEnd }),
      );
    });
  }

  /**
   * Waits for a matching tuple, and returns it without removing it. Resolves with undefined if there is none
   * within `waitMs`. It also finds a tuple that is claimed, delayed, waiting or dead. To leave those out, set `states`.
   *
   * ```ts
   * const [, , result] = await space.read(['result', 42, t.any]);
   * ```
   */
  read<const From extends Template>(
    template: From,
    options?: ReadOptions & OrderOptions & { readonly waitMs?: undefined },
  ): Promise<MatchedTuple<From>>;
  read<const From extends Template>(
    template: From,
    options: ReadOptions & OrderOptions,
  ): Promise<MatchedTuple<From> | undefined>;
  read(template: unknown, options?: ReadOptions & OrderOptions): Promise<unknown> {
    return this.#calls.run(methods.read, options, readChecks, () =>
      this.#calls.findOne('read', template, options, options?.waitMs ?? Infinity),
    );
  }

  /**
   * Waits for a matching tuple, removes it and returns it. No other call gets the same tuple.
   * Resolves with undefined if there is none within `waitMs`.
   *
   * If you abort or the call times out, the promise rejects, unless a tuple was already taken: then
   * it resolves with that tuple. If the outcome cannot be determined, the promise rejects with
   * `definite: false` within one session lease, and any tuple that was taken returns to the space.
   *
   * To limit the wait, use `waitMs` or `signal`. If this promise loses a `Promise.race`, its tuple returns to the
   * space. Your own async function around a take keeps running when it loses a race, so pass it a signal.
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
    return this.#calls.runTake(methods.take, options, takeChecks, (promise) =>
      this.#calls.findOne('take', template, options, options?.waitMs ?? Infinity, promise),
    );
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
   * For a durable subscription, which keeps events while your program is down, see `readers`.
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

  /** Like `read`, but resolves with undefined if nothing matches now. */
  readIfExists<const From extends Template>(
    template: From,
    options?: ReadIfExistsOptions,
  ): Promise<MatchedTuple<From> | undefined> {
    return this.#calls.run(methods.readIfExists, options, readIfExistsChecks, () =>
      this.#calls.findOne('read', template, options, 0),
    );
  }

  /** Like `take`, but resolves with undefined if nothing matches now. */
  takeIfExists<const From extends Template>(
    template: From,
    options?: CallOptions & OrderOptions,
  ): Promise<MatchedTuple<From> | undefined> {
    return this.#calls.runTake(methods.takeIfExists, options, takeIfExistsChecks, (promise) =>
      this.#calls.findOne('take', template, options, 0, promise),
    );
  }

  // Several tuples at once

  /**
   * Writes 1 to 1,000 tuples atomically, and resolves with their ids. Rejects with BATCH_HAS_DUPLICATE if one of
   * their unique keys is already in use.
   */
  writeMany<const Tuples extends readonly GivenTuple[]>(
    tuples: Storable<Tuples>,
    options?: WriteManyOptions,
  ): Promise<readonly number[]> {
    return this.#calls.run(methods.writeMany, options, writeManyChecks, () => {
      checkTuples('tuples', tuples);
      const items = toNewTuples(tuples as readonly unknown[], options);
      return this.#calls.send('write', { items }, options, ({ tupleIds }) => tupleIds);
    });
  }

  /**
   * Returns all tuples that match now, or the first `limit` of them.
   *
   * With `min`, it waits until that many tuples match, or returns an empty list when `waitMs` expires.
   *
   * Rejects with REQUEST_TOO_LARGE if the result would exceed 1,000 tuples or 3.25 MiB: use `readPage` or
   * `readEach` instead. Never returns a partial result: it rejects if a partition is unavailable.
   */
  readMany<const From extends Template>(
    template: From,
    options?: ReadOptions & OrderOptions & ManyOptions,
  ): Promise<MatchedTuple<From>[]> {
    return this.#calls.run(methods.readMany, options, readManyChecks, () =>
      this.#calls.findMany('read', template, options),
    );
  }

  /**
   * Removes and returns up to `limit` matches, 1,000 by default. It can return fewer although more match: if they
   * exceed 3.25 MiB, or with `waitMs`. To take every match, repeat the call until the list is empty.
   */
  takeMany<const From extends Template>(
    template: From,
    options?: TakeOptions & ManyOptions,
  ): Promise<MatchedTuple<From>[]> {
    return this.#calls.runTake(methods.takeMany, options, takeManyChecks, (promise) =>
      this.#calls.findMany('take', template, options, promise),
    );
  }

  /**
   * Returns up to `limit` matches, and a cursor for the next ones. A page has fewer if they exceed 3.25 MiB, so
   * continue until the cursor is undefined. The cursor is a string that never expires, so a web page can keep it.
   * With another template, order or states, the call rejects it with CURSOR_INVALID.
   *
   * ```ts
   * const { tuples, cursor } = await space.readPage(['user', t.rest], { orderBy: '2.name', limit: 50 });
   * ```
   */
  readPage<const From extends Template>(
    template: From,
    options?: PageOptions,
  ): Promise<Page<MatchedTuple<From>>> {
    return this.#calls.run(methods.readPage, options, pageChecks, () =>
      readPage(this.#calls, template, options),
    );
  }

  /**
   * Returns all matching tuples, however many there are. The tuples of each partition come from the
   * oldest to the newest. This is not a snapshot: a tuple that changes during the loop may come in its
   * old or its new form, or not at all. Every other match comes exactly once.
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
      checkScope(readEach, this.#calls);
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
   * Caches all matching tuples in this process, and keeps the cache up to date, so that you can read
   * them without a network call. Resolves when all of them are loaded.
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

  /**
   * Counts matching tuples, or all tuples without a template. A tuple counts until its work is done:
   * also while it is claimed, delayed, waiting or dead.
   */
  count(template?: Template, options?: CallOptions & Omit<ReadOptions, 'waitMs'>): Promise<number> {
    return this.#calls.run(methods.count, options, countChecks, () =>
      count(this.#calls, template, options),
    );
  }

  /**
   * Shows the things that jobs and transactions wait for, each with its supply and its first waiters. With a template,
   * it shows only the queues for tuples that could match it.
   *
   * ```ts
   * const { queues } = await space.waitQueues(['gpus', t.rest]);
   * const { job } = await space.waitQueues(undefined, { job: id }); // job.ahead waiters come first
   * ```
   */
  waitQueues(template?: Template, options?: WaitQueueOptions): Promise<WaitQueues> {
    return this.#calls.run(methods.waitQueues, options, waitQueueChecks, () =>
      waitQueues(this.#calls, template, options),
    );
  }

  /**
   * Adds up a field of the tuples that `count` would count, on the server. Leaves out nulls and missing values.
   * Rejects with FIELD_MISMATCH if another value is not a number.
   * A sum of whole numbers is exact if it fits into 64 bits, and a bigint beyond ±(2^53−1).
   */
  sum(template: Template, field: Field, options?: SelectOptions): Promise<number | bigint> {
    return this.#aggregate('sum', template, field, options) as Promise<number | bigint>;
  }

  /** Returns the lowest value of a field, or undefined if there is none. Ignores nulls. Matches tuples as `count` does. */
  min(template: Template, field: Field, options?: SelectOptions): Promise<Value | undefined> {
    return this.#aggregate('min', template, field, options);
  }

  /** Like `min`, for the highest value. */
  max(template: Template, field: Field, options?: SelectOptions): Promise<Value | undefined> {
    return this.#aggregate('max', template, field, options);
  }

  // Records

  /**
   * Defines the fields, key, order and limits of a tag. It is idempotent: call it whenever your program starts.
   * The definition also applies to existing tuples.
   *
   * ```ts
   * const User = await space.define('user', { fields: { id: t.int, name: t.string }, key: 'id', unique: true });
   * await space.define('webhook', { key: 1, ordered: true, rate: { perKey: '5/s' } });
   * ```
   *
   * With `fields`, it resolves with a `TupleType`, which creates tuples and templates.
   *
   * To change a definition, pass a higher `version`. With the same version, the call rejects with
   * DEFINITION_DIFFERS. With a lower one, it changes nothing, and prints a process warning. It rejects with
   * DEFINITION_INVALID if tuples contradict the definition.
   *
   * A list of tags shares one order and one limit. Their space must not be `spread`: see `createSpace`.
   */
  define<const Tag extends string | number, Types extends FieldTypes>(
    tag: Tag,
    definition: Omit<Definition, 'fields'> & { readonly fields: Types },
    options?: CallOptions,
  ): Promise<TupleType<Tag, FieldValues<Types>, FieldValues<Types, 'input'>>>;
  define(
    tag: string | number | readonly (string | number)[],
    definition: Definition,
    options?: CallOptions,
  ): Promise<void>;
  define(tag: unknown, definition: Definition, options?: CallOptions): Promise<unknown> {
    return this.#calls.run(methods.define, options, callChecks, () =>
      define(this.#calls, tag, definition, options),
    );
  }

  /** Lists the definitions of the space, sorted by tag. */
  definitions(options?: CallOptions): Promise<TagDefinition[]> {
    return this.#calls.run(methods.definitions, options, callChecks, () =>
      this.#calls.send('listDefinitions', {}, options, ({ definitions }) =>
        definitions.map(toTagDefinition),
      ),
    );
  }

  /**
   * Inserts a tuple, or replaces the one with the same unique key. Without `delayMs`, it keeps the old one's lease,
   * delay, failures and steps. To change only some fields, use `update`.
   *
   * ```ts
   * await space.put(['user', 42, { name: 'Ann' }]);
   * await space.put(['index', page, text], { delayMs: 5_000 }); // debounces a job
   * ```
   *
   * Calls with a key reject with NO_UNIQUE_KEY unless `define` has given the tag a unique key. If the
   * tuple is claimed, a put without `delayMs` waits, and rejects with TUPLE_BUSY after 5 s. If a
   * handler puts its own job after a cancel, the next run is cancelled too, and the call rejects with JOB_CANCELLED.
   */
  put<const Fields extends GivenTuple>(
    tuple: Storable<Fields>,
    options?: PutOptions,
  ): Promise<Written> {
    return this.#calls.run(methods.put, optionsFor(tuple, options), putChecks, () => {
      const transaction = { changes: [toPut(tuple, options)] };
      const sent = this.#calls.send('commit', { transaction }, options, ({ result }) =>
        toWritten(result?.kind === 'written' ? result.value : null),
      );
      return options?.delayMs === undefined
        ? sent
        : sent.then((written) => keepCancel(this.#calls, written));
    });
  }

  /**
   * Returns the tuple with this key, even if it is claimed, delayed, waiting or dead. Resolves with undefined if there is
   * none. For a key of several fields, pass a list of their values.
   */
  get<const Tag extends TagOrType>(
    tag: Tag,
    key: Writable,
    options?: CallOptions,
  ): Promise<WithTag<Tag> | undefined> {
    return this.#calls.run(methods.get, options, callChecks, () =>
      this.#calls.send(
        'get',
        { tag: tagBytes(tag), keys: [keyBytes(tag, key)] },
        options,
        ({ found: [stored] }) =>
          stored && (tupleOf(stored, this.#calls.converter(namingOf(tag))) as WithTag<Tag>),
      ),
    );
  }

  /**
   * Like `get`, but reads up to 1,000 keys atomically. Returns a tuple or undefined for each key, in order.
   * Rejects with REQUEST_TOO_LARGE if the tuples exceed 3.25 MiB.
   */
  getMany<const Tag extends TagOrType>(
    tag: Tag,
    keys: readonly Writable[],
    options?: CallOptions,
  ): Promise<(WithTag<Tag> | undefined)[]> {
    return this.#calls.run(methods.getMany, options, callChecks, async () => {
      if (!Array.isArray(keys)) rejectOption('keys', keys, 'a list of keys');
      if (keys.length === 0) return [];
      const request = { tag: tagBytes(tag), keys: keys.map((key) => keyBytes(tag, key)) };
      return this.#calls.send('get', request, options, (response) =>
        tuplesByKey(response, this.#calls.converter(namingOf(tag))),
      ) as Promise<(WithTag<Tag> | undefined)[]>;
    });
  }

  /**
   * Removes tuples for good, and resolves with their number. `onDead` does not run, so the steps of a job are not
   * undone. To let a job clean up, use `cancel`.
   *
   * ```ts
   * await space.delete(User, 42); // by its unique key
   * await space.delete(['resize', t.rest], { states: ['dead'] }); // all matches
   * ```
   *
   * With a key, it waits for a claimed tuple like `put`. With a template, or a tuple that the SDK has returned, it also
   * ends claims, and otherwise works like `cancel`. For an id, pass `{ id }`.
   */
  delete(tag: TagOrType, key: Writable, options?: CallOptions): Promise<number>;
  delete(
    target: Template | Exclude<TupleReference, number>,
    options?: CancelOptions,
  ): Promise<number>;
  delete(target: unknown, second?: unknown, third?: CallOptions): Promise<number> {
    if (typeof target === 'object' && target !== null) {
      const options = second as CancelOptions | undefined;
      return this.#calls.run(methods.delete, options, cancelChecks, () =>
        cancelOrDelete(this.#calls, 'delete', target, options),
      );
    }
    return this.#calls.run(methods.delete, third, callChecks, () => {
      if (second === undefined)
        rejectOption('key', second, 'given after a tag; to delete by id, pass { id }');
      const transaction = { changes: [toDelete(target, second)] };
      return this.#calls.send('commit', { transaction }, third, ({ result }) =>
        Number(result?.value === true),
      );
    });
  }

  /**
   * Atomically sets fields of the one matching tuple, and resolves with false if nothing matches. The tuple keeps its other
   * fields, and a job its state, delay and failures. The template is a condition, as for `increment`.
   *
   * ```ts
   * await space.update(Order.where({ id, state: 'open' }), { note: 'confirmed by phone' });
   * await space.update(['seat', 7, 'free'], { 2: 'sold' }); // by position
   * ```
   *
   * Rejects with UPDATE_AMBIGUOUS if several tuples match, or if a record has a lease and the options say nothing about
   * it. Rejects with JOB_HAS_STEPS if a step has run with the old fields, with ROUTE_CHANGES if the key would change, and
   * with TUPLE_BUSY if the match stays claimed for 5 s.
   */
  update<const From extends Template>(
    template: From,
    values: NewValues<From>,
    options?: UpdateOptions,
  ): Promise<boolean> {
    return this.#calls.run(methods.update, options, updateChecks, () => {
      const transaction = { changes: [toUpdate(template, values, options)] };
      return this.#calls
        .send('commit', { transaction }, options, () => true)
        .catch((error) => (error.reason === 'CONDITION_FAILED' ? false : Promise.reject(error)));
    });
  }

  /**
   * Atomically adds `delta` to a field of a matching tuple, and resolves with the new value. Resolves
   * with undefined if nothing matches. The template needs plain values for the tag, and for its key if it has one. For
   * an int, `delta` must be a whole number, and a sum beyond ±(2^53−1) is a bigint. If all matches stay claimed for 5 s,
   * rejects with TUPLE_BUSY. If the field's schema would reject the sum, it rejects with FIELD_MISMATCH.
   *
   * With `wait` or `waitMs`, it waits for its turn in a wait queue. After `waitMs`, it resolves with undefined. If you
   * abort it while it waits, it changes nothing.
   *
   * ```ts
   * const left = await space.increment(['stock', 'tea', t.atLeast(1)], 2, -1); // undefined: sold out
   * await space.increment(['stock', 'tea', t.atLeast(5)], 2, -5, { wait: true });
   * ```
   */
  increment(
    template: Template,
    field: Field,
    delta: number | bigint | Float = 1,
    options?: IncrementOptions,
  ): Promise<number | bigint | undefined> {
    return this.#calls.run(methods.increment, options, incrementChecks, () => {
      const willWait = options?.wait === true || options?.waitMs !== undefined;
      const change = toIncrement(template, field, delta, willWait);
      const read = ({ result }: CommitResponse): number | bigint => {
        const sum = required(result?.kind === 'sum' ? result.value : null, 'sum');
        return fromStored(decodeValue(sum)) as number | bigint;
      };
      const sum =
        willWait || sumCheckOf(template, field, delta)
          ? incrementInTurn(
              this.#calls,
              (tx) => tx.increment(template, field, delta, { wait: willWait }),
              options,
              read,
            )
          : this.#calls.send('commit', { transaction: { changes: [change] } }, options, read);
      return sum.catch((error) =>
        error.reason === 'CONDITION_FAILED' || error.reason === 'TUPLE_MISSING'
          ? undefined
          : Promise.reject(error),
      );
    });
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

  // Transactions and jobs

  /**
   * Runs a function as a serializable transaction, across any tags and partitions. If something that it read
   * changes before the commit, the function runs again, so it must have no side effects outside of `tx`.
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
   * It rejects with CONDITION_FAILED or KEY_EXISTS if a change is not possible, and with CONFLICT if it keeps
   * conflicting until the timeout: by default 30 s after it started or last waited.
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
    return this.#calls.runTake(methods.claim, options, claimChecks, (promise) =>
      this.#claims.claim(template, options, promise),
    );
  }

  /**
   * Like `claim`, but claims up to `limit` matches, as `takeMany` takes them: it waits only with `min` or `waitMs`. Each
   * claim ends separately.
   */
  claimMany<const From extends Template>(
    template: From,
    options?: ClaimOptions & ManyOptions,
  ): Promise<Claim<MatchedTuple<From>>[]> {
    return this.#calls.runTake(methods.claimMany, options, claimManyChecks, (promise) =>
      this.#claims.claimMany(template, options, promise),
    ) as Promise<never>;
  }

  /**
   * Cancels all matching jobs that have not finished, and resolves with their number. A job that was already cancelled
   * does not count. Instead of a template, you can pass a tuple that the SDK has returned, or its id.
   *
   * ```ts
   * await space.cancel(Order.where({ id }), { reason: 'the customer has left' });
   * ```
   *
   * These jobs can write no more results, and `claim.signal` aborts in a running handler. Each job stays in the space
   * until a worker has run `onDead` for it. If the worker has no `onDead`, a job with steps is dead, and any other one
   * is removed. To remove tuples at once, use `delete`.
   *
   * With a template, the call also reaches the matches that running jobs write meanwhile, and the default of `timeoutMs`
   * is 5 minutes. It is not atomic: if it fails, repeat it. To change something else in the same commit, use
   * `Transaction.cancel`.
   */
  cancel(target: Template | TupleReference, options?: CancelOptions): Promise<number> {
    return this.#calls.run(methods.cancel, options, cancelChecks, () =>
      cancelOrDelete(this.#calls, 'cancel', target, options),
    );
  }

  #aggregate(
    name: Aggregate,
    template: unknown,
    field: Field,
    options: SelectOptions | undefined,
  ): Promise<Value | undefined> {
    return this.#calls.run(methods[name], options, aggregateChecks, () =>
      aggregate(this.#calls, name, { template, field }, options),
    );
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
}

/** The public methods. Errors contain their names. */
const methods: Space = Space.prototype;
