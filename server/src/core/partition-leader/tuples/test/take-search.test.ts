/** Takes that need several turns, while tuples, claims and definitions change between these turns. */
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
import type { SpaceId, TupleId } from '../../../../base/ids.ts';
import type { Query } from '../../../../schema/gen/coordination.ts';
import type { Command, Definition } from '../../../../schema/gen/log.ts';
import { noLimit, plainDefinition } from '../../../partition/grid/definition.ts';
import {
  any,
  applyDirectly,
  define,
  handed,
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
  union,
  withSession,
} from '../../test/testing-bed.ts';

const offsets = new FieldOffsets();
const claim = { timeoutMs: undefined, failuresMax: 3, detached: false };
const byPlace = { field: fieldPaths[2] as FieldPath, isDescending: false };
/** Tuples are `[tag, key, place, kind]`. The place of a job can be its priority. Notes have no definition. */
const [jobs, notes] = [
  ['job', any, any, any],
  ['note', any, any, 1],
] as const;
const templates = [
  template(...jobs),
  template(...notes),
  union([jobs, notes]),
  union([jobs, notes], true),
  union([notes, jobs], true),
];

interface Stored {
  readonly id: TupleId;
  readonly isClaimed: boolean;
  readonly bytes: Uint8Array;
  /** Undefined for a note. */
  readonly key: number | undefined;
  readonly place: number;
}

/** One take in a partition that can compare only a few tuples in each turn. */
class Trial {
  /** How many turns the take has needed. */
  turns = 0;
  readonly #random: Prng;
  readonly #group: TestingPartition;
  readonly #session;
  /** The notes that were offered to another take. */
  #locked: readonly TupleId[] = [];
  #definition = plainDefinition(['job']);
  #calls = 0;

  constructor(seed: number) {
    const random = new Prng(seed, 'take search');
    this.#random = random;
    this.#group = newGroup(1, {
      searchSliceRows: random.pick([2, 10]),
      tupleIndexRowsMin: random.pick([1, 1_000]),
      comparedBytesMax: 500,
    });
    this.#session = withSession(this.#group);
    this.#apply(this.#redefinition());
    for (let count = 0; count < 60; count += 1) this.#apply(this.#write());
    for (let count = 0; count < 3; count += 1) this.#apply(this.#claim());
    finish(this.#group);
    if (random.chance(1, 2)) this.#lockNotes(1 + random.below(4));
  }

  /** Returns what the take has got, and what it should have got at that moment. */
  run(): [actual: readonly TupleId[], expected: readonly TupleId[]] {
    const [random, group] = [this.#random, this.#group];
    const wanted = query(random.pick(templates), {
      max: random.pick([1, 3, 10]),
      order: random.chance(1, 2) ? byPlace : undefined,
    });
    this.#ask(wanted, true);
    const changes = [this.#write, this.#claim, this.#delete, this.#delete];
    for (; group.pending.length === 0 && group.leader?.hasSlices; this.turns += 1) {
      if (group.said.length > 0) break;
      if (this.turns > 100 || random.chance(1, 2)) group.commit();
      else
        this.#apply(random.chance(1, 40) ? this.#redefinition() : random.pick(changes).call(this));
    }
    const [command] = group.proposed;
    return [command?.kind === 'hand' ? command.tuples : [], this.#expected(wanted)];
  }

  /** A plain model of semantics 3.39 and 7.8 to 7.10. */
  #expected({ template: wanted, order, max }: Query): TupleId[] {
    const { priority, isOrdered, perKey, total } = this.#definition;
    const all = this.#stored();
    const rankOf = ({ bytes }: Stored): number =>
      (wanted.ranked ?? [wanted]).findIndex((each) =>
        matchTuple(each, bytes, offsets.scan(bytes), noMeter),
      );
    const urgency = ({ key, place }: Stored): number => (priority && key !== undefined ? place : 0);
    const free = all
      .filter((each) => !each.isClaimed && !this.#locked.includes(each.id) && rankOf(each) >= 0)
      .sort((one, other) =>
        order
          ? one.place - other.place
          : rankOf(one) - rankOf(other) || urgency(other) - urgency(one),
      );
    const chosen: Stored[] = [];
    for (const each of free) {
      const begun = [...all.filter(({ isClaimed }) => isClaimed), ...chosen];
      const ofJobs = begun.filter(({ key }) => key !== undefined);
      const ofKey = ofJobs.filter(({ key }) => key === each.key);
      const hasRoom =
        ofJobs.length < (total.atOnce || Infinity) && ofKey.length < (perKey.atOnce || Infinity);
      const isNext = ofKey.length === 0 && all.find(({ key }) => key === each.key) === each;
      if (each.key === undefined || (hasRoom && (isNext || !isOrdered))) chosen.push(each);
    }
    return chosen.slice(0, max).map(({ id }) => id);
  }

  /** The oldest comes first. */
  #stored(): Stored[] {
    const { tuples } = this.#group.state;
    const all: Stored[] = [];
    for (let row = tuples.oldest(testSpace); row >= 0; row = tuples.rows.next(row)) {
      const { id, state, bytes } = tuples.stored(row);
      const [tag, key, place] = decodeTuple(bytes);
      const own = { key: tag === 'job' ? Number(key) : undefined, place: Number(place) };
      all.push({ id, isClaimed: state === 'claimed', bytes, ...own });
    }
    return all;
  }

  #lockNotes(max: number): void {
    const wanted = query(template(...notes), { max });
    this.#locked = this.#expected(wanted);
    this.#ask(wanted, false);
    finish(this.#group);
    this.#group.said.length = 0;
  }

  #ask(wanted: Query, direct: boolean): void {
    const more = { query: wanted, direct, waitEnded: true };
    this.#group.receive(1, take(this.#group, this.#operation(), wanted.template, more));
  }

  #operation() {
    this.#calls += 1;
    return operation(this.#session, this.#calls);
  }

  /** Applies one entry, and runs one turn. */
  #apply(command: Command): void {
    this.#group.leader?.logCommand(command);
    this.#group.commit();
  }

  #write(): Command {
    const random = this.#random;
    const tag = random.pick(['job', 'note']);
    const tuple = newTuple(tag, random.below(4), random.below(9) - 4, Number(random.chance(1, 4)));
    return {
      kind: 'write',
      operation: undefined,
      space: testSpace,
      tuples: [tuple],
    };
  }

  #claim(): Command {
    const tuples = this.#expected(query(template(...jobs), { order: byPlace }));
    if (tuples.length === 0) return this.#write();
    return { kind: 'hand', operation: this.#operation(), tuples, claim };
  }

  /** Removes a tuple that is likely to matter: a claimed one, the next one, or the oldest. */
  #delete(): Command {
    const all = this.#stored();
    const ids = [
      ...all.filter(({ isClaimed }, at) => isClaimed || at < 3).map(({ id }) => id),
      ...this.#expected(query(union([jobs, notes]), { order: byPlace, max: 2 })),
    ].filter((id) => !this.#locked.includes(id));
    return deletingById(this.#random.pick(ids));
  }

  #redefinition(): Command {
    const random = this.#random;
    this.#definition = {
      ...plainDefinition(['job'], this.#definition.version + 1),
      key: fieldPaths.slice(1, 2),
      isOrdered: random.chance(1, 3),
      priority: random.chance(1, 2) ? fieldPaths[2] : undefined,
      total: { ...noLimit, atOnce: random.pick([0, 0, 4]) },
      perKey: { ...noLimit, atOnce: random.pick([0, 1, 2]) },
    };
    return { kind: 'define', space: testSpace, definition: this.#definition, isPreparation: false };
  }
}

function deletingById(tuple: TupleId): Command {
  return {
    kind: 'cancel',
    operation: undefined,
    space: testSpace,
    tuple,
    reason: 'not needed',
    deletes: true,
  };
}

function finish(group: TestingPartition): void {
  while (group.leader?.hasSlices || group.pending.length > 0) group.commit();
}

test('a take that needs several turns gets the next tuples of the moment at which it ends [3.39, 7.10]', (t) => {
  let long = 0;
  for (let seed = 1; seed <= 400; seed += 1) {
    const trial = new Trial(seed);
    t.deepEqual(...trial.run(), `seed ${seed}`);
    if (trial.turns > 3) long += 1;
  }
  t.true(long > 100, `${long} takes have needed several turns`);
});

test('a long take ends although another space uses its template between its turns [3.24]', (t) => {
  const group = newGroup(1, { searchSliceRows: 2, comparedBytesMax: 500 });
  const session = withSession(group);
  const space = (testSpace + 1) as SpaceId;
  const definition = { ...plainDefinition(['job'], 1), priority: fieldPaths[2] };
  for (const each of [testSpace, space])
    applyDirectly(group, { kind: 'define', space: each, definition, isPreparation: false });
  const tuples = [newTuple('other')];
  applyDirectly(group, { kind: 'write', operation: undefined, space, tuples });
  put(group, ...Array.from({ length: 50 }, () => newTuple('note', 0, 0, 0)));
  const [note] = put(group, newTuple('note', 0, 0, 1));
  const both = union([jobs, ['note', any, any, range(1, 2)]]);
  group.receive(1, take(group, operation(session, 1), both));
  for (let call = 2; call < 200 && group.pending.length === 0; call += 1) {
    const more = { query: query(both, { space }), waitEnded: true };
    group.receive(1, take(group, operation(session, call), both, more));
    group.commit();
  }
  t.like(group.proposed[0], { kind: 'hand', tuples: [note] });
});

/** Three keys with 5,000 jobs each, in the order of their places. Returns the first job of each key. */
function withBacklogs(definition: Partial<Definition>) {
  const group = newGroup(1, { comparedBytesMax: 200_000 });
  const session = withSession(group);
  define(group, 'job', definition);
  const batches = Array.from({ length: 15 }, (_, batch) =>
    put(
      group,
      ...Array.from({ length: 1_000 }, (_, at) =>
        newTuple('job', Math.floor(batch / 5), batch * 1_000 + at, 0),
      ),
    ),
  );
  finish(group);
  const ask = (more: Partial<Query>, call = 1): void => {
    const wanted = query(template(...jobs), { order: byPlace, ...more });
    group.receive(1, take(group, operation(session, call), wanted.template, { query: wanted }));
  };
  return { group, session, ask, firsts: [0, 5, 10].map((batch) => batches[batch]?.[0] as TupleId) };
}

const oneAtOnce = { ...noLimit, atOnce: 1 };

for (const [name, definition, count] of [
  ['ordered keys', { isOrdered: true }, 3],
  ['a limit for each key', { perKey: oneAtOnce }, 3],
  ['a total limit', { perKey: oneAtOnce, total: { ...noLimit, atOnce: 2 } }, 2],
] as const)
  test(`a sorted take looks behind large backlogs with ${name} [3.39, 7.12]`, (t) => {
    const { group, ask, firsts } = withBacklogs(definition);
    ask({ max: 10 });
    finish(group);
    const taken = handed(group.take('result')[0]).map(({ id }) => id);
    t.deepEqual(taken, firsts.slice(0, count));
  });

test('a sorted take looks behind all backlogs if another call takes the first job meanwhile [3.39, 7.12]', (t) => {
  // In these turns, the search already skips the first backlog.
  for (const turns of [52, 60, 68]) {
    const { group, session, ask, firsts } = withBacklogs({ perKey: oneAtOnce });
    ask({ max: 10 });
    for (let turn = 0; turn < turns && group.pending.length === 0; turn += 1) group.commit();
    const tuples = firsts.slice(0, 1);
    applyDirectly(group, { kind: 'hand', operation: operation(session, 2), tuples, claim });
    finish(group);
    const taken = handed(group.take('result')[0]).map(({ id }) => id);
    t.deepEqual(taken.slice(-2), firsts.slice(1), `after ${turns} turns`);
  }
});

test('a take that waits behind a large backlog does not search because of other queues [7.12]', (t) => {
  const { group, ask } = withBacklogs({ total: oneAtOnce });
  define(group, 'mail', { isOrdered: true });
  ask({ claim });
  finish(group);
  ask({ claim }, 2);
  for (let turn = 0; turn < 100; turn += 1) {
    const [mail] = put(group, newTuple('mail', 1));
    applyDirectly(group, deletingById(mail as TupleId));
  }
  t.false(group.leader?.hasSlices);
});

test('a waiting take gets a job of a large backlog whose turn comes during its search [3.39, 7.12]', (t) => {
  for (const turns of [0, 20, 40]) {
    const { group, ask, firsts } = withBacklogs({ total: oneAtOnce });
    ask({ claim });
    finish(group);
    ask({ claim }, 2);
    for (let turn = 0; turn < turns; turn += 1) group.commit();
    applyDirectly(group, deletingById(firsts[0] as TupleId));
    finish(group);
    t.is(handed(group.take('result')[1]).length, 1, `after ${turns} turns`);
  }
});

test('the first waiter gets a new tuple, even if a search for a better one would need several turns [16.2]', (t) => {
  const group = newGroup(1, {
    searchSliceRows: 2,
    tupleIndexRowsMin: 1_000,
    comparedBytesMax: 500,
  });
  const session = withSession(group);
  put(group, ...Array.from({ length: 100 }, (_, at) => newTuple('note', at, 0, 0)));
  const preferring = union([jobs, notes], true);
  for (const [at, wanted] of [preferring, preferring, template(...notes)].entries()) {
    group.receive(1, take(group, operation(session, 1 + at), wanted));
    finish(group);
  }
  put(group, newTuple('other'), newTuple('note', 100, 0, 1));
  finish(group);
  t.deepEqual(
    group.take('result').map(({ call }) => call),
    [1],
  );
});
