/**
 * Answers that imply that no other tuple matched: "nothing", lists and counts. At
 * some instant of the call, each partition must have held exactly the matches that the answer
 * implies.
 */
import type { TupleState } from '../../src/schema/gen/results.ts';
import { heldKeyOf, isTake, mayBeHeldBack, maySkip } from './held-back.ts';
import {
  type Checker,
  type EventKindJson,
  type History,
  homeOf,
  type Operation,
  type Violation,
  waiting,
} from './history.ts';
import { type Interval, instantsOf, type Line, timelineOf } from './timeline.ts';
import { matches, type TemplateJson } from './values.ts';

interface Span {
  readonly fewest: number;
  readonly most: number;
  /** For each instant: the number of matches that were definitely ready, and that may have been. */
  readonly sure: Int32Array;
  readonly maybe: Int32Array;
}

/** The states that reads, counts and increments find, unless they name others. Takes need a ready tuple. */
const visible: readonly TupleState[] = ['ready', 'claimed', 'delayed', 'waiting', 'dead'];
const readyOnly: readonly TupleState[] = ['ready'];

function statesOf(operation: Operation): readonly TupleState[] {
  return operation.arguments.states ?? (isTake(operation) ? readyOnly : visible);
}

/** After these events, it is sure that the tuple was claimed until then. */
const endsClaim: ReadonlySet<EventKindJson | undefined> = new Set([
  'COMPLETED',
  'REPLACED',
  'DELETED',
]);

/**
 * Whether a read must have seen the tuple during all this time. A receipt may have removed a handed-over
 * tuple. A claim may have ended with its session, and its tuple waited to return. No event reports either.
 */
function isSure({ events }: Line, { state, to }: Interval): boolean {
  if (state === 'claimed') return endsClaim.has(events[to]?.event.kind);
  return state !== 'handed';
}

/** The number of matches in one partition during a call, in the given states. */
function matchesOver(
  line: Line,
  operation: Operation,
  template: TemplateJson | null,
  states: readonly TupleState[],
  isHeldBack = (_: Interval): boolean => false,
): Span {
  const { first, last } = instantsOf(line, operation);
  const count = last - first + 1;
  const sure = new Int32Array(count + 1);
  const maybe = new Int32Array(count + 1);
  for (const interval of line.intervals) {
    if (interval.to <= first || interval.from > last) continue;
    if (!states.includes(interval.state)) continue;
    if (interval.space !== operation.arguments.space || !matches(template, interval.tuple))
      continue;
    const from = Math.max(interval.from, first) - first;
    const to = Math.min(interval.to, last + 1) - first;
    add(maybe, from, to);
    const isKnown = isSure(line, interval) && !isHeldBack(interval);
    const sureTo = isKnown ? Math.min(to, interval.hiddenFrom - first) : from;
    if (sureTo > from) add(sure, from, sureTo);
  }
  for (let at = 1; at < count; at++) {
    sure[at] = (sure[at] ?? 0) + (sure[at - 1] ?? 0);
    maybe[at] = (maybe[at] ?? 0) + (maybe[at - 1] ?? 0);
  }
  const ofSure = sure.subarray(0, count);
  const ofMaybe = maybe.subarray(0, count);
  return { sure: ofSure, maybe: ofMaybe, fewest: Math.min(...ofSure), most: Math.max(...ofMaybe) };
}

function add(steps: Int32Array, from: number, to: number): void {
  steps[from] = (steps[from] ?? 0) + 1;
  steps[to] = (steps[to] ?? 0) - 1;
}

function nothingFound(history: History, operation: Operation, violations: Violation[]): void {
  const template = operation.arguments.template ?? null;
  const { min = 1 } = operation.arguments;
  const states = statesOf(operation);
  for (const line of timelineOf(history).lines.values()) {
    const during = { ...instantsOf(line, operation), since: operation.invoked };
    const isHeldBack = (job: Interval): boolean =>
      maySkip(history, operation, job.id) ||
      (isTake(operation) && mayBeHeldBack(history, line, job, during));
    const span = matchesOver(line, operation, template, states, isHeldBack);
    if (span.fewest < min) continue;
    const message = `${operation.operation} found nothing, but partition ${line.partition} always had ${span.fewest} match(es)`;
    violations.push({ checker: 'empty', message, operations: [operation.id] });
  }
}

/** A read of many that has room for more returns every tuple that matched throughout the call, once. */
function leftOut(history: History, operation: Operation, violations: Violation[]): void {
  const { template = null, space, max = 1 } = operation.arguments;
  const states = statesOf(operation);
  const found = new Set(operation.result.found?.map(({ id }) => id));
  if (found.size !== operation.result.found?.length) {
    const message = `${operation.operation} returned a tuple twice`;
    violations.push({ checker: 'empty', message, operations: [operation.id] });
  }
  if (found.size >= max) return;
  for (const line of timelineOf(history).lines.values()) {
    const { first, last } = instantsOf(line, operation);
    const missed = line.intervals.filter(
      (each) =>
        states.includes(each.state) &&
        isSure(line, each) &&
        each.from <= first &&
        Math.min(each.to, each.hiddenFrom) > last &&
        each.space === space &&
        !found.has(each.id) &&
        matches(template, each.tuple),
    );
    if (missed.length === 0) continue;
    const message = `${operation.operation} returned ${found.size} tuple(s) and omitted ${missed.length} of partition ${line.partition}`;
    violations.push({ checker: 'empty', message, operations: [operation.id] });
  }
}

/** Marks the tuples that an answer must have omitted because their lease was over. */
function hiddenFor(
  history: History,
  line: Line,
  operation: Operation,
  hidden: Map<Interval, number>,
): void {
  const { first, last } = instantsOf(line, operation);
  const template = operation.arguments.template ?? null;
  for (const interval of line.intervals) {
    if (interval.state !== 'ready' || interval.renewed || interval.hiddenFrom > last) continue;
    if (interval.from > first || interval.to <= last) continue;
    if (isTake(operation) && heldKeyOf(history, interval) !== undefined) continue;
    if (interval.space !== operation.arguments.space || !matches(template, interval.tuple))
      continue;
    hidden.set(
      interval,
      Math.min(operation.completed, hidden.get(interval) ?? operation.completed),
    );
  }
}

/**
 * After one client did not see a tuple because its lease was over, no other client sees it
 * (semantics 4.25).
 */
function reappeared(history: History, violations: Violation[]): void {
  for (const line of timelineOf(history).lines.values()) {
    const hidden = new Map<Interval, number>();
    for (const operation of history.operations) {
      const { outcome, arguments: asked } = operation;
      if (outcome === 'nothing' && waiting.has(operation.operation) && (asked.min ?? 1) === 1) {
        hiddenFor(history, line, operation, hidden);
      }
    }
    if (hidden.size === 0) continue;
    for (const operation of history.operations) {
      if (!waiting.has(operation.operation)) continue;
      for (const found of operation.result.found ?? []) {
        if (homeOf(history, found) !== line.partition) continue;
        for (const [interval, since] of hidden) {
          if (interval.id !== found.id || interval.tupleRevision !== found.revision) continue;
          if (interval.deliveries !== found.deliveries || operation.invoked <= since) continue;
          const message = `tuple ${found.id} was seen after its lease had hidden it`;
          violations.push({ checker: 'leases', message, operations: [operation.id] });
        }
      }
    }
  }
}

function counted(history: History, operation: Operation, violations: Violation[]): void {
  const { template, pinned } = operation.arguments;
  const count = operation.result.count ?? 0;
  let fewest = 0;
  let most = 0;
  const spans: Span[] = [];
  for (const line of timelineOf(history).lines.values()) {
    const span = matchesOver(line, operation, template ?? null, statesOf(operation));
    fewest += span.fewest;
    most += span.most;
    if (span.most > 0) spans.push(span);
  }
  const one = spans[0];
  const exact = pinned === true && spans.length === 1 && one !== undefined;
  const fits = exact
    ? one.sure.some((sure, at) => sure <= count && count <= (one.maybe[at] ?? 0))
    : fewest <= count && count <= most;
  if (fits) return;
  const message = `counted ${count}, expected ${fewest} to ${most}`;
  violations.push({ checker: 'empty', message, operations: [operation.id] });
}

/** Finds wrong "nothing" answers, incomplete lists and wrong counts. */
export const empty: Checker = {
  name: 'empty',
  check(history) {
    const violations: Violation[] = [];
    if (history.committed === undefined) return violations;
    for (const operation of history.operations) {
      const { operation: name, outcome } = operation;
      if (waiting.has(name) && outcome === 'nothing') nothingFound(history, operation, violations);
      else if ((name === 'read-many' || name === 'read-each') && outcome === 'ok')
        leftOut(history, operation, violations);
      else if (name === 'count' && outcome === 'ok') counted(history, operation, violations);
      else if (name === 'increment' && outcome === 'nothing')
        nothingFound(history, operation, violations);
    }
    reappeared(history, violations);
    return violations;
  },
};

/**
 * Checks that the committed history follows the rules and that every answer is consistent with it.
 */
export const linearizable: Checker = {
  name: 'linearizable',
  check: (history) => (history.committed === undefined ? [] : timelineOf(history).violations),
};
