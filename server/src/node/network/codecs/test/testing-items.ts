/**
 * Random items of every kind, for tests. The compiler reports an error if a new kind is missing
 * here.
 */

import {
  compileTemplate,
  durationMsMax,
  encodeTemplate,
  encodeTuple,
  encodeValue,
  type FieldPath,
  floatOf,
  isProblem,
  keyOf,
  type MatcherSpec,
  parseFieldPath,
  type Template,
  type TemplateSpec,
  type Value,
} from '@tuplet/proto';
import type { Prng } from '../../../../../test/prng.ts';
import { ExactSum } from '../../../../base/exact-sum.ts';
import type {
  GroupId,
  LogIndex,
  NodeId,
  PartitionId,
  RouterId,
  Sequence,
  SessionId,
  Slot,
  SpaceId,
  Term,
  TimestampMs,
  TupleId,
} from '../../../../base/ids.ts';
import type {
  Answer,
  BetweenLeaders,
  Change,
  CoordinationItem,
  EventsOutcome,
  FromLeader,
  Full,
  MapOutcome,
  Query,
  Question,
  ReaderOperation,
  Reading,
  RequestedPart,
  RpcRequest,
  RpcResponse,
  ToLeader,
  Verdict,
} from '../../../../schema/gen/coordination.ts';
import type {
  AttemptId,
  ClaimKey,
  Definition,
  NewTuple,
  Operation,
  PartChange,
  ReaderOptions,
  ReadId,
  SessionOperation,
  Settlement,
  StoredRejection,
} from '../../../../schema/gen/log.ts';
import type {
  BootstrapCommand,
  CreateSpaceCommand,
  Cut,
  DropMapSpaceCommand,
  ForgetSpaceCommand,
  LeadMapCommand,
  MapCommand,
  Merge,
  NodeDescription,
  SpaceQuotas,
  SpaceRecord,
  SpaceSettings,
  Split,
} from '../../../../schema/gen/map.ts';
import type {
  EventPlace,
  Rejection,
  Result,
  StoredTuple,
  TupleState,
} from '../../../../schema/gen/results.ts';

/** For each kind of a union, a function that creates a random example. */
type Makers<U extends { readonly kind: string }> = {
  readonly [K in U['kind']]: (prng: Prng) => Extract<U, { readonly kind: K }>;
};

/** A number of at least 1, with a random encoded length. */
export function wide<T extends number>(prng: Prng): T {
  if (prng.chance(1, 2)) return prng.between(1, 300) as T;
  if (prng.chance(1, 20)) return Number.MAX_SAFE_INTEGER as T;
  const upper = Math.floor(prng.uint32() / 2 ** prng.between(12, 32));
  return (upper * 2 ** 32 + prng.uint32() + 1) as T;
}

const orZero = (prng: Prng): number => (prng.chance(1, 4) ? 0 : wide(prng));
const place = (prng: Prng): EventPlace => ({
  revision: orZero(prng) as LogIndex,
  position: prng.chance(1, 3) ? 0 : prng.between(0, 70_000),
});
const flag = (prng: Prng): boolean => prng.chance(1, 2);
const duration = (prng: Prng): number => prng.pick([1, 1_000, durationMsMax, prng.between(1, 1e6)]);
const partition = (prng: Prng): PartitionId => prng.between(1, 256) as PartitionId;
const space = (prng: Prng): SpaceId => prng.pick([1, prng.between(1, 2 ** 32 - 1)]) as SpaceId;
const some = <T>(prng: Prng, make: (prng: Prng) => T): T[] =>
  Array.from({ length: prng.between(0, 3) }, () => make(prng));
const maybe = <T>(prng: Prng, make: (prng: Prng) => T): T | undefined =>
  prng.chance(1, 2) ? make(prng) : undefined;
const several = <T>(prng: Prng, least: number, make: (prng: Prng) => T): T[] =>
  Array.from({ length: prng.between(least, least + 3) }, () => make(prng));

function word(prng: Prng): string {
  const length = prng.chance(1, 20) ? 4_000 : prng.below(12);
  return Array.from({ length }, () => prng.pick(['a', 'é', '√', '𝄞', '0'])).join('');
}

const shortWord = (prng: Prng): string => [...word(prng)].slice(0, 20).join('');

function value(prng: Prng): Value {
  return prng.pick<() => Value>([
    () => word(prng),
    () => prng.below(2 ** 31) - 2 ** 30,
    () => floatOf(prng.below(100) / 8),
    () => flag(prng),
    () => Uint8Array.from({ length: prng.below(40) }, () => prng.below(256)),
    () => [1, word(prng)],
  ])();
}

export function tupleBytes(prng: Prng): Uint8Array {
  return encodeTuple(several(prng, 1, value));
}

function matcher(prng: Prng): MatcherSpec {
  return prng.pick<() => MatcherSpec>([
    () => ({ kind: 'any' }),
    () => ({ kind: 'actual', value: value(prng) }),
    () => ({ kind: 'any-of', values: several(prng, 1, value) }),
    () => ({ kind: 'negation', matcher: { kind: 'actual', value: value(prng) } }),
  ])();
}

/** A template of up to four alternatives. */
export function template(prng: Prng): Template {
  const spec: TemplateSpec = several(prng, 1, (inner) => ({
    matchers: several(inner, 1, matcher),
    rest: flag(inner),
  }));
  return compiled(encodeTemplate(spec));
}

/** Compiles an encoded template, which must be valid. */
export function compiled(bytes: Uint8Array): Template {
  const made = compileTemplate(bytes);
  if (isProblem(made)) throw new Error(made.message);
  return made;
}

function query(prng: Prng): Query {
  const max = prng.pick([1, prng.between(1, 1_000), 1_000]);
  const made = { space: space(prng), template: template(prng), max, min: prng.between(1, max) };
  return prng.chance(1, 2) ? made : { ...made, waitedMs: duration(prng) };
}

function states(prng: Prng): readonly TupleState[] {
  return prng.pick<readonly TupleState[]>([
    ['ready'],
    ['handed'],
    ['ready', 'handed'],
    ['handed', 'ready'],
  ]);
}

function session(prng: Prng): SessionOperation {
  return {
    kind: 'session',
    session: wide<SessionId>(prng),
    sequence: wide<Sequence>(prng),
    lowWatermark: wide<Sequence>(prng),
  };
}

function operation(prng: Prng): Operation | undefined {
  const requestId = several(prng, 1, () => prng.between(16, 255).toString(16)).join('');
  const user = maybe(prng, () => '00000000000000aa');
  const request: Operation = { kind: 'request', requestId, space: space(prng), user };
  return maybe(prng, () => prng.pick<Operation>([session(prng), request]));
}

function newTuple(prng: Prng): NewTuple {
  return {
    slot: prng.below(4_096) as Slot,
    bytes: tupleBytes(prng),
    leaseMs: maybe(prng, duration),
  };
}

function storedTuple(prng: Prng): StoredTuple {
  return {
    id: wide<TupleId>(prng),
    revision: wide<LogIndex>(prng),
    bytes: tupleBytes(prng),
    deliveries: prng.pick([0, prng.uint32()]),
    writtenAtMs: orZero(prng) as TimestampMs,
    leaseEndMs: maybe(prng, orZero) as TimestampMs | undefined,
    state: prng.pick(['ready', 'handed']),
  };
}

/** Outcomes by kind. */
export const results: Makers<Result> = {
  handed: (prng) => ({ kind: 'handed', tuples: several(prng, 1, storedTuple) }),
  written: (prng) => ({
    kind: 'written',
    tuples: several(prng, 1, (inner) => ({
      id: wide<TupleId>(inner),
      revision: wide<LogIndex>(inner),
      leaseEndMs: maybe(inner, orZero) as TimestampMs | undefined,
    })),
  }),
  committed: (prng) => ({
    kind: 'committed',
    found: maybe(prng, flag),
    sum: maybe(prng, () => encodeValue(prng.below(1e6))),
    outboxMessages: several(prng, 0, (inner) => ({
      partition: partition(inner),
      number: 1 + inner.uint32(),
    })),
  }),
  cancelled: (prng) => ({ kind: 'cancelled', found: flag(prng) }),
  renewed: (prng) => ({
    kind: 'renewed',
    found: flag(prng),
    leaseEndMs: maybe(prng, orZero) as TimestampMs | undefined,
  }),
  unchanged: (prng) => ({
    kind: 'unchanged',
    rejection: maybe(prng, veto),
  }),
  settled: (prng) => ({
    kind: 'settled',
    lost: several(prng, 0, (inner) => inner.below(1_000)),
    stopped: several(prng, 1, (inner) => inner.below(1_000)),
  }),
};

function settlement(prng: Prng): Settlement {
  return prng.pick<Settlement>([
    { kind: 'fail', reason: 'no', retryMs: maybe(prng, duration), isFinal: flag(prng) },
    { kind: 'release', retryMs: prng.pick([0, 5]) },
    { kind: 'extend', timeoutMs: duration(prng) },
  ]);
}

const path = (prng: Prng): FieldPath =>
  parseFieldPath(prng.pick(['1', '63', '4.address.city'])) as FieldPath;
const key = (prng: Prng): Uint8Array => encodeTuple([shortWord(prng), prng.below(9)]);

function definition(prng: Prng): Definition {
  const limit = () => ({ atOnce: prng.below(9), max: prng.below(9), perMs: duration(prng) });
  return {
    ...{ tags: several(prng, 1, shortWord), key: [path(prng)], priority: maybe(prng, path) },
    fields: several(prng, 0, () => ({
      name: shortWord(prng),
      kind: prng.below(11),
      isNullable: flag(prng),
      values: several(prng, 0, shortWord),
    })),
    ...{ isUnique: flag(prng), isOrdered: flag(prng), isFair: flag(prng) },
    weights: several(prng, 0, () => ({ key: shortWord(prng), weight: prng.between(1, 1_000) })),
    ...{ total: limit(), perKey: limit(), version: prng.uint32() },
  };
}

function veto(prng: Prng): StoredRejection {
  return { cause: 'no-such-field', values: ['1', '2'], position: maybe(prng, () => prng.below(9)) };
}

function attempt(prng: Prng): AttemptId {
  return { home: partition(prng), leadership: wide(prng), counter: wide(prng) };
}

function readId(prng: Prng): ReadId {
  return {
    partition: partition(prng),
    leadership: wide(prng),
    counter: wide(prng),
    taken: prng.below(9),
  };
}

function partChange(prng: Prng): PartChange {
  const delta = encodeValue(prng.chance(1, 2) ? prng.below(1e6) : floatOf(0.5));
  const action = prng.pick<PartChange['action']>([
    { kind: 'write', tuple: newTuple(prng) },
    { kind: 'put', tuple: newTuple(prng), restarts: flag(prng), delayMsMax: maybe(prng, duration) },
    { kind: 'delete', key: key(prng) },
    { kind: 'increment', template: template(prng), field: prng.below(64), delta },
    {
      kind: 'update',
      template: template(prng),
      fields: [{ field: 1 + prng.below(63), value: delta }],
      tupleBytesMax: prng.below(2 ** 20),
    },
    { kind: 'cancel', job: wide<TupleId>(prng), reason: `x${shortWord(prng)}` },
    { kind: 'take', read: readId(prng) },
    { kind: 'claim', claim: claimKey(prng), holders: prng.below(3) },
  ]);
  return { position: prng.below(10_000), action };
}

function part(prng: Prng): RequestedPart {
  return {
    partition: partition(prng),
    changes: several(prng, 0, partChange),
    reads: several(prng, 0, readId),
  };
}

function reading(prng: Prng): Reading {
  return {
    age: wide(prng),
    conflicts: prng.below(9),
    changes: several(prng, 0, partChange),
    takes: flag(prng),
    earlier: several(prng, 0, readId),
  };
}

/** Changes by kind. */
export const changes: Makers<Change> = {
  write: (prng) => ({ kind: 'write', space: space(prng), tuples: several(prng, 1, newTuple) }),
  commit: (prng) => ({
    kind: 'commit',
    space: space(prng),
    age: wide(prng),
    parts: several(prng, 1, part),
  }),
  cancel: (prng) => ({
    kind: 'cancel',
    space: space(prng),
    tuple: wide<TupleId>(prng),
    reason: `x${shortWord(prng)}`,
    deletes: flag(prng),
  }),
  settle: (prng) => ({
    kind: 'settle',
    space: space(prng),
    claims: several(prng, 1, (inner) => ({
      tuple: wide<TupleId>(inner),
      revision: wide<LogIndex>(inner),
      settlement: settlement(inner),
    })),
  }),
  renew: (prng) => ({
    kind: 'renew',
    space: space(prng),
    tuple: wide<TupleId>(prng),
    leaseMs: maybe(prng, duration),
  }),
};

const call = (prng: Prng): number => wide(prng);
const epoch = (prng: Prng): Term => wide<Term>(prng);

/** Messages to leaders by kind. */
export const toLeaders: Makers<ToLeader> = {
  inspect: (prng) => {
    const { template } = query(prng);
    const question = prng.pick<Question>([
      { kind: 'waiters', template, job: maybe(prng, wide<TupleId>), limit: prng.between(1, 100) },
      { kind: 'supply', template, takes: flag(prng) },
      { kind: 'jobs', ids: several(prng, 0, wide<TupleId>) },
    ]);
    return { kind: 'inspect', call: call(prng), space: space(prng), question };
  },
  'step-failed': (prng) => ({
    ...{ kind: 'step-failed', call: call(prng), job: claimKey(prng), isShort: flag(prng) },
  }),
  definitions: (prng) => ({
    ...{ kind: 'definitions', call: call(prng), space: space(prng) },
    ...{ definition: maybe(prng, definition), canChange: flag(prng) },
  }),
  get: (prng) => ({
    kind: 'get',
    call: call(prng),
    space: space(prng),
    keys: several(prng, 1, key),
    transaction: maybe(prng, reading),
  }),
  flush: (prng) => ({
    ...{ kind: 'flush', call: call(prng), space: space(prng) },
    transaction: { ...reading(prng), flushed: readId(prng), changeCount: prng.below(99) },
  }),
  validate: (prng) => ({
    ...{ kind: 'validate', call: call(prng), space: space(prng), age: wide(prng) },
    ...{ reads: several(prng, 0, readId), waits: flag(prng) },
  }),
  'end-reads': (prng) => ({
    kind: 'end-reads',
    call: call(prng),
    space: space(prng),
    reads: several(prng, 0, readId),
  }),
  sweep: (prng) => ({
    kind: 'sweep',
    call: call(prng),
    selection: { space: space(prng), template: template(prng), states: prng.between(0, 127) },
    change: { kind: 'retry', retryMs: prng.between(0, 1_000) },
    round: 'first',
  }),
  accept: (prng) => ({
    kind: 'accept',
    call: call(prng),
    operation: session(prng),
    epoch: epoch(prng),
    offer: wide(prng),
  }),
  decline: (prng) => ({
    kind: 'decline',
    call: call(prng),
    operation: session(prng),
    epoch: epoch(prng),
    offer: wide(prng),
  }),
  withdraw: (prng) => ({ kind: 'withdraw', call: call(prng), operation: session(prng) }),
  'end-wait': (prng) => ({
    kind: 'end-wait',
    call: call(prng),
    operation: session(prng),
    cancelled: flag(prng),
  }),
  take: (prng) => ({
    kind: 'take',
    call: call(prng),
    operation: session(prng),
    epoch: epoch(prng),
    query: query(prng),
    direct: flag(prng),
    waitEnded: flag(prng),
  }),
  mutate: (prng) => ({
    kind: 'mutate',
    call: call(prng),
    operation: operation(prng),
    epoch: epoch(prng),
    change: prng.pick(Object.values<(prng: Prng) => Change>(changes))(prng),
  }),
  read: (prng) => ({
    kind: 'read',
    call: call(prng),
    query: {
      ...query(prng),
      ...(flag(prng) && { order: { field: path(prng), isDescending: flag(prng) } }),
      ...(flag(prng) && { after: { key: key(prng).slice(0, 9), id: orZero(prng) } }),
    },
    states: states(prng),
    waitEnded: flag(prng),
  }),
  'cancel-read': (prng) => ({ kind: 'cancel-read', call: call(prng) }),
  count: (prng) => ({
    kind: 'count',
    call: call(prng),
    space: space(prng),
    template: maybe(prng, template),
    states: states(prng),
    ...(flag(prng) && { summed: path(prng) }),
  }),
  acknowledge: (prng) => ({
    kind: 'acknowledge',
    canWait: true,
    call: call(prng),
    session: wide<SessionId>(prng),
    lowWatermark: wide<Sequence>(prng),
    receipts: several(prng, 0, (inner) => ({
      sequence: wide<Sequence>(inner),
      tuple: wide<TupleId>(inner),
    })),
    returned: several(prng, 0, (inner) => wide<Sequence>(inner)),
  }),
  'open-session': (prng) => ({
    kind: 'open-session',
    call: call(prng),
    leaseMs: prng.between(1, 3_600_000),
    name: shortWord(prng),
  }),
  'keep-session': (prng) => ({
    kind: 'keep-session',
    call: call(prng),
    session: wide<SessionId>(prng),
  }),
  'close-session': (prng) => ({
    kind: 'close-session',
    call: call(prng),
    session: wide<SessionId>(prng),
  }),
  'drop-space': (prng) => ({ kind: 'drop-space', call: call(prng), space: space(prng) }),
  'reader-call': (prng) => {
    const reader = { name: 'billing', id: wide<number>(prng) };
    const request = prng.pick<ReaderOperation>([
      { kind: 'list' },
      { kind: 'create', options: readerOptions(prng), slots: { slots: [0, 4_095] as Slot[] } },
      { kind: 'delete', ...reader },
    ]);
    const asked = { call: call(prng), space: space(prng) };
    return { kind: 'reader-call', ...asked, request };
  },
  'watch-claim': (prng) => ({
    kind: 'watch-claim',
    call: call(prng),
    space: space(prng),
    tuple: wide<TupleId>(prng),
    revision: wide<LogIndex>(prng),
    waits: flag(prng),
    cancelled: flag(prng),
  }),
};

/** Answers by kind. */
const cut = (prng: Prng): Cut => ({
  slot: prng.below(4_096) as Slot,
  tags: Array.from({ length: prng.below(3) }, () => {
    const { tags, key } = definition(prng);
    const slot = prng.below(4_096) as Slot;
    return { space: 1 as SpaceId, slot, tags, key, hash: prng.below(2 ** 31) };
  }),
});
const anyPartition = (prng: Prng): PartitionId => prng.between(1, 255) as PartitionId;
const split = (prng: Prng): Split => ({
  ...{ parent: anyPartition(prng), child: anyPartition(prng), cut: cut(prng) },
  ...{ index: wide<LogIndex>(prng), counter: wide<number>(prng) },
  ...{ revision: wide<LogIndex>(prng), layout: wide<number>(prng) },
});
const merge = (prng: Prng): Merge => ({
  ...{ split: split(prng), layout: wide<number>(prng), counter: wide<number>(prng) },
  ...{ timestampMs: wide<TimestampMs>(prng), revision: wide<LogIndex>(prng) },
  removal: maybe(prng, () => ({ nextReplica: prng.uint32(), nextTerm: wide<Term>(prng) })),
});

export const answers: Makers<Answer> = {
  inspected: (prng) => {
    const waiter = {
      ...{
        job: maybe(prng, wide<TupleId>),
        template: 'a',
        count: prng.uint32(),
        takes: flag(prng),
      },
      ...{ amount: -prng.between(1, 9), priority: 1, sinceMs: orZero(prng), isWoken: flag(prng) },
    };
    const queue = {
      ...{ template: 'b', takes: flag(prng), waiting: orZero(prng), sinceMs: orZero(prng) },
      ...{ waiters: [waiter], blockedSinceMs: maybe(prng, orZero) },
    };
    const nearest = { tuple: key(prng), fields: [0, 2], distance: prng.uint32() };
    return {
      kind: 'inspected',
      waiters: { queues: [queue], isTruncated: flag(prng), job: waiter, ahead: orZero(prng) },
      supply: {
        ...{ count: orZero(prng), isTruncated: flag(prng), hasMatch: flag(prng) },
        ...{ example: maybe(prng, key), nearest },
      },
      jobs: [{ id: wide<TupleId>(prng), tuple: key(prng), step: 'c', dueMs: maybe(prng, orZero) }],
    };
  },
  'step-due': (prng) => ({
    ...{ kind: 'step-due', space: space(prng), job: claimKey(prng), sinceMs: wide(prng) },
    wait: {
      ...{ kind: 'wait', name: 'nap', timeoutMs: prng.uint32(), need: undefined },
      ...{ partitions: [], reads: [], kept: [], slots: [] },
    },
  }),
  moved: (prng) => ({ kind: 'moved', layout: wide(prng) }),
  definitions: (prng) => ({ kind: 'definitions', definitions: several(prng, 0, definition) }),
  offer: (prng) => ({
    kind: 'offer',
    operation: session(prng),
    offer: wide(prng),
    rank: {
      alternative: prng.below(9),
      key: keyOf(prng.below(99)),
      ...(flag(prng) && {
        turn: { slot: prng.below(4_096) as Slot, load: prng.below(9), restedAtMs: orZero(prng) },
      }),
      writtenAtMs: orZero(prng),
      id: wide(prng),
    },
    isByAge: flag(prng),
  }),
  pass: (prng) => ({ kind: 'pass', isByAge: flag(prng) }),
  result: (prng) => ({
    kind: 'result',
    result: prng.pick(Object.values<(prng: Prng) => Result>(results))(prng),
  }),
  stop: (prng) => ({
    kind: 'stop',
    why: prng.pick<Rejection>(['ended', 'closed', 'busy', 'unknown-session']),
  }),
  miss: (prng) => ({ kind: 'miss', offerEpoch: epoch(prng), offer: wide(prng) }),
  empty: () => ({ kind: 'empty' }),
  nothing: () => ({ kind: 'nothing' }),
  rejected: (prng) => ({
    kind: 'rejected',
    reason: prng.pick(['DISK_FULL', 'SESSION_BUSY', 'INCREMENT_OVERFLOW']),
    message: shortWord(prng),
    inDoubt: flag(prng),
  }),
  found: (prng) => ({
    kind: 'found',
    tuples: several(prng, 0, storedTuple),
    missing: several(prng, 0, () => prng.below(1_000)),
  }),
  counted: (prng) => ({
    kind: 'counted',
    count: orZero(prng),
    ...(flag(prng) && { sum: new ExactSum().part }),
  }),
  'session-opened': (prng) => ({
    kind: 'session-opened',
    session: wide<SessionId>(prng),
    leaseMs: duration(prng),
  }),
  done: () => ({ kind: 'done' }),
  readers: (prng) => ({
    kind: 'readers',
    readers: several(prng, 0, () => ({
      ...{ options: readerOptions(prng), overflowed: flag(prng), events: orZero(prng) },
      ...{ bytes: orZero(prng), oldestMs: orZero(prng), bytesMax: orZero(prng) },
    })),
  }),
  'not-leader': (prng) => ({ kind: 'not-leader', definite: flag(prng) }),
};

const claimKey = (prng: Prng): ClaimKey => ({
  tuple: wide<TupleId>(prng),
  revision: wide<LogIndex>(prng),
});

/** Messages between leaders by kind. */
export const betweenLeaders: Makers<BetweenLeaders> = {
  wake: (prng) => ({ kind: 'wake', from: partition(prng), jobs: several(prng, 0, claimKey) }),
  woken: (prng) => ({ kind: 'woken', jobs: several(prng, 0, claimKey) }),
  'open-query': (prng) => ({
    kind: 'open-query',
    session: wide<SessionId>(prng),
    from: partition(prng),
    epoch: epoch(prng),
  }),
  'session-state': (prng) => ({
    ...{ kind: 'session-state', session: wide<SessionId>(prng) },
    ...{ epoch: epoch(prng), isOpen: flag(prng) },
  }),
  'deliver-end': (prng) => ({
    kind: 'deliver-end',
    session: wide<SessionId>(prng),
    home: partition(prng),
  }),
  'end-applied': (prng) => ({
    kind: 'end-applied',
    layout: maybe(prng, wide<number>),
    session: wide<SessionId>(prng),
    from: partition(prng),
  }),
  deliver: (prng) => ({
    kind: 'deliver',
    from: partition(prng),
    outboxMessages: several(prng, 1, (inner) => ({
      number: 1 + inner.uint32(),
      space: space(inner),
      tuples: several(inner, 0, newTuple),
      resolution: maybe(inner, () => ({ attempt: attempt(inner), commits: flag(inner) })),
    })),
  }),
  delivered: (prng) => ({ kind: 'delivered', from: partition(prng), number: 1 + prng.uint32() }),
  prepare: (prng) => ({
    ...{ kind: 'prepare', attempt: attempt(prng), age: wide(prng), space: space(prng) },
    ...{ part: part(prng), hasJob: flag(prng), isFirst: flag(prng) },
  }),
  vote: (prng) => ({
    ...{ kind: 'vote', attempt: attempt(prng), from: partition(prng) },
    verdict: prng.pick<Verdict>([
      {
        kind: 'prepared',
        missing: several(prng, 0, () => prng.below(9)),
        freedTuples: prng.below(9),
        freedBytes: prng.below(999),
        addedTuples: prng.below(9),
        addedBytes: orZero(prng),
        work: prng.below(999),
      },
      { kind: 'veto', rejection: veto(prng) },
      { kind: 'busy', tuple: wide<TupleId>(prng) },
      { kind: 'moved', layout: wide<number>(prng) },
    ]),
  }),
  'outcome-query': (prng) => ({
    ...{ kind: 'outcome-query', attempt: attempt(prng), space: space(prng) },
    ...{ from: partition(prng), wounds: flag(prng) },
  }),
  grant: (prng) => ({
    ...{ kind: 'grant', from: partition(prng), space: space(prng), tag: 'mail' },
    ...{ leadership: prng.uint32(), round: prng.uint32(), isFinal: flag(prng) },
    ...{ forLeadership: prng.uint32(), forVersion: prng.uint32() },
    share: flag(prng) ? share(prng) : undefined,
  }),
  usage: (prng) => ({
    ...{ kind: 'usage', from: partition(prng), space: space(prng), tag: 'mail' },
    ...{ forLeadership: prng.uint32(), forRound: prng.uint32(), leadership: prng.uint32() },
    ...{ version: prng.uint32(), total: share(prng), used: share(prng) },
    ...{ jobs: prng.uint32(), demand: prng.uint32() },
    ...{ lacksShare: flag(prng), layout: wide<number>(prng) },
  }),
};

const share = (prng: Prng) => ({ atOnce: prng.uint32(), max: prng.uint32() });
const requestId = (prng: Prng): { readonly requestId?: string } =>
  prng.chance(1, 2) ? {} : { requestId: prng.pick(['0a', 'f'.repeat(128)]) };
const spaceName = (prng: Prng): string =>
  prng.pick(['a', 'jobs', 'a/b-c_d.e', `${prng.uint32()}`, 'x'.repeat(128)]);

function quotas(prng: Prng): SpaceQuotas {
  return {
    tuplesMax: orZero(prng),
    bytesMax: orZero(prng),
    writeRateMax: orZero(prng),
  };
}

function settings(prng: Prng): SpaceSettings {
  const tupleBytesMax = prng.pick([1, 1_048_576, 3_145_728]);
  const plain = { like: undefined, tupleBytesMax };
  if (prng.chance(1, 3)) return { ...plain, quotas: quotas(prng) };
  if (prng.chance(1, 3)) return { ...plain, like: spaceName(prng) };
  return { ...plain, isSpread: flag(prng) };
}

function spaceRecord(prng: Prng): SpaceRecord {
  const name = spaceName(prng);
  const its = settings(prng);
  return {
    id: space(prng),
    name,
    settings: its,
    routingName: its.like ?? name,
    createdAtMs: orZero(prng) as TimestampMs,
  };
}

type SpaceCommand = CreateSpaceCommand | DropMapSpaceCommand | ForgetSpaceCommand;
/** Only the leader of the map creates these. */
type StartCommand = LeadMapCommand | BootstrapCommand;

/** Changes of spaces by kind. */
export const spaceCommands: Makers<SpaceCommand> = {
  'create-space': (prng) => ({
    kind: 'create-space',
    name: spaceName(prng),
    settings: settings(prng),
    ...requestId(prng),
  }),
  'drop-space': (prng) => ({ kind: 'drop-space', name: spaceName(prng), ...requestId(prng) }),
  'forget-space': (prng) => ({ kind: 'forget-space', space: space(prng) }),
};

function description(prng: Prng): NodeDescription {
  return {
    name: `node-${prng.below(9)}`,
    zone: prng.pick(['', 'east', 'west']),
    peerAddress: 'one:7448',
    clientAddress: prng.pick(['', 'one:7447']),
    levelMin: 1 + prng.below(9),
    levelMax: 9 + prng.below(99),
  };
}

function nodeKey(prng: Prng): string {
  return prng.uint32().toString(16).padStart(32, '0');
}

const nodeStates = ['member', 'draining', 'gone', 'removed'] as const;

/** Changes of nodes and placements by kind. */
export const placementCommands: Makers<Exclude<MapCommand, SpaceCommand | StartCommand>> = {
  'begin-split': (prng) => ({ kind: 'begin-split', parent: anyPartition(prng), cut: cut(prng) }),
  'end-change': (prng) => ({
    kind: 'end-change',
    attempt: wide(prng),
    split: maybe(prng, split),
    merge: maybe(prng, merge),
  }),
  'begin-merge': (prng) => ({ kind: 'begin-merge', child: anyPartition(prng) }),
  'remove-partition': (prng) => ({
    kind: 'remove-partition',
    partition: anyPartition(prng),
    layout: wide(prng),
    term: wide(prng),
  }),
  'begin-move': (prng) => ({
    kind: 'begin-move',
    group: prng.below(257) as GroupId,
    add: flag(prng) ? ((1 + prng.below(255)) as NodeId) : undefined,
    remove: flag(prng) ? 1 + prng.below(999) : undefined,
  }),
  'begin-pair': (prng) => ({
    kind: 'begin-pair',
    group: prng.below(257) as GroupId,
    add: [(1 + prng.below(255)) as NodeId, (1 + prng.below(255)) as NodeId],
  }),
  placed: (prng) => ({
    kind: 'placed',
    group: prng.below(257) as GroupId,
    index: orZero(prng) as LogIndex,
    voters: several(prng, 0, () => 1 + prng.below(999)),
    learners: several(prng, 0, () => 1 + prng.below(999)),
  }),
  'add-node': (prng) => ({ kind: 'add-node', key: nodeKey(prng), ...description(prng) }),
  'describe-node': (prng) => ({
    kind: 'describe-node',
    node: (1 + prng.below(255)) as NodeId,
    ...description(prng),
  }),
  'set-node': (prng) => ({
    kind: 'set-node',
    node: (1 + prng.below(255)) as NodeId,
    state: prng.pick(nodeStates),
    ...(flag(prng) ? { from: prng.pick(nodeStates) } : {}),
  }),
  'set-access': (prng) => ({
    kind: 'set-access',
    revision: orZero(prng),
    ...(flag(prng) ? { access: Uint8Array.of(1 + prng.below(255)) } : {}),
  }),
  'set-quotas': (prng) => ({
    kind: 'set-quotas',
    name: spaceName(prng),
    ...(flag(prng) ? { quotas: quotas(prng) } : {}),
  }),
  'set-replicas': (prng) => ({ kind: 'set-replicas', count: 1 + prng.below(7) }),
  'set-level': (prng) => ({ kind: 'set-level', level: 1 + prng.below(99), held: flag(prng) }),
};

/** Outcomes of map changes by kind. */
export const mapOutcomes: Makers<MapOutcome> = {
  created: (prng) => ({ kind: 'created', space: spaceRecord(prng), epoch: wide(prng) }),
  dropped: (prng) => ({ kind: 'dropped', space: spaceRecord(prng), epoch: wide(prng) }),
  node: (prng) => ({
    kind: 'node',
    node: {
      id: (1 + prng.below(255)) as NodeId,
      key: nodeKey(prng),
      state: prng.pick(nodeStates),
      ...description(prng),
    },
  }),
  done: () => ({ kind: 'done' }),
  rejected: (prng) => ({
    kind: 'rejected',
    problem: {
      reason: prng.pick(['SPACE_EXISTS', 'NO_LEADER', 'OUTCOME_UNKNOWN']),
      field: shortWord(prng),
      message: shortWord(prng),
      ...(flag(prng) ? { limit: wide<number>(prng) } : {}),
    },
  }),
};

export function toLeaderItem(prng: Prng, message: ToLeader): CoordinationItem {
  return { kind: 'to-leader', partition: partition(prng), router: wide(prng), message };
}

export function fromLeaderItem(prng: Prng, answer: Answer): CoordinationItem {
  const head = { call: call(prng), partition: partition(prng), epoch: orZero(prng) as Term };
  const message: FromLeader = { ...head, ...answer };
  return { kind: 'from-leader', router: wide(prng), message };
}

/** Answers to requests for events by kind. */
export const eventsOutcomes: Makers<EventsOutcome> = {
  split: (prng) => ({ kind: 'split', split: split(prng) }),
  merge: (prng) => ({ kind: 'merge', merge: merge(prng) }),
  cut: (prng) => ({ kind: 'cut', place: place(prng) }),
  events: (prng) => ({
    kind: 'events',
    records: some(prng, (its) => Uint8Array.of(its.between(0, 255), 7)),
  }),
  compacted: () => ({ kind: 'compacted' }),
  tuples: (prng) => ({
    kind: 'tuples',
    revision: wide(prng),
    tuples: some(prng, storedTuple),
    last: maybe(prng, wide<number>),
  }),
};

/** Requests between nodes by kind. */
export const requests: Makers<RpcRequest> = {
  'plan-split': (prng) => ({
    ...{
      kind: 'plan-split',
      partition: anyPartition(prng),
      byLoad: flag(prng),
      percent: prng.below(101),
    },
    only: maybe(prng, () => ({ space: 1 as SpaceId, tag: 'job' })),
  }),
  'change-map': (prng) => ({
    kind: 'change-map',
    command: prng.pick([
      ...Object.values<(prng: Prng) => MapCommand>(spaceCommands),
      ...Object.values<(prng: Prng) => MapCommand>(placementCommands),
    ])(prng),
  }),
  'read-copies': (prng) => ({
    kind: 'read-copies',
    partition: partition(prng),
    keys: some(prng, (its) => ({ space: its.below(1_000), id: wide(its) })),
  }),
  'read-index': (prng) => ({ kind: 'read-index', group: prng.between(0, 256) as GroupId }),
  'transfer-leadership': (prng) => ({
    kind: 'transfer-leadership',
    group: prng.between(0, 256) as GroupId,
    to: wide(prng),
  }),
  'read-status': (prng) => ({
    kind: 'read-status',
    withSpaces: flag(prng),
    withWaiting: flag(prng),
    sessions: some(prng, (its) => wide<SessionId>(its)),
  }),
  'read-events': (prng) => ({
    kind: 'read-events',
    partition: partition(prng),
    after: maybe(prng, place),
    bytesMax: prng.between(0, 262_144),
    listing: maybe(prng, (its) => ({
      space: space(its),
      template: maybe(its, template),
      states: ['ready', 'dead'],
      failed: flag(its),
      after: wide<number>(its),
      follows: flag(its),
      revisionMin: wide<number>(its),
    })),
  }),
  'read-group-part': (prng) => ({
    kind: 'read-group-part',
    group: partition(prng),
    snapshot: wide(prng),
    read: wide(prng),
  }),
  'find-finished': (prng) => ({
    ...{ kind: 'find-finished', partition: partition(prng), before: orZero(prng) },
    query: {
      ...{ space: space(prng), template: maybe(prng, template), tuple: orZero(prng) },
      ...{ sinceMs: orZero(prng), untilMs: orZero(prng), outcomes: ['dead', 'taken'] },
      ...{ values: some(prng, value), reason: shortWord(prng) },
    },
    ...{ max: prng.between(1, 1_000), bytesMax: prng.below(2 ** 20), needsOne: flag(prng) },
    applied: maybe(prng, (its) => wide<LogIndex>(its)),
  }),
  'begin-snapshot': (prng) => ({ kind: 'begin-snapshot', snapshot: wide(prng) }),
  'accept-loss': () => ({ kind: 'accept-loss', partition: 3 as PartitionId, skips: true }),
  'keep-snapshot': (prng) => ({
    kind: 'keep-snapshot',
    snapshot: wide(prng),
    isOver: flag(prng),
  }),
};

/** Answers to these requests by kind. */
export const rpcResponses: Makers<RpcResponse> = {
  'plan-split': (prng) => ({ kind: 'plan-split', cut: maybe(prng, cut), text: 'it has no key' }),
  'change-map': (prng) => ({
    kind: 'change-map',
    outcome: prng.pick(Object.values<(prng: Prng) => MapOutcome>(mapOutcomes))(prng),
  }),
  'read-copies': (prng) => ({
    kind: 'read-copies',
    copies: some(prng, (its) => ({
      contents: storedTuple(its).bytes,
      version: orZero(its),
      isDamaged: flag(its),
    })),
  }),
  'read-index': (prng) => ({
    kind: 'read-index',
    index: wide<LogIndex>(prng),
    revision: maybe(prng, wide<LogIndex>),
  }),
  'read-events': (prng) => ({
    kind: 'read-events',
    outcome: prng.pick(Object.values<(prng: Prng) => EventsOutcome>(eventsOutcomes))(prng),
  }),
  'find-finished': (prng) => ({
    kind: 'find-finished',
    jobs: some(prng, (its) => ({
      ...{ number: orZero(its), bytes: its.below(2 ** 20) },
      job: {
        ...{ endedAtMs: wide<TimestampMs>(its), outcome: 'dead', tuple: storedTuple(its) },
        ...{ reason: shortWord(its), attempts: [], steps: [] },
      },
    })),
    ...{ before: orZero(prng), restMs: orZero(prng), sinceMs: orZero(prng), isCut: flag(prng) },
    ...{ applied: wide<LogIndex>(prng), damage: maybe(prng, (its) => `${shortWord(its)}!`) },
  }),
  'begin-snapshot': (prng) => ({ kind: 'begin-snapshot', partitions: some(prng, partition) }),
  'accept-loss': () => ({ kind: 'accept-loss', skipped: '1 write' }),
  'keep-snapshot': () => ({ kind: 'keep-snapshot' }),
  'read-group-part': (prng) => ({
    kind: 'read-group-part',
    read: wide(prng),
    part: Uint8Array.of(1, 2, 3),
    rejection: prng.pick(['not-led', 'no-room', 'ending', 'ended'] as const),
  }),
  'no-answer': () => ({ kind: 'no-answer' }),
  'read-status': (prng) => ({
    kind: 'read-status',
    status: {
      groups: some(prng, (inner) => ({
        group: inner.between(0, 256) as GroupId,
        term: wide<Term>(inner),
        committed: orZero(inner) as LogIndex,
        replicas: some(inner, (its) => ({
          replica: wide(its),
          match: orZero(its) as LogIndex,
          isActive: flag(its),
        })),
      })),
      version: shortWord(prng),
      tags: some(prng, (its) => ({
        partition: its.between(1, 256) as PartitionId,
        space: shortWord(its),
        tag: shortWord(its),
        tuples: orZero(its),
        bytes: orZero(its),
        workPerS: orZero(its),
      })),
      dataLevel: prng.below(99),
      wallMs: orZero(prng),
      health: {
        uptimeMs: orZero(prng),
        busyMs: orZero(prng),
        memoryUsedBytes: orZero(prng),
        memoryLimitBytes: orZero(prng),
        diskAvailableBytes: orZero(prng),
        diskSizeBytes: orZero(prng),
        alarms: some(prng, (its) => ({
          kind: shortWord(its),
          message: shortWord(its),
          fix: shortWord(its),
        })),
        calls: some(prng, (its) => ({
          kind: shortWord(its),
          counts: some(its, (inner) => orZero(inner)),
        })),
        logFrame: orZero(prng),
        sharesCapacity: prng.below(2) === 0,
      },
      sizes: [],
      reachable: [],
      sessions: some(prng, (its) => ({ sessionId: wide<SessionId>(its), name: shortWord(its) })),
      waiting: some(prng, (its) => ({
        ...{ space: shortWord(its), kind: shortWord(its), client: shortWord(its) },
        ...{
          template: Uint8Array.of(orZero(its) % 256),
          calls: orZero(its),
          oldestMs: orZero(its),
        },
      })),
      spaces: some(prng, (its) => ({
        name: shortWord(its),
        ...{ ready: orZero(its), claimed: orZero(its), delayed: orZero(its), waiting: orZero(its) },
        ...{ queued: orZero(its), records: orZero(its), dead: orZero(its), handed: orZero(its) },
        ...{ tupleBytes: orZero(its), oldestReadyMs: orZero(its), waitingCalls: orZero(its) },
        ...{ written: orZero(its), taken: orZero(its), read: orZero(its), failed: orZero(its) },
        contended: some(its, (each) => ({ record: shortWord(each), conflicts: orZero(each) })),
        tags: some(its, (each) => ({
          tag: new Uint8Array([orZero(each) % 256]),
          ...{
            ready: orZero(each),
            claimed: orZero(each),
            delayed: orZero(each),
            waiting: orZero(each),
          },
          ...{
            queued: orZero(each),
            records: orZero(each),
            dead: orZero(each),
            handed: orZero(each),
          },
          ...{ retrying: orZero(each), done: orZero(each), kept: orZero(each) },
          oldestReadyMs: orZero(each),
        })),
      })),
    },
  }),
};

/** Items by kind. */
export const items: {
  readonly [K in CoordinationItem['kind']]: (prng: Prng) => CoordinationItem;
} = {
  'to-leader': (prng) =>
    toLeaderItem(prng, prng.pick(Object.values<(prng: Prng) => ToLeader>(toLeaders))(prng)),
  'from-leader': (prng) =>
    fromLeaderItem(prng, prng.pick(Object.values<(prng: Prng) => Answer>(answers))(prng)),
  'between-leaders': (prng) => ({
    kind: 'between-leaders',
    partition: partition(prng),
    message: prng.pick(Object.values<(prng: Prng) => BetweenLeaders>(betweenLeaders))(prng),
  }),
  announcement: (prng) => ({
    kind: 'announcement',
    routers: some(prng, (its) => wide<RouterId>(its)),
    leads: some(prng, (its) => ({ group: its.between(0, 256) as GroupId, epoch: epoch(its) })),
    isLeaving: flag(prng),
    full: prng.pick<{ full?: Full }>([{}, { full: 'disk' }, { full: 'memory' }]).full,
    clientAddress: prng.pick(['', '127.0.0.1:7447', '[::1]:80', 'node-1.tuplet.example:7447']),
  }),
  'quota-use': (prng) => ({
    kind: 'quota-use',
    partition: partition(prng),
    spaces: some(prng, (its) => ({
      space: space(its),
      tuples: orZero(its),
      bytes: orZero(its),
      writes: orZero(its),
    })),
  }),
  'rpc-call': (prng) => ({
    kind: 'rpc-call',
    call: call(prng),
    request: prng.pick(Object.values<(prng: Prng) => RpcRequest>(requests))(prng),
  }),
  reply: (prng) => ({
    kind: 'reply',
    call: call(prng),
    answer: prng.pick(Object.values<(prng: Prng) => RpcResponse>(rpcResponses))(prng),
  }),
};

/** An item of any kind. Messages and answers are more frequent. */
export function anyItem(prng: Prng): CoordinationItem {
  const kinds = [
    'to-leader',
    'from-leader',
    ...(Object.keys(items) as (keyof typeof items)[]),
  ] as const;
  return items[prng.pick(kinds)](prng);
}

function readerOptions(prng: Prng): ReaderOptions {
  const template = flag(prng) ? Uint8Array.of(1, 2) : undefined;
  return { name: 'billing', id: orZero(prng), template, kinds: prng.below(4_096) };
}
