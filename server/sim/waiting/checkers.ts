/** The promises of the wait queue (semantics 16), judged from what the clients saw and from the final tuples. */
import type { Value } from '@tuplet/proto';
import { skewMsMax } from '../partition/settings.ts';
import type { RunRecord } from '../run-record.ts';
import { describe, type SiteBooks, type Thing, things, type Waiter, type Want } from './books.ts';
import { claimTimeoutMs } from './contender.ts';

/** In a calm cluster, a waiter whose turn has come is served within this time, in ms. */
const turnMs = 500;
/** The bound: this long after a failover, a split or a merge, the order is exact again. In ms. */
const rejoinMs = 1_000;
/** A job whose claim was lost stays away until that times out, and its group with it. In ms. */
const absenceMs = claimTimeoutMs + 1_500;

/** Checks that the tuples `[tag, site, ...]` which are left add up to the deliveries. */
export function checkConservation(
  { site, waiters, delivered }: SiteBooks,
  tuples: readonly (readonly Value[])[],
  record: RunRecord,
): void {
  const receipts = tuples.filter(([tag]) => tag === 'receipt');
  for (const waiter of waiters)
    for (const { thing, amount, verb } of waiter.wants) {
      if (verb === 'take' || verb === 'tx.look') continue;
      const got = sum(
        receipts.map((each) => (each[3] === thing && each[4] === waiter.id ? each[2] : 0)),
      );
      if (got !== (waiter.servedMs < Infinity ? amount : 0))
        record.say(
          'supplies',
          `site ${site}: ${describe(waiter)} has receipts for ${got} ${thing}`,
        );
    }
  for (const [thing, amount] of delivered) {
    const free = freeOf(thing, tuples);
    const booked = sum(receipts.map((each) => (each[3] === thing ? each[2] : 0)));
    // A take has no receipt, and its tuples return if its gateway dies before it has confirmed them.
    const taken = sum(
      waiters
        .filter(({ servedMs }) => servedMs < Infinity)
        .flatMap(({ wants }) =>
          wants.filter((want) => want.thing === thing && want.verb === 'take'),
        )
        .map((want) => want.amount),
    );
    if (free < 0 || free + booked > amount || free + booked + taken < amount)
      record.say(
        'supplies',
        `site ${site}: of ${amount} ${thing}, ${free} are free, ${booked} booked and ${taken} taken`,
      );
  }
}

/** Checks at rest that each waiter lacks something, or stands behind one that does at a strict thing. */
export function checkNoneLeft(
  { site, waiters, hasNotice }: SiteBooks,
  tuples: readonly (readonly Value[])[],
  running: ReadonlySet<Waiter>,
  record: RunRecord,
): void {
  const left = waiters.filter((waiter) => running.has(waiter));
  // An orphan keeps its place until it is woken.
  const queued = [...left, ...waiters.filter(({ isOrphan }) => isOrphan)];
  const lacks = ({ wants }: Waiter): boolean =>
    wants.some(({ thing, amount }) => freeOf(thing, tuples) < amount);
  const isHeldUp = (waiter: Waiter): boolean =>
    waiter.wants.some(
      ({ thing }) =>
        things[thing].isStrict &&
        queued.some(
          (other) =>
            lacks(other) &&
            other.wants.some((want) => want.thing === thing && want.verb !== 'tx.retry') &&
            (!standsInQueue(waiter) || !isAhead(waiter, other)),
        ),
    );
  for (const waiter of left) {
    const say = (why: string): void =>
      record.say('left waiting', `site ${site}: ${describe(waiter)} still waits, although ${why}`);
    if (waiter.readsNotice && hasNotice) say('the notice that it has read has changed');
    else if (waiter.leftMs < Infinity) say('it was cancelled or has timed out');
    else if (!lacks(waiter) && !isHeldUp(waiter)) say('its things are free');
    else record.count('a waiter was rightly left waiting');
  }
}

/**
 * Checks that no waiter was served while an earlier one waited that could have had its things, or that nothing may
 * pass. `disturbancesMs` are the times at which the cluster was not calm.
 */
export function checkOrder(
  { site, waiters, failuresMs }: SiteBooks,
  disturbancesMs: readonly number[],
  record: RunRecord,
): void {
  // A transaction outside the queue can use up what was reserved, if its clock makes it the older one (T11).
  const bypassesMs = waiters.flatMap((each) => (standsInQueue(each) ? [] : each.servedMs));
  for (const served of waiters) {
    const [fromMs, toMs] = [served.servedMs - turnMs, served.servedMs + turnMs];
    const hasAny = (times: readonly number[], sinceMs: number): boolean =>
      times.some((atMs) => atMs >= sinceMs && atMs <= toMs);
    if (fromMs === Infinity || !standsInQueue(served) || hasAny(bypassesMs, fromMs)) continue;
    if (hasAny(disturbancesMs, fromMs - rejoinMs) || hasAny(failuresMs, fromMs - absenceMs))
      continue;
    for (const other of waiters) {
      const isThere = other.waitsMs < fromMs && Math.min(other.leftMs, other.servedMs) > toMs;
      if (!isThere || !served.wants.some((want) => mustYield(want, other))) continue;
      if (isAhead(other, served))
        record.say(
          'overtaking',
          `site ${site}: ${describe(served)} has passed ${describe(other)} at ${Math.round(served.servedMs)} ms`,
        );
      if (!isAhead(served, other)) continue;
      record.count('a waiter was served before a later one');
      if (hasAny(disturbancesMs, other.waitsMs))
        record.count('a waiter kept its place through a fault');
    }
  }
}

/** Whether a want must not be served before an earlier waiter. One that needs two things can lack the other. */
function mustYield({ thing, amount, verb }: Want, earlier: Waiter): boolean {
  const [first, second] = earlier.wants;
  const { tags, isStrict } = things[thing];
  if (first?.thing !== thing || second !== undefined || verb === 'tx.look') return false;
  // Each partition serves in its own order.
  if (tags.length > 1 || earlier.isOrphan || !standsInQueue(earlier)) return false;
  return isStrict || first.amount <= amount;
}

function standsInQueue({ wants }: Waiter): boolean {
  return wants.every(({ verb }) => verb !== 'tx.retry');
}

/** Whether the order of the queue surely puts one waiter before another. Ages come from different clocks. */
function isAhead(one: Waiter, other: Waiter): boolean {
  const lead = (one.priority ?? 0) - (other.priority ?? 0);
  if (lead !== 0) return lead > 0;
  // Another team can have the turn of their definition.
  if (one.team !== undefined && one.team !== other.team) return false;
  return one.placedMs + skewMsMax < other.beganMs;
}

function freeOf(thing: Thing, tuples: readonly (readonly Value[])[]): number {
  const { tags, isCounter } = things[thing];
  const own = tuples.filter(([tag]) => tags.some((each) => each === tag));
  return isCounter ? Number(own[0]?.[2] ?? 0) : own.length;
}

function sum(values: readonly (Value | undefined)[]): number {
  return values.reduce<number>((total, value) => total + Number(value), 0);
}
