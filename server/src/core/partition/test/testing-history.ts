/**
 * Creates random sequences of commands for tests. Each command depends on random numbers and on the
 * state of the model.
 */
import { encodeTuple, encodeValue } from '@tuplet/proto';
import fc from 'fast-check';
import type {
  LogIndex,
  PartitionId,
  Sequence,
  SessionId,
  Slot,
  SpaceId,
  TimestampMs,
  TupleId,
} from '../../../base/ids.ts';
import type {
  ClaimOptions,
  Command,
  ContentChange,
  Entry,
  NewTuple,
  Operation,
  RequestOperation,
  SessionOperation,
  Settlement,
} from '../../../schema/gen/log.ts';
import { levels } from '../../../schema/levels.ts';
import { templateOf } from './testing-driver.ts';
import type { ModelLimits, StateModel } from './testing-model.ts';

export const testPartition: PartitionId = 3 as PartitionId;
/**
 * Sessions whose home is another partition, followed by the first ids that this partition assigns.
 */
export const testSessions: readonly SessionId[] = [
  ...[1, 2, 3].map((n) => (7 * 2 ** 44 + n) as SessionId),
  ...[1, 2].map((n) => (3 * 2 ** 44 + n) as SessionId),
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
}

const number: fc.Arbitrary<number> = fc.nat({ max: 1_000_000 });

/** Creates sequences of up to `commands` commands. */
export function choices(commands: number): fc.Arbitrary<Choice[]> {
  const stepMs = fc.oneof(fc.constant(0), fc.nat({ max: 20 }), fc.nat({ max: 150 }));
  const choice = fc.record({ kind: number, a: number, b: number, c: number, d: number, stepMs });
  return fc.array(choice, { minLength: 1, maxLength: commands, size: 'max' });
}

type Make = (model: StateModel, choice: Choice) => Command;

/** Functions that create commands. Frequent commands are listed several times. */
const makers: readonly Make[] = [
  ...repeat(6, makeWrite),
  ...repeat(6, makeHand),
  ...repeat(4, makeReceipt),
  ...repeat(2, makeReplace),
  ...repeat(5, makeSettle),
  makeDeliver,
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
    partitions: c.d % 4,
  }),
  (_m, c): Command => ({
    kind: 'touch',
    session: pick(testSessions, c.a),
    partition: ((c.b % 3) + 1) as PartitionId,
  }),
  (_m, c): Command => ({ kind: 'forget-session', session: pick(testSessions, c.a) }),
  (_m, c): Command =>
    c.b % 4 === 0 ? { kind: 'drop-space', space: pick(testSpaces, c.a) } : { kind: 'lead' },
];

/** Creates the entry for some random numbers. It also depends on the state of the model. */
export function entryOf(model: StateModel, choice: Choice): Entry {
  const timestampMs = (Math.max(model.timestampMs, 1_000) + choice.stepMs) as TimestampMs;
  return { level: levels.levelMax, timestampMs, command: pick(makers, choice.kind)(model, choice) };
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
  const gone = (testPartition * 2 ** 44 + 1 + (by % 90)) as TupleId;
  const ids = [...model.tuples.keys()];
  return by % 7 === 0 || ids.length === 0 ? gone : pick(ids, by);
}

function newTuple(by: number): NewTuple {
  const bytes = encodeTuple([by % 5, 'x'.repeat((by % 5) * (by % 11 === 0 ? 9_000 : 7))]);
  return {
    slot: (by % 3) as Slot,
    bytes,
    leaseMs: by % 4 === 0 ? 1 + (by % 300) : undefined,
    ...(by % 9 === 0 ? { delayMs: 1 + (by % 100) } : {}),
  };
}

function makeWrite(model: StateModel, choice: Choice): Command {
  const tuples = [newTuple(choice.a)];
  for (let i = 1; i < 1 + (choice.d % 3); i += 1) tuples.push(newTuple(choice.a + i * 13));
  const space = pick(testSpaces, choice.b);
  const since = Math.max(0, model.tupleCounter - (choice.c % 9));
  const changing = choice.b % 3 === 0 ? [anyTuple(model, choice.d)] : [];
  const isDebounced = choice.a % 5 === 1;
  const handOvers = tuples
    .map((_, tuple) => ({ tuple, to: sessionOperation({ ...choice, b: choice.d + tuple * 17 }) }))
    .filter(({ tuple }) => {
      const isPlain = tuples[tuple]?.delayMs === undefined && !isDebounced;
      return isPlain && (choice.a >> tuple) % 3 === 0;
    });
  const others = { template: templateOf(choice.d % 5, { kind: 'any' }), since, changing };
  const old = model.tuples.get(anyTuple(model, choice.c));
  return {
    kind: 'write',
    operation: operation(choice),
    space,
    tuples,
    absence: choice.a % 5 === 0 ? others : undefined,
    debounce: isDebounced
      ? { others, matches: old?.space === space ? [old.id] : [], surplus: [] }
      : undefined,
    handOvers,
  };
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
  const tuples = [newTuple(choice.c), newTuple(choice.d)].slice(0, choice.b % 3);
  const outboxMessages = [1, 2]
    .map((n) => ({ partition: n as PartitionId, tuples: [newTuple(choice.a + n)] }))
    .slice(0, choice.c % 3);
  const settlement = pick<Settlement>(
    [
      { kind: 'complete', tuples, outboxMessages },
      { kind: 'complete', tuples, outboxMessages: [] },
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
    const done: Settlement = { kind: 'complete', tuples: [], outboxMessages: [] };
    claims.push({ tuple: other.id, revision: other.revision, settlement: done });
  }
  return { kind: 'settle', operation: operation(choice), space, claims };
}

function stepOf({ a, b, d }: Choice): Settlement {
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

function makeReplace(model: StateModel, choice: Choice): Command {
  const tuple = anyTuple(model, choice.a);
  const { revision = 1, slot = 0 } = model.tuples.get(tuple) ?? {};
  const space = spaceOf(model, tuple, choice);
  const template = templateOf(choice.c % 5, { kind: 'any' });
  const isOld = choice.b % 5 === 0;
  const isClaimed = model.tuples.get(tuple)?.state === 'claimed';
  const version = {
    kind: isClaimed ? 'claim' : 'version',
    tuple,
    revision: (isOld ? revision + 1 : revision) as LogIndex,
  } as const;
  const change: ContentChange =
    choice.b % 3 === 0
      ? { kind: 'increment', space, template, field: 0, delta: encodeValue(choice.d % 3) }
      : {
          kind: 'replace',
          space,
          target: choice.b % 3 === 1 ? { kind: 'template', template } : version,
          slot: (choice.d % 7 === 0 ? slot + 1 : slot) as Slot,
          bytes: newTuple(choice.b).bytes,
          leaseMs: choice.d % 2 === 0 ? undefined : 1 + (choice.d % 200),
        };
  return { kind: 'replace', operation: operation(choice), tuple, change };
}

function makeCancel(model: StateModel, choice: Choice): Command {
  const tuple = anyTuple(model, choice.a);
  return {
    kind: 'cancel',
    operation: operation(choice),
    tuple,
    space: spaceOf(model, tuple, choice),
    reason: choice.b % 2 === 0 ? 'enough' : undefined,
    stop: choice.b % 4 === 1 ? `s${choice.d % 3}` : undefined,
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
    choice.b % 2 === 0 ? undefined : ({ cause: 'other-slot', values: ['1', '2'] } as const);
  return { kind: 'unchanged', operation: operation(choice), rejection };
}

function makeExpire(model: StateModel, choice: Choice): Command {
  const ids = [...model.tuples.values()]
    .filter((t) => Math.min(t.leaseEndMs ?? Infinity, t.dueMs) <= model.timestampMs + choice.stepMs)
    .map((t) => t.id);
  return { kind: 'expire', tuples: [...new Set([...ids, anyTuple(model, choice.a)])].slice(0, 9) };
}
