/** A backup begins in one partition after the other, while a client writes two keys in turn. */
import { ensure, may, must, type On, type Scenario, type Steps } from './checker.ts';
import {
  type Cluster,
  hasMoved,
  type Key,
  keyPairs,
  keys,
  layouts,
  newest,
  owner,
  partition,
  split,
  starts,
} from './cluster.ts';

interface Partition {
  /** For each of its keys, whether it was written when the snapshot began. */
  snapshot: Partial<Record<Key, boolean>> | null;
  hasNewLeader: boolean;
}

interface State extends Cluster<Partition> {
  toWrite: Key[];
  readonly order: readonly [Key, Key];
  /** That of the node that asks for the backup. */
  layout: number | null;
  isConfirmed: boolean;
}

const whole = 'a backup has each key';
const instant = 'a backup shows one instant';

/** A void backup has no further steps. */
function* backUp(state: State, on: On, layout: number): Steps {
  const asked = state.partitions.slice(0, layout);
  for (const here of asked)
    if (here.snapshot === null && !hasMoved(state, on, here.id, layout))
      yield must(`P${here.id} begins its snapshot`, () => {
        const own = keys.filter((key) => owner(state, key) === here.id);
        here.snapshot = Object.fromEntries(own.map((key) => [key, !state.toWrite.includes(key)]));
        here.hasNewLeader = false;
      });
  if (asked.every(({ snapshot, hasNewLeader }) => snapshot !== null && !hasNewLeader))
    yield must('all leaders confirm', () => (state.isConfirmed = true));
  if (!state.isConfirmed) return;
  yield must('the client reads the map, and restores the backup', () => {
    const restored = on('backup keeps its layout') ? layout : newest(state);
    const read = (key: Key) => partition(state, owner(state, key, restored)).snapshot?.[key];
    for (const key of keys) ensure(read(key) !== undefined, whole);
    const [first, second] = state.order;
    ensure(read(first) === true || read(second) === false, instant);
  });
}

export const backups: Scenario<State> = {
  needs: { MOVED: whole, 'backup keeps its layout': whole, 'new leader': instant },
  starts: starts(
    { snapshot: null, hasNewLeader: false },
    keyPairs.map((order) => ({ order, toWrite: order, layout: null, isConfirmed: false })),
  ),

  *steps(state, on) {
    yield* split(state, (parent) => {
      parent.hasNewLeader = on('new leader');
      return { snapshot: null };
    });
    const [key] = state.toWrite;
    // A partition holds back its answers from the beginning of its snapshot.
    if (key !== undefined && partition(state, owner(state, key)).snapshot === null)
      yield may(`the client writes ${key}`, () => state.toWrite.shift());
    if (state.layout !== null) yield* backUp(state, on, state.layout);
    else
      for (const layout of layouts(state))
        yield may(`a backup begins with layout ${layout}`, () => (state.layout = layout));
  },
};
