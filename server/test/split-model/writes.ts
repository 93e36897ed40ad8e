/** A `writeMany` of all keys is resent. The router also adds up counts, as for a `cancel`. */
import { ensure, type Scenario } from './checker.ts';
import {
  type Call,
  type Cluster,
  everyPartition,
  type Key,
  keys,
  newCall,
  newest,
  owner,
  partition,
  type Revision,
  route,
  split,
  starts,
} from './cluster.ts';

interface Result {
  readonly revision: Revision;
  /** In the order of the request. A key stands for the id of its tuple. */
  readonly ids: Key[];
}

interface State extends Cluster<{ result: Result | null }> {
  written: Key[];
  call: Call<Result>;
}

const range = (state: State, { partition, layout }: Revision): Key[] =>
  keys.filter((key) => owner(state, key, layout) === partition);

export const writes: Scenario<State> = {
  needs: {
    MOVED: 'a tuple is in the partition of its key',
    'copy results': 'no tuple is written twice',
    'pick by revision': 'each tuple gets its own id',
  },
  starts: starts({ result: null }, [{ written: [], call: newCall() }]),

  *steps(state, on) {
    yield* split(state, () => (on('copy results') ? {} : { result: null }));
    yield* route(state, on, state.call, {
      name: 'the write',
      targets: everyPartition,
      apply(id, layout) {
        const here = partition(state, id);
        if (here.result !== null) return here.result;
        const ids = range(state, { partition: id, layout });
        for (const key of ids) {
          ensure(owner(state, key) === id, 'a tuple is in the partition of its key');
          ensure(!state.written.includes(key), 'no tuple is written twice');
        }
        state.written = [...state.written, ...ids].sort();
        here.result = { revision: { partition: id, layout: newest(state) }, ids };
        return here.result;
      },
      finish(answers, layout) {
        for (const key of keys) {
          const asked = { partition: owner(state, key, layout), layout };
          const { revision, ids } = answers[asked.partition] as Result;
          const position = range(state, on('pick by revision') ? revision : asked).indexOf(key);
          ensure(ids[position] === key, 'each tuple gets its own id');
        }
      },
    });
  },

  atRest: (state) => ensure(state.call.isDone, 'each call is answered'),
};
