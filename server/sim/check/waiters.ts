/**
 * Waiting calls: they are served if possible, in the order of their arrival, and answered in time.
 */
import { disturbed, hasCalm } from './calm.ts';
import { heldKeyOf, isTake, mayBeHeldBack, maySkip, peersOf } from './held-back.ts';
import {
  type Checker,
  claimedBy,
  type History,
  type Operation,
  receivedBy,
  type Violation,
  waiting,
} from './history.ts';
import { type Interval, type Line, timelineOf } from './timeline.ts';
import { matches, type PatternJson } from './values.ts';

const nsPerMs = 1_000_000;
/** A tuple that was written this long before the end must have found its waiters. */
const settleNs = 1_000 * nsPerMs;
/**
 * The end of a wait is answered within 50 ms (semantics 3.20), plus the time of request and answer.
 */
const endAnsweredMs = 50;
/** The same for a take without a session. */
const sessionlessAnsweredMs = 1_000;
/** Added to the time of a request: how long a partition needs to learn of a session. */
const arrivedMs = 500;

/**
 * I8 and I9: at rest, no living client waits although a match is free, and every ended wait was
 * answered.
 */
export const waiters: Checker = {
  name: 'waiters',
  check(history) {
    const violations: Violation[] = [];
    const { quietAt } = history;
    if (quietAt === undefined) return violations;
    const say = (message: string, operation: Operation): void => {
      violations.push({ checker: 'waiters', message, operations: [operation.id] });
    };
    const left = history.operations.flatMap((each) =>
      each.operation === 'survey'
        ? (each.result.found ?? []).map((found) => ({ found, space: each.arguments.space }))
        : [],
    );
    for (const operation of history.operations) {
      const { operation: name, invoked, completed, arguments: asked, process } = operation;
      if (name === 'notify' || name === 'read-each' || name === 'survey') continue;
      if (completed <= quietAt || invoked > quietAt - settleNs || history.ends.has(process))
        continue;
      const blocks = waiting.has(name) && (asked.waitMs === null || (asked.waitMs ?? 0) > 0);
      const waitEnd = invoked + (asked.waitMs ?? Number.POSITIVE_INFINITY) * nsPerMs;
      if (!blocks || waitEnd < quietAt - settleNs) {
        say(`${name} of ${process} was never answered`, operation);
        continue;
      }
      const free = left.filter(
        ({ found, space }) =>
          space === asked.space &&
          found.state === 'ready' &&
          found.leaseEndMs === null &&
          !maySkip(history, operation, found.id) &&
          // `starved` knows whether its turn has come.
          !(isTake(operation) && heldKeyOf(history, { space: space ?? '', tuple: found.tuple })) &&
          matches(asked.template ?? null, found.tuple),
      );
      if (free.length < (asked.min ?? 1)) continue;
      say(`${name} of ${process} waits although tuple ${free[0]?.found.id} is free`, operation);
    }
    return violations;
  },
};

/** The longest time for which a call may wait beside a free match without a fault. */
const starvedMs = 1_500;

/** A job that is not free at once can be so this many ms later, when a receipt has come or a rate has room. */
const laterMs = 3_000;

/** The parts of a time span in which nothing has held a ready job back. */
function freeSpans(
  history: History,
  line: Line,
  job: Interval,
  { from, to }: { readonly from: number; readonly to: number },
): readonly { readonly from: number; readonly to: number }[] {
  const changes = peersOf(history, line, job)
    .flatMap((each) => [each.from, each.to])
    .filter((at) => at > job.from && at < job.to);
  const places = [...new Set([job.from, ...changes])].sort((one, other) => one - other);
  return places.flatMap((at, index) => {
    const began = Math.max(from, line.events[at]?.time ?? to);
    const ended = Math.min(to, line.events[places[index + 1] ?? job.to]?.time ?? to);
    const since = [began, began + laterMs * nsPerMs].find(
      (time) => !mayBeHeldBack(history, line, job, { first: at, last: at, since: time }),
    );
    return since === undefined ? [] : { from: since, to: ended };
  });
}

/** I8 during a run: no call waits long although a tuple that it wants is free. */
export const starved: Checker = {
  name: 'starved',
  check(history) {
    const violations: Violation[] = [];
    const end = history.quietAt ?? 0;
    const forNs = (starvedMs + history.wayMs) * nsPerMs;
    const waits = history.operations.filter(
      (each) =>
        waiting.has(each.operation) &&
        (each.arguments.min ?? 1) <= 1 &&
        !history.ends.has(each.process) &&
        Math.min(each.completed, end) - each.invoked > forNs,
    );
    if (waits.length === 0) return violations;
    for (const line of timelineOf(history).lines.values()) {
      const { events, intervals } = line;
      for (const interval of intervals) {
        if (interval.state !== 'ready' || interval.leaseEndMs !== null || interval.renewed)
          continue;
        const from = events[interval.from]?.time ?? end;
        const to = Math.min(end, events[interval.to]?.time ?? end);
        if (to - from < forNs) continue;
        for (const wait of waits) {
          const { id, invoked, completed, operation, process, arguments: asked } = wait;
          const span = { from: Math.max(from, invoked), to: Math.min(to, completed), forNs };
          if (span.to - span.from < forNs || asked.space !== interval.space) continue;
          if (!matches(asked.template ?? null, interval.tuple)) continue;
          if (maySkip(history, wait, interval.id)) continue;
          const free = isTake(wait) ? freeSpans(history, line, interval, span) : [span];
          if (!free.some((each) => hasCalm(history, { ...each, forNs }, process))) continue;
          const message = `${operation} of ${process} waited ${Math.round((span.to - span.from) / nsPerMs)} ms although tuple ${interval.id} was free`;
          violations.push({ checker: 'starved', message, operations: [id] });
        }
      }
    }
    return violations;
  },
};

function sessionOf({ process, session }: Operation): string {
  return `${process} ${session ?? ''}`;
}

/** When each session first answered. */
function firstAnswersOf(history: History): ReadonlyMap<string, number> {
  const answers = new Map<string, number>();
  for (const operation of history.operations) {
    const key = sessionOf(operation);
    answers.set(key, Math.min(answers.get(key) ?? Number.POSITIVE_INFINITY, operation.completed));
  }
  return answers;
}

/**
 * Whether a take may need a second round of messages. Partitions offer their tuples to an unpinned
 * take. If its acceptance comes too late, the offer has expired and the take asks all of them again
 * (protocol W3). The end of a wait limits this. A take that does not wait continues.
 */
function mayMissOffer({ operation, arguments: { pinned, waitMs } }: Operation): boolean {
  return waitMs === 0 && pinned === false && /^(take|claim)/.test(operation);
}

/** How many rounds of messages a call needs. A take of several tuples chooses them, checks its holds, and hands them over (protocol T12). */
function roundsOf(operation: Operation): number {
  const { pinned, min = 1 } = operation.arguments;
  if (pinned === false && isTake(operation) && min > 1) return 3;
  return mayMissOffer(operation) ? 2 : 1;
}

/** Semantics 7.10: how long a take without a wait can wait for the receipt of a job that holds others back, in ms. */
function receiptWaitMs(history: History, operation: Operation): number {
  const { space = '', template, waitMs } = operation.arguments;
  const isHeld = ({ matchers: [tag] }: PatternJson): boolean =>
    tag !== undefined &&
    'actual' in tag &&
    heldKeyOf(history, { space, tuple: [tag.actual] }) !== undefined;
  return waitMs === 0 && isTake(operation) && template?.some(isHeld) ? 1_000 : 0;
}

/** Semantics 3.20: a call is answered within 50 ms after its wait. Not checked near faults. */
export const waitEnds: Checker = {
  name: 'wait-ends',
  check(history) {
    const violations: Violation[] = [];
    const firstAnswers = firstAnswersOf(history);
    for (const operation of history.operations) {
      const { waitMs } = operation.arguments;
      if (!waiting.has(operation.operation) || waitMs === null || waitMs === undefined) continue;
      if (history.ends.has(operation.process)) continue;
      // The first call of a session is sent when the session is open.
      const isFirst = (firstAnswers.get(sessionOf(operation)) ?? 0) >= operation.invoked;
      const ways = Number(isFirst) + roundsOf(operation);
      const graceMs = operation.arguments.session === false ? sessionlessAnsweredMs : endAnsweredMs;
      const lateMs = graceMs + ways * history.wayMs + receiptWaitMs(history, operation);
      const due = operation.invoked + (waitMs + lateMs) * nsPerMs;
      if (
        operation.completed <= due ||
        disturbed(history, operation.invoked, due, [operation.process])
      )
        continue;
      if (history.quietAt === undefined || due > history.quietAt) continue;
      const message = `${operation.operation} with a wait of ${waitMs} ms was answered ${Math.round((operation.completed - due) / nsPerMs)} ms too late`;
      violations.push({ checker: 'wait-ends', message, operations: [operation.id] });
    }
    return violations;
  },
};

/** Served pinned takes and claims of a single tuple, with the place of their hand-over. */
function servedTakes(history: History): { operation: Operation; partition: number; at: number }[] {
  const places = new Map<string, { partition: number; at: number }>();
  for (const [partition, events] of history.committed ?? []) {
    for (const { event, at } of events) {
      if (event.kind !== 'TAKEN' && event.kind !== 'CLAIMED') continue;
      places.set(`${event.id}/${event.deliveries}`, { partition, at });
    }
  }
  const served: { operation: Operation; partition: number; at: number }[] = [];
  for (const operation of history.operations) {
    const { operation: name, arguments: asked } = operation;
    if ((name !== 'take' && name !== 'claim') || asked.pinned !== true) continue;
    const found = receivedBy(operation)[0] ?? claimedBy(operation)[0];
    const place = found && places.get(`${found.id}/${found.deliveries}`);
    if (place !== undefined) served.push({ operation, ...place });
  }
  return served.sort((left, right) => left.at - right.at);
}

/**
 * Semantics 3.26, W1: of the waiters that match, the one that came first is served. Only checked
 * without faults.
 */
export const firstCome: Checker = {
  name: 'first-come',
  check(history) {
    const violations: Violation[] = [];
    const byPartition = new Map<number, ReturnType<typeof servedTakes>>();
    for (const take of servedTakes(history)) {
      const list = byPartition.get(take.partition);
      if (list === undefined) byPartition.set(take.partition, [take]);
      else list.push(take);
    }
    for (const list of byPartition.values()) {
      for (const [at, later] of list.entries()) {
        for (const earlier of list.slice(0, at)) {
          // `earlier` was served first. `later` must not have waited for the same tuple before it
          // arrived.
          const { operation: early } = earlier;
          const { operation: late } = later;
          if (late.invoked + (arrivedMs + history.wayMs) * nsPerMs > early.invoked) continue;
          const { id = 0, tuple = [] } = early.result.found?.[0] ?? {};
          const meant =
            late.arguments.space === early.arguments.space && !maySkip(history, late, id);
          if (!meant || !matches(late.arguments.template ?? null, tuple)) continue;
          if (disturbed(history, late.invoked, late.completed, [late.process, early.process])) {
            continue;
          }
          const message = `take of ${early.process} was served before an earlier one of ${late.process}`;
          violations.push({ checker: 'first-come', message, operations: [early.id, late.id] });
        }
      }
    }
    return violations;
  },
};
