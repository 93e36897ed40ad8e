/** Compares the queues of a leader with a plain model that reads all tuples for each decision. */

import {
  decodeTuple,
  FieldOffsets,
  type FieldPath,
  fieldPaths,
  matchTuple,
  noMeter,
} from '@tuplet/proto';
import test from 'ava';
import { Prng } from '../../../../../test/prng.ts';
import { present } from '../../../../base/assert.ts';
import type { LogIndex, SpaceId, TupleId } from '../../../../base/ids.ts';
import type { Change, Query } from '../../../../schema/gen/coordination.ts';
import type { Command, Definition, Limit, Settlement } from '../../../../schema/gen/log.ts';
import type { TupleState } from '../../../../schema/gen/results.ts';
import { noLimit, plainDefinition } from '../../../partition/grid/definition.ts';
import { completing, deletion, incrementing } from '../../../partition/test/testing-changes.ts';
import {
  any,
  applyDirectly,
  define,
  handed,
  mutate,
  newGroup,
  newTuple,
  operation,
  put,
  query,
  range,
  type TestingPartition,
  take,
  template,
  testSpace,
  transaction,
  union,
  withSession,
  write,
} from '../../test/testing-bed.ts';

const offsets = new FieldOffsets();
const claim = { timeoutMs: undefined, failuresMax: 3, detached: false };
/** The jobs are `[tag, key, priority, kind]`. The tag `other` has no definition. */
const templates = [
  template('job', any, any, any),
  template('job', any, any, any),
  template('job', 1, any, any),
  template('job', any, any, 0),
  template('job', range(1, 3), any, 1),
  template(any, any, any, 1),
  union([
    ['job', any, any, 0],
    ['job', any, any, 1],
  ]),
  union(
    [
      ['job', any, any, 1],
      ['job', any, any, any],
    ],
    true,
  ),
];

interface Job {
  readonly id: TupleId;
  readonly revision: LogIndex;
  readonly state: TupleState;
  readonly bytes: Uint8Array;
  /** -1 for the other tag. */
  readonly key: number;
  readonly priority: number;
}

class Model {
  violation: string | undefined;
  /** How many claims were compared with the model's choice. */
  choices = 0;
  readonly #random: Prng;
  readonly #group: TestingPartition;
  readonly #session;
  readonly #rates: Pick<Definition, 'total' | 'perKey'>;
  readonly #waiting = new Map<number, Query>();
  #takes: { readonly key: number; readonly atMs: number; readonly revision: number }[] = [];
  #definition = plainDefinition(['job']);
  #calls = 0;

  constructor(seed: number) {
    const random = new Prng(seed, 'queues');
    this.#random = random;
    this.#group = newGroup(1, {
      searchSliceRows: random.pick([1, 3, 4_000, 4_000]),
      tupleIndexRowsMin: random.pick([1, 1_000]),
      ...(random.chance(1, 4) && { comparedBytesMax: random.pick([0, 500]) }),
    });
    this.#session = withSession(this.#group);
    this.#rates = {
      total: random.pick([noLimit, noLimit, { atOnce: 0, max: 5, perMs: 200 }]),
      perKey: random.pick([noLimit, noLimit, { atOnce: 0, max: 2, perMs: 150 }]),
    };
    this.#group.onApplied = (command) => this.#applied(command);
    this.#redefine();
  }

  /** Sends some calls while the entries of earlier ones are in flight, and then lets everything finish. */
  step(): void {
    const random = this.#random;
    for (let left = random.pick([1, 1, 4]); left > 0; left -= 1) {
      const choice = random.below(20);
      if (choice < 5) this.#write();
      else if (choice < 8 && this.#waiting.size < 6) this.#ask(this.#query(), false);
      else if (choice < 15) this.#endClaim();
      else if (choice < 17) this.#changeJob();
      else if (choice < 19) this.#group.pass(50);
      else if (random.chance(1, 3)) this.#elect();
      if (random.chance(1, 3)) this.#group.commit(1);
    }
    this.#finish();
    if (random.chance(1, 15)) this.#redefine();
    for (const [call, wanted] of this.#waiting)
      if (this.#free(wanted).length > 0) this.violation ??= `take ${call} waits beside a free job`;
    if (random.chance(1, 2)) this.#compareChoice();
  }

  #jobs(): Job[] {
    const { tuples } = this.#group.state;
    const jobs: Job[] = [];
    for (let row = tuples.oldest(testSpace); row >= 0; row = tuples.rows.next(row)) {
      const { id, revision, state, bytes } = tuples.stored(row);
      const [tag, key, priority] = decodeTuple(bytes);
      const isRanked = tag === 'job' && this.#definition.priority !== undefined;
      const own = {
        key: tag === 'job' ? Number(key) : -1,
        priority: isRanked ? Number(priority) : 0,
      };
      jobs.push({ id, revision, state, bytes, ...own });
    }
    return jobs;
  }

  /** Whether the limits allow so many more jobs of a key. */
  #hasRoom(jobs: readonly Job[], key: number, additional: number): boolean {
    const { total, perKey, isOrdered } = this.#definition;
    const allows = ({ atOnce, max, perMs }: Limit, counts: (its: number) => boolean): boolean => {
      const running = jobs.filter((job) => job.state === 'claimed' && counts(job.key));
      const recent = this.#takes.filter(
        (each) => counts(each.key) && each.atMs + perMs > this.#group.timestampMs,
      );
      const fits = (count: number, limit: number) => limit === 0 || count + additional <= limit;
      return fits(running.length, atOnce) && fits(recent.length, max);
    };
    const own = isOrdered ? { ...perKey, atOnce: 1 } : perKey;
    return key < 0 || (allows(total, (its) => its >= 0) && allows(own, (its) => its === key));
  }

  /** The jobs that a take can get now, the oldest first. */
  #free({ template: wanted }: Pick<Query, 'template'>): Job[] {
    const jobs = this.#jobs();
    const isNext = ({ id, key }: Job): boolean =>
      key < 0 ||
      !this.#definition.isOrdered ||
      jobs.find((each) => each.key === key && each.state !== 'dead')?.id === id;
    return jobs.filter(
      (job) =>
        job.state === 'ready' &&
        matchTuple(wanted, job.bytes, offsets.scan(job.bytes), noMeter) &&
        isNext(job) &&
        this.#hasRoom(jobs, job.key, 1),
    );
  }

  #applied(command: Command): void {
    const jobs = this.#jobs();
    const { appliedIndex, timestampMs } = this.#group.state;
    for (const { id, key, state, revision } of jobs) {
      if (state !== 'claimed' || revision !== appliedIndex) continue;
      this.#takes.push({ key, atMs: timestampMs, revision });
      if (!this.#hasRoom(jobs, key, 0))
        this.violation ??= `job ${id} has exceeded a limit with ${command.kind}`;
    }
  }

  /** A take without a wait gets a free job with the highest priority, the lowest load, and the highest age. */
  #compareChoice(): void {
    const wanted = { ...this.#query(), max: 1 };
    const alternatives = wanted.template.ranked ?? [wanted.template];
    const free =
      alternatives.map((each) => this.#free({ template: each })).find((all) => all.length > 0) ??
      [];
    const running = this.#jobs().filter(({ state }) => state === 'claimed');
    const load = ({ key }: Job): number => running.filter((each) => each.key === key).length;
    const urgent = free.filter((job) => free.every(({ priority }) => priority <= job.priority));
    const call = this.#ask(wanted, true);
    const got = this.#finish().get(call);
    if (this.#waiting.has(call)) this.violation ??= `take ${call} has no answer`;
    const job = free.find(({ id }) => id === got);
    if (job?.id !== got || (got === undefined && free.length > 0))
      this.violation ??= `take ${call} got ${got}, but ${free.map(({ id }) => id)} are free`;
    // While an index is built, or if a search needs several turns, the choice is approximate.
    const { comparedBytesMax, searchSliceRows } = this.#group.state.limits;
    if (job === undefined || Math.min(comparedBytesMax, searchSliceRows) < 1_000) return;
    this.choices += 1;
    const queued = urgent.filter(({ key }) => key >= 0);
    const isBest = this.#definition.isFair
      ? urgent.includes(job) && (job.key < 0 || queued.every((each) => load(each) >= load(job)))
      : job === urgent[0];
    if (!isBest) this.violation ??= `take ${call} got ${got} instead of ${urgent[0]?.id}`;
  }

  /** Returns the first job of each take that has ended. */
  #finish(): Map<number, TupleId | undefined> {
    const group = this.#group;
    group.leader?.tick();
    for (let turns = 0; group.pending.length > 0 || group.leader?.hasSlices; turns += 1) {
      if (turns > 10_000) throw new Error('the leader does not finish');
      group.commit();
    }
    group.settle();
    const got = new Map<number, TupleId | undefined>();
    for (const { message } of group.said.splice(0))
      if (this.#waiting.delete(message.call))
        got.set(message.call, message.kind === 'result' ? handed(message)[0]?.id : undefined);
    return got;
  }

  #query(): Query {
    return query(this.#random.pick(templates), { claim, max: this.#random.pick([1, 1, 3]) });
  }

  #ask(wanted: Query, waitEnded: boolean): number {
    this.#calls += 1;
    const own = operation(this.#session, this.#calls);
    this.#waiting.set(this.#calls, wanted);
    this.#group.receive(1, take(this.#group, own, wanted.template, { query: wanted, waitEnded }));
    return this.#calls;
  }

  #write(): void {
    const random = this.#random;
    const tuples = Array.from({ length: random.pick([1, 1, 3, 8]) }, () => ({
      ...newTuple(
        random.chance(1, 8) ? 'other' : 'job',
        random.below(4),
        random.below(3),
        random.below(2),
      ),
      delayMs: random.chance(1, 6) ? 60 : undefined,
      leaseMs: random.chance(1, 6) ? 200 : undefined,
    }));
    this.#group.receive(1, write(this.#group, undefined, ...tuples));
  }

  #endClaim(): void {
    const random = this.#random;
    const state = random.chance(1, 6) ? 'dead' : 'claimed';
    const jobs = this.#jobs().filter((each) => each.state === state);
    if (jobs.length === 0) return;
    const { id: tuple, revision } = random.pick(jobs);
    const settlement = random.pick<Settlement>([
      { kind: 'fail', reason: 'no', retryMs: 60, isFinal: random.chance(1, 2) },
      { kind: 'release', retryMs: 0 },
    ]);
    const claims = [{ tuple, revision, settlement }];
    this.#change(
      random.chance(1, 2)
        ? transaction(completing({ tuple, revision }))
        : { kind: 'settle', space: testSpace, claims },
    );
  }

  /** Deletes a job, or gives it another priority or kind. */
  #changeJob(): void {
    const random = this.#random;
    const jobs = this.#jobs().filter(({ key }) => key >= 0);
    if (jobs.length === 0) return;
    const { id: tuple, key } = random.pick(jobs);
    const [priority, kind] = [random.below(3), random.below(2)];
    const matching = template('job', key, priority, kind);
    const change = random.chance(1, 2)
      ? incrementing(matching, 2, random.below(3) - priority)
      : incrementing(matching, 3, 1 - 2 * kind);
    this.#change(random.chance(1, 2) ? deletion(tuple) : transaction(change));
  }

  #change(change: Change): void {
    this.#group.receive(1, mutate(this.#group, undefined, change));
  }

  #elect(): void {
    this.#group.elect(this.#random.below(3));
    // The new leader's first command has the revision of the first one that was lost.
    this.#takes = this.#takes.filter(({ revision }) => revision < this.#group.state.revision);
    this.#waiting.clear();
  }

  #redefine(): void {
    const random = this.#random;
    this.#definition = {
      ...plainDefinition(['job'], this.#definition.version + 1),
      ...{
        key: fieldPaths.slice(1, 2),
        isOrdered: random.chance(1, 3),
        isFair: random.chance(1, 2),
      },
      priority: random.chance(1, 2) ? fieldPaths[2] : undefined,
      total: { ...this.#rates.total, atOnce: random.pick([0, 0, 2, 5]) },
      perKey: { ...this.#rates.perKey, atOnce: random.pick([0, 0, 1, 2]) },
    };
    define(this.#group, 'job', this.#definition);
    this.#finish();
  }
}

test('in random histories, takes get the jobs that order, limits, priorities and fairness allow [7.8, 7.9, 7.10, 7.11]', (t) => {
  let choices = 0;
  for (let seed = 1; seed <= 40; seed += 1) {
    const model = new Model(seed);
    for (let step = 0; step < 150 && model.violation === undefined; step += 1) model.step();
    t.is(model.violation, undefined, `seed ${seed}`);
    choices += model.choices;
  }
  t.true(choices > 100, `${choices} choices`);
});

test('a take with an order waits until a new leader has built its queue [3.39, 7.12]', (t) => {
  for (const turns of [0, 1]) {
    const group = newGroup(1, { searchSliceRows: 2 });
    const session = withSession(group);
    define(group, 'job', { isOrdered: true });
    const ids = put(group, ...Array.from({ length: 20 }, (_, key) => newTuple('job', key)));
    group.elect();
    if (turns > 0) group.leader?.flush();
    const order = { field: fieldPaths[1] as FieldPath, isDescending: true };
    const wanted = query(template('job', any), { order });
    const more = { query: wanted, waitEnded: true };
    group.receive(1, take(group, operation(session, 1), wanted.template, more));
    while (group.leader?.hasSlices || group.pending.length > 0) group.commit();
    t.is(handed(group.take('result')[0])[0]?.id, ids.at(-1), `after ${turns} turns`);
  }
});

test('a new definition adds at most 250 jobs to its queue in each turn [7.12]', (t) => {
  const group = newGroup(1);
  for (const key of [1, 2, 3])
    put(group, ...Array.from({ length: 1_000 }, () => newTuple('job', key)));
  define(group, 'job', { isOrdered: true });
  let turns = 0;
  for (; group.leader?.hasSlices; turns += 1) group.leader.flush();
  // `define` has run the first turn.
  t.true(turns + 1 >= 3_000 / 250, `${turns} more turns`);
});

/** A queue with one job at a time for each key, and a backlog `['job', 0, place]` whose first job is claimed. */
function withBacklog(limit: 'perKey' | 'total') {
  const group = newGroup(1, { searchSliceRows: 30, tupleIndexRowsMin: 10_000 });
  const session = withSession(group);
  define(group, 'job', { [limit]: { ...noLimit, atOnce: 1 } });
  const ids = [0, 600].flatMap((first) =>
    put(group, ...Array.from({ length: 600 }, (_, at) => newTuple('job', 0, first + at))),
  );
  const finish = (): void => {
    while (group.leader?.hasSlices || group.pending.length > 0) group.commit();
  };
  finish();
  const jobs = template('job', any, any);
  const ask = (sequence: number, more: Partial<Query>, waitEnded = false): void =>
    group.receive(
      1,
      take(group, operation(session, sequence), jobs, { query: query(jobs, more), waitEnded }),
    );
  return { group, ids, finish, ask };
}
const byPlace = { order: { field: fieldPaths[2] as FieldPath, isDescending: false }, max: 10 };

for (const limit of ['perKey', 'total'] as const)
  test(`a sorted take gets the first job if a ${limit} limit opens during its search [3.39, 7.8]`, (t) => {
    for (const turns of [1, 10, 30]) {
      const { group, ids, finish, ask } = withBacklog(limit);
      ask(1, { claim });
      finish();
      const { id: tuple, revision } = present(handed(group.take('result')[0])[0], 'it has a claim');
      ask(2, byPlace);
      for (let turn = 0; turn < turns; turn += 1) group.commit();
      const completion = transaction(completing({ tuple, revision }));
      group.receive(2, mutate(group, undefined, completion));
      finish();
      const taken = handed(group.take('result').find(({ call }) => call === 2));
      t.deepEqual(
        taken.map(({ id }) => id),
        [ids[1]],
        `after ${turns} turns`,
      );
    }
  });

test('a sorted take gets the next job of a key if the first one goes during its search [3.39, 7.8]', (t) => {
  const { group, ids, finish, ask } = withBacklog('perKey');
  ask(1, byPlace, true);
  let gone = 0;
  for (; !group.said.some(({ message }) => message.call === 1) && gone < 150; gone += 1) {
    applyDirectly(group, { ...deletion(ids[gone] as TupleId), operation: undefined });
    group.commit();
  }
  finish();
  t.true(gone > 5 && gone < 150, `${gone} turns`);
  t.true(ids.slice(gone - 1, gone + 1).includes(handed(group.take('result')[0])[0]?.id as TupleId));
});

/** Two spaces with a queue of the jobs `['job', key, kind]`. The one with few jobs is returned. */
function withTwoSpaces(): { group: TestingPartition; space: SpaceId } {
  const group = newGroup(1, { searchSliceRows: 2, tupleIndexRowsMin: 1_000 });
  const space = (testSpace + 1) as SpaceId;
  const jobs = (length: number) =>
    Array.from({ length }, (_, key) => newTuple('job', key, Number(key === length - 1)));
  put(group, ...jobs(900));
  const plain = { operation: undefined };
  applyDirectly(group, { kind: 'write', space, tuples: jobs(10), ...plain });
  define(group, 'job', { isOrdered: true });
  const key = fieldPaths.slice(1, 2);
  const definition = { ...plainDefinition(['job'], 1), key, isOrdered: true };
  applyDirectly(group, { kind: 'define', space, definition, isPreparation: false });
  return { group, space };
}

for (const built of ['queue', 'index of a template'])
  test(`a space does not wait until another one has built its ${built} [7.12]`, (t) => {
    const { group, space } = withTwoSpaces();
    const session = withSession(group);
    if (built !== 'queue') while (group.leader?.hasSlices) group.commit();
    const last = template('job', any, 1);
    for (const [at, each] of [testSpace, space].entries()) {
      const more = { query: query(last, { space: each }) };
      group.receive(1, take(group, operation(session, at + 1), last, more));
    }
    for (let turns = 0; turns < 50; turns += 1) group.commit();
    t.like(group.take('result'), [{ call: 2 }]);
  });

test('all tags of a shared definition count towards its limit [7.13]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  define(group, 'job', { tags: ['job', 'mail'], perKey: { ...noLimit, atOnce: 1 } });
  put(group, newTuple('job', 1), newTuple('mail', 1));
  for (const [at, tag] of ['job', 'mail'].entries()) {
    const matching = template(tag, any);
    const asked = query(matching, { claim });
    group.receive(1, take(group, operation(session, at + 1), matching, { query: asked }));
    group.settle();
  }
  t.is(group.take('result').flatMap(handed).length, 1);
});
