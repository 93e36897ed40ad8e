/** A stream begins with all tuples or with the oldest events, and can resume at any time. */
import { ensure, may, must, type On, type Scenario, type Steps } from './checker.ts';
import {
  type Cluster,
  everyPartition,
  hasMoved,
  type Key,
  keys,
  layouts,
  newest,
  owner,
  partition,
  split,
  starts,
} from './cluster.ts';

type Event = { readonly key: Key; readonly version: number } | { readonly child: number };

interface Place {
  /** The number of events that were read. */
  position: number;
  /** The last listed tuple. The keys are also the ids, and `z` comes after all of them. */
  listed: Key | '' | 'z';
}

interface State extends Cluster<{ events: Event[] }> {
  readonly begin: 'all tuples' | 'oldest events';
  versions: Record<Key, number>;
  /** By partition. */
  stream: Record<number, Place> | null;
  /** The client's last cursor, with the places of later events. */
  cursor: Record<number, Place>;
  seen: Partial<Record<Key, number>>;
}

const complete = 'a stream has no gap and no repetition';

function* begin(state: State, on: On): Steps {
  const isListing = state.begin === 'all tuples';
  for (const layout of layouts(state)) {
    // The parents still keep their splits among their events.
    const ids = !isListing && on('oldest events: parents first') ? [0] : everyPartition(layout);
    if (isListing && ids.some((id) => hasMoved(state, on, id, layout))) continue;
    yield must(`the stream begins with layout ${layout}`, () => {
      for (const id of ids) {
        const position = isListing ? partition(state, id).events.length : 0;
        state.cursor[id] = { position, listed: isListing ? '' : 'z' };
      }
      state.stream = structuredClone(state.cursor);
      if (!isListing) state.seen = { a: 0, b: 0, c: 0 };
    });
  }
}

function* read(state: State, on: On, stream: Record<number, Place>, id: number): Steps {
  const place = stream[id];
  if (place === undefined) return;
  const { events } = partition(state, id);
  const event = events[place.position];
  const send = (key: Key, version: number, previous: number | undefined): void => {
    ensure(state.seen[key] === previous, complete);
    state.seen[key] = version;
    state.cursor[id] = { ...place };
  };
  // Before its first tuple, a listing needs no events of tuples.
  if (place.listed === '' && !on('never skip a split'))
    yield may(`the stream skips the events of P${id}`, () => (place.position = events.length));
  if (event === undefined) {
    const key = keys.find((each) => each > place.listed && owner(state, each) === id);
    yield must(`the stream lists ${key ?? 'no further tuple'} in P${id}`, () => {
      place.listed = key ?? 'z';
      if (key !== undefined) send(key, state.versions[key], undefined);
    });
    return;
  }
  yield must(`the stream reads ${JSON.stringify(event)} in P${id}`, () => {
    place.position += 1;
    if ('key' in event) {
      if (event.key <= place.listed) send(event.key, event.version, event.version - 1);
    } else if (on('follow the split')) {
      stream[event.child] ??= {
        position: 0,
        listed: on('list after the same id') ? place.listed : '',
      };
      if (on('cursor at the split')) state.cursor = structuredClone(stream);
    }
  });
}

const unread = { versions: { a: 0, b: 0, c: 0 }, stream: null, cursor: {}, seen: {} };

export const notify: Scenario<State> = {
  needs: {
    MOVED: complete,
    'follow the split': complete,
    'cursor at the split': complete,
    'list after the same id': complete,
    'never skip a split': complete,
    'oldest events: parents first': complete,
  },
  starts: starts({ events: [] }, [
    { begin: 'all tuples', ...unread },
    { begin: 'oldest events', ...unread },
  ]),

  *steps(state, on) {
    const { stream, versions } = state;
    yield* split(state, (parent) => {
      parent.events.push({ child: newest(state) });
      return { events: [] };
    });
    if (versions.c < 2)
      yield may('c changes', () => {
        versions.c += 1;
        partition(state, owner(state, 'c')).events.push({ key: 'c', version: versions.c });
      });
    if (stream === null) {
      yield* begin(state, on);
      return;
    }
    for (const { id } of state.partitions) yield* read(state, on, stream, id);
    yield may('the client resumes', () => (state.stream = structuredClone(state.cursor)));
  },

  atRest({ seen, versions }) {
    for (const key of keys) ensure(seen[key] === versions[key], complete);
  },
};
