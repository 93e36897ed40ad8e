/** Runs transactions as an SDK does, and enters them into the books. */
import { encodeTuple, encodeValue } from '@tuplet/proto';
import {
  type Answer,
  type CommitRequest,
  type CountRequest,
  commitOf,
  type GetRequest,
  type ReadRequest,
  type Request,
  type RequestedChange,
  type RequestedTransaction,
  type RequestedTuple,
} from '../../src/node/calls/router/requests/request.ts';
import type { Check, Place, ReadId } from '../../src/schema/gen/log.ts';
import type { StoredTuple, TupleState } from '../../src/schema/gen/results.ts';
import { Prng } from '../../test/prng.ts';
import { outcomeOf, RouterClient, type RouterPlace } from '../router-client.ts';
import type { RunRecord } from '../run-record.ts';
import { bankSpace } from '../workload.ts';
import { BankBooks, type Fields, type Item, itemOf, type Version, versionsOf } from './books.ts';

export const space: { readonly name: string } = { name: bankSpace.name };
/** The states that a read finds by default. */
export const states: readonly TupleState[] = ['ready', 'claimed', 'delayed', 'waiting', 'dead'];
/** A transaction gives up after this many conflicts. */
const conflictsMax = 10;
const unknownOutcomes: readonly string[] = ['OUTCOME_UNKNOWN', 'TIMED_OUT', 'INTERNAL'];

/** A read has failed. The message is the reason. */
class ReadFailed extends Error {}

/** One run of a transaction. */
export class Transaction implements RequestedTransaction {
  readonly age: number;
  readonly conflicts: number;
  readonly changes: RequestedChange[] = [];
  readonly reads: ReadId[] = [];
  readonly versions: Version[] = [];
  readonly writes: Fields[] = [];
  /** Its place in a wait queue, once it has lacked tuples. */
  place: Place | undefined;
  /** Set to wait for its turn or until a read changes, instead of committing. Returns `CONFLICT` to run again. */
  wait: ((reads: readonly ReadId[]) => Promise<string>) | undefined;
  readonly #teller: Teller;
  /** Its last flush, and how many reads it had then. */
  #flushed: { readonly check: Check; readonly reads: number } | undefined;

  constructor(teller: Teller, age: number, conflicts: number) {
    this.#teller = teller;
    this.age = age;
    this.conflicts = conflicts;
  }

  /** Returns undefined for each key without a tuple. */
  async get(tag: string, ...keys: number[]): Promise<(Item | undefined)[]> {
    const found = itemsIn(await this.#read(getOf(tag, keys)));
    const isOwn = (key: number): boolean =>
      this.writes.some((each) => each.tag === tag && each.key === key);
    this.versions.push(...versionsOf(tag, keys, found).filter(({ key }) => !isOwn(key)));
    // This can be the only proof that a commit with an unknown outcome has taken effect.
    for (const { key, unique } of found) if (!isOwn(key)) this.#teller.books.seen.add(unique);
    return keys.map((key) => found.find((each) => each.key === key));
  }

  async count(template: Uint8Array): Promise<number> {
    const answer = await this.#read({ kind: 'count', space, template, states });
    return answer.kind === 'counted' ? answer.count : 0;
  }

  /** With `willWait`, it must wait with its `place` if there is no match. */
  async take(template: Uint8Array, willWait = false): Promise<Item | undefined> {
    const query = { template, max: 1, min: 1, waitMs: 0, states, takes: true, willWait };
    const answer = await this.#read({ kind: 'read', space, ...query });
    const reads = answer.kind === 'found' ? answer.reads?.filter(({ taken }) => taken > 0) : [];
    if (answer.kind === 'found') this.place = answer.place ?? this.place;
    if (reads?.length) this.changes.push({ kind: 'take', reads });
    return itemsIn(answer)[0];
  }

  /** Returns the unique text of the tuple. */
  set(kind: 'write' | 'put', fields: Omit<Fields, 'unique'>, leaseMs?: number): string {
    const { tuple, unique } = this.#teller.newTuple(fields, leaseMs);
    this.changes.push(kind === 'put' ? { kind, tuple, restarts: false } : { kind, tuple });
    this.writes.push({ ...fields, unique });
    return unique;
  }

  increment(template: Uint8Array, delta: number): void {
    this.changes.push({ kind: 'increment', template, field: 3, delta: encodeValue(delta) });
  }

  /** Completes a claim, or stores a step of it. */
  settle({ id: tuple, revision }: StoredTuple, name?: string): void {
    const step = name === undefined ? name : ({ kind: 'step', name, result: undefined } as const);
    this.changes.push({ kind: 'claim', claim: { tuple, revision }, step });
  }

  /** A copy, because a request must not change before its answer. */
  request(reads: readonly ReadId[] = []): RequestedTransaction {
    const { age, conflicts, place } = this;
    return { age, conflicts, place, changes: [...this.changes], reads };
  }

  /** What a read or a flush says about it. */
  #sinceFlush(): RequestedTransaction {
    const { check: flushed, reads = 0 } = this.#flushed ?? {};
    const changes = this.changes.slice(flushed?.changes);
    // Checks are optional in a read.
    const checked = this.#teller.random.chance(1, 2) ? this.reads.slice(reads) : [];
    return { ...this.request(checked), changes, flushed };
  }

  async #flush(): Promise<void> {
    const transaction = this.#sinceFlush();
    if (transaction.changes.length === 0) return;
    const answer = await this.#teller.client.call({ kind: 'flush', space, transaction });
    if (answer?.kind !== 'flushed') throw new ReadFailed(outcomeOf(answer));
    this.reads.push(...answer.check.reads);
    this.#flushed = { check: answer.check, reads: this.reads.length };
    this.#teller.record.count('a transaction flushed its changes');
  }

  async #read(request: GetRequest | ReadRequest | CountRequest): Promise<Answer> {
    if (this.#teller.random.chance(1, 2)) await this.#flush();
    const answer = await this.#teller.client.call({ ...request, transaction: this.#sinceFlush() });
    if (answer?.kind !== 'found' && answer?.kind !== 'counted')
      throw new ReadFailed(outcomeOf(answer));
    this.reads.push(...(answer.reads ?? []));
    return answer;
  }
}

/** How a transaction has ended. */
export interface Ended<T> {
  /** `committed`, or the reason of a failure. */
  readonly outcome: string;
  /** What its last run has returned. Undefined if a read has failed. */
  readonly value: T | undefined;
  readonly request?: CommitRequest;
}

export class Teller {
  readonly books: BankBooks = new BankBooks();
  readonly random: Prng;
  readonly client: RouterClient;
  readonly record: RunRecord;
  /** Whether servers recognize every retry. See CallerOptions. */
  readonly isExact: boolean;
  readonly #place: RouterPlace;
  /** Calls of other clients get their age from the clock of a node. In some runs they are older, in others newer. */
  readonly #firstAge: number;
  #uniques = 0;

  constructor(place: RouterPlace & { readonly seed: number }, isExact: boolean) {
    this.#place = place;
    this.random = new Prng(place.seed, 'bank');
    this.client = new RouterClient('bank', place, this.random);
    this.record = place.record;
    this.isExact = isExact;
    this.#firstAge = this.random.pick([0, 2 ** 53 - 2 ** 40]);
  }

  get nowMs(): number {
    return this.#place.scheduler.nowMs;
  }

  newTuple(
    { tag, key, amount, version }: Omit<Fields, 'unique'>,
    leaseMs?: number,
  ): { readonly tuple: RequestedTuple; readonly unique: string } {
    this.#uniques += 1;
    const unique = `u:bank:${this.#uniques}`;
    const padding = '.'.repeat(this.random.chance(1, 20) ? 3_000 : this.random.pick([0, 200]));
    const bytes = encodeTuple([tag, key, unique, amount, version, padding]);
    return { tuple: { bytes, leaseMs }, unique };
  }

  async transact<T>(name: string, body: (tx: Transaction) => Promise<T> | T): Promise<Ended<T>> {
    const age = this.#firstAge + this.books.now();
    let place: Place | undefined;
    for (let conflicts = 0; ; conflicts += 1) {
      const tx = new Transaction(this, age, conflicts);
      tx.place = place;
      const ended = await this.#run(name, tx, body);
      ({ place } = tx);
      if (ended.outcome !== 'CONFLICT' || conflicts === conflictsMax) return ended;
      this.record.count('a transaction ran again');
    }
  }

  /** Returns `CONFLICT` when one of these reads changes. With a place, also when its turn comes or the time is over. */
  async watch(reads: readonly ReadId[], waitMs: number, place?: Place): Promise<string> {
    const request = commitOf(space, { age: undefined, conflicts: 0, changes: [], reads, place });
    const outcome = outcomeOf(await this.client.call({ ...request, waitMs }));
    return outcome === 'committed' ? 'unchanged' : outcome;
  }

  /** Reads keys outside a transaction. */
  async look(request: Request, tag: string, keys: readonly number[]): Promise<void> {
    const beganAt = this.books.now();
    const answer = await this.client.call(request);
    if (answer?.kind !== 'found' && answer?.kind !== 'nothing') return;
    const found = itemsIn(answer);
    for (const { unique } of found) this.books.seen.add(unique);
    const times = { beganAt, endedAt: this.books.now() };
    const reads = versionsOf(tag, keys, found);
    this.books.entries.push({ name: request.kind, ...times, outcome: 'done', reads, writes: [] });
  }

  async #run<T>(
    name: string,
    tx: Transaction,
    body: (tx: Transaction) => Promise<T> | T,
  ): Promise<Ended<T>> {
    let value: T;
    try {
      value = await body(tx);
    } catch (error) {
      if (error instanceof ReadFailed) return { outcome: error.message, value: undefined };
      throw error;
    }
    if (tx.wait !== undefined) return { outcome: await tx.wait(tx.reads), value };
    return { ...(await this.#commit(name, tx)), value };
  }

  async #commit(name: string, tx: Transaction): Promise<Omit<Ended<never>, 'value'>> {
    const { books, record } = this;
    const beganAt = books.now();
    const operation = {
      kind: 'request',
      requestId: beganAt.toString(16).padStart(8, '0'),
    } as const;
    const request = { ...commitOf(space, tx.request(tx.reads)), operation };
    let outcome = outcomeOf(await this.client.call(request));
    if (unknownOutcomes.includes(outcome) && this.random.chance(1, 2)) {
      const again = outcomeOf(await this.client.call(request));
      if (again === 'committed') outcome = again;
    }
    const isUnknown = unknownOutcomes.includes(outcome) || !this.isExact;
    const entry = { name, beganAt, reads: tx.versions, writes: tx.writes };
    if (outcome === 'committed')
      books.entries.push({ ...entry, outcome: 'done', endedAt: books.now() });
    else
      books.entries.push({
        ...entry,
        outcome: isUnknown ? 'unknown' : 'rejected',
        endedAt: Infinity,
      });
    record.note(`bank ${name} ${beganAt} ${outcome} ${tx.writes.map(({ unique }) => unique)}`);
    record.count(`a commit was answered with ${outcome}`);
    return { outcome, request };
  }
}

export function getOf(tag: string, keys: readonly number[]): Extract<Request, { kind: 'get' }> {
  return { kind: 'get', space, tag: encodeValue(tag), keys: keys.map((key) => encodeValue(key)) };
}

function itemsIn(answer: Answer): readonly Item[] {
  return answer.kind === 'found' ? answer.tuples.map(itemOf) : [];
}
