/** Two workers claim a job in turn, and one settles it. Here, revisions are real log indexes. */
import { ensure, may, type Scenario } from './checker.ts';
import {
  type Call,
  type Cluster,
  children,
  type Key,
  keys,
  mayHave,
  newCall,
  newest,
  owner,
  partition,
  route,
  split,
  starts,
} from './cluster.ts';

/** Stands for 2^44. */
const logLength = 100;
const ownClaim = 'a SETTLE ends its own claim, and no other';

interface Claim {
  readonly worker: number;
  readonly revision: number;
}

/** `splitAt` is the index of the SPLIT entry in the parent's log. */
interface State extends Cluster<{ index: number; splitAt: number }> {
  readonly key: Key;
  workers: number;
  claim: Claim | 'none' | 'completed';
  settling: Claim | null;
  call: Call<void>;
}

/** Y5, from nothing but the revision and the layout. */
function targets(state: State, revision: number, layout: number): number[] {
  const id = Math.floor(revision / logLength);
  const earlier = children(state, id).filter((each) => partition(state, each).splitAt < revision);
  return mayHave(state, { partition: id, layout: Math.max(0, ...earlier) + 1 }, layout);
}

export const claims: Scenario<State> = {
  needs: { 'log begins at n × 2^44': ownClaim },
  starts: starts(
    { index: 0, splitAt: 0 },
    keys.map((key) => ({ key, workers: 0, claim: 'none', settling: null, call: newCall() })),
  ),

  *steps(state, on) {
    const { claim, settling } = state;
    const here = partition(state, owner(state, state.key));
    yield* split(state, (parent) => {
      parent.index += 1;
      const index = on('log begins at n × 2^44') ? newest(state) * logLength : 0;
      return { index, splitAt: parent.index };
    });
    if (claim === 'none' && state.workers < 2)
      yield may(`a worker claims the job in P${here.id}`, () => {
        state.workers += 1;
        here.index += 1;
        state.claim = { worker: state.workers, revision: here.index };
      });
    if (typeof claim === 'object') {
      yield may('the claim times out', () => (state.claim = 'none'));
      yield may('the worker sends SETTLE', () => (state.settling ??= claim));
    }
    if (settling === null) return;
    const current = typeof claim === 'object' ? claim : undefined;
    const isOpen = current?.worker === settling.worker;
    yield* route(state, on, state.call, {
      name: 'SETTLE',
      targets: (layout) => targets(state, settling.revision, layout),
      apply(id) {
        if (id !== here.id || current?.revision !== settling.revision) return;
        ensure(isOpen, ownClaim);
        state.claim = 'completed';
      },
      finish: () => ensure(!isOpen || state.claim === 'completed', ownClaim),
    });
  },
};
