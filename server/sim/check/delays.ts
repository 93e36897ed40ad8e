/** Delays (semantics 5.8 and 7.1): no tuple becomes ready too early or much too late. */
import type { TupleState } from '../../src/schema/gen/results.ts';
import { hasCalm } from './calm.ts';
import { settlingsOf } from './claim-ends.ts';
import {
  type Checker,
  type Committed,
  claimedBy,
  type EventJson,
  type History,
  tokenOf,
  type Violation,
} from './history.ts';
import { type Interval, timelineOf } from './timeline.ts';
import { calmSinceOf } from './timestamps.ts';
import { uniqueOf } from './values.ts';

const nsPerMs = 1_000_000;
/** Semantics 5.5 and 7.1. */
const readyWithinMs = 100;
/** Semantics 5.8: the first delay and the longest one of these runs, minus and plus a quarter. */
const ownPause = { min: 750, max: 1_250 * 2 ** 9 };

/** The allowed duration of a state in milliseconds. */
interface Span {
  readonly min: number;
  readonly max: number;
}

function exactly(ms: number): Span {
  return { min: ms, max: ms };
}

/** A tuple in a state that ends by itself. */
interface Wait {
  readonly id: number;
  readonly state: TupleState;
  readonly span: Span;
  readonly began: Committed;
  readonly ended: Committed | undefined;
}

class Waits {
  readonly #history: History;
  readonly #written = new Map<string, number>();
  readonly #timeouts = new Map<string, number>();

  constructor(history: History) {
    this.#history = history;
    for (const operation of history.operations) {
      const { tuple, tuples = [], delayMs = 0, timeoutMs } = operation.arguments;
      for (const each of tuple === undefined ? tuples : [tuple]) {
        this.#written.set(uniqueOf(each) ?? '', delayMs);
      }
      if (timeoutMs === undefined) continue;
      for (const found of claimedBy(operation)) this.#timeouts.set(tokenOf(found), timeoutMs);
    }
  }

  /** Every state that ends by itself, with its duration unless another event ends it. */
  *[Symbol.iterator](): Generator<Wait> {
    for (const { events, intervals } of timelineOf(this.#history).lines.values()) {
      const before = new Map<number, Interval>();
      for (const interval of intervals) {
        const { id, state, from, to } = interval;
        const began = events[from];
        const was = before.get(id);
        before.set(id, interval);
        if (began === undefined) continue;
        const span = this.#after(began.event, was);
        if (span !== undefined) yield { id, state, span, began, ended: events[to] };
      }
    }
  }

  #after(event: EventJson, was: Interval | undefined): Span | undefined {
    const { kind, id, tupleRevision: revision } = event;
    if (kind === 'WRITTEN') return exactly(this.#written.get(uniqueOf(event.tuple) ?? '') ?? 0);
    const all = settlingsOf(this.#history);
    if (kind === 'CLAIMED') {
      const token = tokenOf({ id, revision });
      const timeoutMs = this.#timeouts.get(token);
      return timeoutMs === undefined || all.has(token) ? undefined : exactly(timeoutMs);
    }
    if (was === undefined || (kind !== 'FAILED' && kind !== 'RETURNED')) return undefined;
    // A tuple that a take has given back may still have the token of an earlier claim.
    const ended = was.state === 'handed' ? undefined : tokenOf({ id, revision: was.tupleRevision });
    const name = kind === 'FAILED' ? 'fail' : 'release';
    const asked = (all.get(ended ?? '') ?? []).filter(({ operation }) => operation === name);
    const spans = asked.map(({ arguments: { retryMs } }) => {
      if (retryMs !== undefined) return exactly(retryMs);
      return kind === 'FAILED' ? ownPause : exactly(0);
    });
    // If the worker has lost the claim, no delay was requested.
    if (!asked.some(({ outcome }) => outcome === 'ok')) spans.push(exactly(0));
    return {
      min: Math.min(...spans.map(({ min }) => min)),
      max: Math.max(...spans.map(({ max }) => max)),
    };
  }
}

/** No tuple is ready before its delay is over, by the partition's own clock. */
export const delays: Checker = {
  name: 'delays',
  check(history) {
    const violations: Violation[] = [];
    for (const { id, state, span, began, ended } of new Waits(history)) {
      if (state === 'claimed') continue;
      const beganMs = began.event.atMs;
      const endedMs = ended?.event.kind === 'READY' ? ended.event.atMs : Number.POSITIVE_INFINITY;
      const waitedMs = (state === 'ready' ? beganMs : endedMs) - beganMs;
      if (waitedMs >= span.min) continue;
      const message = `tuple ${id} was ready ${waitedMs} ms after ${began.event.kind}, expected at least ${span.min}`;
      violations.push({ checker: 'delays', message, operations: [] });
    }
    return violations;
  },
};

/**
 * When a partition was last seen to remove a tuple whose lease had ended by `dueMs`. In some runs an entry has only
 * three tuples, so working off the leases of an outage can take many seconds.
 */
function lastExpiry(history: History, partition: number, dueMs: number): number {
  let last = 0;
  for (const { events } of timelineOf(history).lines.values())
    for (const { event, time } of events)
      if (
        event.kind === 'EXPIRED' &&
        event.partition === partition &&
        (event.leaseEndMs ?? 0) <= dueMs
      )
        last = Math.max(last, time);
  return last;
}

/** A delayed tuple becomes ready soon after its delay, unless a fault interferes. */
export const lateReady: Checker = {
  name: 'late-ready',
  check(history) {
    const violations: Violation[] = [];
    const lateMs = readyWithinMs + history.wayMs;
    const end = history.quietAt ?? 0;
    const calmSince = calmSinceOf(history);
    for (const { id, state, span, began, ended } of new Waits(history)) {
      if (state !== 'delayed' && state !== 'claimed') continue;
      // The partition's clock may have stopped while its node was down.
      const timestampMs = ended?.event.atMs ?? Number.POSITIVE_INFINITY;
      if (timestampMs - began.event.atMs - span.max <= lateMs) continue;
      const since = ended === undefined ? Math.max(began.time, calmSince) : began.time;
      const caughtUp = lastExpiry(history, began.event.partition, began.event.atMs + span.max);
      const from = Math.max(since + span.max * nsPerMs, caughtUp);
      const to = Math.min(end, ended?.time ?? end);
      if (!hasCalm(history, { from, to, forNs: lateMs * nsPerMs }, '')) continue;
      const message = `tuple ${id} stayed ${state} for ${Math.round((to - from) / nsPerMs)} ms too long`;
      violations.push({ checker: 'late-ready', message, operations: [] });
    }
    return violations;
  },
};
