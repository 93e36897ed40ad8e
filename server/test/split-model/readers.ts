/** Three events of one key become tuples of a named reader (R1), which have another key. */
import { ensure, may, must, type Scenario } from './checker.ts';
import {
  type Cluster,
  type Key,
  keyPairs,
  layouts,
  owner,
  partition,
  split,
  starts,
} from './cluster.ts';
import { deliver, isDrained, type Sender } from './outbox.ts';

interface State extends Cluster<Sender<number> & { hasReader: boolean; events: number[] }> {
  readonly key: Key;
  readonly readerKey: Key;
  happened: number;
  arrived: number;
}

const inOrder = 'a reader gets each event once, in order';

export const readers: Scenario<State> = {
  needs: {
    'copy readers': inOrder,
    'no waiting events': inOrder,
    'send to the initial partition': inOrder,
  },
  starts: starts(
    { outbox: [], hasReader: true, events: [] },
    keyPairs.map(([key, readerKey]) => ({ key, readerKey, happened: 0, arrived: 0 })),
  ),

  *steps(state, on) {
    const source = partition(state, owner(state, state.key));
    if (state.happened < 3)
      yield may(`an event happens in P${source.id}`, () => {
        state.happened += 1;
        if (source.hasReader) source.events.push(state.happened);
      });
    for (const { id, events, outbox } of state.partitions) {
      const [body] = events;
      if (body === undefined) continue;
      for (const layout of on('send to the initial partition') ? [1] : layouts(state))
        yield must(`P${id} sends event ${body} with layout ${layout}`, () => {
          events.shift();
          outbox.push({ to: owner(state, state.readerKey, layout), layout, body });
        });
    }
    yield* deliver(state, on, (id, event) => {
      if (id !== owner(state, state.readerKey)) return;
      state.arrived += 1;
      ensure(event === state.arrived, inOrder);
    });
    yield* split(
      state,
      () => ({ outbox: [], events: [], hasReader: on('copy readers') }),
      (parent) => isDrained(parent, on) && (parent.events.length === 0 || !on('no waiting events')),
    );
  },

  atRest: (state) => ensure(state.arrived === state.happened, inOrder),
};
