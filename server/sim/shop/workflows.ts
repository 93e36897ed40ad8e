/**
 * Clients of the shop that mix waits, sweeps, deadlines, priorities and batches. They have a space of their own,
 * so that a sweep removes no job that the other checkers follow.
 */
import { encodeTemplate, encodeTuple, type MatcherSpec, type Value } from '@tuplet/proto';
import type { Answer, Request } from '../../src/node/calls/router/requests/request.ts';
import type { JobChange } from '../../src/schema/gen/log.ts';
import { namesTupleState } from '../../src/schema/gen/results.ts';
import { Prng } from '../../test/prng.ts';
import type { Seen } from '../run-record.ts';
import { type ClaimEnd, endOf } from './ends.ts';
import type { ShopPlace } from './shop.ts';
import {
  type AskedSweep,
  type AskedWait,
  deadlineMs,
  decodeFields,
  type Fields,
  type Selection,
  WorkflowBooks,
  type WorkflowClaim,
} from './workflow-books.ts';
import { checkWorkflows } from './workflow-checkers.ts';

/** With this name, the slots of the three tags are far apart. */
const space = { name: 'pipelines' };
const jobTags = ['flow', 'rush'] as const;
const keysCount = 4;
const tenants = [0, 1, 2];
/** No sweep cancels or deletes the jobs of this tenant, so they can wait until the end. */
const patientTenant = 0;
/** Many waits and takes compete for the signals of this topic. Each other topic is the number of a job. */
const sharedTopic = 0;

/** How the shop runs its clients. */
export interface ShopClients {
  readonly call: (request: Request) => Promise<Answer | undefined>;
  readonly pause: (msMax: number) => Promise<void>;
}

export class Workflows {
  readonly #place: ShopPlace;
  readonly #clients: ShopClients;
  readonly #random: Prng;
  readonly #books = new WorkflowBooks();
  /** Whether the space is spread, so that waits and sweeps cross partitions without a split. */
  readonly #areTagsApart: boolean;
  #numbers = 0;

  constructor(place: ShopPlace, clients: ShopClients) {
    this.#place = place;
    this.#clients = clients;
    this.#random = new Prng(place.seed, 'workflows');
    this.#areTagsApart = !place.hasKeys && new Prng(place.seed, 'workflow tags').chance(1, 2);
    place.tap.follow(space.name, (_, event) => this.#books.committed(event));
  }

  /** Returns whether the space exists. */
  create(): boolean {
    const map = this.#place.leaderOf(0)?.map;
    if (map?.cluster.space(space.name) !== undefined) {
      this.#place.tap.learn(map.cluster);
      return true;
    }
    const sizes = { tupleBytesMax: 65_536, failuresMax: 3 };
    const settings = { isSpread: this.#areTagsApart, like: undefined, ...sizes };
    map?.change({ kind: 'create-space', name: space.name, settings }, () => undefined);
    return false;
  }

  /** Starts the clients. `repeat` runs a step until the shop closes. */
  run(repeat: (pauseMsMax: number, step: () => unknown) => Promise<void>): Promise<unknown> {
    const random = this.#random;
    return Promise.all([
      repeat(120, () =>
        this.#write(this.#fields(random.pick(jobTags), random.pick([patientTenant, ...tenants]))),
      ),
      repeat(400, () => this.#write(this.#fields('signal', sharedTopic))),
      repeat(800, () => this.#takeSignal()),
      ...[1, 2, 3, 4].map(() => repeat(100, () => this.#work())),
      repeat(1_000, () => this.#sweep(random.pick(tenants))),
    ]);
  }

  /** Runs the checkers. They all need the events. */
  judge(seen: Seen, setsClocks: boolean): void {
    const { record, tap } = this.#place;
    const id = seen.map.space(space.name)?.id;
    if (id === undefined || tap.isBlind) return;
    const states = seen.partitions.map((partition) => seen.stateOfPartition(partition));
    const settings = { setsClocks, areTagsApart: this.#areTagsApart };
    checkWorkflows({ books: this.#books, record, states, space: id, ...settings });
  }

  #fields(tag: Fields['tag'], owner: number, key = this.#random.below(keysCount)): Fields {
    this.#numbers += 1;
    return { tag, key, owner, number: this.#numbers };
  }

  async #write(fields: Fields): Promise<void> {
    await this.#clients.call({
      kind: 'write',
      space,
      operation: undefined,
      tuples: [tupleOf(fields)],
    });
  }

  async #takeSignal(): Promise<void> {
    const template = templateOf(['signal'], { key: undefined, owner: sharedTopic });
    for (const claim of await this.#claim(template, { waitMs: 200 }))
      await this.#settle(claim, { kind: 'complete', changes: [] });
  }

  /** Claims a batch of ordinary jobs, or one job of a key with priorities. */
  async #work(): Promise<void> {
    const random = this.#random;
    const hasDeadline = random.chance(1, 8);
    const prefersRush = random.chance(2, 3);
    const key = prefersRush ? random.below(keysCount) : undefined;
    const template = templateOf(prefersRush ? ['rush', 'flow'] : ['flow'], { key }, prefersRush);
    const options = prefersRush ? { prefersRush } : { batch: 3, waitMs: 200 };
    const askedAt = this.#books.now();
    const claims = await this.#claim(template, { ...options, hasDeadline });
    if (key !== undefined && claims.length === 0)
      this.#books.emptyTakes.push({ key, askedAt, endedAt: this.#books.now() });
    await Promise.all(claims.map((claim) => this.#handle(claim)));
  }

  async #handle(claim: WorkflowClaim): Promise<void> {
    const random = this.#random;
    const { job } = claim.tuple;
    await this.#clients.pause(random.pick([5, 100]));
    const choice = random.below(10);
    // An ending job dies of this, and an ordinary one becomes ending.
    if (choice < (job?.endingReason === undefined ? 1 : 4))
      await this.#settle(claim, { kind: 'fail', reason: 'never', retryMs: 0, isFinal: true });
    else if (job?.endingReason !== undefined || choice === 9)
      await this.#settle(claim, { kind: 'complete', changes: [] });
    else if (choice < 2) {
      claim.batchMax = random.between(1, 2);
      await this.#settle(claim, { kind: 'release', retryMs: 0, batchMax: claim.batchMax });
    } else if (choice < 7) await this.#wait(claim);
    else await this.#writeNextStage(claim);
  }

  /** Often races with a sweep, which must not miss the result. */
  async #writeNextStage(claim: WorkflowClaim): Promise<void> {
    const { owner } = decodeFields(claim.tuple.bytes);
    claim.result = this.#fields('flow', owner);
    if (this.#random.chance(1, 2)) void this.#clients.pause(4).then(() => this.#sweep(owner));
    await this.#clients.pause(2);
    await this.#settle(claim, {
      kind: 'complete',
      changes: [{ kind: 'write', tuple: tupleOf(claim.result) }],
    });
  }

  /** Semantics 5.32. The signals of the job's own topic arrive before or after the wait, and can be too few. */
  async #wait(claim: WorkflowClaim): Promise<void> {
    const random = this.#random;
    const isSleep = random.chance(1, 5);
    const count = random.pick([1, 1, 2, 3]);
    const key = random.chance(1, 2) ? random.below(keysCount) : undefined;
    const owner = random.chance(1, 4) ? sharedTopic : decodeFields(claim.tuple.bytes).number;
    const wait: AskedWait = {
      name: `wait ${claim.tuple.revision}`,
      signals: isSleep ? undefined : { key, owner },
      count,
      timeoutMs: isSleep || random.chance(1, 3) ? random.pick([0, 20, 150, 1_000]) : undefined,
    };
    claim.wait = wait;
    const signals = isSleep || owner === sharedTopic ? 0 : count + random.pick([-1, 0, 0, 0, 1]);
    const spreadMs = random.pick([50, 300, 4_000]);
    for (let each = 0; each < signals; each++)
      void this.#clients
        .pause(spreadMs)
        .then(() => this.#write(this.#fields('signal', owner, key)));
    await this.#clients.pause(150);
    await this.#beginWait(claim, wait);
  }

  async #beginWait(claim: WorkflowClaim, wait: AskedWait): Promise<void> {
    const template = wait.signals && templateOf(['signal'], wait.signals);
    const { name, count, timeoutMs } = wait;
    claim.wait = wait;
    await this.#settle(claim, { kind: 'wait', name, template, count, timeoutMs });
  }

  /** Semantics 5.29. */
  async #sweep(owner: number): Promise<void> {
    const random = this.#random;
    const change: JobChange =
      owner === patientTenant || random.chance(1, 5)
        ? { kind: 'retry', retryMs: 0 }
        : { kind: random.pick(['delete', 'cancel'] as const), reason: 'swept' };
    const sweep: AskedSweep = {
      kind: change.kind,
      key: random.chance(1, 4) ? random.below(keysCount) : undefined,
      owner,
      askedAt: this.#books.now(),
    };
    this.#books.sweeps.push(sweep);
    // The checkers do not expect that a wait begins again.
    const states = namesTupleState.filter((each) => each !== 'waiting' || change.kind !== 'retry');
    const selection = { space, template: templateOf(jobTags, sweep), states };
    const request = { kind: 'change-jobs', ...selection, change, waitMs: 2_800 } as const;
    if ((await this.#clients.call(request))?.kind === 'counted')
      sweep.answeredAt = this.#books.now();
  }

  async #claim(
    template: Uint8Array,
    { waitMs = 0, batch = 1, prefersRush = false, hasDeadline = false },
  ): Promise<WorkflowClaim[]> {
    const askedAt = this.#books.now();
    const claim = {
      timeoutMs: 1_500,
      failuresMax: undefined,
      detached: true,
      canEnd: true,
      ...(hasDeadline && { deadlineMs }),
      ...(batch > 1 && { batch }),
    };
    const take = { space, operation: undefined, template, max: batch, min: 1, waitMs, claim };
    const answer = await this.#clients.call({ kind: 'take', ...take });
    const tuples = answer?.kind === 'found' ? answer.tuples : [];
    if (tuples.length > 1) this.#place.record.count('a worker claimed a batch');
    const claims = tuples.map((tuple) => ({ askedAt, tuple, prefersRush, hasDeadline }));
    this.#books.claims.push(...claims);
    return claims;
  }

  async #settle(claim: WorkflowClaim, end: ClaimEnd): Promise<void> {
    const answer = await this.#clients.call(endOf(space, claim.tuple, end));
    claim.isSettled = answer?.kind === 'settled' || answer?.kind === 'committed';
  }
}

function tupleOf({ tag, key, owner, number }: Fields) {
  return { bytes: encodeTuple([tag, key, owner, number]), leaseMs: undefined };
}

/** Has one alternative for each tag. */
function templateOf(
  tags: readonly Fields['tag'][],
  { key, owner }: Partial<Selection>,
  prefersFirst = false,
): Uint8Array {
  const matcher = (value: Value | undefined): MatcherSpec =>
    value === undefined ? { kind: 'any' } : { kind: 'actual', value };
  const patterns = tags.map((tag) => ({ matchers: [tag, key, owner].map(matcher), rest: true }));
  return encodeTemplate(patterns, prefersFirst);
}
