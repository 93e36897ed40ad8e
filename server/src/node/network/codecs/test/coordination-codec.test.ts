import { deepStrictEqual, match, ok } from 'node:assert';
import { fileURLToPath } from 'node:url';
import { loadSync, type MessageTypeDefinition } from '@grpc/proto-loader';
import {
  DecodeError,
  EncodeError,
  encodeTemplate,
  limits as shared,
  type Template,
} from '@tuplet/proto';
import test from 'ava';
import { Prng } from '../../../../../test/prng.ts';
import type { NodeId, PartitionId, Slot, SpaceId, Term } from '../../../../base/ids.ts';
import { frameBytesMax } from '../../../../base/limits.ts';
import {
  incrementing,
  numbered,
  putting,
} from '../../../../core/partition/test/testing-changes.ts';
import type {
  Answer,
  Change,
  CoordinationItem,
  Query,
  ToLeader,
} from '../../../../schema/gen/coordination.ts';
import type { StoredTuple } from '../../../../schema/gen/results.ts';
import { type Batch, BatchWriter } from '../batch.ts';
import { coordinationBatch } from '../coordination-batch.ts';
import {
  bytesTuple,
  encode,
  everyKind,
  plain,
  prefixTemplate,
  read,
} from './testing-coordination.ts';
import {
  answers,
  anyItem,
  compiled,
  fromLeaderItem,
  toLeaderItem,
  toLeaders,
} from './testing-items.ts';

/** The codecs of the protobufjs runtime. */
const loaded = loadSync('tuplet/internal/v1/coordination.proto', {
  includeDirs: [fileURLToPath(new URL('../../../../../../proto/', import.meta.url))],
  longs: Number,
  enums: String,
});
type Said = {
  readonly fromNode: number;
  readonly toNode: number;
  readonly items?: readonly Record<string, unknown>[];
};
const runtime = loaded['tuplet.internal.v1.CoordinationBatch'] as MessageTypeDefinition<
  object,
  Said
>;

test('an item that cannot be encoded leaves no bytes in its batch', (t) => {
  const writer = new BatchWriter(coordinationBatch, 3 as NodeId, 4 as NodeId);
  const command = { kind: 'drop-space', name: '\ud800' } as const;
  t.throws(() =>
    writer.add({ kind: 'rpc-call', call: 1, request: { kind: 'change-map', command } }),
  );
  const item = anyItem(new Prng(1, 'items'));
  t.true(writer.add(item));
  t.deepEqual(plain(read(writer.finish()).items), plain([item]));
});

/**
 * Checks that items are decoded unchanged, even if the batch's memory is reused, and that the
 * protobufjs runtime gives the same bytes. Returns the runtime's result.
 */
function checkRoundTrip(...some: readonly CoordinationItem[]): Said {
  const ours = encode(...some);
  const said = runtime.deserialize(ours);
  deepStrictEqual(runtime.serialize(said), ours);
  const found = read(ours);
  ours.fill(0xff);
  deepStrictEqual(plain(found), { from: 3, to: 4, items: plain(some) });
  return said;
}

for (const { name, make } of everyKind) {
  test(`${name} is decoded unchanged`, (t) => {
    const prng = new Prng(1, name);
    for (let run = 0; run < 30; run += 1) checkRoundTrip(make(prng));
    t.pass();
  });
}

test('random batches are decoded unchanged, in order', (t) => {
  const prng = new Prng(2);
  for (let run = 0; run < 300; run += 1) {
    const some = Array.from({ length: prng.below(7) }, () => anyItem(prng));
    const said = checkRoundTrip(...some);
    deepStrictEqual([said.fromNode, said.toNode], [3, 4]);
    deepStrictEqual(said.items?.length ?? 0, some.length);
  }
  t.pass();
});

/** The decoded batch, or undefined if it is rejected. Any other exception fails the test. */
function readOrRejected(bytes: Uint8Array): Batch<CoordinationItem> | undefined {
  try {
    return read(bytes);
  } catch (error) {
    match((error as Error).name, /^(Decode|Format)Error$/);
    return undefined;
  }
}

/** Items with batches that are short enough to try every change. */
function shortItems(prng: Prng): CoordinationItem[] {
  for (;;) {
    const some = Array.from({ length: prng.between(1, 3) }, () => anyItem(prng));
    if (encode(...some).length < 600) return some;
  }
}

test('a truncated batch is rejected, or has fewer items', (t) => {
  const prng = new Prng(3);
  let fewer = 0;
  for (let run = 0; run < 50; run += 1) {
    const some = shortItems(prng);
    const whole = encode(...some);
    for (let end = 0; end < whole.length; end += 1) {
      // The transport keeps the length of a batch, so a batch can end after any item.
      const found = readOrRejected(whole.subarray(0, end));
      if (found === undefined) continue;
      ok(found.items.length < some.length);
      deepStrictEqual(plain(found.items), plain(some.slice(0, found.items.length)));
      fewer += 1;
    }
  }
  t.true(fewer >= 50);
});

test('a batch with a flipped bit is rejected, or decodes to another valid batch', (t) => {
  const prng = new Prng(4);
  let taken = 0;
  for (const { make } of everyKind) {
    let item = make(prng);
    while (encode(item).length > 400) item = make(prng);
    const whole = encode(item);
    for (let at = 0; at < whole.length; at += 1) {
      for (const bit of [at % 8, (at + 3) % 8]) {
        const changed = Buffer.from(whole);
        changed[at] = (changed[at] as number) ^ (1 << bit);
        const found = readOrRejected(changed);
        if (found === undefined) continue;
        const { from, to, items } = found;
        deepStrictEqual(plain(read(encode(...items)).items), plain(items));
        ok(from > 0);
        ok(to > 0);
        taken += 1;
      }
    }
  }
  t.true(taken > 2_500, `${taken}`);
});

test('a batch is full when it reaches its limit of items or bytes', (t) => {
  const writer = new BatchWriter(coordinationBatch, 1 as NodeId, 2 as NodeId);
  const use = { kind: 'quota-use', partition: 5 as PartitionId, spaces: [] } as const;
  for (let at = 0; at < coordinationBatch.itemsMax; at += 1) t.true(writer.add(use));
  t.false(writer.add(use));
  const full = writer.finish();
  t.is(read(full).items.length, coordinationBatch.itemsMax);
  const beyond = Buffer.concat([full, Buffer.of(0x1a, 4, 0x2a, 2, 0x08, 5)]);
  t.throws(() => read(beyond), { instanceOf: DecodeError, message: /too many items/ });

  const large = change({
    kind: 'write',
    space: 1 as SpaceId,
    tuples: [{ slot: 1 as Slot, bytes: bytesTuple(shared.tupleBytesMax), leaseMs: undefined }],
  });
  t.true(writer.add(large));
  t.true(writer.add(large));
  const before = writer.bytes;
  t.false(writer.add(large));
  t.is(writer.bytes, before);
  t.is(writer.count, 2);
  t.deepEqual(plain(read(writer.finish()).items), plain([large, large]));
  t.is(writer.count, 0);
  t.true(writer.add(use));
  t.deepEqual(read(writer.finish()).items, [use]);
  t.throws(() => read(new Uint8Array(frameBytesMax + 1)), {
    instanceOf: DecodeError,
    message: /too many bytes/,
  });
});

function change(what: Change): CoordinationItem {
  const prng = new Prng(5);
  return toLeaderItem(prng, { ...toLeaders.mutate(prng), change: what });
}

function answer(what: Answer): CoordinationItem {
  return fromLeaderItem(new Prng(6), what);
}

test('the largest items fit in a batch, and are decoded unchanged', (t) => {
  const tuple = bytesTuple(shared.tupleBytesMax);
  const stored: StoredTuple = { ...storedTuple(), bytes: tuple };
  const widest = shared.messageBytesMax / 1_000 - 10;
  const many = Array.from({ length: 1_000 }, () => ({
    slot: 4_095 as Slot,
    bytes: bytesTuple(Math.floor(widest)),
    leaseMs: 1_000_000_000,
  }));
  const space = 2 ** 32 - 1;
  const largest: CoordinationItem[] = [
    change({ kind: 'write', space: space as SpaceId, tuples: many }),
    change({
      ...{ kind: 'commit', space: space as SpaceId, age: 1 },
      parts: [
        putting({ slot: 4_095 as Slot, bytes: tuple, leaseMs: 1_000_000_000 }),
        incrementing(compiled(prefixTemplate(shared.messageBytesMax - 20)), 1, 1),
      ].map((each, at) => ({
        partition: (at + 1) as PartitionId,
        changes: numbered([each]),
        reads: [],
      })),
    }),
    answer({
      kind: 'found',
      missing: [],
      tuples: many.map(({ bytes }) => ({ ...stored, bytes })),
    }),
  ];
  for (const item of largest) {
    const bytes = encode(item);
    t.true(bytes.length < frameBytesMax);
    t.true(bytes.length > shared.messageBytesMax - 20_000);
    t.deepEqual(plain(read(bytes).items), plain([item]));
  }
});

function storedTuple(): StoredTuple {
  const found = answers.found(new Prng(8));
  const [first] = found.tuples;
  if (first === undefined) throw new Error('another seed');
  return first;
}

test('an item that exceeds a whole batch throws an EncodeError', (t) => {
  const bytes = bytesTuple(shared.tupleBytesMax);
  const tuples = Array.from({ length: 3 }, () => ({ slot: 1 as Slot, bytes, leaseMs: undefined }));
  const writer = new BatchWriter(coordinationBatch, 1 as NodeId, 2 as NodeId);
  t.throws(() => writer.add(change({ kind: 'write', space: 1 as SpaceId, tuples })), {
    instanceOf: EncodeError,
    message: /limit 8388608/,
  });
});

test('an item can be changed after it was added', (t) => {
  const bytes = bytesTuple(100);
  const tuple = { slot: 1 as Slot, bytes, leaseMs: undefined };
  const item = change({ kind: 'write', space: 1 as SpaceId, tuples: [tuple] });
  const before = plain(item);
  const writer = new BatchWriter(coordinationBatch, 1 as NodeId, 2 as NodeId);
  writer.add(item);
  bytes.fill(0xff);
  t.deepEqual(plain(read(writer.finish()).items[0]), before);
});

test('a finished batch does not change while the next one is written', (t) => {
  const some = Array.from({ length: 5 }, (_, seed) => anyItem(new Prng(seed)));
  const writer = new BatchWriter(coordinationBatch, 3 as NodeId, 4 as NodeId);
  const batches = some.map((item) => {
    writer.add(item);
    return writer.finish();
  });
  t.deepEqual(
    batches,
    some.map((item) => encode(item)),
  );
});

test('a batch of small operations has little overhead per tuple', (t) => {
  const [item] = read(
    encode(
      toLeaderItem(new Prng(9), {
        kind: 'mutate',
        call: 100_000,
        operation: toLeaders.withdraw(new Prng(10)).operation,
        epoch: 40 as Term,
        change: {
          kind: 'write',
          space: 3 as SpaceId,
          tuples: [{ slot: 4_000 as Slot, bytes: bytesTuple(200), leaseMs: undefined }],
        },
      }),
    ),
  ).items;
  ok(item?.kind === 'to-leader');
  const size = encode({ ...item, partition: 16 as PartitionId, router: 2 ** 30 }).length;
  t.true(size <= 200 + 90, `${size} bytes`);
});

test('calls that can wait with the same template share it, whatever other calls search for', (t) => {
  const prng = new Prng(11);
  const arrived = (message: ToLeader): Template => {
    const [item] = read(encode(toLeaderItem(prng, message))).items;
    ok(item?.kind === 'to-leader' && 'query' in item.message);
    return item.message.query.template;
  };
  const workers = { ...toLeaders.take(prng), query: queryFor('worker'), waitEnded: false };
  const shared = arrived(workers);
  t.true(shared.bytes.length <= 1_024);
  const passing = { ...toLeaders.read(prng), waitEnded: true };
  for (let each = 0; each < 2_500; each += 1) arrived({ ...passing, query: queryFor(each) });
  t.is(arrived(workers), shared);
  const waiting = { query: workers.query, waitEnded: false };
  t.is(arrived({ ...toLeaders.read(prng), ...waiting }), shared);
  t.is(arrived({ ...toLeaders.read(prng), ...waiting }), shared);
  const large = { ...workers, query: queryFor('x'.repeat(1_000)) };
  t.is(arrived(large), arrived(large), 'each partition gets the same large template');
});

function queryFor(value: string | number): Query {
  const template = compiled(encodeTemplate([{ matchers: [{ kind: 'actual', value }] }]));
  return { space: 1 as SpaceId, template, max: 1, min: 1 };
}
