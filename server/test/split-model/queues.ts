/** Two jobs have an ordered key with a rate of one. The first has a result with another key (K3). */
import { ensure, may, type Scenario } from './checker.ts';
import {
  type Cluster,
  hasMoved,
  type Key,
  keyPairs,
  layouts,
  owner,
  partition,
  split,
  starts,
} from './cluster.ts';
import { deliver, isDrained, type Sender } from './outbox.ts';

interface State extends Cluster<Sender<'result'> & { isDefined: boolean; hasRecentTake: boolean }> {
  readonly key: Key;
  readonly resultKey: Key;
  first: 'ready' | 'claimed' | 'completed';
  isResultVisible: boolean;
  isPeriodOver: boolean;
}

const ordered = 'a job begins after the results of the last one';

export const queues: Scenario<State> = {
  needs: {
    'copy definitions': ordered,
    'empty outbox': ordered,
    'confirm after children': ordered,
    'copy recent takes': 'a key keeps its rate',
  },
  starts: starts(
    { outbox: [], isDefined: true, hasRecentTake: false },
    keyPairs.map(([key, resultKey]) => ({
      key,
      resultKey,
      first: 'ready',
      isResultVisible: false,
      isPeriodOver: false,
    })),
  ),

  *steps(state, on) {
    const here = partition(state, owner(state, state.key));
    yield* split(
      state,
      (parent) => ({
        outbox: [],
        isDefined: on('copy definitions'),
        hasRecentTake: parent.hasRecentTake && on('copy recent takes'),
      }),
      (parent) => isDrained(parent, on),
    );
    yield* deliver(state, on, (id) => {
      if (id === owner(state, state.resultKey)) state.isResultVisible = true;
    });
    if (state.first === 'ready') {
      yield may('a worker claims the first job', () => {
        state.first = 'claimed';
        here.hasRecentTake = true;
      });
      return;
    }
    yield may('the period of the rate ends', () => {
      state.isPeriodOver = true;
      for (const each of state.partitions) each.hasRecentTake = false;
    });
    for (const layout of layouts(state).filter((each) => each > here.id))
      if (state.first === 'claimed' && !hasMoved(state, on, here.id, layout))
        yield may(`the worker completes it with layout ${layout}`, () => {
          state.first = 'completed';
          here.outbox.push({ to: owner(state, state.resultKey, layout), layout, body: 'result' });
        });
    const isRunning = state.first === 'claimed' || here.outbox.length > 0;
    if (!here.isDefined || !(isRunning || here.hasRecentTake))
      yield may(`a worker claims the second job in P${here.id}`, () => {
        ensure(state.isResultVisible, ordered);
        ensure(state.isPeriodOver, 'a key keeps its rate');
      });
  },
};
