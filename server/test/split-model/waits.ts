/** A job waits for a tuple of any partition (A1 to A3): once with two matches, or twice with one. */
import { ensure, may, must, type On, type Scenario, type Steps } from './checker.ts';
import {
  type Cluster,
  everyPartition,
  hasMoved,
  type Key,
  layouts,
  owner,
  partition,
  split,
  starts,
} from './cluster.ts';
import { deliver, isDrained, type Sender } from './outbox.ts';

/** `number` stands for the job's revision. All messages of a wait name the layout of its SETTLE. */
interface Wait {
  readonly number: number;
  readonly partition: number;
  readonly layout: number;
}

type Body =
  | { readonly kind: 'request'; readonly wait: Wait }
  | { readonly kind: 'match'; readonly wait: Wait; readonly key: Key; readonly claimedBy: number }
  | { readonly kind: 'end'; readonly wait: Wait; readonly takenFrom: number | null };

interface Match {
  readonly key: Key;
  status: 'ready' | 'gone' | { readonly wait: number; readonly claimedBy: number };
  isTaken: boolean;
}

interface State extends Cluster<Sender<Body> & { wait: Wait | null }> {
  job: { readonly key: Key; readonly waitsMax: number; waits: number; wait: Wait | null };
  matches: Match[];
}

const once = 'a match is removed if and only if the job has taken it';
const wakes = 'no job waits while a match is ready';

function tellAll(state: State, body: Body): void {
  const { layout } = body.wait;
  const { outbox } = partition(state, owner(state, state.job.key));
  for (const to of everyPartition(layout)) outbox.push({ to, layout, body });
}

function end(state: State, wait: Wait, takenFrom: number | null): void {
  state.job.wait = null;
  tellAll(state, { kind: 'end', wait, takenFrom });
}

function write(state: State, on: On, id: number, body: Body): void {
  const here = partition(state, id);
  const { wait } = body;
  if (body.kind === 'request') {
    const hasLater = here.wait !== null && here.wait.number > wait.number;
    if (!(hasLater && on('keep the later wait'))) here.wait = wait;
  } else if (body.kind === 'match') {
    if (owner(state, state.job.key) !== id || state.job.wait?.number !== wait.number) return;
    for (const match of state.matches) match.isTaken ||= match.key === body.key;
    end(state, wait, body.claimedBy);
  } else {
    if (here.wait?.number === wait.number) here.wait = null;
    for (const match of state.matches) {
      const { key, status } = match;
      if (owner(state, key) !== id || typeof status === 'string') continue;
      const claimer = on('end names the claimer') ? status.claimedBy : id;
      if (status.wait === wait.number) match.status = claimer === body.takenFrom ? 'gone' : 'ready';
    }
  }
}

function* jobSteps(state: State, on: On): Steps {
  const { job } = state;
  const { wait } = job;
  const id = owner(state, job.key);
  if (wait !== null) yield may('the wait times out', () => end(state, wait, null));
  if (wait !== null || job.waits === job.waitsMax) return;
  for (const layout of layouts(state).filter((each) => each > id && !hasMoved(state, on, id, each)))
    yield may(`the job begins a wait with layout ${layout}`, () => {
      job.waits += 1;
      job.wait = { number: job.waits, partition: id, layout };
      tellAll(state, { kind: 'request', wait: job.wait });
    });
}

function* matchSteps(state: State, on: On, match: Match): Steps {
  const { key, status } = match;
  const here = partition(state, owner(state, key));
  const { wait } = here;
  if (status === 'ready' && wait !== null)
    yield must(`P${here.id} claims ${key} for wait ${wait.number}`, () => {
      here.wait = null;
      match.status = { wait: wait.number, claimedBy: here.id };
      const body = { kind: 'match', wait, key, claimedBy: here.id } as const;
      here.outbox.push({ to: wait.partition, layout: wait.layout, body });
    });
  if (typeof status === 'string' || state.job.wait?.number === status.wait) return;
  // Y7 in one step. The end of a wait names the anchor, but not its joined claims.
  const { outbox } = partition(state, owner(state, state.job.key));
  const isSending = outbox.some(
    ({ body }) => body.kind === 'end' && body.wait.number === status.wait,
  );
  if (!(isSending && on('question waits for the end of a wait')))
    yield may(`P${here.id} asks, and returns ${key}`, () => (match.status = 'ready'));
}

const variant = (key: Key, waitsMax: number, matches: Key[]): Omit<State, keyof Cluster> => ({
  job: { key, waitsMax, waits: 0, wait: null },
  matches: matches.map((each) => ({ key: each, status: 'ready', isTaken: false })),
});

export const waits: Scenario<State> = {
  needs: {
    'copy waits': wakes,
    'keep the later wait': wakes,
    'end names the claimer': once,
    'question waits for the end of a wait': once,
  },
  starts: starts({ outbox: [], wait: null }, [variant('b', 1, ['a', 'c']), variant('a', 2, ['c'])]),

  *steps(state, on) {
    yield* jobSteps(state, on);
    for (const match of state.matches) yield* matchSteps(state, on, match);
    yield* deliver<Body>(state, on, (id, body) => write(state, on, id, body));
    yield* split(
      state,
      ({ wait }) => ({ outbox: [], wait: on('copy waits') ? wait : null }),
      (parent) => isDrained(parent, on),
    );
  },

  atRest({ job, matches, partitions }) {
    for (const { status, isTaken } of matches) {
      ensure(status === (isTaken ? 'gone' : 'ready'), once);
      ensure(status === 'gone' || job.wait === null, wakes);
    }
    for (const { wait } of partitions)
      ensure(wait === null || wait.number === job.wait?.number, 'an ended wait is forgotten');
  },
};
