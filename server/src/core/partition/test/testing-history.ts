/**
 * Creates random sequences of commands for tests. Each command depends on random numbers and on the
 * state of the model.
 */

import { encodeTuple, encodeValue, fieldPaths } from '@tuplet/proto';
import * as fc from 'fast-check';
import { dataFormat } from '../../../base/format-error.ts';
import {
  idIn,
  type LogIndex,
  type PartitionId,
  type Sequence,
  type SessionId,
  type Slot,
  type SpaceId,
  type TimestampMs,
  type TupleId,
} from '../../../base/ids.ts';
import type {
  AbortCommand,
  AttemptId,
  Checks,
  ClaimOptions,
  Command,
  Entry,
  NewTuple,
  Operation,
  Part,
  RequestOperation,
  SessionOperation,
  Settlement,
  Step,
} from '../../../schema/gen/log.ts';
import { levels } from '../../../schema/levels.ts';
import { plainDefinition } from '../grid/definition.ts';
import {
  attemptOf,
  cancelling,
  completing,
  deleting,
  incrementing,
  numbered,
  putting,
  type TestChange,
  taking,
  updating,
  writing,
} from './testing-changes.ts';
import { templateOf } from './testing-driver.ts';
import type { ModelLimits, ModelTuple, StateModel } from './testing-model.ts';
import { keyedTag, keyIn, planOf } from './testing-model-plan.ts';

export const testPartition: PartitionId = 3 as PartitionId;
/**
 * Sessions whose home is another partition, followed by the first ids that this partition assigns.
 */
export const testSessions: readonly SessionId[] = [
  ...[1, 2, 3].map((n) => idIn(7 as PartitionId, n) as SessionId),
  ...[1, 2].map((n) => idIn(3 as PartitionId, n) as SessionId),
];
/** The spaces in the tests. Their slots share no bucket. */
export const testSpaces: readonly SpaceId[] = [1, 2, 3].map((n) => n as SpaceId);
export const testSequences: readonly Sequence[] = [1, 2, 3, 4, 5, 6, 7].map((n) => n as Sequence);
export const testRequests: readonly string[] = ['0a', '0b', '0c', 'ff00', '01', '02', '03'];
/** The users of requests, as hashes. */
export const testUsers: readonly (string | undefined)[] = [
  undefined,
  '00000000000000aa',
  '00000001000000bb',
];
/** Short times and small limits, so that random sequences reach them. */
export const testLimits: ModelLimits = {
  endedMarkMs: 1_000,
  requestResultMs: 900,
  eventAgeMs: 500,
  batchTuplesMax: 4,
};

/** The random numbers for one command. */
export interface Choice {
  readonly kind: number;
  readonly a: number;
  readonly b: number;
  readonly c: number;
  readonly d: number;
  readonly stepMs: number;
  /** Whether the command is one of `jobMakers`. */
  readonly isForJobs: boolean;
}

const any = { kind: 'any' } as const;
const number: fc.Arbitrary<number> = fc.nat({ max: 1_000_000 });

/** Creates sequences of up to `commands` commands. */
export function choices(commands: number, isForJobs = false): fc.Arbitrary<Choice[]> {
  const stepMs = fc.oneof(fc.constant(0), fc.nat({ max: 20 }), fc.nat({ max: 150 }));
  const choice = fc.record({
    kind: number,
    a: number,
    b: number,
    c: number,
    d: number,
    stepMs,
    isForJobs: fc.constant(isForJobs),
  });
  return fc.array(choice, { minLength: 1, maxLength: commands, size: 'max' });
}

type Make = (model: StateModel, choice: Choice) => Command;

/** Functions that create commands. Frequent commands are listed several times. */
const makers: readonly Make[] = [
  ...repeat(6, makeWrite),
  ...repeat(6, makeHand),
  ...repeat(4, makeReceipt),
  ...repeat(9, makeCommit),
  ...repeat(5, makePrepare),
  (m, c): Command => abortOf(m, c),
  ...repeat(5, makeSettle),
  ...repeat(3, makeDeliver),
  makeDelivered,
  ...repeat(2, makeCancel),
  makeRenew,
  makeUnchanged,
  ...repeat(2, makeExpire),
  ...repeat(2, (): Command => ({ kind: 'give-back' })),
  ...repeat(4, (_m, c): Command => ({ kind: 'know', session: pick(testSessions, c.a) })),
  (_m, c): Command => ({ kind: c.b % 3 === 0 ? 'end' : 'know', session: pick(testSessions, c.a) }),
  (_m, c): Command => ({
    ...{ kind: 'open-session', leaseMs: 1_000 + (c.a % 9), name: `n${c.b % 3}` },
    ...(c.a % 2 === 0 ? { owner: `u${c.b % 2}` } : {}),
  }),
  (_m, c): Command => ({ kind: 'forget-session', session: pick(testSessions, c.a) }),
  (_m, c): Command =>
    c.b % 4 === 0
      ? { kind: 'drop-space', space: pick(testSpaces, c.a) }
      : { kind: 'lead', format: dataFormat },
];

/** These work on a few records in one space, so that a job gets steps, is debounced, expires and is ended. */
const jobMakers: readonly Make[] = [
  ...repeat(4, makeJobClaim),
  ...repeat(3, (m, c) => ({ kind: 'old-commit', operation: undefined, part: jobPartOf(m, c) })),
  (m, c): Command => ({
    kind: 'old-prepare',
    attempt: attemptOf(1, m.index),
    age: c.b,
    part: jobPartOf(m, c),
  }),
  ...repeat(2, (m, c) => makeDeliver(m, { ...c, d: 1 })),
  ...repeat(2, (m, c) => makeSettle(m, { ...c, c: 0 })),
  ...repeat(2, makeJobStep),
  (m, c): Command => makeCancel(m, { ...c, b: c.b % 8 === 0 ? 0 : 1, c: 0 }),
  (m, c): Command => makeRenew(m, { ...c, c: 0 }),
  makeExpire,
];

/** Creates the entry for some random numbers. It also depends on the state of the model. */
export function entryOf(model: StateModel, choice: Choice): Entry {
  const timestampMs = (Math.max(model.timestampMs, 1_000) + choice.stepMs) as TimestampMs;
  const make =
    model.index < testSpaces.length
      ? makeDefine
      : pick(choice.isForJobs ? jobMakers : makers, choice.kind);
  return { level: levels.levelMax, timestampMs, command: make(model, choice) };
}

/** The first entries give each space its unique key. */
function makeDefine({ index }: StateModel): Command {
  const key = fieldPaths.slice(1, 2);
  const definition = { ...plainDefinition([keyedTag], 1), key, isUnique: true };
  return { kind: 'define', space: pick(testSpaces, index), definition, isPreparation: false };
}

function repeat(times: number, make: Make): Make[] {
  return new Array<Make>(times).fill(make);
}

function pick<T>(from: readonly T[], by: number): T {
  return from[by % from.length] as T;
}

/** Creates an operation of a session, usually with a small `lowWatermark`. */
function sessionOperation(choice: Choice): SessionOperation {
  const sequence = pick(testSequences, Math.floor(choice.b / 8));
  const lowWatermark = choice.d % 5 === 0 ? 1 + (choice.c % sequence) : 1;
  return {
    kind: 'session',
    session: pick(testSessions, choice.b),
    sequence,
    lowWatermark: lowWatermark as Sequence,
    ...(choice.d % 4 === 0 ? { opens: true } : {}),
  };
}

function operation(choice: Choice): Operation | undefined {
  const way = choice.c % 6;
  if (way === 0) return undefined;
  return way <= 2 ? requested(choice) : sessionOperation(choice);
}

function requested(choice: Choice): RequestOperation {
  const requestId = pick(testRequests, choice.d);
  const [space, user] = [pick(testSpaces, choice.a), pick(testUsers, choice.b)];
  return { kind: 'request', requestId, space, user };
}

function anyTuple(model: StateModel, by: number): TupleId {
  const gone = idIn(testPartition, 1 + (by % 90)) as TupleId;
  const ids = [...model.tuples.keys()];
  return by % 7 === 0 || ids.length === 0 ? gone : pick(ids, by);
}

/** With a key, its tag is the one with the unique key. */
function newTuple(by: number, key?: number): NewTuple {
  const bytes = encodeTuple([
    key === undefined ? by % 5 : keyedTag,
    key ?? 0,
    by % 2,
    'x'.repeat((by % 5) * (by % 11 === 0 ? 9_000 : 7)),
  ]);
  return {
    slot: (by % 3) as Slot,
    bytes,
    leaseMs: by % 4 === 0 ? 1 + (by % 300) : undefined,
    ...(by % 9 === 0 ? { delayMs: 1 + (by % 100) } : {}),
  };
}

function makeWrite(_model: StateModel, choice: Choice): Command {
  const tuples = [newTuple(choice.a)];
  for (let i = 1; i < 1 + (choice.d % 3); i += 1) tuples.push(newTuple(choice.a + i * 13));
  const space = pick(testSpaces, choice.b);
  const handOvers = tuples
    .map((_, tuple) => ({ tuple, to: sessionOperation({ ...choice, b: choice.d + tuple * 17 }) }))
    .filter(({ tuple }) => {
      const isPlain = tuples[tuple]?.delayMs === undefined;
      return isPlain && (choice.a >> tuple) % 3 === 0;
    });
  return { kind: 'write', operation: operation(choice), space, tuples, handOvers };
}

function makeHand(model: StateModel, choice: Choice): Command {
  const tuples = [anyTuple(model, choice.a)];
  const space = pick(testSpaces, choice.c);
  for (const id of model.listed(space, 'ready').slice(0, choice.c % 3)) {
    if (!tuples.includes(id)) tuples.push(id);
  }
  const claim = choice.a % 2 === 0 ? undefined : claimOptions(choice);
  return { kind: 'hand', operation: sessionOperation(choice), tuples, claim };
}

/** Each take has a new sequence, so none is a repetition. */
function makeJobClaim(model: StateModel, choice: Choice): Command {
  const ready = [...model.tuples.values()].filter(({ state }) => state === 'ready');
  if (ready.length === 0)
    return { kind: 'old-commit', operation: undefined, part: jobPartOf(model, choice) };
  const sequence = model.index as number as Sequence;
  const operation = { ...sessionOperation({ ...choice, d: 4 }), sequence };
  const claim = choice.a % 5 === 0 ? undefined : claimOptions(choice);
  return { kind: 'hand', operation, tuples: [pick(ready, choice.d).id], claim };
}

function makeJobStep(model: StateModel, choice: Choice): Command {
  const claimed = [...model.tuples.values()].filter(({ state }) => state === 'claimed');
  if (claimed.length === 0) return makeJobClaim(model, choice);
  const { id: tuple, revision, space } = pick(claimed, choice.a);
  return {
    kind: 'settle',
    operation: undefined,
    space,
    claims: [{ tuple, revision, settlement: stepOf(choice) }],
  };
}

function claimOptions(choice: Choice): ClaimOptions {
  return {
    timeoutMs: choice.b % 3 === 0 ? 1 + (choice.b % 200) : undefined,
    failuresMax: choice.c % 4,
    detached: choice.d % 5 === 0,
    ...(choice.a % 4 === 1 && { crashesMax: choice.d % 4 }),
    ...(choice.b % 2 === 0 && { canEnd: true }),
  };
}

/** Usually settles a claimed or a failed tuple. */
function makeSettle(model: StateModel, choice: Choice): Command {
  const known = [...model.tuples.values()].filter(
    ({ state, failures }) =>
      state === 'claimed' || state === 'dead' || (state === 'delayed' && failures !== undefined),
  );
  const tuple = known.length === 0 ? anyTuple(model, choice.a) : pick(known, choice.a).id;
  const now = model.tuples.get(tuple)?.revision ?? (1 as LogIndex);
  const settlement = pick<Settlement>(
    [
      {
        ...{ kind: 'fail', reason: `r${choice.d % 9}`, isFinal: choice.a % 5 === 0 },
        retryMs: (choice.d % 3) * (choice.a % 50),
      },
      { kind: 'fail', reason: 'again', retryMs: 0, isFinal: false },
      { kind: 'release', retryMs: (choice.d % 2) * 20 },
      { kind: 'extend', timeoutMs: 1 + (choice.a % 99) },
      stepOf(choice),
    ],
    choice.d,
  );
  const revision = (choice.b % 7 === 0 ? Math.max(1, now - 1) : now) as LogIndex;
  const space = model.tuples.get(tuple)?.space ?? pick(testSpaces, choice.a);
  const other = known.find((each) => each.space === space && each.id !== tuple);
  const claims = [{ tuple, revision, settlement }];
  if (other !== undefined && choice.a % 3 === 0) {
    const done: Settlement = { kind: 'release', retryMs: 0 };
    claims.push({ tuple: other.id, revision: other.revision, settlement: done });
  }
  return { kind: 'settle', operation: operation(choice), space, claims };
}

function stepOf({ a, b, d }: Choice): Step {
  const result = a % 3 === 0 ? undefined : encodeValue(d);
  return {
    kind: 'step',
    name: `s${b % 3}`,
    result,
    atMs: undefined,
    isOpen: undefined,
    wait: undefined,
    tuples: [],
  };
}

function makeDeliver(model: StateModel, choice: Choice): Command {
  const from = ((choice.a % 2) + 1) as PartitionId;
  const first = Math.max(1, (model.received.get(from) ?? 0) + 1 - (choice.b % 2));
  const outboxMessages = [first, first + 1].map((number) => ({
    number,
    space: pick(testSpaces, choice.c),
    tuples: [newTuple(choice.d + number)],
    ...(choice.d % 4 > 0 && {
      ...{ space: abortOf(model, choice).space, tuples: [] },
      resolution: { attempt: abortOf(model, choice).attempt, commits: choice.c % 4 > 0 },
    }),
  }));
  return { kind: 'deliver', from, outboxMessages };
}

function makeDelivered(model: StateModel, choice: Choice): Command {
  const to = ((choice.a % 2) + 1) as PartitionId;
  return { kind: 'delivered', to, number: 1 + (choice.b % ((model.sent.get(to) ?? 0) + 1)) };
}

/** Usually confirms tuples that were handed over, so that they are removed. */
function makeReceipt(model: StateModel, choice: Choice): Command {
  const session = pick([...model.known.keys(), ...testSessions.slice(0, 1)], choice.a);
  const receipts: { sequence: Sequence; tuple: TupleId }[] = [];
  for (const [sequence, record] of model.known.get(session)?.operations ?? []) {
    for (const tuple of record.handed.slice(0, 1 + (choice.b % 2))) {
      receipts.push({ sequence: sequence as Sequence, tuple });
    }
  }
  const sequence = pick(testSequences, choice.c);
  if (choice.c % 3 === 0) receipts.push({ sequence, tuple: anyTuple(model, choice.d) });
  const lowWatermark = (choice.d % 4 === 0 ? 1 + (choice.c % 7) : 1) as Sequence;
  return {
    kind: 'receipt',
    session,
    lowWatermark,
    receipts: receipts.slice(0, 1 + (choice.d % 3)),
    returned: choice.b % 3 === 0 ? [pick(testSequences, choice.d)] : [],
  };
}

/** Usually names an attempt that has an intent. */
function abortOf(model: StateModel, { a, b, c }: Choice): AbortCommand {
  const [name, intent] = pick([...model.intents], b) ?? [];
  const attempt: AttemptId = name === undefined ? attemptOf(1, a % 9) : JSON.parse(name);
  const partitions = ([1, 2, testPartition] as PartitionId[]).filter((_, at) => (c >> at) % 2 > 0);
  return { kind: 'abort', attempt, space: intent?.space ?? pick(testSpaces, a), partitions };
}

function makeCommit(model: StateModel, choice: Choice): Command {
  const part = partOf(model, choice);
  const prepared = choice.d % 7 === 0 ? abortOf(model, choice) : undefined;
  const veto = choice.d % 19 === 0 ? ({ cause: 'conflict', values: ['k'] } as const) : undefined;
  return {
    kind: 'old-commit',
    operation: choice.a % 3 === 0 ? operation(choice) : undefined,
    part,
    prepared,
    veto,
  };
}

function makePrepare(model: StateModel, choice: Choice): Command {
  const attempt = attemptOf(1 + (choice.a % 2), choice.c % 9);
  return { kind: 'old-prepare', attempt, age: choice.b, part: partOf(model, choice) };
}

/** Often continues a claim, and changes the same record. */
function partOf(model: StateModel, choice: Choice): Part {
  const { a, b, c, d } = choice;
  const claimed = [...model.tuples.values()].filter(({ state }) => state === 'claimed');
  const job = a % 4 > 0 ? pick<ModelTuple | undefined>(claimed, b) : undefined;
  const space = job?.space ?? pick(testSpaces, b % 4);
  const chosen = model.tuples.get(pick(model.listed(space), c));
  const changes =
    d % 5 > 1 && job
      ? [completing({ ...job, tuple: job.id }, d % 3 === 0 ? stepOf(choice) : undefined)]
      : [];
  const first = job && c % 2 === 0 ? job : chosen;
  const key = Number((first && keyIn(first.bytes)) ?? c % 4);
  if (first && changes.length === 0 && d % 7 < 2) changes.push(cancelling(first.id));
  if (changes.length === 0 || b % 3 > 0) changes.push(changeOf(Math.floor(a / 4), key, first));
  if (b % 4 === 0) changes.push(changeOf(Math.floor(d / 5), (key + 1) % 4, undefined));
  const checks = c % 3 === 0 ? checksOf(model, space, choice) : undefined;
  const part = { space, changes: numbered(changes), checks };
  const effects = d % 23 === 0 ? [] : (planOf(model, part)?.effects ?? []);
  return { ...part, locked: effects.flatMap(({ tuple }) => tuple ?? []) };
}

/** Changes one of three records, often together with its claim or a cancel. */
function jobPartOf(model: StateModel, choice: Choice): Part {
  const { a, b, c, d } = choice;
  const [space, key] = [pick(testSpaces, 0), c % 3];
  const job = [...model.tuples.values()].find(({ bytes }) => keyIn(bytes) === key);
  const changes: TestChange[] = [];
  if (job?.state === 'claimed' && d % 5 > 2)
    changes.push(completing({ ...job, tuple: job.id }, d % 2 === 0 ? stepOf(choice) : undefined));
  else if (job && d % 5 === 0) changes.push(cancelling(job.id));
  if (job === undefined)
    changes.push(
      putting({ ...newTuple(a, key), leaseMs: b % 2 === 0 ? 1 + (b % 400) : undefined }),
    );
  else if (changes.length === 0 || b % 3 > 0) changes.push(changeOf(a, key, job));
  const part = { space, changes: numbered(changes), checks: undefined };
  const effects = planOf(model, part)?.effects ?? [];
  return { ...part, locked: effects.flatMap(({ tuple }) => tuple ?? []) };
}

function changeOf(by: number, key: number, tuple: ModelTuple | undefined): TestChange {
  const keyed = newTuple(Math.floor(by / 9), key);
  const debounced = putting({ ...keyed, delayMs: (by % 4) * 30 }, by % 5 < 2 ? 40 : undefined);
  const changes = [
    writing(newTuple(by)),
    writing(keyed),
    putting(keyed),
    putting(keyed),
    debounced,
    debounced,
    deleting(keyedTag, key),
  ];
  const template = templateOf(any, any, by % 4 === 0 ? 1 : any, any);
  if (tuple)
    changes.push(
      incrementing(template, 2, (by % 3) * 1_000, tuple.id),
      updating(template, 2, by % 5, tuple.id),
      taking(tuple.id),
    );
  return pick(changes, by);
}

function checksOf(model: StateModel, space: SpaceId, { a, b, d }: Choice): Checks {
  return {
    since: Math.max(0, model.index - (d % 4 === 0 ? 3 : 0)) as LogIndex,
    tuples: model.listed(space).slice(a % 5, (a % 5) + (b % 3)),
    absent: a % 3 === 0 ? [encodeTuple([keyedTag, d % 6])] : [],
    templates: b % 2 === 0 ? [templateOf(d % 3 === 0 ? keyedTag : d % 5, any, any, any)] : [],
  };
}

function makeCancel(model: StateModel, choice: Choice): Command {
  const tuple = anyTuple(model, choice.a);
  return {
    kind: 'cancel',
    operation: operation(choice),
    tuple,
    space: spaceOf(model, tuple, choice),
    reason: `r${choice.d % 3}`,
    deletes: choice.b % 2 === 0,
  };
}

function makeRenew(model: StateModel, choice: Choice): Command {
  const leaseMs = choice.d % 3 === 0 ? undefined : 1 + (choice.d % 400);
  const tuple = anyTuple(model, choice.a);
  const space = spaceOf(model, tuple, choice);
  return { kind: 'renew', operation: operation(choice), tuple, leaseMs, space };
}

/** The space of a tuple, or sometimes another one. */
function spaceOf(model: StateModel, tuple: TupleId, { d }: Choice): SpaceId {
  return d % 9 === 0 ? (7 as SpaceId) : (model.tuples.get(tuple)?.space ?? (1 as SpaceId));
}

function makeUnchanged(_model: StateModel, choice: Choice): Command {
  const rejection =
    choice.b % 2 === 0 ? undefined : ({ cause: 'no-such-field', values: ['1', '2'] } as const);
  return { kind: 'unchanged', operation: operation(choice), rejection };
}

function makeExpire(model: StateModel, choice: Choice): Command {
  const ids = [...model.tuples.values()]
    .filter((t) => Math.min(t.leaseEndMs ?? Infinity, t.dueMs) <= model.timestampMs + choice.stepMs)
    .map((t) => t.id);
  return { kind: 'expire', tuples: [...new Set([...ids, anyTuple(model, choice.a)])].slice(0, 9) };
}
