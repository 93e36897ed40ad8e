import { deepStrictEqual } from 'node:assert';
import { fileURLToPath } from 'node:url';
import { loadSync, type MessageTypeDefinition } from '@grpc/proto-loader';
import { DecodeError } from '@tuplet/proto';
import test from 'ava';
import * as fc from 'fast-check';
import { dataFormat } from '../../../../base/format-error.ts';
import type { NodeId } from '../../../../base/ids.ts';
import { heartbeatMsMax } from '../../../../base/limits.ts';
import { decodeMessage } from '../../../../base/wire-fields.ts';
import {
  type Hello,
  readSendSnapshotRequest,
  type SendSnapshotRequest,
  type Welcome,
  writeSendSnapshotRequest,
} from '../../../../schema/gen/peer.ts';
import { levels } from '../../../../schema/levels.ts';
import { lanes, snapshotLane } from '../lane.ts';
import {
  decodeHello,
  decodeWelcome,
  encodeBuffer,
  encodeHello,
  encodeWelcome,
  helloOf,
  readFrames,
  writeFrames,
} from '../peer-codec.ts';

/** The codecs of the protobufjs runtime. */
const includeDirs = [fileURLToPath(new URL('../../../../../../proto/', import.meta.url))];
const loaded = loadSync('tuplet/internal/v1/peer.proto', { includeDirs, longs: Number });

function runtime(name: string): MessageTypeDefinition<object, object> {
  return loaded[`tuplet.internal.v1.${name}`] as MessageTypeDefinition<object, object>;
}

const positive = fc.oneof(
  fc.integer({ min: 1, max: 300 }),
  fc.integer({ min: 1, max: 2 ** 53 - 1 }),
);
const node = positive as unknown as fc.Arbitrary<NodeId>;
const plain = { noNullPrototype: true } as const;
const cluster = fc.string({ maxLength: 40, unit: 'grapheme-ascii' });
const address = fc.constantFrom('', 'a:1', '[::1]:7448', `${'h'.repeat(253)}:65535`);
const heartbeatMs = fc.integer({ min: 1, max: heartbeatMsMax });
const level = fc.integer({ min: 1, max: 300 });
const someLevels = {
  format: fc.nat(300),
  levelMax: level,
  levelMin: fc.nat(300),
  level: fc.nat(300),
} as const;
const bytes = fc.uint8Array({ minLength: 1, maxLength: 300 });

function helloWith(lane: fc.Arbitrary<Hello['lane']>): fc.Arbitrary<Hello> {
  return fc.record(
    {
      cluster,
      from: node,
      to: node,
      life: positive,
      lane,
      address,
      logFrame: fc.nat(),
      heartbeatMs,
      ...someLevels,
    },
    plain,
  );
}

const someHello = {
  cluster: 'c1',
  from: 1 as NodeId,
  to: 2 as NodeId,
  life: 3,
  address: 'a:1',
  logFrame: 9,
  heartbeatMs: 100,
  level: 0,
  ...levels,
  format: dataFormat,
} as const;
const laneHello = helloWith(fc.constantFrom(...lanes));
const anyWelcome: fc.Arbitrary<Welcome> = fc.record(
  { cluster, node, life: positive, ...someLevels },
  plain,
);

/** Checks that the protobufjs runtime can read the bytes and gives the same encoding. */
function isOfContract(name: string, ours: Buffer): object {
  const type = runtime(name);
  const message = type.deserialize(ours);
  deepStrictEqual(type.serialize(message), ours);
  return message;
}

test('hello messages are decoded unchanged, and follow the contract', async (t) => {
  await fc.assert(
    fc.property(laneHello, anyWelcome, (hello, answer) => {
      const first = encodeHello(hello);
      deepStrictEqual(decodeHello(first), hello);
      isOfContract('LinkRequest', first);
      const second = encodeWelcome(answer);
      deepStrictEqual(decodeWelcome(second), answer);
      isOfContract('LinkResponse', second);
    }),
  );
  const hello: Hello = { ...someHello, lane: 2 };
  t.like(isOfContract('LinkRequest', encodeHello(hello)), {
    hello: {
      ...{ ...levels, format: dataFormat, cluster: 'c1', from: 1, to: 2, life: 3, lane: 2 },
      address: 'a:1',
    },
  });
  const answer = {
    cluster: 'c1',
    node: 2,
    life: 3,
    level: 0,
    ...levels,
    format: dataFormat,
  } as Welcome;
  t.like(isOfContract('LinkResponse', encodeWelcome(answer)), {
    welcome: { ...levels, format: dataFormat, cluster: 'c1', node: 2, life: 3 },
  });
});

test('frames are decoded unchanged, and follow the contract', async (t) => {
  await fc.assert(
    fc.property(fc.array(bytes, { maxLength: 5 }), (frames) => {
      const message = writeFrames(frames);
      deepStrictEqual(
        readFrames(message).map((frame) => Uint8Array.from(frame)),
        frames,
      );
      isOfContract('LinkRequest', message);
    }),
  );
  t.is(writeFrames([]).length, 0);
});

const absent = { hello: undefined, header: undefined, piece: undefined, totalBytes: undefined };

test('parts of a snapshot are decoded unchanged, and follow the contract', async (t) => {
  const part: fc.Arbitrary<SendSnapshotRequest> = fc.oneof(
    fc.record({ hello: helloWith(fc.constant(snapshotLane)), header: bytes }, plain),
    fc.record({ piece: bytes }, plain),
    fc.record({ totalBytes: fc.oneof(fc.constant(0), positive) }, plain),
  );
  await fc.assert(
    fc.property(part, (each) => {
      const ours = encodeBuffer(writeSendSnapshotRequest, each);
      deepStrictEqual(structuredClone(decodeMessage(readSendSnapshotRequest, ours)), {
        ...absent,
        ...each,
      });
      isOfContract('SendSnapshotRequest', ours);
    }),
  );
  const empty = encodeBuffer(writeSendSnapshotRequest, { piece: new Uint8Array(0) });
  t.throws(() => decodeMessage(readSendSnapshotRequest, empty), { instanceOf: DecodeError });
});

test('foreign bytes are rejected, and cause only errors of the codec', async (t) => {
  const reads = [
    decodeHello,
    decodeWelcome,
    readFrames,
    (bytes: Uint8Array) => decodeMessage(readSendSnapshotRequest, bytes),
  ] as const;
  const codec = (read: () => unknown): void => {
    try {
      read();
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
    }
  };
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 60 }), (some) => {
      for (const read of reads) codec(() => read(some));
    }),
  );
  const hello = encodeHello({ ...someHello, lane: 1 });
  for (let size = 0; size < hello.length; size += 1) {
    t.throws(() => decodeHello(hello.subarray(0, size)), { instanceOf: DecodeError });
  }
  t.throws(() => decodeHello(Buffer.concat([hello, Buffer.of(0x12, 0)])), {
    instanceOf: DecodeError,
  });
  for (const wrong of ['a', 'a b:1', `${'h'.repeat(300)}:1`]) {
    const lost = encodeHello({ ...someHello, lane: 1, address: wrong });
    t.throws(() => decodeHello(lost), { instanceOf: DecodeError }, wrong);
  }
  t.throws(() => readFrames(hello), { instanceOf: DecodeError });
  t.throws(() => readFrames(Buffer.of(0x12, 0)), { instanceOf: DecodeError });
});

test('a greeting of a newer version is understood', (t) => {
  const hello = { ...someHello, lane: 1 };
  const newer = encodeHello(hello);
  // Add field 15 to the hello, whose length is its second byte.
  newer[1] = (newer[1] ?? 0) + 2;
  t.deepEqual(decodeHello(Buffer.concat([newer, Buffer.of(0x78, 1)])), hello);
});

test('a snapshot starts with its hello', (t) => {
  t.deepEqual(helloOf({ hello: { ...someHello, lane: snapshotLane } }).lane, snapshotLane);
  t.throws(() => helloOf({ hello: { ...someHello, lane: 1 } }), { instanceOf: DecodeError });
  t.throws(() => helloOf({ piece: Uint8Array.of(1) }), { instanceOf: DecodeError });
});
