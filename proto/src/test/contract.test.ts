import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import protobuf from 'protobufjs';
import { home, randomOf, runtime } from '../../test/runtime.ts';
import type { Codec } from '../codec.ts';
import * as contract from '../gen/contract.ts';
import { DecodeError, encodeTemplate, encodeTuple, encodeValue } from '../index.ts';

type AnyCodec = Codec<unknown, never>;

const codecs: readonly AnyCodec[] = Object.values(contract).filter(
  (item): item is Extract<typeof item, { decode: unknown }> => 'decode' in item,
);

/** A message with random content, in the form of the protobufjs runtime. */
function randomMessage(type: protobuf.Type, random: () => number): protobuf.Message {
  const message = type.create();
  for (const field of type.fieldsArray) {
    if (random() < 0.3) continue;
    const count = field.repeated ? Math.floor(random() * 4) : 1;
    const values = Array.from({ length: count }, () => randomContent(field, random));
    if (field.map) Reflect.set(message, field.name, { key: values[0], '': values[0] });
    else Reflect.set(message, field.name, field.repeated ? values : values[0]);
  }
  for (const oneof of type.oneofsArray) {
    const chosen = oneof.fieldsArray[Math.floor(random() * oneof.fieldsArray.length)];
    for (const field of oneof.fieldsArray)
      if (field !== chosen) Reflect.deleteProperty(message, field.name);
  }
  return message;
}

function randomContent(field: protobuf.Field, random: () => number): unknown {
  const type = field.resolvedType;
  if (type instanceof protobuf.Enum) {
    const numbers = Object.values(type.values);
    return numbers[Math.floor(random() * numbers.length)];
  }
  if (type?.fullName === '.tuplet.v1.Tuple') return type.decode(encodeTuple(['a', random() * 9]));
  if (type?.fullName === '.tuplet.v1.Value')
    return type.decode(encodeValue(Math.floor(random() * 9)));
  if (type?.fullName === '.tuplet.v1.Template') {
    return type.decode(encodeTemplate([{ matchers: [{ kind: 'actual', value: random() }] }]));
  }
  if (type !== null) return randomMessage(type, random);
  const size = 2 ** Math.floor(random() * 31);
  if (field.type === 'string') return 'aé😀'.slice(0, Math.floor(random() * 2) * 2);
  if (field.type === 'bytes')
    return Uint8Array.from({ length: random() * 200 }, () => random() * 256);
  if (field.type === 'bool') return random() < 0.5;
  if (field.type === 'uint64') return Math.floor(random() * 2 ** 53);
  if (field.type === 'int64') return Math.floor((random() - 0.5) * 2 ** 53);
  if (field.type === 'int32') return Math.floor((random() - 0.5) * size);
  return Math.floor(random() * size);
}

function plain(type: protobuf.Type, bytes: Uint8Array): unknown {
  return type.toObject(type.decode(bytes), { longs: Number, bytes: Array, defaults: true });
}

function typeOf({ name }: AnyCodec): protobuf.Type {
  return runtime.lookupType(name);
}

test('every message of the services has a codec', (t) => {
  t.true(codecs.length > 60, `${codecs.length} codecs`);
  for (const codec of codecs) t.is(typeOf(codec).fullName, `.${codec.name}`);
});

test('a message is the same after our codec and the protobuf runtime', (t) => {
  const random = randomOf(1);
  for (const codec of codecs) {
    const type = typeOf(codec);
    for (let run = 0; run < 15; run += 1) {
      const bytes = type.encode(randomMessage(type, random)).finish();
      const again = codec.encode(codec.decode(bytes, 'reject') as never);
      t.deepEqual(plain(type, again), plain(type, bytes), codec.name);
    }
  }
});

test('fields keep their names, and missing fields get their defaults', (t) => {
  const tuple = encodeTuple(['a', 1]);
  const bytes = contract.WriteRequest.encode({
    space: 'jobs',
    operation: { kind: { kind: 'session', value: { sessionId: 2 ** 53 - 1 } } },
    items: [{ tuple }],
  });
  t.deepEqual(contract.WriteRequest.decode(bytes), {
    space: 'jobs',
    operation: {
      kind: {
        kind: 'session',
        value: { sessionId: 2 ** 53 - 1, sequence: 0, lowWatermark: 0 },
      },
    },
    items: [{ tuple, lease: null, delay: null, trace: null }],
    trace: null,
    isShared: false,
  });
  const seen = runtime.lookupType('tuplet.v1.WriteRequest').decode(bytes).toJSON();
  t.deepEqual(Reflect.get(seen, 'space'), 'jobs');
  t.deepEqual(contract.WriteRequest.decode(new Uint8Array(0)), {
    space: '',
    operation: null,
    items: [],
    trace: null,
    isShared: false,
  });
});

function rejection(run: () => unknown): string {
  try {
    run();
  } catch (error) {
    if (error instanceof DecodeError) return error.problem.reason;
    throw error;
  }
  return 'accepted';
}

test('malformed messages that a lenient decoder would accept are rejected', (t) => {
  const bytes = (hex: string): Uint8Array => Uint8Array.from(Buffer.from(hex, 'hex'));
  const { Order, Call, ReadRequest, Event } = contract;
  t.is(
    rejection(() => Order.decode(bytes('0a02c328'))),
    'VALUE_INVALID',
  );
  t.is(
    rejection(() => Order.decode(bytes('0a03ed a080'.replace(' ', '')))),
    'VALUE_INVALID',
  );
  t.is(
    rejection(() => Order.decode(bytes('0a05616263'))),
    'MALFORMED_MESSAGE',
    'truncated string',
  );
  t.is(
    rejection(() => Call.decode(bytes('1880'))),
    'MALFORMED_MESSAGE',
    'truncated varint',
  );
  t.is(
    rejection(() => Call.decode(bytes('1880808080808080808002'))),
    'MALFORMED_MESSAGE',
    '65 bits',
  );
  t.is(
    rejection(() => Call.decode(bytes('188080808080808010'))),
    'MALFORMED_MESSAGE',
    '2^53',
  );
  t.is(
    rejection(() => Call.decode(bytes('18ffffffffffffff0f'))),
    'accepted',
    '2^53-1',
  );
  t.is(
    rejection(() => Call.decode(bytes('108080808010'))),
    'MALFORMED_MESSAGE',
    '2^32',
  );
  t.is(
    rejection(() => Order.decode(bytes('00'))),
    'MALFORMED_MESSAGE',
    'field 0',
  );
  t.is(
    rejection(() => Order.decode(bytes('230a'))),
    'MALFORMED_MESSAGE',
    'group',
  );
  t.is(
    rejection(() => ReadRequest.decode(bytes('12ff01'))),
    'MALFORMED_MESSAGE',
    'length beyond the end',
  );
  t.is(
    rejection(() => Event.decode(bytes('0863'))),
    'ENUM_UNKNOWN',
  );
});

test('a server rejects unknown fields, a client ignores them', (t) => {
  const bytes = Uint8Array.of(0x0a, 1, 97, 0x78, 5, 0x82, 1, 1, 9);
  t.is(
    rejection(() => contract.Order.decode(bytes, 'reject')),
    'UNKNOWN_FIELD',
  );
  t.is(contract.Order.decode(bytes).field, 'a');
  const nested = contract.ReadRequest.encode({ order: { field: 'a' } });
  const widened = Uint8Array.of(nested[0] ?? 0, nested.length, ...nested.subarray(2), 0x78, 5);
  t.is(
    rejection(() => contract.ReadRequest.decode(widened, 'reject')),
    'UNKNOWN_FIELD',
    'in a nested message, too',
  );
});

test('mutated messages decode or throw DecodeError', (t) => {
  const random = randomOf(7);
  let rejected = 0;
  for (const codec of codecs) {
    const type = typeOf(codec);
    for (let run = 0; run < 20; run += 1) {
      const bytes = type.encode(randomMessage(type, random)).finish().slice();
      if (bytes.length === 0) continue;
      for (let hit = 0; hit < 3; hit += 1)
        bytes[Math.floor(random() * bytes.length)] = random() * 256;
      const cut = random() < 0.3 ? bytes.subarray(0, Math.floor(random() * bytes.length)) : bytes;
      if (rejection(() => codec.decode(cut)) !== 'accepted') rejected += 1;
    }
  }
  t.true(rejected > 200, `only ${rejected} messages were rejected`);
});

test('each service has the paths and streams of the contract', (t) => {
  const { methods } = contract.TupleSpaceService;
  t.is(methods.take.path, '/tuplet.v1.TupleSpaceService/Take');
  t.deepEqual([methods.notify.requestStream, methods.notify.responseStream], [false, true]);
  const { exchange } = contract.SessionService.methods;
  t.deepEqual([exchange.requestStream, exchange.responseStream], [true, true]);
  const service = runtime.lookupService('tuplet.v1.TupleSpaceService');
  t.is(Object.keys(methods).length, service.methodsArray.length);
});

test('all packages use the same version of protobufjs', (t) => {
  const lock: unknown = JSON.parse(readFileSync(join(home, '../package-lock.json'), 'utf8'));
  const packages = Object.keys(Reflect.get(Object(lock), 'packages'));
  const found = packages.filter((path) => path === 'protobufjs' || path.endsWith('/protobufjs'));
  t.deepEqual(found, ['node_modules/protobufjs']);
});

test('a decode error names the path of its field', (t) => {
  const fieldOf = (
    codec: Codec<unknown, never>,
    message: object,
    damage = (hex: string) => hex,
  ) => {
    const type = typeOf(codec);
    const hex = Buffer.from(type.encode(type.fromObject(message)).finish()).toString('hex');
    const decode = () => codec.decode(Buffer.from(damage(hex), 'hex'), 'reject');
    return t.throws(decode, { instanceOf: DecodeError }).problem.field;
  };
  const { WorkRequest, ReadRequest, NotifyRequest, Call } = contract;
  const large = '1798000000000000000';
  t.is(fieldOf(WorkRequest, { reports: [{ id: 1 }, { id: large }] }), 'reports[1].id');
  t.is(fieldOf(Call, { read: { wait: { seconds: large } } }), 'read.wait.seconds');
  t.is(fieldOf(NotifyRequest, { kinds: [1, 99] }), 'kinds[1]');
  const order = { order: { field: 'a' } };
  const notUtf8 = (hex: string) => hex.replace(/61$/, 'ff');
  const unknownField = (hex: string) => hex.replace(/0a0161$/, '7a0161');
  t.is(fieldOf(ReadRequest, order, notUtf8), 'order.field');
  t.is(fieldOf(ReadRequest, order, unknownField), 'order');
});
