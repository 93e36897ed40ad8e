/**
 * The committed history of each partition as a sequence of states: which tuples were ready between
 * any two events, and when each event must have taken effect. It uses the observer's notifications
 * and the revisions in answers. The checkers then test whether each answer is consistent with it.
 */
import type { TupleState } from '../../src/schema/gen/results.ts';
import {
  type Committed,
  claimedBy,
  type EventKindJson,
  type History,
  hasSetClock,
  homeOf,
  type Operation,
  receivedBy,
  tokenOf,
  type Violation,
} from './history.ts';
import { counterOf } from './increments.ts';
import { type TupleJson, uniqueOf } from './values.ts';

/** A tuple in one form and state, between two events of its partition. */
export interface Interval {
  readonly state: TupleState;
  readonly id: number;
  readonly tupleRevision: number;
  readonly deliveries: number;
  readonly space: string;
  readonly tuple: TupleJson;
  readonly leaseEndMs: number | null;
  /** Its lease was changed during this time. No event shows the new one. */
  readonly renewed: boolean;
  /** The event that started it. */
  readonly from: number;
  /** The event that ended it. Infinity if there is none. */
  to: number;
  /**
   * After this event, the tuple may be invisible because its lease may be over. Infinity: never.
   */
  hiddenFrom: number;
}

/** The timeline of one partition. */
export interface Line {
  readonly partition: number;
  readonly events: readonly Committed[];
  readonly intervals: readonly Interval[];
  /** For each event: the earliest and the latest time. Increasing. */
  readonly lowest: Float64Array;
  readonly highest: Float64Array;
}

/** All partitions. */
export interface Timeline {
  readonly lines: ReadonlyMap<number, Line>;
  readonly violations: readonly Violation[];
}

const timelines = new WeakMap<History, Timeline>();
const nobody: ReadonlyMap<number, readonly Committed[]> = new Map();

/** The timeline of an observed history. Computed once. */
export function timelineOf(history: History): Timeline {
  const known = timelines.get(history);
  if (known !== undefined) return known;
  const violations: Violation[] = [];
  const lines = new Map<number, Line>();
  const renewals = renewalsOf(history);
  for (const [partition, events] of history.committed ?? nobody) {
    const intervals = intervalsOf(events, renewals, violations);
    const lowest = new Float64Array(events.length).fill(Number.NEGATIVE_INFINITY);
    const highest = new Float64Array(events.length).fill(Number.POSITIVE_INFINITY);
    for (const { time, at } of events) highest[at] = time;
    lines.set(partition, { partition, events, intervals, lowest, highest });
  }
  const timeline = { lines, violations };
  new Bounds(history, timeline, violations).apply();
  timelines.set(history, timeline);
  return timeline;
}

/**
 * By tuple: the ends of lease that renewals gave it. The end is undefined if the outcome is
 * unknown.
 */
function renewalsOf(history: History): ReadonlyMap<number, number> {
  const earliest = new Map<number, number>();
  for (const { operation, outcome, arguments: asked, result } of history.operations) {
    if (operation !== 'renew' || asked.tupleId === undefined || outcome === 'failed') continue;
    const end = outcome === 'ok' ? (result.leaseEndMs ?? Number.POSITIVE_INFINITY) : 0;
    earliest.set(asked.tupleId, Math.min(end, earliest.get(asked.tupleId) ?? end));
  }
  // To set a clock is like renewing all leases with an unknown outcome.
  for (const events of hasSetClock(history) ? (history.committed ?? nobody).values() : [])
    for (const { event } of events) if (event.leaseEndMs !== null) earliest.set(event.id, 0);
  return earliest;
}

/** By event: the allowed states of its tuple before it. `none`: the tuple does not exist yet. */
const expectedStates: Readonly<Record<EventKindJson, readonly (TupleState | 'none')[]>> = {
  WRITTEN: ['none'],
  TAKEN: ['ready'],
  // From `dead`, a release revives the tuple.
  RETURNED: ['handed', 'claimed', 'dead'],
  REPLACED: ['ready', 'claimed', 'delayed', 'waiting', 'dead'],
  EXPIRED: ['ready', 'handed', 'claimed', 'delayed', 'waiting', 'dead'],
  DELETED: ['ready', 'claimed', 'delayed', 'waiting', 'dead'],
  CLAIMED: ['ready'],
  COMPLETED: ['claimed'],
  FAILED: ['claimed'],
  DEAD: ['claimed'],
  READY: ['delayed', 'waiting'],
};

/** By event: the state of its tuple afterwards. Other events contain it. */
const stateAfter: { readonly [kind in EventKindJson]?: TupleState } = {
  TAKEN: 'handed',
  CLAIMED: 'claimed',
  DEAD: 'dead',
  READY: 'ready',
};

/** Events that are impossible for a tuple whose lease is over. */
const needsLease: ReadonlySet<EventKindJson> = new Set([
  'TAKEN',
  'RETURNED',
  'DELETED',
  'CLAIMED',
  'FAILED',
  'DEAD',
]);

/** Events after which the tuple is gone. */
const removes: ReadonlySet<EventKindJson> = new Set(['EXPIRED', 'DELETED', 'COMPLETED']);

/** Events that count a delivery, unless the tuple was dead. */
const givesBack: ReadonlySet<EventKindJson> = new Set(['RETURNED', 'FAILED', 'DEAD']);

function intervalsOf(
  events: readonly Committed[],
  renewals: ReadonlyMap<number, number>,
  violations: Violation[],
): Interval[] {
  const intervals: Interval[] = [];
  const open = new Map<number, Interval>();
  const gone = new Set<number>();
  for (const { event, at } of events) {
    const say = (message: string): void => {
      const where = `partition ${event.partition} revision ${event.revision}.${event.position}`;
      violations.push({ checker: 'committed', message: `${where}: ${message}`, operations: [] });
    };
    const before = open.get(event.id);
    const state = before?.state ?? 'none';
    const isExpected = expectedStates[event.kind].includes(state);
    if (gone.has(event.id) || !isExpected) {
      say(`${event.kind} of tuple ${event.id}, which is ${gone.has(event.id) ? 'gone' : state}`);
      if (state === 'none' && event.kind !== 'WRITTEN') continue;
    }
    if (before !== undefined) before.to = at;
    const over = event.leaseEndMs !== null && event.atMs >= event.leaseEndMs;
    // A claimed tuple outlasts its lease (semantics 3.25), so a client can still delete it.
    const endsClaim = event.kind === 'DELETED' && state === 'claimed';
    if (over && needsLease.has(event.kind) && !endsClaim) {
      say(
        `${event.kind} of tuple ${event.id} at ${event.atMs}, after its lease: ${event.leaseEndMs}`,
      );
    }
    const returns = givesBack.has(event.kind) && state !== 'dead' ? 1 : 0;
    if (before !== undefined && before.deliveries !== event.deliveries - returns) {
      say(`${event.kind} with ${event.deliveries} deliveries after ${before.deliveries}`);
    }
    if (removes.has(event.kind)) {
      open.delete(event.id);
      gone.add(event.id);
      continue;
    }
    const interval: Interval = {
      state: stateAfter[event.kind] ?? event.state ?? 'ready',
      id: event.id,
      tupleRevision: event.tupleRevision,
      deliveries: event.deliveries,
      space: event.space,
      tuple: event.tuple,
      leaseEndMs: event.leaseEndMs,
      renewed: renewals.has(event.id),
      from: at,
      to: Number.POSITIVE_INFINITY,
      hiddenFrom: Number.POSITIVE_INFINITY,
    };
    intervals.push(interval);
    open.set(event.id, interval);
  }
  hideByLease(events, intervals, renewals);
  return intervals;
}

/** After the last event with a timestamp before the end of its lease, a tuple may be invisible. */
function hideByLease(
  events: readonly Committed[],
  intervals: readonly Interval[],
  renewals: ReadonlyMap<number, number>,
): void {
  for (const interval of intervals) {
    const renewedEnd = renewals.get(interval.id) ?? Number.POSITIVE_INFINITY;
    const end = Math.min(interval.leaseEndMs ?? Number.POSITIVE_INFINITY, renewedEnd);
    if (end === Number.POSITIVE_INFINITY) continue;
    let at = interval.from;
    while (at + 1 < events.length && (events[at + 1]?.event.atMs ?? end) < end) at++;
    interval.hiddenFrom = at;
  }
}

/**
 * By call that ends a claim: the events that it can cause. A tuple that returns may have expired.
 */
const endsBy: Readonly<Record<string, readonly EventKindJson[]>> = {
  complete: ['COMPLETED'],
  fail: ['FAILED', 'DEAD', 'EXPIRED'],
  release: ['RETURNED', 'EXPIRED'],
};

/** Narrows the times of events with the answers, and reports a violation if no time is left. */
class Bounds {
  readonly #history: History;
  readonly #timeline: Timeline;
  readonly #violations: Violation[];
  /** A name for the effect of an event: `written u`, `taken id/deliveries`, … */
  readonly #byDeed = new Map<string, { readonly line: Line; readonly at: number }>();
  readonly #deliveries: { readonly line: Line; readonly at: number }[] = [];
  /** By token: claims, and tuples that are dead. */
  readonly #claims = new Map<string, { readonly line: Line; readonly interval: Interval }>();

  constructor(history: History, timeline: Timeline, violations: Violation[]) {
    this.#history = history;
    this.#timeline = timeline;
    this.#violations = violations;
  }

  apply(): void {
    for (const line of this.#timeline.lines.values()) {
      for (const { event, at } of line.events) this.#index(line, event, at);
      for (const interval of line.intervals) {
        if (interval.state !== 'claimed' && interval.state !== 'dead') continue;
        const { id, tupleRevision: revision } = interval;
        this.#claims.set(tokenOf({ id, revision }), { line, interval });
      }
    }
    for (const operation of this.#history.operations) this.#mutation(operation);
    for (const operation of this.#history.operations) this.#reading(operation);
    for (const line of this.#timeline.lines.values()) this.#narrow(line);
  }

  #index(line: Line, event: Committed['event'], at: number): void {
    const unique = uniqueOf(event.tuple) ?? '';
    const deeds: string[] = [];
    if (event.kind === 'WRITTEN') deeds.push(`written ${unique}`);
    if (event.kind === 'TAKEN' || event.kind === 'CLAIMED') {
      deeds.push(`taken ${event.id}/${event.deliveries}`);
    }
    if (event.kind === 'DELETED') deeds.push(`deleted ${event.id}`);
    if (event.kind === 'REPLACED') {
      const sum = event.tuple.find((field, position) => field !== event.old?.[position]);
      deeds.push(`summed ${unique} ${sum}`);
    }
    for (const deed of deeds) {
      if (this.#byDeed.has(deed)) this.#say(`${deed} occurs twice in the committed history`, []);
      else this.#byDeed.set(deed, { line, at });
    }
  }

  /** An operation that changed something: its event happened between its call and its answer. */
  #mutation(operation: Operation): void {
    const { operation: name, arguments: asked, result, outcome } = operation;
    const sure = outcome === 'ok';
    if (name === 'write') {
      this.#deed(operation, `written ${uniqueOf(asked.tuple ?? []) ?? ''}`, sure, result.written);
    } else if (name === 'write-many') {
      const deeds = asked.tuples?.map((tuple) => `written ${uniqueOf(tuple) ?? ''}`) ?? [];
      // Semantics 3.2: all or none, even if the client has got no answer.
      const isWritten = sure || deeds.some((deed) => this.#byDeed.has(deed));
      if (isWritten && !deeds.every((deed) => this.#byDeed.has(deed)))
        this.#say('only some tuples of a write-many were written', [operation.id]);
      for (const deed of deeds) this.#deed(operation, deed, sure, undefined);
      if (sure) this.#noteDeliveries(deeds, undefined);
    } else if (asked.version !== undefined) {
      const deeds = asked.tuples?.map((tuple) => `written ${uniqueOf(tuple) ?? ''}`) ?? [];
      for (const deed of deeds) this.#deed(operation, deed, sure, undefined);
      if (sure) {
        this.#settled(operation, tokenOf(asked.version));
        this.#noteDeliveries(deeds, this.#claims.get(tokenOf(asked.version))?.line);
      }
    } else if (name === 'increment' && sure) {
      this.#deed(operation, `summed ${counterOf(operation)} ${result.sum}`, true, undefined);
    } else if (name === 'delete' && sure && result.deleted === true) {
      this.#deed(operation, `deleted ${asked.tupleId}`, true, undefined);
    }
    for (const found of [...receivedBy(operation), ...claimedBy(operation)]) {
      this.#deed(operation, `taken ${found.id}/${found.deliveries}`, true, undefined);
    }
  }

  /** Remembers the events of a commit across partitions. `claimed`: the partition of the claim that it ends. */
  #noteDeliveries(deeds: readonly string[], claimed: Line | undefined): void {
    const places = deeds.flatMap((deed) => this.#byDeed.get(deed) ?? []);
    const first = claimed ?? places[0]?.line;
    if (places.some(({ line }) => line !== first)) this.#deliveries.push(...places);
  }

  /**
   * Protocol T14: such a commit is answered before its other partitions log its events. Later calls can pass these
   * events, unless they concern the same tag of the same space (semantics 8.4).
   */
  #allowPassing(line: Line, at: number): void {
    const { events, lowest, highest } = line;
    const subjectOf = (place: number): string => {
      const { space, tuple } = events[place]?.event ?? {};
      return JSON.stringify([space, tuple?.[0]]);
    };
    const passing = events
      .slice(0, at)
      .filter((each) => (lowest[each.at] ?? 0) > (highest[at] ?? 0));
    if (passing.some((each) => subjectOf(each.at) === subjectOf(at))) return;
    for (const each of passing) highest[at] = Math.max(highest[at] ?? 0, lowest[each.at] ?? 0);
  }

  /** The claim existed and ended as its worker was told. If it continues, it had not ended before. */
  #settled(operation: Operation, token: string): void {
    const { operation: name, invoked, completed } = operation;
    const claim = this.#claims.get(token);
    if (claim === undefined) {
      this.#say(`${name} of ${token} was acknowledged, but there was no such claim`, [
        operation.id,
      ]);
      return;
    }
    const { line, interval } = claim;
    const { to } = interval;
    const kind = line.events[to]?.event.kind;
    if (kind !== undefined) line.lowest[to] = Math.max(line.lowest[to] ?? 0, invoked);
    if (name === 'extend' || name === 'step') return;
    if (kind !== undefined && endsBy[name]?.includes(kind) === true) {
      line.highest[to] = Math.min(line.highest[to] ?? 0, completed);
    } else
      this.#say(`${name} of ${token} was acknowledged, but followed by ${kind}`, [operation.id]);
  }

  #deed(
    operation: Operation,
    deed: string,
    sure: boolean,
    written: { readonly id: number; readonly revision: number } | undefined,
  ): void {
    const place = this.#byDeed.get(deed);
    if (place === undefined) {
      if (sure)
        this.#say(`${deed} was acknowledged, but is missing from the committed history`, [
          operation.id,
        ]);
      return;
    }
    const { line, at } = place;
    const event = line.events[at]?.event;
    if (
      written !== undefined &&
      (event?.id !== written.id || event.tupleRevision !== written.revision)
    ) {
      this.#say(`${deed} was answered with a wrong id or revision`, [operation.id]);
    }
    if (operation.outcome === 'failed' || (operation.outcome === 'nothing' && !sure)) {
      this.#say(`${deed} took effect although the answer said that it did not`, [operation.id]);
    }
    line.lowest[at] = Math.max(line.lowest[at] ?? 0, operation.invoked);
    if (sure) line.highest[at] = Math.min(line.highest[at] ?? 0, operation.completed);
  }

  /**
   * Found tuples must have been ready at some instant of the call. Several must have been ready at
   * the same one.
   */
  #reading(operation: Operation): void {
    const { operation: name } = operation;
    if (name !== 'read' && name !== 'read-many' && name !== 'read-each') return;
    const spans = new Map<number, { from: number; to: number }>();
    for (const found of operation.result.found ?? []) {
      const home = homeOf(this.#history, found);
      const line = this.#timeline.lines.get(home);
      const intervals = line?.intervals.filter(
        (each) =>
          each.id === found.id &&
          each.tupleRevision === found.revision &&
          each.deliveries === found.deliveries &&
          each.state === found.state,
      );
      const fields = JSON.stringify(found.tuple);
      // A claimed tuple that is replaced keeps its revision.
      const same = intervals?.filter(({ tuple }) => JSON.stringify(tuple) === fields);
      const interval =
        same?.find(({ state }) => state === found.state) ?? same?.[0] ?? intervals?.[0];
      if (line === undefined || interval === undefined) {
        this.#say(`tuple ${found.id} was read in a state that it never had`, [operation.id]);
        continue;
      }
      if (JSON.stringify(interval.tuple) !== fields) {
        this.#say(`tuple ${found.id} was read with fields that it never had`, [operation.id]);
      }
      // A list is read over time.
      if (name === 'read-each') continue;
      const span = spans.get(home) ?? { from: -1, to: Number.POSITIVE_INFINITY };
      span.from = Math.max(span.from, interval.from);
      span.to = Math.min(span.to, visibleUntil(line, interval));
      spans.set(home, span);
    }
    for (const [partition, span] of spans) {
      const line = this.#timeline.lines.get(partition);
      if (span.from >= span.to) {
        this.#say(
          `the tuples that were read in partition ${partition} never existed at the same time`,
          [operation.id],
        );
      } else if (line !== undefined) {
        line.highest[span.from] = Math.min(line.highest[span.from] ?? 0, operation.completed);
        if (span.to < line.events.length) {
          line.lowest[span.to] = Math.max(line.lowest[span.to] ?? 0, operation.invoked);
        }
      }
    }
  }

  #narrow(line: Line): void {
    const { lowest, highest, events } = line;
    for (const each of this.#deliveries) if (each.line === line) this.#allowPassing(line, each.at);
    for (let at = 1; at < events.length; at++) {
      lowest[at] = Math.max(lowest[at] ?? 0, lowest[at - 1] ?? 0);
    }
    for (let at = events.length - 2; at >= 0; at--) {
      highest[at] = Math.min(highest[at] ?? 0, highest[at + 1] ?? 0);
    }
    for (const { event, at } of events) {
      if ((lowest[at] ?? 0) <= (highest[at] ?? 0)) continue;
      const where = `partition ${line.partition} revision ${event.revision}.${event.position}`;
      this.#say(
        `${where}: ${event.kind} of tuple ${event.id} is impossible between call and answer`,
        [],
      );
      return;
    }
  }

  #say(message: string, operations: readonly number[]): void {
    this.#violations.push({ checker: 'linearizable', message, operations });
  }
}

/**
 * The event after which the tuple must be invisible: its end, or a timestamp at or past the end of
 * its lease.
 */
function visibleUntil(line: Line, interval: Interval): number {
  const expires = interval.leaseEndMs !== null && !interval.renewed;
  // A claimed tuple expires when its claim ends.
  if (!expires || interval.state === 'claimed') return interval.to;
  const end = interval.leaseEndMs;
  let at = interval.from + 1;
  while (
    at < Math.min(interval.to, line.events.length) &&
    (line.events[at]?.event.atMs ?? 0) < end
  ) {
    at++;
  }
  return Math.min(interval.to, at >= line.events.length ? Number.POSITIVE_INFINITY : at);
}

/**
 * The events between which a call may have taken effect: after `first`, up to after `last`. -1:
 * before all.
 */
export function instantsOf(
  line: Line,
  operation: Operation,
): { readonly first: number; readonly last: number } {
  let first = -1;
  while (first + 1 < line.events.length && (line.highest[first + 1] ?? 0) < operation.invoked)
    first++;
  let last = line.events.length - 1;
  while (last >= 0 && (line.lowest[last] ?? 0) > operation.completed) last--;
  return { first, last: Math.max(first, last) };
}
