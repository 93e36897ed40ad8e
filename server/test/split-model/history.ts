/** Jobs end while a client searches the history for two keys. */
import { ensure, may, type Scenario } from './checker.ts';
import {
  type Call,
  type Cluster,
  everyPartition,
  type Key,
  newCall,
  owner,
  partition,
  route,
  split,
  starts,
} from './cluster.ts';

interface State extends Cluster<{ history: Key[] }> {
  readonly wanted: readonly Key[];
  ended: Key[];
  /** The matches that had ended when the search began. */
  expected: Key[] | null;
  call: Call<Key[]>;
}

const found = 'a search finds each earlier end once';

export const history: Scenario<State> = {
  needs: { MOVED: found, 'history stays in the parent': found, 'search all partitions': found },
  starts: starts({ history: [] }, [
    { wanted: ['b', 'c'], ended: [], expected: null, call: newCall() },
  ]),

  *steps(state, on) {
    const { wanted, ended, expected } = state;
    yield* split(state, () => (on('history stays in the parent') ? { history: [] } : {}));
    for (const key of wanted.filter((each) => !ended.includes(each)))
      yield may(`job ${key} ends`, () => {
        ended.push(key);
        partition(state, owner(state, key)).history.push(key);
      });
    if (expected === null) {
      yield may('the search begins', () => (state.expected = [...ended]));
      return;
    }
    yield* route(state, on, state.call, {
      name: 'the search',
      targets: (layout) =>
        on('search all partitions')
          ? everyPartition(layout)
          : wanted.map((key) => owner(state, key, layout)),
      apply: (id) => [...partition(state, id).history],
      finish(answers) {
        const jobs = Object.values(answers).flat();
        for (const key of expected) ensure(jobs.filter((job) => job === key).length === 1, found);
      },
    });
  },
};
