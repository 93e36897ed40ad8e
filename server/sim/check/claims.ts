/**
 * Claims (semantics §5 and §9): each one ends for a valid reason, failures are counted, and the
 * results of completed work are written together or not at all.
 */
import { claimLostAt, type Settlings, settlingsOf, timeoutOf } from './claim-ends.ts';
import {
  type Checker,
  type Committed,
  claimedBy,
  type FoundJson,
  type History,
  hasSetClock,
  type Operation,
  tokenOf,
  type Violation,
} from './history.ts';
import { type Interval, type Line, timelineOf } from './timeline.ts';
import { uniqueOf } from './values.ts';

const nsPerMs = 1_000_000;
/** A claim that was lost this long before the end must have ended. Longer than any lease. */
const settledNs = 8_000 * nsPerMs;
const failuresMaxDefault = 10;
const crashesMaxDefault = 30;
/** The reasons that the server itself gives. */
const crashReasons: ReadonlySet<string | undefined> = new Set([
  'the claim has timed out',
  'the worker’s session has ended',
]);
const nothing: Settlings = [];

class Claims {
  readonly #history: History;
  /** By token: the operation in which a worker got the claim. */
  readonly #workers = new Map<string, Operation>();
  readonly #settlings: ReadonlyMap<string, Settlings>;
  /** Tokens of claims that were completed. */
  readonly #completed = new Set<string>();
  readonly #written = new Set<string>();
  /** By token: the event that started the claim. An increment begins a new interval. */
  readonly #began = new Map<string, number>();
  readonly violations: Violation[] = [];

  constructor(history: History) {
    this.#history = history;
    this.#settlings = settlingsOf(history);
    for (const operation of history.operations) {
      for (const found of claimedBy(operation)) this.#workers.set(tokenOf(found), operation);
    }
  }

  run(): readonly Violation[] {
    for (const line of timelineOf(this.#history).lines.values()) {
      this.#countFailures(line);
      for (const interval of line.intervals) {
        if (interval.state !== 'claimed') continue;
        const token = tokenOf({ id: interval.id, revision: interval.tupleRevision });
        if (!this.#began.has(token)) this.#began.set(token, interval.from);
        this.#judgeEnd(line, interval);
      }
    }
    const { operations, committed, quietAt } = this.#history;
    this.#steps();
    for (const operation of operations) {
      if (operation.operation === 'complete' && committed !== undefined) this.#results(operation);
      if (operation.operation !== 'survey' || quietAt === undefined) continue;
      for (const found of operation.result.found ?? []) {
        if (found.state === 'claimed') this.#judgeRest(found, quietAt);
      }
    }
    return this.violations;
  }

  /** Each claim gets all steps that were stored before it, and no others. */
  #steps(): void {
    const steps = new Map<number, Operation[]>();
    for (const operation of this.#history.operations) {
      const { version } = operation.arguments;
      if (operation.operation !== 'step' || version === undefined) continue;
      steps.set(version.id, [...(steps.get(version.id) ?? []), operation]);
    }
    for (const operation of this.#history.operations) {
      for (const { id, steps: got = [] } of claimedBy(operation)) {
        const asked = steps.get(id) ?? [];
        for (const { outcome, completed, arguments: its } of asked) {
          if (outcome !== 'ok' || completed > operation.invoked) continue;
          if (!got.includes(its.step ?? ''))
            this.#say(`a claim of tuple ${id} lacks step ${its.step}`, operation);
        }
        for (const name of got)
          if (!asked.some((each) => each.arguments.step === name && each.outcome !== 'failed'))
            this.#say(`a claim of tuple ${id} has step ${name}, which was not stored`, operation);
      }
    }
  }

  /** A tuple is dead exactly when its errors or its crashes reach their limit. */
  #countFailures({ events }: Line): void {
    const failures = new Map<string, number>();
    const dead = new Set<number>();
    for (const { event } of events) {
      const { id, kind, space } = event;
      if (kind === 'WRITTEN') this.#written.add(uniqueOf(event.tuple) ?? '');
      // A dead tuple that is revived starts with no failures.
      if (kind === 'RETURNED' && dead.delete(id))
        for (const what of ['error', 'crash']) failures.delete(`${what} ${id}`);
      if (kind !== 'FAILED' && kind !== 'DEAD') continue;
      const what = crashReasons.has(event.reason) ? 'crash' : 'error';
      const count = (failures.get(`${what} ${id}`) ?? 0) + 1;
      failures.set(`${what} ${id}`, count);
      if (kind === 'DEAD') dead.add(id);
      const errorsMax = this.#history.spaces.get(space)?.failuresMax ?? failuresMaxDefault;
      const max = what === 'crash' && errorsMax > 1 ? crashesMaxDefault : errorsMax;
      const isLast = max > 0 && count >= max;
      if (isLast === (kind === 'DEAD')) continue;
      this.#say(`${kind} of tuple ${id} at ${what} ${count} of ${max}`);
    }
  }

  #judgeEnd(line: Line, interval: Interval): void {
    const { id, tupleRevision: revision } = interval;
    const token = tokenOf({ id, revision });
    const ended = line.events[interval.to];
    if (ended === undefined) return;
    const { kind } = ended.event;
    const settlings = this.#settlings.get(token) ?? nothing;
    const isAsked = (name: string): boolean =>
      settlings.some(({ operation }) => operation === name);
    const worker = this.#workers.get(token);
    if (kind === 'COMPLETED') {
      this.#completed.add(token);
      if (!isAsked('complete'))
        this.#say(`claim ${token} was completed, but no worker called complete`);
    }
    // If no worker has received the tuple, it may return with or without a failure.
    if (worker === undefined) return;
    if (kind === 'RETURNED' && !isAsked('release') && !this.#wasCutOff(worker)) {
      this.#say(`claim ${token} was lost, but no failure was counted`, worker);
    }
    if ((kind !== 'FAILED' && kind !== 'DEAD') || isAsked('fail')) return;
    const began = line.events[this.#began.get(token) ?? interval.from];
    if (claimLostAt(this.#history, worker) <= ended.time) return;
    if (began === undefined || this.#isTimeOver(worker, settlings, began, ended)) return;
    this.#say(`claim ${token} failed while ${worker.process} still held it`, worker);
  }

  /** Semantics 4.23: without a session, an answer can arrive although the node saw its connection break. */
  #wasCutOff({ arguments: asked, process, invoked, completed }: Operation): boolean {
    if (asked.session !== false) return false;
    return this.#history.faults.some(
      ({ fault, time, ...broken }) =>
        fault === 'connection broken' &&
        broken.process === process &&
        time >= invoked &&
        time <= completed,
    );
  }

  #isTimeOver(
    worker: Operation,
    settlings: Settlings,
    began: Committed,
    ended: Committed,
  ): boolean {
    const isExtended = settlings.some(({ operation }) => operation === 'extend');
    if (isExtended || hasSetClock(this.#history)) {
      return timeoutOf(this.#history, worker, settlings) <= ended.time;
    }
    const { timeoutMs = Number.POSITIVE_INFINITY } = worker.arguments;
    return began.event.atMs + timeoutMs <= ended.event.atMs;
  }

  /**
   * The results of one completion must be written all or not at all, and all if this call ended the
   * claim.
   */
  #results(operation: Operation): void {
    const { version = { id: 0, revision: 0 }, tuples = [] } = operation.arguments;
    const token = tokenOf(version);
    const count = tuples.filter((tuple) => this.#written.has(uniqueOf(tuple) ?? '')).length;
    if (count > 0 && !this.#completed.has(token)) {
      this.#say(`${count} result(s) of claim ${token} were written without its end`, operation);
    }
    if (this.#history.quietAt === undefined || count === tuples.length) return;
    const others = this.#settlings.get(token)?.filter((each) => each.operation === 'complete');
    const isOnly = others?.length === 1 && others[0] === operation;
    if (count === 0 && !(isOnly && this.#completed.has(token))) return;
    this.#say(`${count} of ${tuples.length} results of claim ${token} were written`, operation);
  }

  /** At rest, no tuple is claimed by a worker that has lost the claim, or by none. */
  #judgeRest(found: FoundJson, quietAt: number): void {
    const token = tokenOf(found);
    const worker = this.#workers.get(token);
    if (worker === undefined) {
      this.#say(`claim ${token} exists, but no worker has it`);
      return;
    }
    const { timeoutMs = Number.POSITIVE_INFINITY } = worker.arguments;
    let timeoutAt = worker.invoked + timeoutMs * nsPerMs;
    for (const { operation, arguments: asked, invoked, outcome } of this.#settlings.get(token) ??
      nothing) {
      if (operation !== 'extend') continue;
      const next = invoked + (asked.timeoutMs ?? 0) * nsPerMs;
      // If the outcome is unknown, the old timeout may still apply.
      timeoutAt = outcome === 'ok' ? next : Math.max(timeoutAt, next);
    }
    const lostAt = Math.min(claimLostAt(this.#history, worker), timeoutAt);
    if (lostAt > quietAt - settledNs) return;
    this.#say(`claim ${token} exists, but ${worker.process} has lost it`, worker);
  }

  #say(message: string, operation?: Operation): void {
    const operations = operation === undefined ? [] : [operation.id];
    this.violations.push({ checker: 'claims', message, operations });
  }
}

/** Every claim ends as its worker requested, or because it was lost. */
export const claims: Checker = {
  name: 'claims',
  check: (history) => new Claims(history).run(),
};
