/**
 * Notification: each stream equals the committed history of its subscription, without gap or
 * repetition.
 */
import {
  type Checker,
  type Committed,
  comparePlaces,
  type EventJson,
  type History,
  homeOf,
  type Stream,
  type Violation,
} from './history.ts';
import { matches } from './values.ts';

/** A stream that lags less than this at `quiet` must have sent everything. */
const settleNs = 1_000_000_000;

function wanted(stream: Stream, event: EventJson): boolean {
  const { space, template, kinds } = stream.operation.arguments;
  if (event.space !== space) return false;
  if (kinds !== undefined && kinds.length > 0 && !kinds.includes(event.kind)) return false;
  if (matches(template ?? null, event.tuple)) return true;
  return event.old !== null && matches(template ?? null, event.old);
}

function placeOf(event: EventJson): string {
  return `${event.partition}:${event.revision}.${event.position}`;
}

/** Whether an event of a stream is correct. It may lack some fields. */
function sameEvent(committed: EventJson, seen: EventJson): boolean {
  return (Object.keys(seen) as (keyof EventJson)[]).every(
    (key) => JSON.stringify(committed[key]) === JSON.stringify(seen[key]),
  );
}

class StreamCheck {
  readonly #history: History;
  readonly #stream: Stream;
  readonly violations: Violation[] = [];

  constructor(history: History, stream: Stream) {
    this.#history = history;
    this.#stream = stream;
  }

  run(): readonly Violation[] {
    const seen = this.#seenByPartition();
    const all = [...(this.#history.committed?.values() ?? [])].flat();
    all.sort((one, other) => comparePlaces(one.event, other.event));
    for (const partition of new Set(all.map(({ event }) => event.partition))) {
      const committed = all.filter(({ event }) => event.partition === partition);
      this.#partition(committed, seen.get(partition) ?? []);
    }
    this.#checkOrder();
    return this.violations;
  }

  /** The events of a key keep their order when it moves to another partition, whose revisions are higher. */
  #checkOrder(): void {
    const last = new Map<number, EventJson>();
    for (const { event } of this.#stream.events) {
      const home = homeOf(this.#history, event);
      const before = last.get(home);
      if (before !== undefined && before.revision > event.revision)
        this.#say(`${placeOf(event)} was sent after ${placeOf(before)}`);
      last.set(home, event);
    }
  }

  #seenByPartition(): Map<number, EventJson[]> {
    const byPartition = new Map<number, EventJson[]>();
    for (const { event } of this.#stream.events) {
      const list = byPartition.get(event.partition);
      if (list === undefined) {
        byPartition.set(event.partition, [event]);
        continue;
      }
      const before = list.at(-1);
      if (before !== undefined && comparePlaces(before, event) >= 0) {
        this.#say(`${placeOf(event)} was sent after ${placeOf(before)}`);
      }
      list.push(event);
    }
    return byPartition;
  }

  #partition(committed: readonly Committed[], seen: readonly EventJson[]): void {
    const expected = committed.filter(({ event }) => wanted(this.#stream, event));
    const places = new Map(expected.map((each, at) => [placeOf(each.event), at]));
    let first = Number.POSITIVE_INFINITY;
    let last = -1;
    for (const event of seen) {
      const at = places.get(placeOf(event));
      if (at === undefined) {
        this.#say(`${event.kind} at ${placeOf(event)} was not requested`);
        continue;
      }
      const original = expected[at]?.event;
      if (original !== undefined && !sameEvent(original, event)) {
        this.#say(`${placeOf(event)} differs from the committed event`);
      }
      if (at > last + 1 && last >= 0) this.#gap(expected, last + 1, at);
      first = Math.min(first, at);
      last = Math.max(last, at);
    }
    this.#ends(expected, first, last);
  }

  /**
   * Events that were committed after the first cursor arrived, and well before the stream ended,
   * must be included.
   */
  #ends(expected: readonly Committed[], first: number, last: number): void {
    const from = this.#stream.cursors[0] ?? Number.POSITIVE_INFINITY;
    const { completed } = this.#stream.operation;
    const ended = this.#history.ends.get(this.#stream.operation.process) ?? completed;
    const quietAt = this.#history.quietAt ?? Number.NEGATIVE_INFINITY;
    const until = ended >= quietAt && completed >= quietAt ? quietAt - settleNs : 0;
    for (const { time, at } of expected.map((each, at) => ({ time: each.time, at }))) {
      const missedAtStart = time > from && at < first && last >= 0;
      const missedAtEnd = time > from && time < until && at > last;
      if (missedAtStart || missedAtEnd) {
        this.#gap(expected, at, at + 1);
        return;
      }
    }
  }

  #gap(expected: readonly Committed[], from: number, to: number): void {
    const place = expected[from];
    this.#say(`${to - from} event(s) after ${place ? placeOf(place.event) : '?'} were not sent`);
  }

  #say(message: string): void {
    const operations = [this.#stream.operation.id];
    this.violations.push({ checker: 'notify', message, operations });
  }
}

/**
 * Streams have commit order, no gap and no repetition, and their events equal the committed
 * history.
 */
export const notify: Checker = {
  name: 'notify',
  check(history) {
    const violations: Violation[] = [];
    if (history.committed === undefined) return violations;
    for (const stream of history.streams) {
      // For streams that begin with all tuples, see views.ts.
      const { observer, from } = stream.operation.arguments;
      if (observer === true || from === 'all') continue;
      violations.push(...new StreamCheck(history, stream).run());
    }
    return violations;
  },
};
