import { deepStrictEqual, match, throws } from 'node:assert';
import { fileURLToPath } from 'node:url';
import { loadSync, type MessageTypeDefinition } from '@grpc/proto-loader';
import {
  compileTemplate,
  DecodeError,
  encodeTemplate,
  encodeTuple,
  encodeValue,
  type FieldPath,
  isProblem,
  parseFieldPath,
  Reader,
  type Template,
  Writer,
} from '@tuplet/proto';
import test from 'ava';
import * as fc from 'fast-check';
import { FormatError } from '../../base/format-error.ts';
import type {
  LogIndex,
  PartitionId,
  Sequence,
  SessionId,
  Slot,
  SpaceId,
  Term,
  TimestampMs,
  TupleId,
} from '../../base/ids.ts';
import { readTemplate } from '../fields.ts';
import {
  type Command,
  type Entry,
  type NewTuple,
  type Operation,
  type ReaderChange,
  readEntry,
  type SessionOperation,
  writeEntry,
} from '../gen/log.ts';
import type { Merge } from '../gen/map.ts';
import { levels, levelsText } from '../levels.ts';

/** The loader's codecs are those of the protobufjs runtime. */
const includeDirs = [fileURLToPath(new URL('../../../../proto/', import.meta.url))];
const loaded = loadSync('tuplet/internal/v1/log.proto', {
  includeDirs,
  longs: Number,
  oneofs: true,
});
type Message = {
  readonly level: number;
  readonly timestampMs: number;
  readonly command: string;
};
const runtime = loaded['tuplet.internal.v1.Entry'] as MessageTypeDefinition<object, Message>;

const wide = fc.oneof(fc.integer({ min: 1, max: 300 }), fc.integer({ min: 1, max: 2 ** 53 - 1 }));
const as = <T extends number>(arbitrary: fc.Arbitrary<number>) => arbitrary as fc.Arbitrary<T>;
const bytes = fc.uint8Array({ minLength: 1, maxLength: 40 });
const lease = fc.option(wide, { nil: undefined });
const slot = as<Slot>(fc.nat({ max: 4_095 }));
const session: fc.Arbitrary<SessionOperation> = fc.record({
  kind: fc.constant('session'),
  session: as<SessionId>(wide),
  sequence: as<Sequence>(wide),
  lowWatermark: as<Sequence>(wide),
});
function encoded(value: number): Uint8Array {
  return encodeTemplate([{ matchers: [{ kind: 'actual', value }] }]);
}

function templateOf(value: number): Template {
  const template = compileTemplate(encoded(value));
  if (isProblem(template)) throw new Error(template.message);
  return template;
}

/**
 * Copies an entry without fields that are undefined. Compiled templates are replaced by their
 * encoding.
 */
function plain(value: unknown): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString('hex');
  if (Array.isArray(value)) return value.map(plain);
  if (typeof value !== 'object' || value === null) return value;
  if ('alternatives' in value) {
    const { bytes, start, end } = value as Template;
    return plain(bytes.subarray(start, end));
  }
  const fields = Object.entries(value).filter(([, each]) => each !== undefined);
  return Object.fromEntries(fields.map(([name, each]) => [name, plain(each)]));
}

const template = fc.nat().map(templateOf);
const space = as<SpaceId>(fc.integer({ min: 1, max: 2 ** 32 - 1 }));
const requestId = fc
  .uint8Array({ minLength: 1, maxLength: 64 })
  .map((id) => Buffer.from(id).toString('hex'));
const user = fc.constantFrom(undefined, '00000000000000aa');
const request = fc.record({ kind: fc.constant('request' as const), requestId, space, user });
const operation: fc.Arbitrary<Operation | undefined> = fc.option(fc.oneof(session, request), {
  nil: undefined,
});
const tuple = as<TupleId>(wide);
const tuples = fc.uniqueArray(tuple, { minLength: 1, maxLength: 9 });
const job = fc.record({ tuple: as<TupleId>(wide), revision: as<LogIndex>(wide) });
const newTuple: fc.Arbitrary<NewTuple> = fc.record({
  slot,
  bytes,
  leaseMs: lease,
  delayMs: lease,
});
const written = fc.array(newTuple, { minLength: 1, maxLength: 5 });
const one = <K extends 'know' | 'end' | 'forget-session'>(kind: K) =>
  fc.record({ kind: fc.constant(kind), session: as<SessionId>(wide) });

const reason = fc.string({ minLength: 1 });
const pause = fc.option(fc.nat({ max: 1e9 }), { nil: undefined });
const claimKey = fc.record({ tuple: as<TupleId>(wide), revision: as<LogIndex>(wide) });
const claim = fc.option(
  fc.record({
    timeoutMs: lease,
    failuresMax: fc.nat({ max: 250 }),
    crashesMax: fc.constantFrom(undefined, 0, 7),
    detached: fc.boolean(),
  }),
  { nil: undefined },
);

const write = written.chain((news) =>
  fc.record({
    kind: fc.constant('write' as const),
    operation,
    space,
    tuples: fc.constant(news),
    handOvers: fc
      .uniqueArray(fc.nat({ max: news.length - 1 }), { maxLength: 3 })
      .map((at) => at.filter((i) => !news[i]?.delayMs))
      .chain((at) =>
        fc.tuple(...at.map((i) => fc.record({ tuple: fc.constant(i), to: session, claim }))),
      ),
  }),
);

const partition = as<PartitionId>(fc.integer({ min: 1, max: 256 }));
const attempt = fc.record({ home: partition, leadership: wide, counter: wide });
const resolution = fc.option(fc.record({ attempt, commits: fc.boolean() }), { nil: undefined });
const outboxMessages = fc.array(fc.record({ number: wide, space, tuples: written, resolution }), {
  minLength: 1,
  maxLength: 3,
});

const settledClaim = fc.record({
  tuple,
  revision: as<LogIndex>(wide),
  settlement: fc.oneof(
    fc.record({
      ...{ kind: fc.constant('fail' as const), reason: fc.string() },
      ...{ retryMs: pause, isFinal: fc.boolean() },
    }),
    fc.record({ kind: fc.constant('release' as const), retryMs: fc.nat() }),
    fc.record({
      kind: fc.constant('extend' as const),
      timeoutMs: fc.integer({ min: 1, max: 1e9 }),
    }),
  ),
});

const path = fc
  .constantFrom('1', '4.address.city')
  .map((text) => parseFieldPath(text) as FieldPath);
const limit = fc.record({ atOnce: fc.nat(), max: fc.nat(), perMs: fc.nat() });
const definition = fc.record({
  fields: fc.array(
    fc.record({
      name: fc.string(),
      kind: fc.nat(10),
      isNullable: fc.boolean(),
      values: fc.array(fc.string()),
    }),
  ),
  tags: fc.subarray(['mail', 7], { minLength: 1 }),
  ...{ key: fc.array(path, { maxLength: 8 }), priority: fc.option(path, { nil: undefined }) },
  ...{ isUnique: fc.boolean(), isOrdered: fc.boolean(), isFair: fc.boolean() },
  weights: fc.array(fc.record({ key: fc.string(), weight: fc.integer({ min: 1, max: 1_000 }) })),
  ...{ total: limit, perKey: limit, version: fc.nat() },
});

const key = fc.nat().map((value) => encodeTuple(['user', value]));
const record = fc.record({ slot, bytes: key, leaseMs: fc.constantFrom(undefined, 9) });
const action = fc.oneof(
  fc.record({ kind: fc.constant('write' as const), tuple: record }),
  fc.record({
    kind: fc.constant('put' as const),
    tuple: record,
    restarts: fc.boolean(),
    delayMsMax: pause,
  }),
  fc.record({ kind: fc.constant('delete' as const), key }),
  fc.record({
    ...{ kind: fc.constant('increment' as const), template, field: fc.nat() },
    delta: fc.nat().map((value) => encodeValue(value)),
  }),
  fc.record({
    ...{ kind: fc.constant('update' as const), template, tupleBytesMax: fc.nat() },
    fields: fc.array(
      fc.record({
        field: fc.integer({ min: 1, max: 63 }),
        value: fc.nat().map((value) => encodeValue(value)),
      }),
    ),
  }),
  fc.record({ kind: fc.constant('cancel' as const), job: tuple, reason }),
  fc.record({ kind: fc.constant('take' as const) }),
  fc.record({ kind: fc.constant('claim' as const), claim: claimKey, holders: fc.nat(3) }),
);
const checks = fc.record({
  since: as<LogIndex>(wide),
  tuples,
  absent: fc.array(key),
  templates: fc.array(template),
});
const part = fc.record({
  space,
  changes: fc.array(
    fc.record({ position: fc.nat(), target: fc.option(tuple, { nil: undefined }), action }),
  ),
  checks: fc.option(checks, { nil: undefined }),
  locked: fc.array(tuple),
});
const effects = fc.array(
  fc.record({
    kind: fc.constantFrom('insert' as const, 'increment' as const, 'remove' as const),
    tuple: fc.option(tuple, { nil: undefined }),
    contents: fc.option(record, { nil: undefined }),
    fields: fc.array(
      fc.record({ field: fc.constant(2), value: fc.nat().map((n) => encodeValue(n)) }),
    ),
  }),
  { maxLength: 3 },
);
const abort = fc.record({
  kind: fc.constant('abort' as const),
  attempt,
  space,
  partitions: fc.array(partition),
});
const rejection = fc.option(
  fc.record({ cause: fc.constantFrom('conflict', 'not-a-number'), values: fc.array(fc.string()) }),
  { nil: undefined },
);

const merge: Merge = {
  split: {
    ...{ parent: 1 as PartitionId, child: 3 as PartitionId, cut: { slot: 9 as Slot, tags: [] } },
    ...{ index: 5 as LogIndex, revision: 5 as LogIndex, counter: 6, layout: 1 },
  },
  ...{ layout: 2, counter: 2 ** 40, timestampMs: 8 as TimestampMs, revision: 9 as LogIndex },
};

/** One generator for each kind. A missing kind is a compile error. */
const commands: { readonly [K in Command['kind']]: fc.Arbitrary<Command & { kind: K }> } = {
  write,
  split: fc.constant({
    ...{ kind: 'split', attempt: 7 as LogIndex, child: 3 as PartitionId },
    ...{ cut: { slot: 9 as Slot, tags: [] }, voters: [1, 2, 3] },
    ...{ layout: 4, earlier: { ...merge, removal: { nextReplica: 259, nextTerm: 1_002 as Term } } },
  }),
  close: fc.record({
    ...{ kind: fc.constant('close' as const), attempt: as<LogIndex>(wide), layout: wide },
    contents: fc.option(bytes, { nil: undefined }),
  }),
  merge: fc.record({
    ...{ kind: fc.constant('merge' as const), number: wide },
    closed: fc.record({ merge: fc.constant(merge), contents: bytes }),
  }),
  define: fc.record({
    ...{ kind: fc.constant('define' as const), space },
    ...{ definition, isPreparation: fc.boolean() },
  }),
  'change-jobs': fc.record({
    ...{ kind: fc.constant('change-jobs' as const), tuples },
    selection: fc.record({ space, template, states: fc.nat(127) }),
    change: fc.record({ kind: fc.constant('retry' as const), retryMs: fc.nat() }),
  }),
  wake: fc.record({ kind: fc.constant('wake' as const), jobs: fc.array(job, { maxLength: 3 }) }),
  'wait-again': fc.record({ kind: fc.constant('wait-again' as const), job }),
  'reorder-waits': fc.record({ kind: fc.constant('reorder-waits' as const), tuples }),
  bury: fc.record({ kind: fc.constant('bury' as const), tuples }),
  'set-clock': fc.record({ kind: fc.constant('set-clock' as const), toMs: as<TimestampMs>(wide) }),
  'keep-done': fc.record({
    ...{ kind: fc.constant('keep-done' as const), space, mapTimestampMs: as<TimestampMs>(wide) },
    ...{ keepMs: fc.nat(), bytesMax: wide },
  }),
  'remove-done': fc.record({
    ...{ kind: fc.constant('remove-done' as const), space, first: wide, closedAt: wide },
    ...{ size: fc.nat(), jobs: bytes },
  }),
  hand: fc.record({ kind: fc.constant('hand'), operation: session, tuples, claim }),
  receipt: fc.record({
    kind: fc.constant('receipt'),
    session: as<SessionId>(wide),
    lowWatermark: as<Sequence>(wide),
    receipts: fc.array(fc.record({ sequence: as<Sequence>(wide), tuple })),
    returned: fc.array(as<Sequence>(wide)),
  }),
  'old-commit': fc.record({
    ...{ kind: fc.constant('old-commit' as const), operation, part, veto: rejection },
    prepared: fc.option(abort, { nil: undefined }),
  }),
  'old-prepare': fc.record({ kind: fc.constant('old-prepare'), attempt, age: wide, part }),
  commit: fc.record({
    ...{ kind: fc.constant('commit' as const), operation, space, effects, veto: rejection },
    ...{ report: fc.constant('sum' as const), field: fc.nat(63) },
    prepared: fc.option(abort, { nil: undefined }),
  }),
  prepare: fc.record({
    kind: fc.constant('prepare'),
    intent: fc.record({
      ...{
        attempt,
        age: wide,
        space,
        effects,
        changedKeys: fc.array(fc.nat()),
        readTuples: tuples,
      },
      ...{ readKeys: fc.array(fc.nat()), templates: fc.array(template, { maxLength: 2 }) },
    }),
  }),
  abort,
  cancel: fc.record({
    kind: fc.constant('cancel'),
    operation,
    tuple,
    space,
    reason,
    deletes: fc.boolean(),
  }),
  renew: fc.record({ kind: fc.constant('renew'), operation, tuple, leaseMs: lease, space }),
  unchanged: fc.record({ kind: fc.constant('unchanged'), operation, rejection }),
  expire: fc.record({ kind: fc.constant('expire'), tuples }),
  'open-session': fc.record({
    kind: fc.constant('open-session'),
    leaseMs: wide,
    name: fc.string({ unit: 'grapheme', maxLength: 20 }),
    owner: fc.option(fc.string({ unit: 'grapheme', minLength: 1, maxLength: 20 }), {
      nil: undefined,
    }),
  }),
  know: one('know'),
  end: one('end'),
  'forget-session': one('forget-session'),
  'drop-space': fc.record({ kind: fc.constant('drop-space'), space }),
  reader: fc.record({
    ...{ kind: fc.constant('reader' as const), space, mapTimestampMs: as<TimestampMs>(wide) },
    bytesMax: wide,
    change: fc.constantFrom<ReaderChange | undefined>(
      undefined,
      { kind: 'advance', name: 'billing', id: 2 ** 44 + 1, through: 2 ** 33 },
      { kind: 'delete', name: 'billing', id: 7 },
      {
        kind: 'create',
        options: { name: 'billing', id: 0, template: Uint8Array.of(1), kinds: 6 },
        slots: { slots: [] },
      },
    ),
  }),
  lead: fc.record({ kind: fc.constant('lead') }),
  'forget-requests': fc.constant({
    kind: 'forget-requests',
    request: { kind: 'request', requestId: 'ab', space: 1 as SpaceId },
  }),
  skip: fc.constant({ kind: 'skip', from: 57 as LogIndex }),
  'accept-loss': fc.record({ kind: fc.constant('accept-loss') }),
  'give-back': fc.record({ kind: fc.constant('give-back') }),
  settle: fc.record({
    kind: fc.constant('settle'),
    operation,
    space,
    claims: fc.array(settledClaim, { minLength: 1, maxLength: 3 }),
  }),
  deliver: fc.record({ kind: fc.constant('deliver'), from: partition, outboxMessages }),
  delivered: fc.record({
    kind: fc.constant('delivered'),
    to: partition,
    number: wide,
  }),
};
const entry: fc.Arbitrary<Entry> = fc.record({
  level: fc.constant(levels.levelMax),
  timestampMs: as<TimestampMs>(wide),
  command: fc.oneof(...Object.values(commands)) as fc.Arbitrary<Command>,
});

function encode(value: Entry): Uint8Array {
  const writer = new Writer(16);
  writeEntry(writer, value);
  return writer.finish();
}

for (const [kind, arbitrary] of Object.entries(commands)) {
  test(`an entry with ${kind} is decoded unchanged`, async (t) => {
    const property = fc.property(fc.tuple(wide, arbitrary as fc.Arbitrary<Command>), (made) => {
      const value: Entry = {
        level: levels.levelMax,
        timestampMs: made[0] as TimestampMs,
        command: made[1],
      };
      const read = readEntry(new Reader(encode(value)));
      deepStrictEqual(plain(read), plain(value));
    });
    await fc.assert(property, { numRuns: 200 });
    t.pass();
  });
}

test('the protobufjs runtime reads our encoding, and writes the same bytes', async (t) => {
  const property = fc.property(entry, (value) => {
    const ours = encode(value);
    const message = runtime.deserialize(Buffer.from(ours));
    deepStrictEqual(runtime.serialize(message), Buffer.from(ours));
    deepStrictEqual(message.level, value.level);
    deepStrictEqual(message.timestampMs, value.timestampMs);
    const kind = value.command.kind.replace(/-(.)/g, (_, letter: string) => letter.toUpperCase());
    deepStrictEqual(message.command, kind);
  });
  await fc.assert(property, { numRuns: 700 });
  t.pass();
});

test('each field has the name given in log.proto', (t) => {
  const value: Entry = {
    level: levels.levelMax,
    timestampMs: 9 as TimestampMs,
    command: {
      kind: 'write',
      operation: {
        kind: 'session',
        session: 11 as SessionId,
        sequence: 12 as Sequence,
        lowWatermark: 10 as Sequence,
      },
      space: 21 as SpaceId,
      tuples: [{ slot: 22 as Slot, bytes: new Uint8Array([1, 2]), leaseMs: 23 }],
      handOvers: [
        {
          tuple: 0,
          to: {
            kind: 'session',
            session: 31 as SessionId,
            sequence: 32 as Sequence,
            lowWatermark: 30 as Sequence,
          },
        },
      ],
    },
  };
  const message = runtime.deserialize(Buffer.from(encode(value)));
  t.like(message, {
    level: levels.levelMax,
    timestampMs: 9,
    write: {
      operation: { session: { session: 11, sequence: 12, lowWatermark: 10 } },
      space: 21,
      tuples: [{ slot: 22, bytes: Buffer.from([1, 2]), leaseMs: 23 }],
      handOvers: [{ to: { session: 31, sequence: 32, lowWatermark: 30 } }],
    },
  });
});

test('a truncated entry is rejected', async (t) => {
  const property = fc.property(
    entry,
    fc.double({ min: 0, max: 0.999, noNaN: true }),
    (value, at) => {
      const whole = encode(value);
      const part = whole.subarray(0, Math.floor(whole.length * at));
      throws(() => readEntry(new Reader(part)), DecodeError);
    },
  );
  await fc.assert(property, { numRuns: 400 });
  t.pass();
});

test('modified bytes are rejected, or decode to another valid entry', async (t) => {
  const property = fc.property(
    entry,
    fc.nat(),
    fc.integer({ min: 1, max: 255 }),
    (value, at, by) => {
      const changed = encode(value);
      const i = at % changed.length;
      changed[i] = (changed[i] as number) ^ by;
      let read: Entry;
      try {
        read = readEntry(new Reader(changed));
      } catch (error) {
        match((error as Error).name, /^(Decode|Format)Error$/);
        return;
      }
      // Only writers check that the entry's level allows its fields.
      if (read.level < value.level) return;
      // A varint may now be longer than necessary, but its value must survive.
      deepStrictEqual(plain(readEntry(new Reader(encode(read)))), plain(read));
    },
  );
  await fc.assert(property, { numRuns: 1_000 });
  t.pass();
});

const end: Entry = {
  level: levels.levelMax,
  timestampMs: 5 as TimestampMs,
  command: { kind: 'end', session: 7 as SessionId },
};

test('another level, an unknown field, a repeated field and a second command are rejected', (t) => {
  const good = [...encode(end)];
  t.deepEqual(good, [0x08, levels.levelMax, 0x10, 5, 0x6a, 2, 0x08, 7]);
  const rejected = (...raw: number[]) =>
    t.throws(() => readEntry(new Reader(Uint8Array.from(raw))), { instanceOf: DecodeError });
  const other = [0x08, 99, 0x10, 5, 0x6a, 2, 0x08, 7];
  // Even if it has fields that are unknown here.
  for (const raw of [other, [...other, 0xf8, 0x01, 1]]) {
    const error = t.throws(() => readEntry(new Reader(Uint8Array.from(raw))), {
      instanceOf: FormatError,
    });
    t.deepEqual(error?.format, {
      what: 'log entry',
      found: 'level 99',
      read: levelsText(levels),
    });
  }
  rejected(0x10, 5, 0x6a, 2, 0x08, 7);
  rejected(0x08, 1, 0x10, 5);
  rejected(...good, 0xf8, 0x01, 1);
  rejected(0x08, 1, 0x08, 4, 0x10, 5, 0x6a, 2, 0x08, 7);
  rejected(...good, 0x7a, 2, 0x08, 7);
  rejected(0x08, 1, 0x6a, 2, 0x08, 7, 0x10, 5);
  rejected(0x08, 1, 0x10, 5, 0x6a, 4, 0x08, 7, 0x10, 1);
  rejected(0x08, 1, 0x10, 5, 0x6a, 0);
  rejected(0x08, 1, 0x10, 5, 0x70, 7);
});

test('numbers out of range are rejected', (t) => {
  const rejected = (command: Command) =>
    t.throws(() => readEntry(new Reader(encode({ ...end, command }))), { instanceOf: DecodeError });
  const base = {
    kind: 'write',
    operation: undefined,
    space: 1 as SpaceId,
  } as const;
  const good: NewTuple = { slot: 1 as Slot, bytes: new Uint8Array(1), leaseMs: undefined };
  const to = { kind: 'session', session: 1, sequence: 1, lowWatermark: 1 } as SessionOperation;
  rejected({ ...base, tuples: [], handOvers: [] });
  rejected({ ...base, tuples: new Array(1_001).fill(good), handOvers: [] });
  rejected({ ...base, tuples: [{ ...good, slot: 4_096 as Slot }], handOvers: [] });
  rejected({ ...base, tuples: [{ ...good, leaseMs: 0 }], handOvers: [] });
  rejected({ ...base, tuples: [good], handOvers: [{ tuple: 1, to }] });
  rejected({
    ...base,
    tuples: [good],
    handOvers: [
      { tuple: 0, to },
      { tuple: 0, to },
    ],
  });
  rejected({ kind: 'hand', operation: to, tuples: [] });
  rejected({ kind: 'hand', operation: to, tuples: [4 as TupleId, 4 as TupleId] });
  const why = { reason: 'no', deletes: true };
  rejected({
    kind: 'cancel',
    operation: { kind: 'request', requestId: 'AB', space: 1 as SpaceId },
    tuple: 1 as TupleId,
    space: 1 as SpaceId,
    ...why,
  });
  rejected({
    kind: 'cancel',
    operation: { kind: 'request', requestId: 'ab', space: 0 as SpaceId },
    tuple: 1 as TupleId,
    space: 1 as SpaceId,
    ...why,
  });
  rejected({
    kind: 'cancel',
    operation: { kind: 'request', requestId: 'abc', space: 1 as SpaceId },
    tuple: 1 as TupleId,
    space: 1 as SpaceId,
    ...why,
  });
});

test('a template that was read stays intact when the memory of its entry is reused', (t) => {
  for (const length of [10, 1_000]) {
    const encoded = encodeTemplate([{ matchers: [{ kind: 'actual', value: 'x'.repeat(length) }] }]);
    const writer = new Writer(16);
    writer.uint32(encoded.length);
    const entry = Uint8Array.of(...writer.finish(), ...encoded);
    const { bytes, start, end } = readTemplate(new Reader(entry));
    entry.fill(0);
    t.deepEqual([...bytes.subarray(start, end)], [...encoded]);
  }
});
