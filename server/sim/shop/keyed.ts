/**
 * The space `keyed`. Parcels and crates share a definition that changes during a run, and combines all options.
 * Accounts have a unique key. Each tuple is `[tag, key, unique text, priority]`.
 */
import {
  encodeTemplate,
  encodeTuple,
  encodeValue,
  type FieldPath,
  fieldPaths,
} from '@tuplet/proto';
import { noLimit, plainDefinition } from '../../src/core/partition/grid/definition.ts';
import {
  commitOf,
  type RequestedChange,
  type RequestedTransaction,
  transactionOf,
} from '../../src/node/calls/router/requests/request.ts';
import type { Definition } from '../../src/schema/gen/log.ts';
import type { StoredTuple } from '../../src/schema/gen/results.ts';
import { Prng } from '../../test/prng.ts';
import { fieldsOf } from './books.ts';
import { type ClaimEnd, endOf } from './ends.ts';
import { accountTag, checkKeyed, KeyedBooks } from './keyed-checkers.ts';
import { keysCount } from './settings.ts';
import type { ShopPlace } from './shop.ts';
import type { ShopClients } from './workflows.ts';

const space = { name: 'keyed' };
const jobTags = ['parcel', 'crate'] as const;
const key = fieldPaths.slice(1, 2);
const priority = fieldPaths[3] as FieldPath;
const request = { space, operation: undefined };

export class Keyed {
  readonly #place: ShopPlace;
  readonly #clients: ShopClients;
  readonly #random: Prng;
  readonly #books = new KeyedBooks();
  /** The rates stay the same during a run. */
  readonly #rates: Pick<Definition, 'total' | 'perKey'>;
  #uniques = 0;

  constructor(place: ShopPlace, clients: ShopClients) {
    this.#place = place;
    this.#clients = clients;
    const random = new Prng(place.seed, 'keyed');
    this.#random = random;
    this.#rates = {
      // A total limit keeps the tags from splitting.
      total: place.hasKeys ? noLimit : random.pick([noLimit, { atOnce: 0, max: 12, perMs: 3_000 }]),
      perKey: random.pick([noLimit, { atOnce: 0, max: 3, perMs: 2_000 }]),
    };
    place.tap.follow(space.name, (partition, event) => this.#books.committed(partition, event));
  }

  /** Returns whether the space exists and has its definitions. */
  async create(): Promise<boolean> {
    const map = this.#place.leaderOf(0)?.map;
    if (map === undefined) return false;
    if (map.cluster.space(space.name) === undefined) {
      const sizes = { tupleBytesMax: 65_536, failuresMax: 3, quotas: undefined };
      const settings = { isSpread: false, like: undefined, ...sizes };
      map.change({ kind: 'create-space', name: space.name, settings }, () => undefined);
      return false;
    }
    this.#place.tap.learn(map.cluster);
    const accounts = { ...plainDefinition([accountTag], 1), key, isUnique: true };
    return (await this.#define(accounts)) && this.#redefine();
  }

  /** Runs the clients. `repeat` calls a step until the shop closes. */
  run(repeat: (pauseMsMax: number, step: () => unknown) => Promise<void>): Promise<unknown> {
    return Promise.all([
      repeat(2_500, () => this.#redefine()),
      repeat(200, () => this.#write(this.#random.pick(jobTags))),
      ...[1, 2, 3, 4, 5].map(() => repeat(100, () => this.#work(jobTags))),
      repeat(1_000, () => this.#revive()),
      repeat(800, () => this.#work([accountTag])),
      repeat(600, () => this.#write(accountTag)),
      repeat(400, () => this.#change()),
      repeat(200, () => this.#get(this.#random.below(keysCount))),
    ]);
  }

  /** Runs the checkers, unless events are missing. Call it at rest. */
  judge(setsClocks: boolean): void {
    if (!this.#place.tap.isBlind) checkKeyed(this.#books, this.#place.record, setsClocks);
  }

  async #define(definition: Definition): Promise<boolean> {
    const answer = await this.#clients.call({ kind: 'define', space, definition, canChange: true });
    return answer?.kind === 'definitions';
  }

  async #redefine(): Promise<boolean> {
    const random = this.#random;
    const { definitions } = this.#books;
    const isFair = random.chance(1, 2);
    const totals = this.#place.hasKeys ? [0, 0, 0, 2] : [0, 1, 2, 3];
    const definition = {
      ...plainDefinition(jobTags, definitions.length + 1),
      key,
      isOrdered: random.chance(1, 3),
      isFair,
      weights: isFair && random.chance(1, 2) ? [{ key: '0', weight: 2 }] : [],
      priority: random.chance(1, 2) ? priority : undefined,
      total: { ...this.#rates.total, atOnce: random.pick(totals) },
      perKey: { ...this.#rates.perKey, atOnce: random.pick([0, 1, 2]) },
    };
    const asked = { definition, askedAt: this.#books.now(), setAt: Number.POSITIVE_INFINITY };
    definitions.push(asked);
    if (!(await this.#define(definition))) return false;
    asked.setAt = this.#books.now();
    return true;
  }

  #newTuple(tag: string, key = this.#random.below(keysCount)) {
    this.#uniques += 1;
    const unique = `${this.#uniques}${'.'.repeat(this.#random.pick([0, 200]))}`;
    return { bytes: encodeTuple([tag, key, unique, this.#random.below(3)]), leaseMs: undefined };
  }

  async #write(tag: string): Promise<void> {
    const delayMs = this.#random.chance(1, 4) ? 200 : undefined;
    const tuple = { ...this.#newTuple(tag), delayMs };
    // A write is rejected unless the key is free.
    this.#books.expected.set(fieldsOf(tuple).unique, '');
    const answer = await this.#clients.call({ kind: 'write', ...request, tuples: [tuple] });
    if (answer && 'reason' in answer && answer.reason === 'KEY_EXISTS')
      this.#place.record.count('a unique key rejected a write');
  }

  /** Puts or deletes an account, sometimes only if it has not changed since a get. */
  async #change(): Promise<void> {
    const random = this.#random;
    const key = random.below(keysCount);
    const read = random.chance(1, 3) ? await this.#get(key, transactionOf([])) : undefined;
    const tuple = this.#newTuple(accountTag, key);
    if (read !== undefined) this.#books.expected.set(fieldsOf(tuple).unique, read.unique ?? '');
    const change: RequestedChange = random.chance(1, 4)
      ? { kind: 'delete', tag: encodeValue(accountTag), key: encodeValue(key) }
      : { kind: 'put', tuple, restarts: false };
    await this.#clients.call(commitOf(space, transactionOf([change], read?.reads)));
  }

  /** Undefined if the call fails. */
  async #get(key: number, transaction?: RequestedTransaction) {
    const askedAt = this.#books.now();
    const keys = { tag: encodeValue(accountTag), keys: [encodeValue(key)] };
    const answer = await this.#clients.call({ kind: 'get', space, ...keys, transaction });
    if (answer?.kind !== 'found') return undefined;
    const [found] = answer.tuples;
    const unique = found && fieldsOf(found).unique;
    // Only its commit confirms what a transaction has read.
    if (transaction === undefined) this.#books.gets.push({ askedAt, key, unique });
    return { unique, reads: answer.reads };
  }

  async #work(tags: readonly string[]): Promise<void> {
    const random = this.#random;
    const askedAt = this.#books.now();
    const wanted = random.chance(1, 3) ? [random.pick(tags)] : tags;
    const template = templateOf(wanted, random.chance(1, 4) ? random.below(keysCount) : undefined);
    const claim = { timeoutMs: 1_500, failuresMax: undefined, detached: true };
    const order = random.chance(1, 8) ? { field: priority, isDescending: true } : undefined;
    const take = { template, max: random.pick([1, 1, 3]), min: 1, waitMs: random.pick([0, 500]) };
    const answer = await this.#clients.call({ kind: 'take', ...request, ...take, claim, order });
    const jobs = answer?.kind === 'found' ? answer.tuples : [];
    for (const tuple of jobs) this.#books.claims.push({ askedAt, canEnd: false, tuple });
    for (const job of jobs) {
      await this.#clients.pause(random.pick([20, 400]));
      // Otherwise the claim times out.
      if (random.chance(9, 10)) await this.#settle(job, this.#outcome(job));
    }
  }

  #outcome(job: StoredTuple): ClaimEnd {
    const account = this.#newTuple(accountTag, fieldsOf(job).key);
    return this.#random.pick<ClaimEnd>([
      { kind: 'complete', changes: [] },
      { kind: 'complete', changes: [{ kind: 'write', tuple: account }] },
      { kind: 'complete', changes: [{ kind: 'put', tuple: account, restarts: false }] },
      { kind: 'fail', reason: 'no', retryMs: 300, isFinal: this.#random.chance(1, 3) },
      { kind: 'release', retryMs: 0 },
    ]);
  }

  async #revive(): Promise<void> {
    const read = { space, template: templateOf(jobTags), max: 1, min: 1, waitMs: 0 };
    const answer = await this.#clients.call({ kind: 'read', ...read, states: ['dead'] });
    for (const job of answer?.kind === 'found' ? answer.tuples : [])
      await this.#settle(job, { kind: 'release', retryMs: 0 });
  }

  async #settle(job: StoredTuple, end: ClaimEnd): Promise<void> {
    const answer = await this.#clients.call(endOf(space, job, end));
    if (answer && 'reason' in answer && answer.reason === 'KEY_EXISTS')
      await this.#clients.call(endOf(space, job, { kind: 'complete', changes: [] }));
  }
}

function templateOf(tags: readonly string[], key?: number): Uint8Array {
  const more = key === undefined ? [] : [{ kind: 'actual', value: key } as const];
  return encodeTemplate([{ matchers: [{ kind: 'any-of', values: tags }, ...more], rest: true }]);
}
