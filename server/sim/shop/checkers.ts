/** The rules for the shop. They also count the paths that a run has reached. DESIGN.md lists them. */
import type { SpaceId, TupleId } from '../../src/base/ids.ts';
import type { ClusterMap } from '../../src/core/cluster/cluster-map.ts';
import type { PartitionState } from '../../src/core/partition/partition-state.ts';
import type { Row } from '../../src/core/partition/store/rows.ts';
import type { Original } from '../../src/schema/gen/log.ts';
import type { StoredTuple } from '../../src/schema/gen/results.ts';
import { type Layouts, partitionIn } from '../layouts.ts';
import type { RunRecord } from '../run-record.ts';
import { endText, finishedJobsIn } from '../tap.ts';
import { type Books, type Claimed, fieldsOf, isRemoval, type ShopEvent } from './books.ts';
import {
  atOnceMax,
  endingReason,
  failuresMax,
  finalReason,
  longDelayMs,
  messageRate,
  resultTag,
  type ShopOptions,
} from './settings.ts';

/** A run at rest. */
export interface ShopAtRest {
  readonly books: Books;
  readonly options: ShopOptions;
  readonly record: Pick<RunRecord, 'say' | 'count'>;
  readonly map: ClusterMap;
  readonly layouts: Layouts;
  readonly states: readonly PartitionState[];
  readonly space: SpaceId;
  /** False if events were removed before the observer read them. */
  readonly hasAllEvents: boolean;
}

export function checkShop(shop: ShopAtRest): void {
  for (const claimed of shop.books.claims) {
    checkContent(shop, claimed);
    const original = shop.books.originalOf(claimed.tuple);
    if (claimed.tuple.job?.cause === 'failed') checkExhausted(shop, claimed);
    if (original === undefined) checkCancel(shop, claimed);
    else checkCopy(shop, claimed, original);
    if (shop.hasAllEvents) checkFairness(shop, claimed);
  }
  for (const state of shop.states) {
    checkWaiting(shop, state);
    checkOutcomes(shop, state);
    const events = shop.books.events.filter(
      (event) => partitionIn(shop.map, event) === state.partition,
    );
    checkCompletions(shop, events);
    if (!shop.hasAllEvents) continue;
    checkDebouncing(shop, events);
    checkLimits(shop, events);
    countCancels(shop, events);
  }
}

/** A claim returns the bytes and the trace that were written, also from a file (semantics 5.30). */
function checkContent({ books, record }: ShopAtRest, { tuple }: Claimed): void {
  const written = books.writes.get(fieldsOf(tuple).unique);
  if (written === undefined || Buffer.compare(written.bytes, tuple.bytes) !== 0)
    record.say('content', `tuple ${tuple.id} was claimed with bytes that no client has written`);
  // A run that finishes with its old tuple has the trace of the newer put.
  else if (written.trace !== tuple.trace && !tuple.job?.restartMs && !tuple.job?.endingReason)
    record.say('content', `tuple ${tuple.id} has the trace ${tuple.trace}, not ${written.trace}`);
}

/** Semantics 3.38. */
function checkCopy({ record }: ShopAtRest, { tuple }: Claimed, original: Original): void {
  const say = (text: string): void => record.say('copies', `copy ${tuple.id} ${text}`);
  record.count('a copy was claimed');
  if (original.isDead) say('was claimed, although its original is dead');
  if (original.dueMs !== undefined) say('was claimed during its delay');
  if ((tuple.failures ?? 0) < original.failures) say('has lost failures');
  const reason = tuple.job?.cause === 'failed' ? undefined : tuple.job?.endingReason;
  if (reason !== original.endingReason) say(`is ending because of ${reason}`);
  const hasStep = tuple.job?.steps.some(({ name }) => name === 'copied') ?? false;
  if (hasStep !== original.steps.length > 0) say('has other steps than its original');
}

/** Semantics 5.26 and 5.27. */
function checkCancel({ books, record }: ShopAtRest, { askedAt, canEnd, tuple }: Claimed): void {
  const say = (text: string): void => record.say('cancels', `job ${tuple.id} ${text}`);
  if (tuple.job?.endingReason === undefined) {
    if (books.cancelledAt(tuple.id) < askedAt) say('was cancelled, but a later claim was not told');
  } else if (!canEnd) say('is ending, but went to a claim that cannot end it');
  else if (tuple.job.cause === 'cancelled') {
    if (books.cancels.has(tuple.id) && tuple.job.endingReason === endingReason)
      record.count('a claim ended a cancelled job');
    else say('is cancelled, but no client has asked for that');
  }
}

function checkExhausted({ record }: ShopAtRest, { tuple }: Claimed): void {
  record.count('a claim ended an exhausted job');
  if ((tuple.failures ?? 0) < failuresMax && tuple.job?.endingReason !== finalReason)
    record.say('cancels', `job ${tuple.id} is exhausted after ${tuple.failures} failures`);
}

/**
 * Semantics 5.26. A cancel is only confirmed while its job exists. So that job is never completed, and only
 * a claim that was told of its end can write results.
 */
function checkCompletions({ books, record }: ShopAtRest, events: readonly ShopEvent[]): void {
  const isCancelled = ({ id }: StoredTuple): boolean => Number.isFinite(books.cancelledAt(id));
  for (const { kind, tag, tuple, outcome } of events) {
    const job =
      kind === 'written' && tag === resultTag && books.results.get(fieldsOf(tuple).unique);
    if (job) record.count('a job wrote a result');
    if (job && isCancelled(job) && outcomeOf(job) === 'completed')
      record.say('cancels', `job ${job.id} has written the result ${tuple.id} after its cancel`);
    if (kind !== 'completed' && outcome === undefined) continue;
    if (kind === 'completed' && isCancelled(tuple))
      record.say('cancels', `job ${tuple.id} was completed after its cancel`);
    if (tuple.state !== 'claimed') record.count('a cancelled job left without a claim');
    const expected = expectedOutcome(books, tuple);
    if ((outcome ?? kind) !== expected)
      record.say(
        'outcomes',
        `an event has job ${tuple.id} as ${outcome ?? kind}, not as ${expected}`,
      );
  }
}

/** A cancelled job waits for no delay, except after a claim that has tried to end it (semantics 5.26). */
function checkWaiting(
  { books, record, space }: ShopAtRest,
  { tuples, jobs }: PartitionState,
): void {
  for (let row: Row = tuples.oldest(space); row >= 0; row = tuples.rows.next(row)) {
    if (tuples.rows.stubBytes(row) > 0) record.count('a job was in a file');
    if (jobs.get(row)?.ending?.hasBegun === true) continue;
    const id = tuples.idOf(row);
    if (tuples.rows.isDelayedOrWaiting(row) && Number.isFinite(books.cancelledAt(id)))
      record.say('cancels', `job ${id} was cancelled, but is still ${tuples.rows.state(row)}`);
  }
}

function countCancels({ books, record }: ShopAtRest, events: readonly ShopEvent[]): void {
  for (const [id, cancelledAt] of books.cancels) {
    if (!Number.isFinite(cancelledAt)) continue;
    const own = events.filter(({ tuple }) => tuple.id === id);
    const [before, last] = own.filter(({ seenAt }) => seenAt < cancelledAt).slice(-2);
    if (last?.kind === 'claimed') record.count('a job was cancelled during its claim');
    if (last?.kind === 'ready' && (before?.tuple.job?.dueMs ?? 0) > last.timestampMs)
      record.count('a delayed job was cancelled');
    if (own.some(({ kind }, at) => kind === 'dead' && own[at - 1]?.tuple.state === 'ready'))
      record.count('a cancelled job died in another take');
  }
}

/** A completed job counts as cancelled or failed exactly if its claim was told so (semantics 13.2). */
function checkOutcomes({ books, record, space }: ShopAtRest, state: PartitionState): void {
  const history = state.finished.spaces.get(space);
  if (history === undefined) return;
  if ((history.blocks[0] ?? history.open).first > 1) record.count('a history removed old jobs');
  if (history.blocks.some(({ place }) => place.kind === 'files'))
    record.count('a block of a history was in a file');
  for (const job of finishedJobsIn(state, history)) {
    const { outcome, tuple } = job;
    if (books.removed.has(endText(job))) record.say('outcomes', `job ${tuple.id} was not removed`);
    if (outcome !== 'completed' && outcome !== 'cancelled' && outcome !== 'failed') continue;
    const expected = expectedOutcome(books, tuple);
    if (outcome === 'cancelled') record.count('a history had a cancelled job');
    if (outcome !== expected)
      record.say('outcomes', `the history has job ${tuple.id} as ${outcome}, not as ${expected}`);
  }
}

/** The digest of a key. */
interface Digest {
  readonly id: TupleId;
  state: StoredTuple['state'];
  /** Whether a put has come after the last claim that did its work. */
  isNew: boolean;
}

/** Semantics 15.7: a key has one digest, which is only gone after a worker has seen its last put. */
function checkDebouncing({ books, record }: ShopAtRest, all: readonly ShopEvent[]): void {
  const digests = new Map<number, Digest>();
  for (const event of all.filter(({ tag }) => tag === 'digest')) {
    const { kind, tuple, key } = event;
    const { id, state } = tuple;
    const say = (text: string): void => record.say('debouncing', `job ${id} ${text}`);
    const known = digests.get(key) ?? { id, state, isNew: true };
    digests.set(key, known);
    if (known.id !== id) say(`has the key of job ${known.id}`);
    if (kind === 'replaced') {
      known.isNew = true;
      if (known.state === 'claimed' && state !== 'claimed') say('has lost its claim to a put');
      else if (state === 'claimed') record.count('a put left a started job alone');
      else if (state === 'delayed') record.count('a put postponed a job');
    } else if (kind === 'claimed') known.isNew = checkStart({ books, record }, known, tuple);
    else if (isRemoval(event)) {
      if (known.isNew) say('is gone, but no worker has seen its last put');
      digests.delete(key);
    } else if (known.isNew && known.state === 'claimed' && tuple.deliveries === 0)
      record.count('a replaced job started over');
    known.state = state;
  }
}

/** Returns whether the digest still needs a claim that does its work. */
function checkStart(
  { books, record }: Pick<ShopAtRest, 'books' | 'record'>,
  { id, isNew }: Digest,
  tuple: StoredTuple,
): boolean {
  const say = (text: string): void => record.say('debouncing', `job ${id} ${text}`);
  const claimed = books.claimOf(tuple)?.tuple;
  if (claimed === undefined) return false;
  const isEnding = outcomeOf(claimed) !== 'completed';
  if (fieldsOf(claimed).unique !== fieldsOf(tuple).unique) {
    if (isEnding || claimed.job?.steps.length) record.count('a replaced job continued its run');
    else say('was retried without steps after a put had replaced it');
    return isNew;
  }
  if (isEnding) return isNew;
  if (books.delays.get(fieldsOf(tuple).unique) === longDelayMs) say('was started during its delay');
  if (isNew && tuple.deliveries > 0) say('was retried after a put had replaced it');
  return false;
}

/** Semantics 7.8, 7.9 and 7.13. */
function checkLimits({ books, record, options }: ShopAtRest, events: readonly ShopEvent[]): void {
  // A rate counts neither a claim that ends its job, nor one that no client has got.
  const working = books.claims.filter(({ tuple }) => tuple.job?.cause === undefined);
  const counted = new Set(working.map(({ tuple }) => `${tuple.id} ${tuple.revision}`));
  const groups = new Map<string, { readonly held: Set<TupleId>; readonly takes: number[] }>();
  for (const { kind, tag, key, tuple, timestampMs } of events) {
    const isMessage = tag === 'mail' || tag === 'text';
    if (!isMessage && (!options.limitsAll || tag === 'task')) continue;
    const name = `${isMessage ? 'mail and text' : tag} ${key}`;
    const group = groups.get(name) ?? { held: new Set(), takes: [] };
    groups.set(name, group);
    if (kind === 'replaced') continue;
    if (kind !== 'claimed') {
      group.held.delete(tuple.id);
      continue;
    }
    group.held.add(tuple.id);
    if (counted.has(`${tuple.id} ${tuple.revision}`)) group.takes.push(timestampMs);
    const recent = group.takes.filter((takenMs) => takenMs + messageRate.perMs > timestampMs);
    if (isMessage && group.held.size === atOnceMax)
      record.count('jobs reached a limit that tags share');
    if (group.held.size > atOnceMax)
      record.say(
        'shared limits',
        `clients have ${group.held.size} tuples of ${name} at ${timestampMs}`,
      );
    if (isMessage && !options.setsClocks && recent.length > messageRate.max)
      record.say('shared limits', `${name} was taken ${recent.length} times until ${timestampMs}`);
  }
}

/**
 * Semantics 7.11. The leader has chosen at some time between the call and its entry. No customer may have had
 * a ready order and fewer claims during all of that time.
 */
function checkFairness(
  { books, record, layouts, options }: ShopAtRest,
  { askedAt, tuple }: Claimed,
): void {
  const { tag, key } = fieldsOf(tuple);
  if (tag !== 'order') return;
  // After a split, takes get offers, and no event shows that an offer has locked an order.
  if (layouts.hasSpread(tag)) return;
  const orders = books.events.filter(
    (event) => event.tag === tag && event.place.revision < tuple.revision,
  );
  const during = orders.filter(({ seenAt }) => seenAt > askedAt);
  const atCall = new Map(
    orders.filter(({ seenAt }) => seenAt < askedAt).map((each) => [each.tuple.id, each]),
  );
  const unchanged = [...atCall.values()].filter(
    ({ tuple: { id } }) => !during.some((each) => each.tuple.id === id),
  );
  const claimsIn = (events: Iterable<ShopEvent>, customer: number): number =>
    [...events].filter((each) => each.kind === 'claimed' && each.key === customer).length;
  const least = claimsIn(unchanged, key);
  const ready = unchanged.filter((each) => each.tuple.state === 'ready' && !isRemoval(each));
  if (ready.some((each) => each.tuple.id < tuple.id))
    record.count('fair sharing passed over an older job');
  // Semantics 7.10: with a concurrency of 1, a key waits for the delivery of its results, which no event shows.
  const mayAwaitResults = (customer: number): boolean =>
    options.limitsAll && orders.some((each) => each.key === customer && isRemoval(each));
  const passed = ready.find(
    (each) =>
      !mayAwaitResults(each.key) && claimsIn([...atCall.values(), ...during], each.key) < least,
  );
  if (passed === undefined) return;
  const text = `customer ${key} got order ${tuple.id}, although customer ${passed.key} had fewer`;
  record.say('fair sharing', `${text} and order ${passed.tuple.id} was ready`);
}

/** How a job ends if this claim completes it. */
function outcomeOf(claimed: StoredTuple | undefined): string {
  if (claimed?.job?.endingReason === undefined) return 'completed';
  return claimed.job.cause === 'failed' ? 'failed' : 'cancelled';
}

/** Semantics 5.27: only a cancelled job can end without a claim. */
function expectedOutcome(books: Books, tuple: StoredTuple): string {
  if (tuple.state === 'claimed') return outcomeOf(books.claimOf(tuple)?.tuple);
  const isCancelled = books.cancels.has(tuple.id) || books.originalOf(tuple)?.endingReason;
  return isCancelled ? 'cancelled' : 'unfinished';
}
