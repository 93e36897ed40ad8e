/**
 * Clients that mix cancels, debouncing, shared limits, fair sharing, traces, copies and named
 * readers in one space, remove finished jobs and set clocks. They call the routers of random gateways, beside the other clients of a run.
 */

import { encodeTemplate, encodeTuple, eventTag, type Value } from '@tuplet/proto';
import { partitionOf, type TupleId } from '../../src/base/ids.ts';
import { withoutMatches } from '../../src/core/partition/history/block-search.ts';
import { described } from '../../src/core/partition/jobs/describe-tuples.ts';
import { commitOf, transactionOf } from '../../src/node/calls/router/requests/request.ts';
import type { PartitionHost } from '../../src/node/replicas/partition-host.ts';
import type { Original } from '../../src/schema/gen/log.ts';
import type { StoredTuple } from '../../src/schema/gen/results.ts';
import { Prng } from '../../test/prng.ts';
import { RouterClient, type RouterPlace } from '../router-client.ts';
import type { Seen } from '../run-record.ts';
import { endText, type Tap } from '../tap.ts';
import { Books, fieldsOf } from './books.ts';
import { checkShop } from './checkers.ts';
import { type ClaimEnd, endOf } from './ends.ts';
import { Keyed } from './keyed.ts';
import { Payouts } from './payouts.ts';
import { Readers } from './readers.ts';
import {
  definitionsOf,
  endingReason,
  finalReason,
  jobTags,
  keysCount,
  longDelayMs,
  resultTag,
  type ShopOptions,
  shopName,
  shopOptionsOf,
  shopSettingsOf,
} from './settings.ts';
import { Workers } from './workers.ts';
import { Workflows } from './workflows.ts';

const space = { name: shopName };

/** What the shop and the bank need from their world. */
export interface ShopPlace extends RouterPlace {
  readonly seed: number;
  readonly tap: Tap;
  /** The host that leads a partition, or for 0 the cluster map, if any. */
  readonly leaderOf: (group: number) => PartitionHost | undefined;
  /** Undefined while a partition has no leader. */
  readonly seen: () => Seen | undefined;
  /** Whether tags can split by key. */
  readonly hasKeys?: boolean;
}

export class Shop {
  readonly #place: ShopPlace;
  readonly #random: Prng;
  readonly #options: ShopOptions;
  readonly #books = new Books();
  readonly #readers: Readers;
  readonly #workflows: Workflows;
  readonly #workers: Workers;
  readonly #keyed: Keyed;
  readonly #payouts: Payouts;
  /** Recent jobs, of which some are cancelled. */
  readonly #recent: TupleId[] = [];
  readonly #client: RouterClient;
  #uniques = 0;
  #version = 0;

  constructor(place: ShopPlace) {
    this.#place = place;
    this.#random = new Prng(place.seed, 'shop');
    this.#options = shopOptionsOf(this.#random);
    const clients = new RouterClient('shop', place, this.#random);
    this.#client = clients;
    this.#readers = new Readers(this.#books, this.#random, (request) => clients.call(request));
    this.#workflows = new Workflows(place, clients);
    this.#workers = new Workers(place, clients);
    this.#keyed = new Keyed(place, clients);
    this.#payouts = new Payouts(place, clients);
    place.tap.follow(shopName, (partition, event) => {
      const { kind, tuple, timestampMs: endedAtMs } = event;
      if (fieldsOf(tuple).tag === eventTag) {
        this.#readers.committed(event);
        // Histories leave out the events of named readers.
        if (kind === 'deleted')
          place.tap.removable.add(endText({ tuple, outcome: kind, endedAtMs }));
        return;
      }
      this.#books.committed(partition, event);
      // The original has ended, so the history of this space does not have that end.
      if (kind === 'dead' && this.#books.originalOf(tuple)?.isDead === true)
        place.tap.removable.add(endText({ tuple, outcome: kind, endedAtMs }));
    });
  }

  /** Starts the clients. Errors are reported as unhandled rejections. */
  open(): void {
    void this.#run();
  }

  /** Starts no more calls. */
  close(): void {
    this.#client.isOpen = false;
  }

  /** Continues the run until the workers have finished their jobs. Call it after `close`. */
  settle(): Promise<void> {
    return this.#workers.settle();
  }

  /** Runs the checkers. Call it at rest. */
  judge(): void {
    const { record, tap } = this.#place;
    const seen = this.#place.seen();
    const id = seen?.map.space(shopName)?.id;
    if (seen === undefined || id === undefined) return;
    const states = seen.partitions.map((partition) => seen.stateOfPartition(partition));
    const [books, options] = [this.#books, this.#options];
    const { map } = seen;
    const observed = { layouts: tap.layouts, hasAllEvents: !tap.isBlind };
    const shop = { books, options, record, map, states, space: id, ...observed };
    checkShop(shop);
    this.#readers.check(shop);
    this.#workflows.judge(seen, options.setsClocks);
    this.#workers.judge();
    this.#keyed.judge(options.setsClocks);
    this.#payouts.judge(seen, options.setsClocks);
  }

  async #run(): Promise<void> {
    while (this.#client.isOpen && !this.#create()) await this.#client.pause(100);
    while (this.#client.isOpen && !this.#workflows.create()) await this.#client.pause(100);
    while (this.#client.isOpen && !this.#workers.create()) await this.#client.pause(100);
    while (this.#client.isOpen && !(await this.#keyed.create())) await this.#client.pause(100);
    while (this.#client.isOpen && !(await this.#payouts.create())) await this.#client.pause(100);
    while (this.#client.isOpen && !(await this.#define())) await this.#client.pause(100);
    const repeat = this.#client.repeat.bind(this.#client);
    await Promise.all([
      this.#workflows.run(repeat),
      this.#workers.run(repeat),
      this.#keyed.run(repeat),
      this.#payouts.run(repeat),
      ...[1, 2, 3].map(() => repeat(150, () => this.#write())),
      ...[1, 2, 3, 4, 5, 6, 7, 8].map(() => repeat(100, () => this.#work())),
      repeat(300, () => this.#cancel(this.#recent.at(-1 - this.#random.below(8)))),
      repeat(4_000, () => this.#define()),
      repeat(400, () => this.#copy()),
      repeat(1_500, () => this.#removeFinished()),
      this.#options.setsClocks && repeat(2_000, () => this.#setClock()),
      repeat(300, () => this.#readers.step()),
    ]);
  }

  /** Returns whether the space exists. */
  #create(): boolean {
    const map = this.#place.leaderOf(0)?.map;
    if (map === undefined) return false;
    if (map.cluster.space(shopName) !== undefined) {
      this.#place.tap.learn(map.cluster);
      return true;
    }
    const settings = shopSettingsOf(this.#options);
    map.change({ kind: 'create-space', name: shopName, settings }, (outcome) => {
      if (outcome.kind === 'rejected' && outcome.problem.reason === 'REQUEST_INVALID')
        this.#place.record.say('invariant', `the shop is invalid: ${outcome.problem.message}`);
    });
    return false;
  }

  /** Returns whether all tags have their new definitions. */
  async #define(): Promise<boolean> {
    this.#version += 1;
    const answers = await Promise.all(
      definitionsOf(this.#options, this.#random, this.#version).map((definition) =>
        this.#client.call({ kind: 'define', space, definition, canChange: true }),
      ),
    );
    for (const answer of answers)
      if (answer && 'reason' in answer && answer.reason.startsWith('DEFINITION_'))
        this.#place.record.say('invariant', `the shop is invalid: ${answer.message}`);
    const isDone = answers.every((answer) => answer?.kind === 'definitions');
    if (isDone) this.#place.record.count('the definitions of the shop changed');
    return isDone;
  }

  async #write(): Promise<void> {
    const random = this.#random;
    const tag = random.pick([...jobTags, 'order', 'order', 'digest']);
    // One customer has most orders.
    const key = tag === 'order' && random.chance(1, 2) ? 0 : random.below(keysCount);
    // A long delay would block an ordered key.
    const delayMs = random.pick([0, 0, 0, 200, tag === 'task' ? 50 : longDelayMs]);
    const tuple = { ...this.#newTuple(tag, key), delayMs: delayMs || undefined };
    this.#books.delays.set(fieldsOf(tuple).unique, delayMs);
    if (tag === 'digest') {
      const put = { kind: 'put', tuple, restarts: true } as const;
      await this.#client.call(commitOf(space, transactionOf([put])));
      return;
    }
    const answer = await this.#client.call({
      kind: 'write',
      space,
      operation: undefined,
      tuples: [tuple],
    });
    if (answer?.kind !== 'written' || answer.single === undefined) return;
    this.#recent.push(answer.single.id);
  }

  /** Semantics 3.38. */
  async #copy(): Promise<void> {
    const random = this.#random;
    const tag = random.pick(['mail', 'task']);
    const key = random.below(keysCount);
    const failures = random.below(3);
    const original: Original = {
      id: 0,
      writtenAtMs: undefined,
      leaseEndMs: undefined,
      failedAtMs: undefined,
      dueMs: tag === 'mail' && random.chance(1, 4) ? 2 ** 47 : undefined,
      isDead: random.chance(1, 6),
      deliveries: failures,
      failures,
      crashes: 0,
      reasons: failures > 0 ? ['earlier'] : [],
      steps: failures > 0 ? [{ kind: 'step', name: 'copied', result: undefined }] : [],
      endingReason: random.chance(1, 6) ? endingReason : undefined,
    };
    const tuples = [{ ...this.#newTuple(tag, key, original), original }];
    await this.#client.call({ kind: 'write', space, operation: undefined, tuples });
  }

  /** The partition of a recent job, while a host leads it. */
  #led() {
    const job = this.#recent.at(-1 - this.#random.below(8));
    const host = job && this.#place.leaderOf(partitionOf(job));
    const led = job && host?.partitions().find(({ partition }) => partition === partitionOf(job));
    return host && led?.clockMs ? { ...led, clockMs: led.clockMs, host } : undefined;
  }

  /** Semantics 13.9. The block can change before the entry is proposed, as during a scan. */
  async #removeFinished(): Promise<void> {
    const led = this.#led();
    const id = led?.host.map.cluster.space(shopName)?.id;
    const history = id && led?.state.finished.spaces.get(id);
    if (!led || !id || !history) return;
    const { first, closedAt, size, place } = this.#random.pick([...history.blocks, history.open]);
    const read =
      place.kind === 'memory' ? place.jobs : place.jobs && led.state.files.read(place.jobs);
    const ends: string[] = [];
    const { kept: jobs } = withoutMatches(read ?? new Uint8Array(), (job) => {
      const isMatch = fieldsOf(job.tuple).key === 1;
      if (isMatch) ends.push(endText(job));
      return isMatch;
    });
    await this.#client.pause(100);
    if (ends.length === 0 || this.#place.leaderOf(led.partition) !== led.host) return;
    for (const end of ends) this.#place.tap.removable.add(end);
    const command = { kind: 'remove-done', space: id, first, closedAt, size, jobs } as const;
    led.host.logCommand(led.partition, command, (isDone) => {
      if (!isDone) return;
      this.#place.record.count('jobs were removed from a history');
      for (const end of ends) this.#books.removed.add(end);
    });
  }

  /** Semantics 4.33: a delay keeps its remaining time, or its date if the clock goes back to a later time than its write. */
  async #setClock(): Promise<void> {
    const led = this.#led();
    if (led === undefined) return;
    const { record } = this.#place;
    const { tuples, requests } = led.state;
    const byMs = this.#random.pick([-1, 1]) * this.#random.between(1, 500);
    const toMs = led.clockMs + byMs;
    // The check below could not tell whether the entry was applied.
    if (requests.jumpedAtMs === toMs) return;
    const delayed = () =>
      this.#recent
        .map((id) => tuples.rowOf(id))
        .filter((row) => row >= 0 && tuples.rows.state(row) === 'delayed')
        .map((row) => described(led.state, row));
    const before = delayed();
    record.fault('clock set');
    led.host.setClock(led.partition, byMs);
    await this.#client.pause(200);
    // Only this entry sets that time.
    if (requests.jumpedAtMs !== toMs) return;
    for (const { id, revision, deliveries, writtenAtMs, job } of delayed()) {
      const oldMs = before.find((each) => each.id === id && each.revision === revision)?.job?.dueMs;
      if (oldMs === undefined) continue;
      const dueMs = byMs < 0 && deliveries === 0 && writtenAtMs <= toMs ? oldMs : oldMs + byMs;
      if (job?.dueMs === dueMs) record.count('a job kept its delay while the clock was set');
      else record.say('set clocks', `job ${id} is due at ${job?.dueMs}, not at ${dueMs}`);
    }
  }

  #newTuple(tag: string, key: number, original?: Original) {
    this.#uniques += 1;
    const unique = `${this.#uniques}${'.'.repeat(this.#random.pick([0, 40, this.#options.isTight ? 2_000 : 200]))}`;
    const bytes = encodeTuple([tag, key, unique]);
    const id = String(this.#uniques);
    // A put without a trace keeps the old one.
    const isTraced = tag === 'digest' || this.#random.chance(1, 3);
    const trace = isTraced ? `00-${id.padStart(32, '0')}-${id.padStart(16, '0')}-01` : undefined;
    this.#books.writes.set(unique, { askedAt: this.#books.now(), bytes, trace, original });
    return { bytes, trace, leaseMs: undefined };
  }

  async #cancel(tuple: TupleId | undefined): Promise<void> {
    if (tuple === undefined) return;
    const books = this.#books;
    books.cancels.set(tuple, books.cancelledAt(tuple));
    const request = {
      kind: 'cancel',
      space,
      operation: undefined,
      tuple,
      reason: endingReason,
      deletes: false,
    } as const;
    const answer = await this.#client.call(request);
    if (answer?.kind !== 'removed' || !answer.found) return;
    books.cancels.set(tuple, Math.min(books.cancelledAt(tuple), books.now()));
  }

  async #work(): Promise<void> {
    const random = this.#random;
    const tag = random.pick([...jobTags, 'order', 'order']);
    // The checker of fair sharing needs takes that choose at once, and get what they have chosen.
    const isFair = tag === 'order';
    const waitMs = isFair ? 0 : random.pick([0, 200]);
    const job = await this.#claim(tag, waitMs, isFair || random.chance(1, 2));
    if (job === undefined) return;
    await this.#client.pause(random.pick([20, 400]));
    // The checker expects a copy to have the ending of its original.
    const isCopy = this.#books.originalOf(job) !== undefined;
    // After a put, a cancelled digest starts over.
    if (!isCopy && tag !== 'digest' && random.chance(1, 8)) await this.#cancel(job.id);
    if (random.chance(1, 2))
      await this.#settle(job, { kind: 'step', name: 'charge', result: undefined });
    // Then the claim times out.
    if (random.chance(1, 7)) return;
    const tuple = { ...this.#newTuple(resultTag, 0), leaseMs: 2_000 };
    const result = { kind: 'write', tuple } as const;
    this.#books.results.set(fieldsOf(tuple).unique, job);
    const outcome = random.pick<ClaimEnd>([
      ...[[], [result], [result], [result]].map(
        (changes) => ({ kind: 'complete', changes }) as const,
      ),
      { kind: 'fail', reason: finalReason, retryMs: 0, isFinal: true },
      { kind: 'fail', reason: 'no', retryMs: random.pick([0, 300]), isFinal: false },
      { kind: 'release', retryMs: random.pick([0, tag === 'task' ? 50 : longDelayMs]) },
    ]);
    await this.#settle(job, outcome);
  }

  async #claim(tag: string, waitMs: number, canEnd: boolean): Promise<StoredTuple | undefined> {
    const askedAt = this.#books.now();
    const claim = {
      timeoutMs: 1_500,
      failuresMax: undefined,
      detached: true,
      ...(canEnd && { canEnd }),
    };
    const take = { template: templateOf(tag), max: 1, min: 1, waitMs, claim };
    const answer = await this.#client.call({ kind: 'take', space, operation: undefined, ...take });
    const tuple = answer?.kind === 'found' ? answer.tuples[0] : undefined;
    if (tuple !== undefined) this.#books.claims.push({ askedAt, canEnd, tuple });
    return tuple;
  }

  async #settle(job: StoredTuple, outcome: ClaimEnd): Promise<void> {
    const answer = await this.#client.call(endOf(space, job, outcome));
    if (answer === undefined || !('reason' in answer) || answer.reason !== 'JOB_CANCELLED') return;
    const { record } = this.#place;
    if (outcome.kind !== 'complete' || !this.#books.cancels.has(job.id)) {
      record.say('cancels', `job ${job.id} could not ${outcome.kind} because of a cancel`);
      return;
    }
    record.count('a cancel rejected a completion');
    await this.#client.call(endOf(space, job, { kind: 'release', retryMs: 0 }));
  }
}

/** Matches the tuples that begin with these fields. */
function templateOf(...fields: readonly Value[]): Uint8Array {
  const matchers = fields.map((value) => ({ kind: 'actual', value }) as const);
  return encodeTemplate([{ matchers, rest: true }]);
}
