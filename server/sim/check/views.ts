/**
 * Notifications that begin with all tuples: at each cursor, a client that applies the events in order has
 * the tuples that the space had at the cursor's positions.
 */
import {
  type Checker,
  type Committed,
  comparePlaces,
  type EventJson,
  type History,
  homeOf,
  type Stay,
  type Stop,
  type Stream,
  staysOf,
  type Violation,
} from './history.ts';
import { matches } from './values.ts';

type Tuples = Map<number, EventJson>;

/** After these events, the tuple is not in the space, or another client has it. */
const removals: ReadonlySet<string> = new Set(['TAKEN', 'EXPIRED', 'DELETED', 'COMPLETED']);

function apply(tuples: Tuples, stream: Stream, event: EventJson): void {
  const { template = null } = stream.operation.arguments;
  if (removals.has(event.kind) || !matches(template, event.tuple)) tuples.delete(event.id);
  else tuples.set(event.id, event);
}

/** What both the event that made a tuple and a later `present` event say about it. */
function shown({ id, tupleRevision, deliveries, tuple, state = 'ready' }: EventJson): string {
  return JSON.stringify([id, tupleRevision, deliveries, tuple, state]);
}

function isDuring(
  { partition, revision }: Pick<EventJson, 'partition' | 'revision'>,
  stay: Stay,
): boolean {
  return partition === stay.partition && revision >= stay.from && revision <= stay.until;
}

class ViewCheck {
  readonly #history: History;
  readonly #stream: Stream;
  readonly #committed: ReadonlyMap<number, readonly Committed[]>;
  /** What the client has, by partition. */
  readonly #view = new Map<number, Tuples>();
  /** What the space has, by partition, and the next committed event. */
  readonly #space = new Map<number, { readonly tuples: Tuples; next: number }>();
  /** The stay of each partition's last event. A cursor no longer names a child that it has read to its end. */
  readonly #stays = new Map<number, number>();
  readonly violations: Violation[] = [];

  constructor(history: History, stream: Stream) {
    this.#history = history;
    this.#committed = history.committed ?? new Map();
    this.#stream = stream;
  }

  run(): readonly Violation[] {
    let at = 0;
    for (const stop of this.#stream.stops) {
      for (const { event } of this.#stream.events.slice(at, stop.events)) this.#see(event);
      at = stop.events;
      for (const partition of new Set([...this.#committed.keys(), ...this.#view.keys()])) {
        // The keys are in the last partition to which the stream has followed them.
        const place = staysOf(this.#history, partition)
          .slice(this.#stays.get(partition))
          .flatMap((stay) => stop.places.filter((each) => isDuring(each, stay)))
          .at(-1);
        if (place !== undefined) this.#compare({ ...place, partition });
      }
      if (this.violations.length > 0) break;
    }
    return this.violations;
  }

  #see(event: EventJson): void {
    const home = homeOf(this.#history, event);
    const tuples = this.#view.get(home) ?? new Map();
    this.#view.set(home, tuples);
    const stay = staysOf(this.#history, home).findIndex((each) => isDuring(event, each));
    if (stay >= 0) this.#stays.set(home, stay);
    if (event.kind === 'WRITTEN' && tuples.has(event.id)) this.#say(`${event.id} came twice`);
    apply(tuples, this.#stream, event);
  }

  #compare(place: Stop['places'][number]): void {
    const { partition, listed } = place;
    const space = this.#space.get(partition) ?? { tuples: new Map(), next: 0 };
    this.#space.set(partition, space);
    const events = this.#committed.get(partition) ?? [];
    for (; space.next < events.length; space.next += 1) {
      const { event } = events[space.next] as Committed;
      if (comparePlaces(event, place) > 0) break;
      if (event.space === this.#stream.operation.arguments.space)
        apply(space.tuples, this.#stream, event);
    }
    const view = this.#view.get(partition) ?? new Map<number, EventJson>();
    for (const [id, event] of space.tuples) {
      if (id > listed) continue;
      const seen = view.get(id);
      // The tuples of a session that has ended return one after the other, and no event says when.
      if (seen === undefined && event.state === 'claimed') continue;
      const expected = shown(event);
      if (seen === undefined) this.#say(`${id} is missing`);
      else if (shown(seen) !== expected) this.#say(`${shown(seen)} should be ${expected}`);
    }
    for (const id of view.keys()) if (!space.tuples.has(id)) this.#say(`${id} should be gone`);
  }

  #say(message: string): void {
    const operations = [this.#stream.operation.id];
    this.violations.push({ checker: 'views', message: `tuple ${message}`, operations });
  }
}

/** See the top of the file. */
export const views: Checker = {
  name: 'views',
  check(history: History) {
    if (history.committed === undefined) return [];
    return history.streams.flatMap((stream) => new ViewCheck(history, stream).run());
  },
};
