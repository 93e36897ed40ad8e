/** One run of a transaction's function: sends its reads, and collects their checks and its changes. */
import { decodeValue, type Float, manyMax } from '@tuplet/proto';
import { AggregateKind, type ChangeInit, type TransactionInit } from '@tuplet/proto/contract';
import { errorFor, TupletError } from '../base/error.ts';
import { failed, type Method, rejected, thrown } from '../base/error-call-site.ts';
import {
  type CallOptions,
  type CancelOptions,
  type Checks,
  cancelChecks,
  checkedCount,
  checkField,
  checkFlag,
  checkOptions,
  type Field,
  type IncrementOptions,
  type ManyOptions,
  manyChecks,
  type OrderOptions,
  orderChecks,
  type PutOptions,
  putTimeChecks,
  rejectOption,
  timeChecks,
  timeListChecks,
  type UpdateOptions,
  updateOwnChecks,
  type WriteManyOptions,
  type WriteOptions,
  waitChecks,
} from '../base/options.ts';
import {
  allMatches,
  checkTuples,
  keyBytes,
  prepare,
  tagBytes,
  toDuration,
  toOrder,
} from '../calls/request-fields.ts';
import type { SpaceCalls } from '../calls/space-calls.ts';
import { unwinding } from '../calls/unwinding.ts';
import type { Requests, Responses } from '../engine/operation.ts';
import { pause } from '../grpc/pause.ts';
import { metaOf, tupleOf, tuplesByKey } from '../tuples/answers.ts';
import { namingOf } from '../tuples/named-fields.ts';
import { fromStored, type Value } from '../tuples/value.ts';
import {
  type ClaimKey,
  sumCheckOf,
  toCancel,
  toComplete,
  toDelete,
  toIncrement,
  toPut,
  toUpdate,
  toWrites,
} from './changes.ts';
import { LostEdits } from './lost-edits.ts';
import type { Transaction } from './transaction.ts';

type ReadName = 'get' | 'read' | 'count' | 'aggregate';
type FindOptions = OrderOptions & ManyOptions;

/** A claim that a transaction can complete. See ActiveClaim. */
export interface CompletedClaim extends ClaimKey {
  /** A commit that the claim has not sent itself has completed it. */
  completedElsewhere(): void;
}

/** Why a run is discarded. */
export type Interruption = { readonly kind: 'conflict'; readonly error: TupletError } | Waiting;

/** The run cannot continue yet. */
export interface Waiting {
  readonly kind: 'waits';
  /** The template that lacks a match. Undefined for `retry`. */
  readonly waitsFor?: unknown;
  /** Its place in a wait queue. Without one, it waits until one of its checks fails. */
  readonly place?: Uint8Array | undefined;
}

/** What a run needs from its transaction. */
export interface RunOwner {
  readonly calls: SpaceCalls;
  /** What each request says about the transaction, besides its changes and checks. */
  readonly header: TransactionInit;
  /** The options of the next request. */
  options(): CallOptions;
  interrupt(why: Interruption): void;
}

/** The changes and checks that the servers keep for a run. */
interface Flushed {
  readonly changes: number;
  readonly checks: number;
  /** Resolves with the check of the flush. Undefined before the first one. */
  readonly check: Promise<Uint8Array> | undefined;
}

/** Maximum number of tuples in one `takeMany`. A commit has the same limit on its changes. */
const takenMax = 10_000;
/** A read repeats at most this many changes and checks. With more, the run flushes them first. */
const repeatedMax = 32;

const readManyChecks = { ...orderChecks, limit: manyChecks.limit };
const takeManyChecks = { ...orderChecks, ...manyChecks };
const incrementChecks = { wait: checkFlag };
const reasonChecks = { reason: cancelChecks.reason };
const transactOptions = Object.keys(waitChecks);

export class TransactionRun implements Record<keyof Transaction, unknown> {
  readonly changes: ChangeInit[] = [];
  /** For each change that can fail, the template or the tuple that the program has passed. */
  readonly conditions: Map<ChangeInit, unknown> = new Map();
  readonly claims: CompletedClaim[] = [];
  readonly lostEdits: LostEdits = new LostEdits();
  /** The reads of its increments. Each resolves with its sum, or rejects if a schema does. */
  readonly sumChecks: Promise<number | bigint | undefined>[] = [];
  /** `returned`: its function has returned, so it may commit. `discarded`: it was interrupted, or its function threw. */
  state: 'open' | 'returned' | 'discarded' = 'open';
  /** Whether its function still runs, also after the run was discarded. */
  isRunning = true;
  /** What its last read has returned. */
  lastResult: unknown;
  /** Number of reads without an answer. */
  openReads = 0;
  readonly #owner: RunOwner;
  readonly #readChecks: Uint8Array[] = [];
  #flushed: Flushed = { changes: 0, checks: 0, check: undefined };
  /** The check of the last flush that has an answer. */
  #flushCheck: Uint8Array | undefined;
  /** Reads wait for earlier takes, because they must not find the same tuples. */
  #lastTake: Promise<unknown> | undefined;
  /** The ids of the jobs that it cancels. */
  #cancelled: Set<number> | undefined;

  constructor(owner: RunOwner) {
    this.#owner = owner;
  }

  /** What its commit must pass. */
  get checks(): readonly Uint8Array[] {
    return this.#flushCheck ? [...this.#readChecks, this.#flushCheck] : this.#readChecks;
  }

  // Reads

  get(tag: unknown, key: unknown): Promise<unknown> {
    return this.#read(methods.get, async () => (await this.#get(tag, [key]))[0]);
  }

  getMany(tag: unknown, keys: readonly unknown[]): Promise<unknown> {
    return this.#read(methods.getMany, async () => {
      if (!Array.isArray(keys)) rejectOption('keys', keys, 'a list of keys');
      return keys.length === 0 ? [] : this.#get(tag, keys);
    });
  }

  read(template: unknown, options?: OrderOptions): Promise<unknown> {
    return this.#read(methods.read, async () => {
      checkOwnOptions(options, orderChecks);
      return (await this.#find(template, { ...options, limit: 1, min: 1 }))[0];
    });
  }

  readIfExists(template: unknown, options?: OrderOptions): Promise<unknown> {
    return this.#read(methods.readIfExists, async () => {
      checkOwnOptions(options, orderChecks);
      return (await this.#find(template, { ...options, limit: 1 }))[0];
    });
  }

  readMany(template: unknown, options?: Omit<FindOptions, 'min'>): Promise<unknown> {
    return this.#read(methods.readMany, () => {
      checkOwnOptions(options, readManyChecks);
      return this.#find(template, options);
    });
  }

  count(template: unknown): Promise<number> {
    return this.#read(methods.count, async () => {
      const { count } = await this.#send('count', { template: prepare(template).encode() });
      return count;
    });
  }

  sum(template: unknown, field: Field): Promise<unknown> {
    return this.#read(methods.sum, () => this.#aggregate(AggregateKind.SUM, template, field));
  }

  min(template: unknown, field: Field): Promise<unknown> {
    return this.#read(methods.min, () => this.#aggregate(AggregateKind.MIN, template, field));
  }

  max(template: unknown, field: Field): Promise<unknown> {
    return this.#read(methods.max, () => this.#aggregate(AggregateKind.MAX, template, field));
  }

  take(template: unknown, options?: OrderOptions): Promise<unknown> {
    return this.#read(methods.take, async () => {
      checkOwnOptions(options, orderChecks);
      return (await this.#take(template, { ...options, limit: 1, min: 1 }))[0];
    });
  }

  takeIfExists(template: unknown, options?: OrderOptions): Promise<unknown> {
    return this.#read(methods.takeIfExists, async () => {
      checkOwnOptions(options, orderChecks);
      return (await this.#take(template, { ...options, limit: 1 }))[0];
    });
  }

  takeMany(template: unknown, options?: FindOptions): Promise<unknown> {
    return this.#read(methods.takeMany, () => {
      checkOwnOptions(options, takeManyChecks);
      checkedCount('min', options?.min, [1, options?.limit ?? manyMax]);
      return this.#take(template, options ?? {});
    });
  }

  retry(): Promise<never> {
    return this.#read(methods.retry, () => {
      if (this.checks.length > 0) return this.#interrupt({ kind: 'waits' });
      const message = 'the transaction has read nothing, so it would wait forever; read first';
      throw errorFor('REQUEST_INVALID', message);
    });
  }

  cancel(target: unknown, options?: Pick<CancelOptions, 'reason'>): Promise<number> {
    return this.#read(methods.cancel, async () => {
      checkOwnOptions(options, reasonChecks);
      const known = metaOf(target as unknown[]);
      if (known !== undefined && !this.lostEdits.hasRead(target))
        rejectOption('the job', target, 'a template, or a tuple that this transaction has read');
      const jobs = known === undefined ? await this.#find(target) : [target];
      this.#cancelled ??= new Set();
      const before = this.#cancelled.size;
      for (const each of jobs) {
        const { id = 0, job } = metaOf(each as unknown[]) ?? {};
        if (job?.ending && !job.restartsAt) continue;
        this.#cancelled.add(id);
        this.#add(toCancel(id, options?.reason));
      }
      return this.#cancelled.size - before;
    });
  }

  /** Runs a public method that reads, and adds its name to errors. */
  #read<Result>(method: Method, body: () => Promise<Result>): Promise<Result> {
    const discard = () =>
      this.state === 'discarded' ? discarded().during(method.name) : undefined;
    return unwinding(this.#runRead(method, body), discard);
  }

  async #runRead<Result>(method: Method, body: () => Promise<Result>): Promise<Result> {
    // A function that retries each error in a loop must not block the event loop.
    if (this.state === 'discarded') await pause(1);
    if (this.state !== 'open') return failed(hasEnded(), method);
    this.openReads += 1;
    try {
      const result = await body();
      if (method !== methods.increment) this.lastResult = result;
      return result;
    } catch (error) {
      const isConflict = error instanceof TupletError && error.reason === 'CONFLICT';
      return isConflict ? this.#interrupt({ kind: 'conflict', error }) : rejected(error, method);
    } finally {
      this.openReads -= 1;
    }
  }

  async #get(tag: unknown, keys: readonly unknown[]): Promise<unknown[]> {
    const response = await this.#send('get', {
      tag: tagBytes(tag),
      keys: keys.map((key) => keyBytes(tag, key)),
    });
    const tuples = tuplesByKey(response, this.#owner.calls.converter(namingOf(tag)));
    this.lostEdits.onRead(tuples);
    return tuples;
  }

  /** With a `min` above 0, the run waits unless it finds something. */
  async #find(template: unknown, options?: FindOptions, take = false): Promise<unknown[]> {
    const { min = 0 } = options ?? {};
    const prepared = prepare(template);
    const request = {
      template: prepared.encode(),
      limit: options?.limit ?? allMatches,
      order: toOrder(prepared, options),
      min,
      willWait: min > 0,
    };
    const { found, check, place } = await this.#send('read', { ...request, forTake: take });
    if (place.length > 0) return this.#interrupt({ kind: 'waits', waitsFor: template, place });
    if (min > 0 && found.length === 0)
      return this.#interrupt({ kind: 'waits', waitsFor: template });
    if (take && found.length > 0) this.changes.push({ kind: { kind: 'take', value: check } });
    const tuples = found.map((stored) => tupleOf(stored, this.#owner.calls.converter(prepared)));
    if (!take) this.lostEdits.onRead(tuples);
    return tuples;
  }

  async #take(template: unknown, options: FindOptions): Promise<unknown[]> {
    const { min = 0, limit } = options;
    const tuples: unknown[] = [];
    // An answer can end early, because of its size or a preferred alternative.
    for (;;) {
      const left = limit === undefined ? manyMax : limit - tuples.length;
      const lacking = Math.max(0, min - tuples.length);
      const taking = this.#find(template, { ...options, limit: left, min: lacking }, true);
      const settled = Promise.allSettled([this.#lastTake, taking]);
      this.#lastTake = settled;
      const found = await taking.finally(() => {
        // A read that waits without need would see the changes that follow it.
        if (this.#lastTake === settled) this.#lastTake = undefined;
      });
      const isEnough = tuples.push(...found) >= min;
      if (tuples.length > takenMax)
        throw errorFor('REQUEST_TOO_LARGE', `more than ${takenMax} tuples match; pass a limit`);
      if (isEnough && (limit !== undefined || found.length === 0)) return tuples;
    }
  }

  async #aggregate(
    kind: AggregateKind,
    template: unknown,
    field: Field,
  ): Promise<Value | undefined> {
    checkField('field', field);
    const prepared = prepare(template);
    const request = { template: prepared.encode(), kind, field: prepared.pathOf(field) };
    const { value } = await this.#send('aggregate', request);
    return value === null ? undefined : fromStored(decodeValue(value));
  }

  async #send<Name extends ReadName>(name: Name, fields: Requests[Name]): Promise<Responses[Name]> {
    if (this.#lastTake !== undefined) await this.#lastTake;
    this.#checkOpen();
    const { changes, checks } = this.#flushed;
    if (this.changes.length - changes + this.#readChecks.length - checks > repeatedMax)
      this.#flush();
    const response = await this.#sendWithRun(name, fields);
    if (response.check.length > 0) this.#readChecks.push(response.check);
    return response;
  }

  #flush(): void {
    const check = this.#sendWithRun('flush', {}).then((response) => {
      this.#flushCheck = response.check;
      return response.check;
    });
    this.#flushed = { changes: this.changes.length, checks: this.#readChecks.length, check };
  }

  /** The request has the changes up to now, even if it must wait for a flush. */
  async #sendWithRun<Name extends ReadName | 'flush'>(
    name: Name,
    fields: Requests[Name],
  ): Promise<Responses[Name]> {
    const { calls, header } = this.#owner;
    const { check } = this.#flushed;
    const changes = this.changes.slice(this.#flushed.changes);
    const checks = this.#readChecks.slice(this.#flushed.checks);
    const transaction = { changes, checks, flushed: check && (await check), ...header };
    const options = this.#owner.options();
    const request = { transaction: withTimeLeft(transaction, options), ...fields };
    const response = await calls.send(name, request, options, (each) => each);
    this.#checkOpen();
    return response;
  }

  /** Discards the run. If the function catches the error, its outcome is ignored. */
  #interrupt(why: Interruption): never {
    if (this.state === 'open') {
      this.state = 'discarded';
      this.#owner.interrupt(why);
    }
    throw discarded();
  }

  #checkOpen(): void {
    if (this.state !== 'open') throw this.state === 'discarded' ? discarded() : hasEnded();
  }

  // Changes

  write(tuple: unknown, options?: WriteOptions): void {
    this.#change(methods.write, options, timeChecks, () => this.#write([tuple], options));
  }

  writeMany(tuples: readonly unknown[], options?: WriteManyOptions): void {
    this.#change(methods.writeMany, options, timeListChecks, () => {
      checkTuples('tuples', tuples);
      this.#write(tuples, options);
    });
  }

  put(tuple: unknown, options?: PutOptions): void {
    this.#change(methods.put, options, putTimeChecks, () => {
      this.#add(toPut(tuple, options));
      this.lostEdits.onWritten(tuple);
    });
  }

  delete(tag: unknown, key: unknown): void {
    this.#change(methods.delete, undefined, {}, () => this.#add(toDelete(tag, key)));
  }

  increment(
    template: unknown,
    field: Field,
    delta: number | bigint | Float = 1,
    options?: Pick<IncrementOptions, 'wait'>,
  ): void {
    this.#change(methods.increment, options, incrementChecks, () => {
      const change = toIncrement(template, field, delta, options?.wait);
      const check = sumCheckOf(template, field, delta);
      if (check !== undefined) {
        const read = this.#runRead(methods.increment, async () => {
          return check((await this.#find(template, { limit: 1, min: options?.wait ? 1 : 0 }))[0]);
        });
        // The transaction awaits it, unless its function throws.
        read.catch(() => {});
        this.sumChecks.push(read);
      }
      this.#add(change, template);
    });
  }

  update(
    template: unknown,
    values: unknown,
    options?: Omit<UpdateOptions, keyof CallOptions>,
  ): void {
    this.#change(methods.update, options, updateOwnChecks, () => {
      this.#add(toUpdate(template, values, options), template);
      this.lostEdits.onUpdated(values);
    });
  }

  complete(claim: CompletedClaim): void {
    this.#change(methods.complete, undefined, {}, () => {
      if (typeof claim?.completedElsewhere !== 'function') rejectOption('claim', claim, 'a claim');
      this.#add(toComplete(claim));
      this.claims.push(claim);
    });
  }

  #change<Options extends object>(
    method: Method,
    options: Options | undefined,
    checks: Checks<Options>,
    body: () => void,
  ): void {
    try {
      this.#checkOpen();
      checkOwnOptions(options, checks);
      body();
    } catch (error) {
      throw thrown(error, method);
    }
  }

  #write(tuples: readonly unknown[], options: WriteManyOptions | undefined): void {
    for (const [at, change] of toWrites(tuples, options).entries()) this.#add(change, tuples[at]);
    for (const tuple of tuples) this.lostEdits.onWritten(tuple);
  }

  #add(change: ChangeInit, condition?: unknown): void {
    this.changes.push(change);
    if (condition !== undefined) this.conditions.set(change, condition);
  }
}

/** The public methods. Errors contain their names. */
const methods: TransactionRun = TransactionRun.prototype;

/** Like `checkOptions`, but says where the options of the whole transaction belong. */
function checkOwnOptions<Options extends object>(
  options: Options | undefined,
  checks: Checks<Options>,
): void {
  for (const field of transactOptions)
    if (options !== undefined && field in Object(options)) {
      const message = `${field} belongs to the whole transaction: pass it as in space.transact(run, { ${field} })`;
      throw errorFor('REQUEST_INVALID', message, { field });
    }
  checkOptions(options, checks);
}

function discarded(): TupletError {
  const message = 'this run of the transaction is discarded; let the error end its function';
  return errorFor('RUN_DISCARDED', message);
}

function hasEnded(): TupletError {
  const message =
    'the transaction has ended; use `tx` only in its function, and await everything before that returns';
  return errorFor('REQUEST_INVALID', message);
}

/** Lets the server serve others first if the transaction would time out anyway. */
export function withTimeLeft(
  transaction: TransactionInit,
  { timeoutMs }: CallOptions,
): TransactionInit {
  const isLimited = timeoutMs !== undefined && timeoutMs < 2 ** 31;
  return isLimited ? { ...transaction, timeLeft: toDuration(timeoutMs) } : transaction;
}
