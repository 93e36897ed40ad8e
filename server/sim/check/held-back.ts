/**
 * A ready job can wait for an older one of its key, or for a limit (semantics 7.8 to 7.10). No event says when
 * its turn comes, so the checkers of waits and of empty answers derive when it was surely free.
 */

import { hasCalm } from './calm.ts';
import { settlingsOf } from './claim-ends.ts';
import { orderedKeyOf, receiptTimesOf } from './groups.ts';
import { type EventJson, type History, handOverOf, type Operation, tokenOf } from './history.ts';
import { limitedKeyOf, limitOf } from './key-limits.ts';
import type { Interval, Line } from './timeline.ts';

const nsPerMs = 1_000_000;
/** After so many ms without a fault, a receipt has been applied, or a leader has noticed that a rate has room. */
const settledMs = 1_000;

const receipts = new WeakMap<History, ReadonlyMap<string, number>>();
const stepsByHistory = new WeakMap<History, readonly Operation[]>();
const keys = new WeakMap<Line, ReadonlyMap<string, readonly Interval[]>>();

/** Whether order and limits apply to a call. */
export function isTake({ operation }: Operation): boolean {
  return /^(take|claim)/.test(operation);
}

/** Semantics 5.22: whether a call may have to skip a job, because a worker has stored a step of it. */
export function maySkip(
  history: History,
  { operation, completed }: Operation,
  id: number,
): boolean {
  if (!operation.startsWith('take')) return false;
  const steps = stepsByHistory.get(history) ?? history.operations.filter(mayStoreStep);
  stepsByHistory.set(history, steps);
  return steps.some((step) => step.arguments.version?.id === id && step.invoked < completed);
}

function mayStoreStep({ operation, outcome }: Operation): boolean {
  return operation === 'step' && outcome !== 'failed';
}

/** The key of a tuple whose tag has an order or a limit. Otherwise undefined. */
export function heldKeyOf(
  history: History,
  job: Pick<Interval, 'space' | 'tuple'>,
): string | undefined {
  return orderedKeyOf(history.spaces.get(job.space), job.tuple) ?? limitedKeyOf(history, job);
}

/** The intervals of all jobs with the same key. Empty if nothing can hold this one back. */
export function peersOf(history: History, line: Line, job: Interval): readonly Interval[] {
  const key = heldKeyOf(history, job);
  if (key === undefined) return [];
  if (!keys.has(line)) {
    const all = new Map<string, Interval[]>();
    for (const each of line.intervals) {
      const its = heldKeyOf(history, each);
      if (its !== undefined) all.set(its, [...(all.get(its) ?? []), each]);
    }
    keys.set(line, all);
  }
  return keys.get(line)?.get(key) ?? [];
}

/** Whether a ready job may have been held back after one of the events `first` to `last`, from a time on. */
export function mayBeHeldBack(
  history: History,
  line: Line,
  job: Interval,
  { first, last, since }: { readonly first: number; readonly last: number; readonly since: number },
): boolean {
  const peers = peersOf(history, line, job).filter(({ from }) => from <= last);
  if (peers.length === 0) return false;
  if (!receipts.has(history)) receipts.set(history, receiptTimesOf(history));
  const isOver = (from: number, ms: number, process?: string): boolean =>
    hasCalm(history, { from, to: since, forNs: (ms + history.wayMs) * nsPerMs }, process);
  const isHeld = ({ state }: Interval): boolean => state === 'handed' || state === 'claimed';
  const limit = limitOf(history, job);
  const present = peers.filter((each) => {
    if (each.state !== 'handed' || Number.isFinite(each.to)) return each.to > first;
    // In an ordered key, the next hand-over shows that the receipt has arrived.
    const isFollowed = (next: Interval): boolean =>
      isHeld(next) && next.from > each.from && next.from <= first;
    if (limit === undefined && peers.some(isFollowed)) return false;
    const receivedAt = receipts.get(history)?.get(handOverOf(each));
    return receivedAt === undefined || !isOver(receivedAt, settledMs);
  });
  const mayDeliver = (each: Interval): boolean =>
    hasResults(history, line.events[each.from]?.event) &&
    !isOver(line.events[each.to]?.time ?? since, settledMs, '');
  if (limit === undefined)
    return (
      present.some((each) => isHeld(each) || (each.id < job.id && each.state !== 'dead')) ||
      peers.some(mayDeliver)
    );
  const recent = peers.filter(
    (each) =>
      isHeld(each) && !isOver(line.events[each.from]?.time ?? 0, limit.perMs + settledMs, ''),
  );
  return present.filter(isHeld).length >= limit.atOnce || recent.length >= limit.max;
}

/** Whether a worker has completed this claim with results. An ordered key waits until they are delivered. */
function hasResults(history: History, claim: EventJson | undefined): boolean {
  if (claim?.state !== 'claimed') return false;
  const calls = settlingsOf(history).get(tokenOf(claim)) ?? [];
  return calls.some(
    ({ operation, arguments: { tuples = [] } }) => operation === 'complete' && tuples.length > 0,
  );
}
