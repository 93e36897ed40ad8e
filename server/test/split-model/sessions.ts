/** A session claims tuples and ends (S1, S2). Its home is P0, or a partition that never splits. */
import { ensure, may, must, type Scenario } from './checker.ts';
import {
  type Cluster,
  children,
  type Key,
  keys,
  owner,
  partition,
  split,
  starts,
} from './cluster.ts';

interface State extends Cluster<{ session: 'unknown' | 'known' | 'ended' }> {
  readonly home: 0 | 'elsewhere';
  isOpen: boolean;
  /** The partitions that the home must tell. */
  toTell: number[];
  claimed: Key[];
}

const returned = 'the claims of an ended session return';

const union = <T>(one: T[], other: T[]): T[] => [...new Set([...one, ...other])].sort();

function end(state: State, id: number): void {
  partition(state, id).session = 'ended';
  state.claimed = state.claimed.filter((key) => owner(state, key) !== id);
}

export const sessions: Scenario<State> = {
  needs: {
    'name children at END': returned,
    'home tells its own children': returned,
  },
  starts: starts({ session: 'unknown' }, [
    { home: 'elsewhere', isOpen: true, toTell: [], claimed: [] },
    { home: 0, isOpen: true, toTell: [], claimed: [] },
  ]),

  *steps(state, on) {
    yield* split(state, () => ({}));
    for (const here of state.partitions)
      if (here.session === 'unknown' && state.isOpen)
        yield may(`P${here.id} gets the answer OPEN`, () => {
          here.session = 'known';
          if (here.id !== state.home) state.toTell = union(state.toTell, [here.id]);
        });
    for (const key of keys)
      if (partition(state, owner(state, key)).session === 'known')
        yield may(`the session claims ${key}`, () => (state.claimed = union(state.claimed, [key])));
    if (state.isOpen) {
      yield must('the home logs END', () => {
        state.isOpen = false;
        if (state.home === 'elsewhere') return;
        end(state, state.home);
        if (on('home tells its own children'))
          state.toTell = union(state.toTell, children(state, state.home));
      });
      return;
    }
    for (const id of state.toTell) {
      yield may(`P${id} logs END, and the answer is lost`, () => end(state, id));
      yield must(`P${id} confirms END`, () => {
        end(state, id);
        const others = state.toTell.filter((each) => each !== id);
        state.toTell = union(others, on('name children at END') ? children(state, id) : []);
      });
    }
  },

  atRest: (state) => ensure(state.claimed.length === 0, returned),
};
