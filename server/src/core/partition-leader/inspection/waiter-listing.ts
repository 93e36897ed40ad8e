/** Walks over the waiters of a leader in slices, like a search over tuples, and sums them up by the thing that they want. */
import { fixedValue, floatOf, type Template } from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import { listedBytesMax } from '../../../base/limits.ts';
import { type ByteString, toByteString } from '../../../schema/fields.ts';
import type {
  AskWaiters,
  FoundWaiters,
  ListedQueue,
  ListedWaiter,
} from '../../../schema/gen/coordination.ts';
import { templateOf } from '../../partition/jobs/wait-table.ts';
import type { LeaderBasics } from '../context/leader-basics.ts';
import { rowBytes } from '../search/comparison-costs.ts';
import { everything, mayOverlap } from '../search/conditions.ts';
import type { SlicedSearch } from '../search/searches.ts';
import type { Takes } from '../tuples/takes.ts';
import type { Waiter } from '../wait-queue/waiter-lane.ts';
import type { JobWaiters } from '../waiting-transactions/job-waiters.ts';
import { withoutBounds } from '../waiting-transactions/needs.ts';
import { compileBytes, TransactionWaiter } from '../waiting-transactions/transaction-waiter.ts';
import type { WaitingTransactions } from '../waiting-transactions/waiting-transactions.ts';
import { FirstWaiters, hasTurn, WaitersAhead } from './serving-order.ts';
import { compareQueues, thingOf } from './shared-things.ts';

/** The waiters of a listing have at most about this many bytes of templates, besides the first one of each queue. */
const listingBytesMax = 262_144;
/** A listing follows this many things that are taken, and as many records. Those with the oldest waiters get in. */
const thingsMax = 500;
/** It remembers the things of this many templates. */
const knownTemplatesMax = 4_096;
/** A listing compiles templates for at most this cost, in bytes: 100,000 small ones, in about half a second. */
const compiledBytesMax = 100_000 * compileBytes;

/** The parts of a leader that have waiters. */
export interface WaiterSources {
  readonly transactions: Pick<WaitingTransactions, 'all' | 'get'>;
  readonly jobs: Pick<JobWaiters, 'isLoading'>;
  readonly takes: Pick<Takes, 'all'>;
}

interface Thing {
  readonly template: ByteString;
  readonly first: FirstWaiters;
  takes: boolean;
  waiting: number;
  sinceMs: number;
}

export class WaiterListing implements SlicedSearch {
  readonly space: SpaceId;
  readonly template: Template;
  /** So it never delays the cheap searches of calls. */
  readonly isCostly = true;
  /** Set when `resume` has returned true. */
  found: FoundWaiters | undefined;
  readonly #context: LeaderBasics;
  readonly #sources: WaiterSources;
  readonly #question: AskWaiters;
  readonly #steps: Generator<void, FoundWaiters>;
  readonly #things = new Map<ByteString, Thing>();
  /** By the templates of waiters. Null if the listing leaves their thing out. */
  readonly #known = new Map<ByteString, Thing | null>();
  /** How many more things can be added, by whether they are taken. */
  readonly #room = { takes: thingsMax, records: thingsMax };
  /** For the queue of one job: pieces that each template of its thing contains. They save compiling the others. */
  #pieces: readonly ByteString[] | undefined;
  #compiledBytes = 0;
  #isTruncated = false;
  /** When the present slice ends: see `ComparisonMeter`. */
  #end = 0;

  constructor(context: LeaderBasics, sources: WaiterSources, space: SpaceId, question: AskWaiters) {
    this.space = space;
    this.template = question.template ?? everything;
    this.#context = context;
    this.#sources = sources;
    this.#question = question;
    this.#steps = this.#list();
  }

  resume(bytesMax: number): boolean {
    // A new leader must first have all its waiters.
    if (this.#sources.jobs.isLoading) return false;
    this.#end = this.#context.comparisons.bytes + bytesMax;
    this.found = this.#steps.next().value ?? undefined;
    return this.found !== undefined;
  }

  // It reads no tuples, so their changes mean nothing to it.
  changed(): void {}
  removed(): void {}
  restart(): void {}

  *#list(): Generator<void, FoundWaiters> {
    const { job: id, limit } = this.#question;
    const job = id && this.#sources.transactions.get(this.space, id);
    const ahead = job && new WaitersAhead(job);
    if (id === undefined || (job && this.#followOnly(job)))
      yield* this.#visit((waiter, thing) => {
        thing.first.add(waiter);
        thing.takes &&= !(waiter instanceof TransactionWaiter) || waiter.takes;
        thing.waiting += 1;
        thing.sinceMs = Math.min(thing.sinceMs, beganMsOf(waiter));
        ahead?.add(waiter);
      });
    if (ahead?.hasRivals && this.#things.size > 0)
      yield* this.#visit((waiter) => ahead.addRival(waiter));
    const things = [...this.#things.values()].filter(({ waiting }) => waiting > 0);
    const queues = things
      .sort(compareQueues)
      .slice(0, limit)
      .map((thing) => this.#describe(thing));
    const position = queues[0]?.waiters.findIndex((each) => id !== undefined && each.job === id);
    return {
      queues: withinBytes(queues),
      isTruncated: this.#isTruncated || things.length > limit,
      job: job && listed(job),
      ahead: position !== undefined && position >= 0 ? position : (ahead?.count ?? 0),
    };
  }

  /** Leaves out all things but that of a job. Returns whether it has one. */
  #followOnly(job: TransactionWaiter): boolean {
    if (job.need === undefined || this.#thingFor(job, job.need.template) === null) return false;
    const { bytes, alternatives } = templateOf(job.need);
    this.#pieces = alternatives
      .flatMap(({ matchers }) => matchers.flatMap((each) => fixedValue(each) ?? []))
      .filter((value) => value.bytes === bytes)
      .map(({ start, end }) => toByteString(bytes.subarray(start, end)));
    return true;
  }

  /** Takes come last, because they only join the things of transactions. */
  *#visit(add: (waiter: Waiter, thing: Thing) => void): Generator<void, void> {
    const { transactions, takes } = this.#sources;
    const visit = (waiter: Waiter): void => {
      const thing = waiter.space === this.space && this.#thingFor(waiter, wantedBy(waiter));
      if (thing) add(waiter, thing);
    };
    for (const waiter of transactions.all()) {
      if (waiter.need !== undefined) visit(waiter);
      for (const kept of waiter.kept ?? []) if (!kept.isGone) visit(kept);
      this.#context.comparisons.add(rowBytes / 2);
      if (this.#context.comparisons.bytes >= this.#end) yield;
    }
    for (const take of this.#things.size > 0 ? takes.all() : []) {
      if (take.lane !== undefined) visit(take);
      this.#context.comparisons.add(2 * rowBytes);
      if (this.#context.comparisons.bytes >= this.#end) yield;
    }
  }

  #thingFor(waiter: Waiter, wanted: ByteString): Thing | null {
    this.#context.comparisons.add(wanted.length >> 3);
    const known = this.#known.get(wanted);
    if (known !== undefined) return known;
    if (wanted !== '' && this.#pieces?.some((piece) => !wanted.includes(piece))) return null;
    const isTransaction = waiter instanceof TransactionWaiter;
    const kind = isTransaction && !waiter.takes ? 'records' : 'takes';
    // Takes seldom have bounds, so a new template is hardly for a known thing.
    const isFull = isTransaction && kind === 'takes' && this.#room.takes === 0;
    if (wanted === '' || isFull || this.#compiledBytes > compiledBytesMax) {
      this.#isTruncated ||= isTransaction && (wanted !== '' || this.#pieces === undefined);
      return null;
    }
    const cost = compileBytes + 8 * wanted.length;
    this.#compiledBytes += cost;
    this.#context.comparisons.add(cost);
    const template = templateOf({ template: wanted });
    const name = thingOf(template);
    const mayAdd = isTransaction && this.#pieces === undefined;
    const thing = this.#things.get(name) ?? (mayAdd ? this.#add(name, template, kind) : null);
    if (this.#known.size < knownTemplatesMax) this.#known.set(wanted, thing);
    return thing;
  }

  #add(name: ByteString, template: Template, kind: 'takes' | 'records'): Thing | null {
    if (!mayOverlap(withoutBounds(template), this.template, this.#context.comparisons)) return null;
    this.#isTruncated ||= this.#room[kind] === 0;
    if (this.#room[kind] === 0) return null;
    this.#room[kind] -= 1;
    const first = new FirstWaiters();
    const thing = { template: name, first, takes: true, waiting: 0, sinceMs: Infinity };
    this.#things.set(name, thing);
    return thing;
  }

  #describe({ first, ...thing }: Thing): ListedQueue {
    const { ports, nowMs } = this.#context;
    const waiters = first.list();
    const head = waiters.find((each) => !hasTurn(each));
    const hasFollowers = head !== undefined && waiters.indexOf(head) < thing.waiting - 1;
    const blocksSinceMs = hasFollowers ? head.lane?.blocksSinceMs : undefined;
    return {
      ...thing,
      waiters: waiters.map(listed),
      blockedSinceMs:
        blocksSinceMs === undefined
          ? undefined
          : Math.max(0, Math.floor(ports.timestampMs() - (nowMs - blocksSinceMs))),
    };
  }
}

/** Drops the later waiters of queues once their templates are too much for one answer. */
export function withinBytes<Queue extends ListedQueue>(queues: readonly Queue[]): Queue[] {
  let bytes = 0;
  const fits = ({ template }: ListedWaiter, at: number): boolean => {
    bytes += template.length;
    return at === 0 || bytes <= listingBytesMax;
  };
  return queues.map((queue) => ({ ...queue, waiters: queue.waiters.filter(fits) }));
}

/** The encoded template of a waiter. Empty if it has none, or a large one. */
function wantedBy(waiter: Waiter): ByteString {
  if (waiter instanceof TransactionWaiter) {
    const { template = '' } = waiter.need ?? {};
    return template.length > listedBytesMax ? '' : template;
  }
  const { bytes, start, end } = waiter.query.template;
  return end - start > listedBytesMax ? '' : toByteString(bytes.subarray(start, end));
}

function beganMsOf(waiter: Waiter): number {
  return Math.max(0, waiter instanceof TransactionWaiter ? waiter.beganMs : waiter.sinceMs);
}

function listed(waiter: Waiter): ListedWaiter {
  const transaction = waiter instanceof TransactionWaiter ? waiter : undefined;
  return {
    job: transaction?.job?.tuple,
    template: wantedBy(waiter),
    count: transaction ? (transaction.need?.count ?? 0) : waiter.query.min,
    takes: transaction?.takes ?? true,
    amount: transaction?.need?.amount?.delta,
    priority: waiter.priority === 0 ? undefined : floatOf(waiter.priority),
    sinceMs: beganMsOf(waiter),
    isWoken: transaction?.isWoken === true && !transaction.hasArrived,
  };
}
