/**
 * The space `payouts`. Its jobs hold money through a step, while clients debounce, change, cancel, expire, take and
 * delete them. `payout-checkers.ts` has the shapes of the tuples.
 */
import { encodeTemplate, encodeTuple, encodeValue, fieldPaths, type Value } from '@tuplet/proto';
import { plainDefinition } from '../../src/core/partition/grid/definition.ts';
import { described } from '../../src/core/partition/jobs/describe-tuples.ts';
import { untakenStates } from '../../src/core/partition/store/rows.ts';
import {
  commitOf,
  type RequestedChange,
  transactionOf,
} from '../../src/node/calls/router/requests/request.ts';
import type { JobChange, ReadId } from '../../src/schema/gen/log.ts';
import type { StoredTuple } from '../../src/schema/gen/results.ts';
import { Prng } from '../../test/prng.ts';
import { outcomeOf } from '../router-client.ts';
import type { Seen } from '../run-record.ts';
import { actual } from '../waiting/books.ts';
import { type ClaimEnd, endOf } from './ends.ts';
import {
  checkPayouts,
  type EntryKind,
  hasStep,
  type PayoutBooks,
  payoutOf,
  runOf,
} from './payout-checkers.ts';
import type { ShopPlace } from './shop.ts';
import type { ShopClients } from './workflows.ts';

const space = { name: 'payouts' };
const request = { space, operation: undefined };
const keysCount = 8;
/** All leases are equally long, so that a renewal never shortens one. */
const leaseMs = 800;

export class Payouts {
  readonly #place: ShopPlace;
  readonly #clients: ShopClients;
  readonly #random: Prng;
  readonly #books: PayoutBooks = {
    events: [],
    deletes: new Set(),
    leased: { amounts: new Set(), jobs: new Set() },
  };
  #amounts = 0;

  constructor(place: ShopPlace, clients: ShopClients) {
    this.#place = place;
    this.#clients = clients;
    this.#random = new Prng(place.seed, 'payouts');
    place.tap.follow(space.name, (_, event) => this.#books.events.push(event));
  }

  /** Returns whether the space exists, with its definitions and its purses. */
  async create(): Promise<boolean> {
    const map = this.#place.leaderOf(0)?.map;
    if (map === undefined) return false;
    if (map.cluster.space(space.name) === undefined) {
      const settings = { like: undefined, tupleBytesMax: 65_536, failuresMax: 3 };
      map.change({ kind: 'create-space', name: space.name, settings }, () => undefined);
      return false;
    }
    this.#place.tap.learn(map.cluster);
    for (const tag of ['payout', 'purse']) {
      const key = fieldPaths.slice(1, 2);
      const definition = { ...plainDefinition([tag], 1), key, isUnique: true };
      const answer = await this.#clients.call({
        kind: 'define',
        space,
        definition,
        canChange: true,
      });
      if (answer?.kind !== 'definitions') return false;
    }
    const purses = Array.from({ length: keysCount }, (_, key) => writeOf('purse', key, 0));
    const answer = await this.#clients.call(commitOf(space, transactionOf(purses)));
    return ['committed', 'KEY_EXISTS'].includes(outcomeOf(answer));
  }

  /** Runs the clients. `repeat` calls a step until the shop closes. */
  run(repeat: (pauseMsMax: number, step: () => unknown) => Promise<void>): Promise<unknown> {
    const key = (): number => this.#random.below(keysCount);
    return Promise.all([
      ...[true, true, false, false].map((canEnd) => repeat(100, () => this.#work(canEnd))),
      repeat(250, () => this.#debounce(key())),
      repeat(300, () => this.#change(key())),
      repeat(500, () => this.#disturb(key())),
      repeat(500, () => this.#take(key())),
      repeat(1_500, () => this.#sweep(key(), { kind: 'retry', retryMs: 0 })),
      repeat(800, () => this.#commit([writeOf('approval')])),
    ]);
  }

  /** Runs the checkers. They need the events. Call it at rest. */
  judge(seen: Seen, setsClocks: boolean): void {
    const { record, tap } = this.#place;
    const id = seen.map.space(space.name)?.id;
    if (id === undefined || tap.isBlind) return;
    const left: StoredTuple[] = [];
    for (const state of seen.partitions.map(seen.stateOfPartition))
      for (let row = state.tuples.oldest(id); row >= 0; row = state.tuples.rows.next(row))
        left.push(described(state, row));
    checkPayouts({ ...this.#books, record, left, setsClocks });
  }

  // Clients

  async #debounce(key: number): Promise<void> {
    const random = this.#random;
    this.#amounts += 1;
    const bytes = encodeTuple(['payout', key, this.#amounts, '']);
    const delayMs = random.pick([0, 100, 400]) || undefined;
    const tuple = { bytes, delayMs, leaseMs: random.chance(1, 3) ? leaseMs : undefined };
    if (tuple.leaseMs !== undefined) this.#books.leased.amounts.add(this.#amounts);
    await this.#commit([{ kind: 'put', tuple, restarts: true }]);
  }

  /** Changes only the note, since a run that continues would see a new amount (semantics 15.6). */
  async #change(key: number): Promise<void> {
    if (this.#random.chance(1, 2)) {
      const fields = [{ field: 3, value: encodeValue('updated') }];
      await this.#commit([{ kind: 'update', template: templateOf('payout', key), fields }]);
      return;
    }
    const { job, reads } = await this.#read(key);
    if (job === undefined) return;
    // For an ending job, the put is the next run (semantics 15.14).
    const isNext = job.job?.endingReason !== undefined && job.state !== 'dead';
    if (isNext) this.#amounts += 1;
    const { tuple } = writeOf('payout', key, isNext ? this.#amounts : payoutOf(job).amount, 'put');
    await this.#commit([{ kind: 'put', tuple, restarts: false }], reads);
  }

  async #disturb(key: number): Promise<void> {
    const random = this.#random;
    const choice = random.below(8);
    if (choice < 1) await this.#sweep(key, { kind: 'cancel', reason: 'swept' });
    else if (choice < 3) await Promise.all([this.#withdraw(key), this.#withdraw(key)]);
    else {
      const tuple = (await this.#read(key)).job?.id;
      if (tuple === undefined) return;
      const deletes = choice === 3;
      if (deletes) this.#books.deletes.add(tuple);
      if (choice >= 5) this.#books.leased.jobs.add(tuple);
      await this.#clients.call(
        choice < 5
          ? { kind: 'cancel', ...request, tuple, reason: 'enough', deletes }
          : { kind: 'renew', ...request, tuple, leaseMs },
      );
    }
  }

  /** Semantics 15.12: cancels a job, and refunds its fee in the same commit. */
  async #withdraw(key: number): Promise<void> {
    const { job, reads } = await this.#read(key);
    if (job === undefined || (job.job?.endingReason !== undefined && !job.job.restartMs)) return;
    await this.#clients.pause(50);
    const cancel = { kind: 'cancel', job: job.id, reason: 'withdrawn' } as const;
    await this.#commit([cancel, entryOf('fee', job)], reads);
  }

  async #take(key: number): Promise<void> {
    if (this.#random.chance(1, 2)) {
      await this.#clients.call({ kind: 'take', ...queryOf(key), ...request, claim: undefined });
      return;
    }
    const { job, reads } = await this.#read(key, true);
    if (job !== undefined) await this.#commit([{ kind: 'take', reads }], reads);
  }

  async #sweep(key: number, change: JobChange): Promise<void> {
    const selection = { space, template: templateOf('payout', key), states: untakenStates };
    await this.#clients.call({ kind: 'change-jobs', ...selection, change, waitMs: 2_800 });
  }

  // Workers

  async #work(canEnd: boolean): Promise<void> {
    const options = { timeoutMs: 1_000, failuresMax: undefined, detached: true };
    const claim = { ...options, ...(canEnd && { canEnd }) };
    const take = { template: templateOf('payout'), max: 1, min: 1, waitMs: 200, claim };
    const answer = await this.#clients.call({ kind: 'take', ...request, ...take });
    const job = answer?.kind === 'found' ? answer.tuples[0] : undefined;
    if (job === undefined) return;
    const end = job.job?.endingReason === undefined ? await this.#handle(job) : this.#onDead(job);
    // Otherwise the worker has crashed, and the claim times out.
    if (this.#random.chance(1, 12)) return;
    if (outcomeOf(await this.#clients.call(endOf(space, job, end))) === 'JOB_CANCELLED')
      await this.#clients.call(endOf(space, job, { kind: 'release', retryMs: 0 }));
  }

  async #handle(job: StoredTuple): Promise<ClaimEnd> {
    const random = this.#random;
    if (!hasStep(job, 'debit') && !(await this.#debit(job))) return { kind: 'release', retryMs: 0 };
    await this.#clients.pause(random.pick([20, 300]));
    const choice = random.below(8);
    if (choice < 3) return { kind: 'fail', reason: 'no', retryMs: 300, isFinal: choice === 0 };
    if (choice < 6 && !hasStep(job, 'pause')) {
      const template = choice < 5 ? templateOf('approval') : undefined;
      return { kind: 'wait', name: 'pause', template, count: 1, timeoutMs: 600 };
    }
    return { kind: 'complete', changes: [entryOf('payment', job)] };
  }

  /** Returns whether the step is surely stored. */
  async #debit(job: StoredTuple): Promise<boolean> {
    const step = { kind: 'step', name: 'debit', result: undefined } as const;
    if (this.#random.chance(1, 2))
      await this.#clients.call(endOf(space, job, { ...step, isOpen: true }));
    await this.#clients.pause(50);
    const claim = { tuple: job.id, revision: job.revision };
    return this.#commit([{ kind: 'claim', claim, step }, entryOf('debit', job), creditOf(job, -1)]);
  }

  #onDead(job: StoredTuple): ClaimEnd {
    if (this.#random.chance(1, 6)) return { kind: 'fail', reason: 'no', retryMs: 0, isFinal: true };
    const changes = hasStep(job, 'debit')
      ? [entryOf('refund', job), creditOf(job, 1)]
      : [entryOf('nothing', job)];
    return { kind: 'complete', changes };
  }

  // Calls

  /** Begins a transaction that reads the job of a key. */
  async #read(key: number, takes = false) {
    const read = { space, ...queryOf(key), states: untakenStates, takes };
    const transaction = transactionOf([]);
    const answer = await this.#clients.call({ kind: 'read', ...read, transaction });
    const { tuples = [], reads = [] } = answer?.kind === 'found' ? answer : {};
    return { job: tuples[0], reads };
  }

  async #commit(changes: readonly RequestedChange[], reads?: readonly ReadId[]): Promise<boolean> {
    const answer = await this.#clients.call(commitOf(space, transactionOf(changes, reads)));
    if (outcomeOf(answer) === 'REQUEST_INVALID')
      this.#place.record.say('invariant', `a payout is invalid: ${JSON.stringify(answer)}`);
    return answer?.kind === 'committed';
  }
}

function writeOf(...fields: Value[]) {
  return { kind: 'write', tuple: { bytes: encodeTuple(fields), leaseMs: undefined } } as const;
}

function entryOf(kind: EntryKind, job: StoredTuple): RequestedChange {
  return writeOf('entry', kind, runOf(job), payoutOf(job).amount);
}

function creditOf(job: StoredTuple, sign: 1 | -1): RequestedChange {
  const { key, amount } = payoutOf(job);
  const delta = encodeValue(sign * amount);
  return { kind: 'increment', template: templateOf('purse', key), field: 2, delta };
}

function queryOf(key: number) {
  return { template: templateOf('payout', key), max: 1, min: 1, waitMs: 0 };
}

function templateOf(...fields: readonly (string | number)[]): Uint8Array {
  return encodeTemplate([{ matchers: fields.map(actual), rest: true }]);
}
