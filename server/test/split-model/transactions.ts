/**
 * A claim joins an anchor, and a result replaces its tuple (J1, J2). The worker completes the anchor,
 * and also releases it, as after a lost answer. Both calls can arrive at any time.
 */
import { ensure, may, must, type On, type Scenario, type Steps } from './checker.ts';
import {
  type Cluster,
  children,
  hasMoved,
  type Key,
  keyPairs,
  layouts,
  mayHave,
  owner,
  partition,
  type Revision,
  revisionNow,
  split,
  starts,
} from './cluster.ts';
import { deliver, isDrained, type Sender } from './outbox.ts';

interface Body {
  readonly claim: 'completed' | 'returned' | 'not named';
  readonly hasResult: boolean;
}

interface Tuple {
  readonly key: Key;
  status: 'ready' | 'claimed' | 'completed' | 'returned';
  revision: Revision;
}

interface State extends Cluster<Sender<Body>> {
  anchor: Tuple;
  joined: Tuple;
  /** J2: the partition that asks, and those that the question must still visit. */
  question: { readonly from: number; toVisit: number[] } | null;
}

const atomic = 'a transaction happens completely or not at all';

const isClaimedIn = (state: State, id: number, { key, status }: Tuple): boolean =>
  owner(state, key) === id && status === 'claimed';

function write(state: State, id: number, { claim, hasResult }: Body): void {
  if (claim === 'not named' || !isClaimedIn(state, id, state.joined)) return;
  if (claim === 'completed') ensure(hasResult, 'a result replaces its tuple in one entry');
  state.joined.status = claim;
}

function settle(state: State, on: On, id: number, layout: number, end: 'completed' | 'returned') {
  const { anchor, joined } = state;
  if (!isClaimedIn(state, id, anchor)) {
    if (end === 'returned' && !on('SETTLE needs the anchor'))
      write(state, id, { claim: end, hasResult: false });
    return;
  }
  anchor.status = end;
  const resultTo = owner(state, joined.key, layout);
  const named = mayHave(state, joined.revision, on('name claims everywhere') ? layout : 0);
  for (const to of new Set([...named, resultTo])) {
    const hasResult = end === 'completed' && to === resultTo;
    const body: Body = { claim: named.includes(to) ? end : 'not named', hasResult };
    if (to === id) write(state, id, body);
    else partition(state, id).outbox.push({ to, layout, body });
  }
}

function* worker(state: State, on: On): Steps {
  const { anchor, joined } = state;
  const next = [anchor, joined].find(({ status }) => status === 'ready');
  if (next !== undefined) {
    yield must(`the worker claims ${next.key}`, () => {
      next.status = 'claimed';
      next.revision = revisionNow(state, next.key);
    });
    return;
  }
  if (anchor.status === 'claimed')
    yield must('the anchor times out', () => (anchor.status = 'returned'));
  const highest = Math.max(anchor.revision.partition, joined.revision.partition);
  for (const layout of layouts(state)) {
    if (layout <= highest && on('layout covers revisions')) continue;
    for (const id of mayHave(state, anchor.revision, layout)) {
      if (hasMoved(state, on, id, layout)) continue;
      const arrival = `with layout ${layout} reaches P${id}`;
      yield may(`complete ${arrival}`, () => settle(state, on, id, layout, 'completed'));
      yield may(`release ${arrival}`, () => settle(state, on, id, layout, 'returned'));
    }
  }
}

/** Y7: a partition drops the question if the anchor may still complete the claim. */
function* ask(state: State, on: On): Steps {
  const { anchor, joined, question } = state;
  if (question === null) {
    const from = owner(state, joined.key);
    if (joined.status === 'claimed')
      yield must(`P${from} asks whether the anchor has ended`, () => {
        state.question = { from, toVisit: [anchor.revision.partition] };
      });
    return;
  }
  const [id, ...others] = question.toVisit;
  if (id === undefined) {
    yield must(`P${question.from} learns that the anchor has ended`, () => {
      write(state, question.from, { claim: 'returned', hasResult: false });
      state.question = null;
    });
    return;
  }
  const isSending = partition(state, id).outbox.some(({ body }) => body.claim !== 'not named');
  yield must(`the question visits P${id}`, () => {
    const later = on('question visits children') ? children(state, id, anchor.revision.layout) : [];
    question.toVisit = [...others, ...later];
    if (isClaimedIn(state, id, anchor)) state.question = null;
    if (isSending && on('question waits for the outbox')) state.question = null;
  });
}

const ready = (key: Key): Tuple => ({
  key,
  status: 'ready',
  revision: { partition: 0, layout: 1 },
});

export const transactions: Scenario<State> = {
  needs: {
    forward: atomic,
    'name claims everywhere': atomic,
    'question visits children': atomic,
    'question waits for the outbox': atomic,
    'SETTLE needs the anchor': atomic,
    'layout covers revisions': 'a result replaces its tuple in one entry',
  },
  starts: starts(
    { outbox: [] },
    keyPairs.map(([one, other]) => ({ anchor: ready(one), joined: ready(other), question: null })),
  ),

  *steps(state, on) {
    yield* worker(state, on);
    yield* ask(state, on);
    yield* deliver<Body>(state, on, (id, body) => write(state, id, body));
    yield* split(
      state,
      () => ({ outbox: [] }),
      (parent) => isDrained(parent, on),
    );
  },

  atRest: ({ anchor, joined }) => ensure(anchor.status === joined.status, atomic),
};
