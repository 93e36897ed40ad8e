/** The rules for the space `pipelines`. They also count the paths that a run has reached. DESIGN.md lists them. */

import { partitionOf, type SpaceId } from '../../src/base/ids.ts';
import { described } from '../../src/core/partition/jobs/describe-tuples.ts';
import type { PartitionState } from '../../src/core/partition/partition-state.ts';
import type { StoredTuple } from '../../src/schema/gen/results.ts';
import type { RunRecord } from '../run-record.ts';
import { isRemoval } from './books.ts';
import {
  type AskedSweep,
  type AskedWait,
  deadlineMs,
  decodeFields,
  isSelected,
  type WorkflowBooks,
  type WorkflowClaim,
  type WorkflowEvent,
} from './workflow-books.ts';

/** What runs with a shop must reach in this space. */
export const workflowPaths = [
  'a job slept',
  'a wait timed out',
  'a wait took a match in its own partition',
  'a wait took a match in another partition',
  'a wait took several matches',
  'a take got a tuple that jobs can wait for',
  'a job still waited at rest',
  'a sweep deleted a job',
  'a sweep cancelled a job',
  'a sweep retried a job',
  'a sweep caught the next stage of a job',
  'a claim ended a late job',
  'a take preferred a younger job',
  'a worker claimed a batch',
  'a job kept the size of its batches',
] as const;

/** A run at rest. */
interface AtRest {
  readonly books: WorkflowBooks;
  readonly record: Pick<RunRecord, 'say' | 'count'>;
  readonly states: readonly PartitionState[];
  readonly space: SpaceId;
  readonly setsClocks: boolean;
  /** If so, revisions of different tags cannot be compared, which `priorities` needs. */
  readonly areTagsApart: boolean;
}

/** The same, with the tuples that are left. */
interface Run extends AtRest {
  readonly left: readonly StoredTuple[];
}

export function checkWorkflows(atRest: AtRest): void {
  const left: StoredTuple[] = [];
  for (const state of atRest.states)
    for (let row = state.tuples.oldest(atRest.space); row >= 0; row = state.tuples.rows.next(row))
      left.push(described(state, row));
  const run = { ...atRest, left };
  checkMatches(run);
  checkWaiting(run);
  for (const claim of run.books.claims) {
    if (claim.wait !== undefined && claim.isSettled) checkWake(run, claim, claim.wait);
    if (claim.prefersRush && !run.areTagsApart) checkPriority(run, claim);
    checkDeadline(run, claim);
    checkBatch(run, claim);
  }
  for (const events of run.books.events.values()) checkSweeps(run, events);
}

/** Semantics 5.32: a signal is gone exactly if one step or one take has it. */
function checkMatches({ books, record, left }: Run): void {
  const takers = new Map<number, Set<string>>();
  for (const { id, job } of [...books.claims.map(({ tuple }) => tuple), ...left])
    for (const { name, tuples = [] } of job?.steps ?? [])
      for (const [at, { number }] of tuples.map(decodeFields).entries())
        takers.set(number, (takers.get(number) ?? new Set()).add(`job ${id}, ${name}.${at}`));
  const unseen = unseenMatches(books);
  for (const [number, events] of books.events) {
    const last = events.at(-1);
    if (last?.tag !== 'signal') continue;
    const say = (text: string): void => record.say('matches', `signal ${last.tuple.id} ${text}`);
    const its = [...(takers.get(number) ?? [])];
    const state = left.find(({ id }) => id === last.tuple.id)?.state;
    const isGone = state === undefined;
    if (last.kind === 'completed' && books.claimOf(last.tuple) !== undefined) {
      record.count('a take got a tuple that jobs can wait for');
      its.push('a take');
    }
    if (its.length > 1) say(`was taken by ${its.join(' and by ')}`);
    else if (!isGone && its.length > 0) say(`was taken by ${its}, but is still there`);
    else if (!isGone && state !== 'ready') say(`is still ${state}`);
    else if (isGone && its.length === 0) {
      const at = unseen.indexOf(last.owner);
      if (at < 0) say('is gone, but no step and no take has it');
      else unseen.splice(at, 1);
    }
  }
}

/** Events have no steps. Returns a topic for each signal that a job can have taken just before it was deleted. */
function unseenMatches(books: WorkflowBooks): number[] {
  return books.claims.flatMap((claim) => {
    const { tuple, wait } = claim;
    const end = books.eventsOf(tuple).at(-1);
    const hadWoken = end?.kind === 'deleted' && !['waiting', 'delayed'].includes(end.tuple.state);
    if (!wait?.signals || !hadWoken || books.claimsOf(tuple).at(-1) !== claim) return [];
    return Array<number>(wait.count).fill(wait.signals.owner);
  });
}

/** At rest, no job waits beside its matches or beyond its timeout, and no partition keeps a wait that has ended. */
function checkWaiting({ books, record, states, space, left }: Run): void {
  const waiting = left.filter(({ job }) => job?.wait !== undefined);
  const signals = left
    .map(({ bytes }) => decodeFields(bytes))
    .filter(({ tag }) => tag === 'signal');
  for (const job of waiting) {
    const say = (text: string): void => record.say('wakes', `job ${job.id} still waits ${text}`);
    const { signals: wanted, count = 1, timeoutMs } = books.claimsOf(job).at(-1)?.wait ?? {};
    const matches = signals.filter((each) => wanted !== undefined && isSelected(wanted, each));
    record.count('a job still waited at rest');
    if (matches.length >= count) say(`for ${count} of ${matches.length} matches`);
    if (timeoutMs !== undefined) say('after its timeout');
  }
  for (const { partition, waits } of states)
    for (const { job } of waits.all().filter((wait) => wait.space === space))
      if (
        !waiting.some((each) => each.id === job.tuple && each.job?.wait?.revision === job.revision)
      )
        record.say('wakes', `partition ${partition} keeps an old wait of job ${job.tuple}`);
}

/** Semantics 5.32: a job continues only when its wait is over, and always with the same result. */
function checkWake(
  { books, record, setsClocks }: Run,
  claim: WorkflowClaim,
  wait: AskedWait,
): void {
  const { id, revision } = claim.tuple;
  const say = (text: string): void => record.say('wakes', `job ${id}, ${wait.name}: ${text}`);
  const stepOf = ({ tuple }: WorkflowClaim) =>
    tuple.job?.steps.find(({ name }) => name === wait.name);
  const later = books.claimsOf(claim.tuple).filter(({ tuple }) => tuple.revision > revision);
  const steps = later.map(stepOf);
  const results = steps.map((step) => step && (step.tuples ?? []).map(decodeFields));
  if (new Set(results.map((each) => JSON.stringify(each))).size > 1) say('its result has changed');
  // A cancel or a deadline can end the wait at any time.
  if (later[0] === undefined || later[0].tuple.job?.endingReason !== undefined) return;
  const [taken] = results;
  const { signals, count, timeoutMs = Number.POSITIVE_INFINITY } = wait;
  if (taken === undefined) say('the job has continued without this step');
  else if (taken.length === 0) {
    record.count(signals === undefined ? 'a job slept' : 'a wait timed out');
    const [began, woke] = books
      .eventsOf(claim.tuple)
      .filter(({ place }) => place.revision > revision);
    const waitedMs = (woke?.timestampMs ?? 0) - (began?.timestampMs ?? 0);
    if (waitedMs < timeoutMs && !setsClocks)
      say(`it has ended after ${waitedMs} of ${timeoutMs} ms`);
    const missed = [...books.events.values()].filter(([written, next]) => {
      if (!signals || !began || !woke || written?.tag !== 'signal') return false;
      const hasStayed = next === undefined || next.seenAt > woke.seenAt;
      return isSelected(signals, written) && written.seenAt < began.seenAt && hasStayed;
    });
    if (missed.length >= count) say(`it has timed out beside ${missed.length} matches`);
  } else if (taken.length !== count || !taken.every((each) => signals && isSelected(signals, each)))
    say(`it has taken ${JSON.stringify(taken)}`);
  else {
    const signal = books.events.get(taken[0]?.number ?? 0)?.[0]?.tuple.id ?? id;
    const where = partitionOf(signal) === partitionOf(id) ? 'its own' : 'another';
    record.count(`a wait took a match in ${where} partition`);
    if (count > 1) record.count('a wait took several matches');
  }
}

/** Semantics 5.29, for the events of one tuple. */
function checkSweeps(run: Run, events: readonly WorkflowEvent[]): void {
  const { books, record } = run;
  const [written, last] = [events[0], events.at(-1)];
  if (written === undefined || last === undefined || written.tag === 'signal') return;
  const say = (text: string): void => record.say('sweeps', `job ${last.tuple.id} ${text}`);
  const sweeps = books.sweeps.filter((sweep) => isSelected(sweep, written));
  const wasAsked = (kind: AskedSweep['kind']): boolean =>
    sweeps.some((sweep) => sweep.kind === kind && sweep.askedAt < last.seenAt);
  if (last.kind === 'deleted') {
    if (wasAsked('delete')) record.count('a sweep deleted a job');
    else say('was deleted, but no sweep matches it');
  }
  for (const sweep of sweeps) {
    const { kind, askedAt, answeredAt } = sweep;
    if (answeredAt === undefined || written.seenAt > askedAt) continue;
    if (kind !== 'retry') checkEscape(run, sweep, answeredAt, events);
    else if (events.findLast(({ seenAt }) => seenAt < askedAt)?.kind === 'dead') {
      if (events.some(({ seenAt }) => seenAt > askedAt && seenAt < answeredAt))
        record.count('a sweep retried a job');
      else say('was dead before a retry, and after its answer');
    }
  }
}

/** When a cancel or a delete is answered, this job and its matching next stages must be gone or ending. */
function checkEscape(
  run: Run,
  sweep: AskedSweep,
  answeredAt: number,
  events: readonly WorkflowEvent[],
): void {
  const { books, record, left } = run;
  const last = events.at(-1);
  if (last === undefined || !isSelected(sweep, last)) return;
  const { kind, tuple, seenAt } = last;
  const isGone = isRemoval(last);
  if (isGone && seenAt < answeredAt) {
    const next = seenAt > sweep.askedAt && books.claimOf(tuple)?.result;
    if (kind !== 'completed' || !next) return;
    if (isSelected(sweep, next)) record.count('a sweep caught the next stage of a job');
    checkEscape(run, sweep, answeredAt, books.events.get(next.number) ?? []);
    return;
  }
  const claims = books.claimsOf(tuple).filter(({ askedAt }) => askedAt > answeredAt);
  const since = [...claims.map((each) => each.tuple), ...left.filter(({ id }) => id === tuple.id)];
  const isEnding =
    kind !== 'completed' && since.every(({ job }) => job?.endingReason !== undefined);
  if (sweep.kind === 'cancel' && isEnding) record.count('a sweep cancelled a job');
  else record.say('sweeps', `job ${tuple.id} has escaped a ${sweep.kind} of tenant ${sweep.owner}`);
}

/** Semantics 5.24. */
function checkDeadline(
  { books, record, setsClocks }: Run,
  { tuple, hasDeadline, result }: WorkflowClaim,
): void {
  const say = (text: string): void => record.say('deadlines', `job ${tuple.id} ${text}`);
  if (setsClocks) return;
  for (const { kind, tuple: its, timestampMs } of books.eventsOf(tuple)) {
    // A sweep can cancel or delete a claimed job at any time.
    if (its.revision !== tuple.revision || (kind !== 'claimed' && kind !== 'completed')) continue;
    // With a result in another partition, the deadline is checked when the commit is prepared, before its event.
    if (kind === 'completed' && result !== undefined) continue;
    const isLate = timestampMs >= tuple.writtenAtMs + deadlineMs;
    if (tuple.job?.cause === 'late') {
      if (!isLate) say('was ended before its deadline');
      else if (kind === 'claimed') record.count('a claim ended a late job');
    } else if (hasDeadline && isLate && tuple.job?.endingReason === undefined)
      say(`was ${kind} after its deadline`);
  }
}

/**
 * Semantics 7.7: a take gets no ordinary job if an urgent one was ready from its call until its entry, unless
 * another take may have locked that one (3.24). If such a take fails, no event shows its lock.
 */
function checkPriority({ books, record }: Run, { askedAt, tuple }: WorkflowClaim): void {
  const { tag, key } = decodeFields(tuple.bytes);
  const claimed = books.eventsOf(tuple).find(({ place }) => place.revision === tuple.revision);
  const rivals = books.emptyTakes.filter(
    (take) => take.key === key && take.askedAt < (claimed?.seenAt ?? askedAt),
  );
  for (const events of books.events.values()) {
    const last = events.findLast(({ place }) => place.revision <= tuple.revision);
    if (last?.key !== key || last.seenAt > askedAt) continue;
    if (last.tuple.state !== 'ready' || isRemoval(last)) continue;
    if (rivals.some(({ endedAt }) => endedAt > last.seenAt)) continue;
    if (tag === 'flow' && last.tag === 'rush')
      record.say('priorities', `a take got job ${tuple.id}, although ${last.tuple.id} was ready`);
    else if (tag === 'rush' && last.tag === 'flow' && last.tuple.id < tuple.id)
      record.count('a take preferred a younger job');
  }
}

/** Semantics 5.25: the next claim learns the size that a release has stored. */
function checkBatch({ books, record }: Run, { tuple, batchMax, isSettled }: WorkflowClaim): void {
  if (batchMax === undefined || !isSettled) return;
  const next = books.claimsOf(tuple).find((each) => each.tuple.deliveries === tuple.deliveries + 1);
  if (next === undefined) return;
  if (next.tuple.job?.batchMax === batchMax) record.count('a job kept the size of its batches');
  else record.say('batches', `job ${tuple.id} has lost the size ${batchMax} of its batches`);
}
