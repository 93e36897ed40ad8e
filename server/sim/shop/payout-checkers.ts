/**
 * The rules for the space `payouts`. A job is `['payout', key, amount, note]`, and each debounced put has a new amount.
 * The money comes from `['purse', key, balance]`, which begins at 0. `['entry', kind, run, amount]` records each move.
 */
import { decodeTuple } from '@tuplet/proto';
import type { TupleId } from '../../src/base/ids.ts';
import type { SpaceEvent } from '../../src/core/partition/events/event-codec.ts';
import type { StoredTuple } from '../../src/schema/gen/results.ts';
import type { RunRecord } from '../run-record.ts';

/** What runs with a shop must reach in this space. */
export const payoutPaths: readonly string[] = [
  'a debit was paid out',
  'a debit was refunded',
  'a debit was deleted',
  'a dead job still held its debit',
  'a debit outlasted a debounced put',
  'a debit outlasted its lease',
  'a put or an update kept a delay',
  'a put or an update kept a lease',
  'a transaction cancelled a job',
];

/** `nothing`: `onDead` had no debit to refund. `fee`: a transaction has cancelled the job. */
export type EntryKind = 'debit' | 'payment' | 'refund' | 'nothing' | 'fee';

export interface PayoutBooks {
  /** Those of one key are in order. */
  readonly events: SpaceEvent[];
  /** The jobs that a client has tried to delete. */
  readonly deletes: Set<TupleId>;
  /** The amounts of the puts with a lease, and the jobs that a client has tried to renew. */
  readonly leased: { readonly amounts: Set<number>; readonly jobs: Set<TupleId> };
}

/** A run at rest. */
interface AtRest extends PayoutBooks {
  readonly record: Pick<RunRecord, 'say' | 'count'>;
  readonly left: readonly StoredTuple[];
  readonly setsClocks: boolean;
}

interface Entry {
  readonly kind: EntryKind;
  readonly run: string;
  readonly amount: number;
}

export function checkPayouts(atRest: AtRest): void {
  const entries = withTag('entry', atRest.left).map(({ bytes }) => {
    const [, kind, run, amount] = decodeTuple(bytes);
    return { kind, run, amount } as Entry;
  });
  const events = atRest.events.filter(({ tuple }) => tagOf(tuple) === 'payout');
  const jobs = { ...atRest, events };
  checkMoney(jobs, entries);
  checkFees(jobs, entries);
  for (const own of Map.groupBy(events, ({ tuple }) => tuple.id).values()) {
    checkChanges(jobs, own);
    checkLastPut(jobs, own, entries);
  }
}

/** Semantics 5.22 and 5.36: each run debits once. It pays or refunds that amount, still holds it, or was deleted. */
function checkMoney({ record, left, events, deletes }: AtRest, all: readonly Entry[]): void {
  const holders = withTag('payout', left).filter((job) => hasStep(job, 'debit'));
  const eventsByRun = Map.groupBy(events, ({ tuple }) => runOf(tuple));
  const moves = all.filter(({ kind }) => kind !== 'fee' && kind !== 'nothing');
  let outside = 0;
  for (const [run, entries] of Map.groupBy(moves, (entry) => entry.run)) {
    const say = (text: string): void => record.say('holdings', `run ${run} ${text}`);
    const [debit, again] = entries.filter(({ kind }) => kind === 'debit');
    const ends = entries.filter(({ kind }) => kind !== 'debit');
    const own = eventsByRun.get(run) ?? [];
    const holder = holders.find((job) => runOf(job) === run);
    const isDeleted = own.some(({ kind, tuple }) => kind === 'deleted' && deletes.has(tuple.id));
    const places = ends.length + Number(holder !== undefined) + Number(isDeleted);
    const [end] = ends;
    if (debit === undefined) say(`has a ${end?.kind} without a debit`);
    else if (again !== undefined) say('has two debits, so its key is not new or its step was lost');
    else if (places === 0)
      say(`has lost its debit of ${debit.amount}, and was ${own.at(-1)?.kind}`);
    else if (places > 1) say(`has its debit in ${places} places`);
    else if (end !== undefined && end.amount !== debit.amount)
      say(`has a debit of ${debit.amount}, but a ${end.kind} of ${end.amount}`);
    if (end?.kind !== 'refund') outside += debit?.amount ?? 0;
    if (end) record.count(`a debit was ${end.kind === 'refund' ? 'refunded' : 'paid out'}`);
    if (isDeleted) record.count('a debit was deleted');
    if (holder?.state === 'dead') record.count('a dead job still held its debit');
    if (end && own.some(({ tuple }) => payoutOf(tuple).amount > end.amount))
      record.count('a debit outlasted a debounced put');
    if (end && own.at(-1)?.kind === 'expired') record.count('a debit outlasted its lease');
  }
  const balance = withTag('purse', left).reduce((sum, each) => sum + payoutOf(each).amount, 0);
  if (balance + outside !== 0)
    record.say('holdings', `the purses have ${balance}, but ${outside} is paid, held or deleted`);
}

/** Semantics 15.12: at most one transaction cancels a put, and none if it is paid out. */
function checkFees({ record }: AtRest, all: readonly Entry[]): void {
  const ends = all.filter(({ kind }) => kind === 'fee' || kind === 'payment');
  for (const [amount, entries] of Map.groupBy(ends, (entry) => entry.amount)) {
    const kinds = entries.map(({ kind }) => kind);
    if (kinds.length > 1) record.say('fees', `payout ${amount} has a ${kinds.join(' and a ')}`);
    if (kinds.includes('fee')) record.count('a transaction cancelled a job');
  }
}

/** Semantics 15.6: a put without a delay and an update change only fields. */
function checkChanges({ record, setsClocks }: AtRest, events: readonly SpaceEvent[]): void {
  for (const [at, { kind, tuple, timestampMs }] of events.entries()) {
    const before = events[at - 1]?.tuple;
    if (kind !== 'replaced' || !before || payoutOf(before).amount !== payoutOf(tuple).amount)
      continue;
    const say = (text: string): void => record.say('changes', `job ${tuple.id} ${text}`);
    if (before.state === 'delayed' || before.state === 'dead') {
      if (tuple.state !== before.state)
        say(`was ${before.state}, and a change made it ${tuple.state}`);
      else if (tuple.state === 'delayed') record.count('a put or an update kept a delay');
    }
    if (setsClocks || (before.leaseEndMs ?? 0) <= timestampMs) continue;
    if (tuple.leaseEndMs === undefined) say('has lost its lease to a change');
    else record.count('a put or an update kept a lease');
  }
}

/** Semantics 15.7: if a job leaves because its work has ended, a worker has seen its last put. */
function checkLastPut(
  { record, leased }: AtRest,
  events: readonly SpaceEvent[],
  all: readonly Entry[],
): void {
  const last = events.at(-1);
  if (last === undefined || (last.kind !== 'completed' && last.outcome !== 'failed')) return;
  const { amount } = payoutOf(last.tuple);
  // The end of a lease removes the put without an event, if the earlier run is already ending.
  const mayExpire = leased.amounts.has(amount) || leased.jobs.has(last.tuple.id);
  if (mayExpire && last.outcome === 'failed') return;
  if (!all.some((entry) => entry.amount === amount && entry.kind !== 'fee'))
    record.say('last put', `job ${last.tuple.id} is gone, but payout ${amount} has never run`);
}

export function payoutOf({ bytes }: StoredTuple): { key: number; amount: number } {
  const [, key, amount] = decodeTuple(bytes);
  return { key: Number(key), amount: Number(amount) };
}

/** The idempotency key of a job, as the SDKs make it. */
export function runOf({ id, writtenAtMs }: StoredTuple): string {
  return `${id}-${writtenAtMs}`;
}

/** Whether a step has its result. */
export function hasStep({ job }: StoredTuple, name: string): boolean {
  return job?.steps.some((step) => step.name === name && !step.isOpen) ?? false;
}

function withTag(tag: string, tuples: readonly StoredTuple[]): readonly StoredTuple[] {
  return tuples.filter((tuple) => tagOf(tuple) === tag);
}

function tagOf({ bytes }: StoredTuple): unknown {
  return decodeTuple(bytes)[0];
}
