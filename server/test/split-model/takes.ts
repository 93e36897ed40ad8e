/** A take gets all tuples of any one partition. The client confirms them, or returns the take. */
import { ensure, may, must, type On, type Scenario, type Steps } from './checker.ts';
import {
  type Call,
  type Cluster,
  children,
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

interface Partition {
  result: Key[] | 'STOP' | null;
  /** The client has closed the operation. This is part of its session. */
  isClosed: boolean;
}

interface State extends Cluster<Partition> {
  tuples: Record<Key, 'ready' | 'handed' | 'gone'>;
  /** The router, or the offer that it is accepting. It continues if the client gives up. */
  router: 'searching' | 'done' | Revision;
  client: 'waiting' | 'returning' | Key[];
  closing: Call<void>;
}

const notStuck = 'no tuple stays handed over';

const tuplesIn = (state: State, id: number, status: string): Key[] =>
  keys.filter((key) => owner(state, key) === id && state.tuples[key] === status);

/** E1, W4: an offer from before a split belongs to an old epoch. */
function accept(state: State, on: On, offer: Revision): Key[] | 'STOP' | 'MISS' {
  const here = partition(state, offer.partition);
  const isOld = children(state, here.id, offer.layout).length > 0;
  // Like MISS, MOVED makes the router search again.
  if (isOld && !on('no MOVED for ACCEPT')) return 'MISS';
  if (here.isClosed || here.result === 'STOP') return 'STOP';
  if (here.result !== null) return tuplesIn(state, here.id, 'handed');
  if (isOld) return 'MISS';
  ensure(!Object.values(state.tuples).includes('handed'), 'a take has only one hand-over');
  here.result = tuplesIn(state, here.id, 'ready');
  for (const key of here.result) state.tuples[key] = 'handed';
  return here.result;
}

function* router(state: State, on: On): Steps {
  const offer = state.router;
  if (offer === 'done') return;
  if (offer === 'searching') {
    for (const { id } of state.partitions)
      yield must(`the router accepts an offer of P${id}`, () => {
        state.router = { partition: id, layout: newest(state) };
      });
    return;
  }
  const name = `ACCEPT reaches P${offer.partition}`;
  yield may(`${name}, and the answer is lost`, () => accept(state, on, offer));
  yield must(name, () => {
    const answer = accept(state, on, offer);
    state.router = answer === 'MISS' ? 'searching' : 'done';
    if (answer === 'MISS' || state.client !== 'waiting') return;
    state.client = answer === 'STOP' ? 'returning' : answer;
  });
}

function* client(state: State, on: On): Steps {
  const { client } = state;
  if (client === 'waiting') {
    yield may('the client gives up', () => (state.client = 'returning'));
    return;
  }
  yield* route(state, on, state.closing, {
    name: client === 'returning' ? 'RETURN' : 'RECEIPT',
    targets: (layout) => (on('ask descendants') ? everyPartition(layout) : [0]),
    apply(id) {
      partition(state, id).isClosed = true;
      for (const key of tuplesIn(state, id, 'handed'))
        if (client === 'returning') state.tuples[key] = 'ready';
        else if (client.includes(key)) state.tuples[key] = 'gone';
    },
  });
}

export const takes: Scenario<State> = {
  needs: {
    'STOP for a divided take': notStuck,
    'copy sessions': notStuck,
    'ask descendants': notStuck,
    'no MOVED for ACCEPT': 'a take has only one hand-over',
  },
  starts: starts({ result: null, isClosed: false }, [
    {
      tuples: { a: 'ready', b: 'ready', c: 'ready' },
      router: 'searching',
      client: 'waiting',
      closing: newCall(),
    },
  ]),

  *steps(state, on) {
    yield* router(state, on);
    yield* client(state, on);
    yield* split(state, (parent) => {
      if (parent.result !== null && on('STOP for a divided take')) parent.result = 'STOP';
      return on('copy sessions') ? {} : { isClosed: false };
    });
  },

  atRest(state) {
    ensure(!Object.values(state.tuples).includes('handed'), notStuck);
    ensure(state.closing.isDone, 'each call is answered');
  },
};
