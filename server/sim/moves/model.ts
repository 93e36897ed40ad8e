/**
 * A model of a space that moves to new partitions, as docs/decisions/0009-changing-rules.md plans it. The
 * servers cannot do this yet. The model tries every order of the steps of one producer, any number of
 * workers, and the move.
 *
 * There is one old and one new partition, and all jobs are in one ordered group. Each step is a committed
 * log entry, and outbox messages arrive once and in order (protocol D1).
 */

/** The parts of the design. Each can be left out, to see what breaks. */
export const mechanisms = [
  'fence',
  'end of stream',
  'earlier results',
  'remaining claims',
  'revision base',
  'former ids',
  'forwarding',
] as const;
export type Mechanism = (typeof mechanisms)[number];

interface Job {
  readonly name: number;
  /** `away`: a copy of a job that a worker has claimed in the old partition. */
  state: 'ready' | 'claimed' | 'away';
  /** Whether the job has a copy, or is one. */
  isCopied: boolean;
}

interface Partition {
  /** The oldest first. */
  jobs: Job[];
  /** The writes whose results it stores. */
  results: number[];
  revision: number;
}

type OutboxMessage =
  | { readonly kind: 'put'; readonly job: Job; readonly revision: number }
  | { readonly kind: 'remove'; readonly name: number }
  | { readonly kind: 'end' };

interface State {
  readonly old: Partition;
  readonly next: Partition;
  readonly stream: OutboxMessage[];
  phase: 'copying' | 'fenced' | 'sent' | 'arrived' | 'switched';
  /** The producer writes a job when the one before is answered. */
  answered: number;
  hasResultArrived: boolean;
  hasFailed: boolean;
  hasCancelled: boolean;
  /** Completed and cancelled jobs. */
  readonly ended: number[];
  /** The token of the last claim of each job. */
  readonly tokens: Record<number, number>;
}

/** The jobs of the producer. */
const written = [1, 2];
/** A client cancels this job by the id that its write returned. */
const cancelled = 2;
/** The result of a claim in a third partition. It is already accepted, so nothing can reject it (9.2). */
const result = 9;
/** Number of outbox messages on their way. Each further one multiplies the states. */
const outboxMessagesMax = 2;

/** Changes a state, or leaves it as it is. Returns the promise that it has broken, if any. */
type Step = (state: State) => unknown;

type Has = (mechanism: Mechanism) => boolean;
type Place = 'old' | 'next';

function serves(state: State, place: Place, has: Has): boolean {
  if (place === 'next') return state.phase === 'switched';
  return state.phase === 'copying' || !has('fence');
}

/** Tells the new partition about a job. */
function copy(state: State, job: Job, has: Has): void {
  job.isCopied = true;
  const isAway = job.state === 'claimed' && has('remaining claims');
  const copied = { ...job, state: isAway ? 'away' : 'ready' } as const;
  state.stream.push({ kind: 'put', job: copied, revision: state.old.revision });
}

function end(state: State, place: Place, job: Job): string | undefined {
  state[place].jobs = state[place].jobs.filter((each) => each !== job);
  if (place === 'old' && job.isCopied) state.stream.push({ kind: 'remove', name: job.name });
  if (state.ended.includes(job.name)) return 'a job ends once';
  state.ended.push(job.name);
  delete state.tokens[job.name];
  return undefined;
}

function stepsOfClients(has: Has): ReadonlyMap<string, Step> {
  const steps = new Map<string, Step>();
  for (const place of ['old', 'next'] as const) {
    // A request can be resent, its answer can be lost, and a copy can arrive at any later time.
    for (const name of written)
      for (const isAnswered of [true, false])
        steps.set(`write ${name} at ${place}${isAnswered ? '' : ', answer lost'}`, (state) => {
          const { results, jobs } = state[place];
          if (name > state.answered + 1 || (place === 'next' && !serves(state, place, has))) return;
          const earlier = has('earlier results') ? state.old.results : [];
          if (!results.includes(name) && !earlier.includes(name)) {
            if (!serves(state, place, has)) return;
            results.push(name);
            jobs.push({ name, state: 'ready', isCopied: false });
          }
          if (isAnswered) state.answered = Math.max(state.answered, name);
        });
    steps.set(`claim at ${place}`, (state) => {
      const [job] = state[place].jobs;
      if (job?.state !== 'ready' || !serves(state, place, has)) return;
      if ([...state.old.jobs, ...state.next.jobs].some((each) => each.state === 'claimed'))
        return 'one job of a group runs at a time';
      if (
        written.some((name) => name < job.name && !state.ended.includes(name)) &&
        job.name !== result
      )
        return 'jobs run in the order of their writes';
      job.state = 'claimed';
      state[place].revision += 1;
      if (state[place].revision <= (state.tokens[job.name] ?? 0)) return 'tokens of a job rise';
      state.tokens[job.name] = state[place].revision;
      if (place === 'old' && job.isCopied) copy(state, job, has);
      return undefined;
    });
    steps.set(`complete at ${place}`, (state) => {
      const job = state[place].jobs.find((each) => each.state === 'claimed');
      return job && end(state, place, job);
    });
    steps.set(`fail at ${place}`, (state) => {
      const job = state[place].jobs.find((each) => each.state === 'claimed');
      if (job === undefined || state.hasFailed) return;
      state.hasFailed = true;
      job.state = 'ready';
      if (place === 'old' && job.isCopied) copy(state, job, has);
    });
    steps.set(`cancel at ${place}`, (state) => {
      if (state.hasCancelled || state.answered < cancelled || !serves(state, place, has)) return;
      const job = state[place].jobs.find(({ name }) => name === cancelled);
      if (job?.state !== 'ready') return;
      state.hasCancelled = true;
      if (place === 'next' && job.isCopied && !has('former ids')) return 'an id finds its job';
      return end(state, place, job);
    });
  }
  return steps;
}

function stepsOfServers(has: Has): ReadonlyMap<string, Step> {
  const steps = new Map<string, Step>();
  steps.set('a result arrives at old', (state) => {
    if (state.hasResultArrived) return;
    state.hasResultArrived = true;
    state.old.jobs.push({ name: result, state: 'ready', isCopied: false });
  });
  steps.set('copy the oldest job', (state) => {
    const job = state.old.jobs.find(({ isCopied }) => !isCopied);
    const isOver = state.phase !== 'copying' && state.phase !== 'fenced';
    if (job !== undefined && (!isOver || has('forwarding'))) copy(state, job, has);
  });
  steps.set('fence', (state) => {
    if (state.phase === 'copying') state.phase = 'fenced';
  });
  steps.set('send the end of the stream', (state) => {
    if (state.phase !== 'fenced' || state.old.jobs.some(({ isCopied }) => !isCopied)) return;
    state.phase = 'sent';
    state.stream.push({ kind: 'end' });
  });
  steps.set('deliver an outbox message', (state) => {
    const { next, stream } = state;
    const outboxMessage = stream.shift();
    if (outboxMessage?.kind === 'end' && state.phase === 'sent') state.phase = 'arrived';
    if (outboxMessage?.kind === 'remove')
      next.jobs = next.jobs.filter(({ name }) => name !== outboxMessage.name);
    if (outboxMessage?.kind !== 'put') return;
    if (has('revision base')) next.revision = Math.max(next.revision, outboxMessage.revision);
    const known = next.jobs.find(({ name }) => name === outboxMessage.job.name);
    if (known === undefined) next.jobs.push(outboxMessage.job);
    else known.state = outboxMessage.job.state;
  });
  steps.set('switch', (state) => {
    if (state.phase === (has('end of stream') ? 'arrived' : 'sent')) state.phase = 'switched';
  });
  return steps;
}

/** A broken promise, and the shortest way to it. */
export interface Violation {
  readonly promise: string;
  readonly steps: readonly string[];
}

/** Visits all states, breadth first, until one breaks a promise. */
export function explore(without?: Mechanism): {
  readonly states: number;
  readonly violation: Violation | undefined;
} {
  const has: Has = (mechanism) => mechanism !== without;
  const steps = [...stepsOfClients(has), ...stepsOfServers(has)];
  const empty: Partition = { jobs: [], results: [], revision: 0 };
  const first: State = {
    old: empty,
    next: empty,
    stream: [],
    phase: 'copying',
    answered: 0,
    hasResultArrived: false,
    hasFailed: false,
    hasCancelled: false,
    ended: [],
    tokens: {},
  };
  const paths = new Map<string, readonly string[]>([[JSON.stringify(first), []]]);
  for (const [text, path] of paths) {
    let isLast = true;
    for (const [name, step] of steps) {
      const state: State = JSON.parse(text);
      const promise = step(state);
      if (typeof promise === 'string')
        return { states: paths.size, violation: { promise, steps: [...path, name] } };
      state.ended.sort();
      const after = JSON.stringify(state);
      isLast &&= after === text;
      if (state.stream.length <= outboxMessagesMax && !paths.has(after))
        paths.set(after, [...path, name]);
    }
    const { ended, phase }: State = JSON.parse(text);
    if (isLast && (ended.length <= written.length || phase !== 'switched'))
      return { states: paths.size, violation: { promise: 'every job ends', steps: path } };
  }
  return { states: paths.size, violation: undefined };
}
