import { decodeValue, encodeValue, GrpcCode, readStatus } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import { TupleState } from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import {
  adding,
  BareClient,
  type CallFailure,
  committing,
  methods,
} from '../../../../test/gateway/client.ts';
import { any, template, tuple } from '../../../../test/router/bench.ts';
import {
  startTestNode,
  type TestNode,
  type TestNodeOptions,
} from '../../../lifecycle/test-node.ts';

const sessions = contract.SessionService.methods;
const admin = contract.AdminService.methods;
const space = 'default';
const now = { seconds: 0, nanos: 0 };

interface Bench {
  readonly node: TestNode;
  readonly client: BareClient;
}

async function start(t: ExecutionContext, options: TestNodeOptions = {}): Promise<Bench> {
  const node = await startTestNode(options);
  const client = new BareClient(node.address);
  t.teardown(async () => {
    client.close();
    await node.close();
  });
  return { node, client };
}

async function openSession({ client }: Bench): Promise<number> {
  return (await client.call(sessions.openSession, {})).sessionId;
}

function inSession(sessionId: number, sequence: number): contract.OperationIdInit {
  const value = { sessionId, sequence, lowWatermark: sequence };
  return { kind: { kind: 'session', value } };
}

test('a tuple is written, read, counted and taken [3.1, 3.4, 3.13]', async (t) => {
  const { client } = await start(t);
  const bytes = tuple('job', 1);
  const written = await client.call(methods.write, { space, items: [{ tuple: bytes }] });
  t.true((written.tupleIds[0] ?? 0) > 0);
  t.true(written.revision > 0);
  const ask = { space, template: template('job', any), wait: now };
  const read = await client.call(methods.read, ask);
  t.is(read.found.length, 1);
  t.deepEqual(Buffer.from(read.found[0]?.tuple ?? []), Buffer.from(bytes));
  t.is(read.found[0]?.tupleId, written.tupleIds[0]);
  t.is((await client.call(methods.count, { space })).count, 1);
  const taken = await client.call(methods.take, ask);
  t.is(taken.found[0]?.tupleId, written.tupleIds[0]);
  const again = await client.call(methods.take, ask);
  t.deepEqual(again.found, []);
});

test('a blocked take is woken by a write [3.19]', async (t) => {
  const { client } = await start(t);
  const taking = client.begin(methods.take, { space, template: template('job', any) });
  await client.call(methods.count, { space });
  await client.call(methods.write, { space, items: [{ tuple: tuple('job', 1) }] });
  t.is((await taking.answer).found.length, 1);
});

test('an unpinned take that is blocked is woken by a write to any partition [6.11]', async (t) => {
  const { client } = await start(t);
  for (const tag of ['a', 'b', 'c', 'd']) {
    const taking = client.begin(methods.take, { space, template: template(any, 1) });
    await client.call(methods.count, { space });
    await client.call(methods.write, { space, items: [{ tuple: tuple(tag, 1) }] });
    t.is((await taking.answer).found.length, 1);
  }
  const nothing = await client.call(methods.take, { space, template: template(any, 1), wait: now });
  t.deepEqual(nothing.found, []);
});

test('a wait ends with the normal answer "nothing" [3.18]', async (t) => {
  const { node, client } = await start(t);
  const wait = { seconds: 5, nanos: 0 };
  for (const ask of [template('job', any), template(any, any)]) {
    const reading = client.begin(methods.read, { space, template: ask, wait });
    const taking = client.begin(methods.take, { space, template: ask, wait });
    await client.call(methods.count, { space });
    await node.advance(5_000);
    t.deepEqual((await reading.answer).found, []);
    t.deepEqual((await taking.answer).found, []);
  }
});

test('a wait ends before its gRPC deadline [3.21]', async (t) => {
  const { node, client } = await start(t);
  const taking = client.begin(methods.take, { space, template: template('job', any) }, 60_000);
  await client.call(methods.count, { space });
  await node.advance(59_900);
  t.deepEqual((await taking.answer).found, []);
});

test('write many writes to several partitions and returns the id of each tuple [3.2]', async (t) => {
  const { client } = await start(t);
  const items = ['a', 'b', 'c', 'd', 'e'].map((tag) => ({ tuple: tuple(tag, 1) }));
  const { tupleIds } = await client.call(methods.write, { space, items });
  t.is(new Set(tupleIds).size, 5);
  const ask = { space, template: template(any, 1), limit: 10, wait: now };
  t.is((await client.call(methods.read, ask)).found.length, 5);
});

test('take many takes up to its maximum [3.6]', async (t) => {
  const { client } = await start(t);
  const items = [1, 2, 3, 4, 5].map((number) => ({ tuple: tuple('job', number) }));
  await client.call(methods.write, { space, items });
  const ask = { space, template: template('job', any), limit: 3, min: 2, wait: now };
  t.is((await client.call(methods.take, ask)).found.length, 3);
  t.is((await client.call(methods.take, ask)).found.length, 2);
  t.deepEqual((await client.call(methods.take, ask)).found, []);
});

/** Starts a node on which each job has a unique key. */
async function startKeyed(t: ExecutionContext): Promise<BareClient> {
  const { client } = await start(t);
  const definition = { tags: [encodeValue('job')], keyFields: ['1'], unique: true };
  await client.call(methods.define, { space, definition });
  return client;
}

test('a commit names the change whose key is not free [15.4]', async (t) => {
  const client = await startKeyed(t);
  const writing = (key: number) =>
    ({ kind: 'write', value: { tuple: tuple('job', key) } }) as const;
  await client.call(methods.commit, committing(space, writing(1)));
  const failure = await client.failure(methods.commit, committing(space, writing(2), writing(1)));
  t.deepEqual(
    [failure.reason, failure.metadata.get('field')],
    ['KEY_EXISTS', 'transaction.changes[1]'],
  );
  t.is((await client.call(methods.count, { space })).count, 1);
});

test('a repeated delete that found nothing gets the same answer [4.16]', async (t) => {
  const client = await startKeyed(t);
  const value = { tag: encodeValue('job'), key: encodeValue(1) };
  const operation = { kind: { kind: 'requestId', value: Uint8Array.of(1) } } as const;
  const request = { ...committing(space, { kind: 'delete', value }), operation };
  for (let count = 0; count < 2; count += 1)
    t.deepEqual((await client.call(methods.commit, request)).result, {
      kind: 'deleted',
      value: false,
    });
});

test('put keeps the id and gives a new revision; an old check conflicts [15.3, 15.5]', async (t) => {
  const client = await startKeyed(t);
  const written = await client.call(methods.write, {
    space,
    items: [{ tuple: tuple('job', 1, 'a') }],
  });
  const key = { space, tag: encodeValue('job'), keys: [encodeValue(1)] };
  const { check } = await client.call(methods.get, { ...key, transaction: { id: 1 } });
  const put = committing(space, { kind: 'put', value: { tuple: tuple('job', 1, 'b') } });
  const { result } = await client.call(methods.commit, put);
  if (result?.kind !== 'written') return t.fail();
  t.deepEqual([result.value.tupleId], written.tupleIds);
  t.true(result.value.revision > written.revision);
  const transaction = { ...put.transaction, id: 1, checks: [check] };
  const failure = await client.failure(methods.commit, { space, transaction });
  t.like(failure, { reason: 'CONFLICT', grpcCode: GrpcCode.ABORTED });
});

test('increment returns the sum; an overflow changes nothing [3.11]', async (t) => {
  const { client } = await start(t);
  await client.call(methods.write, { space, items: [{ tuple: tuple('counter', 2n ** 63n - 2n) }] });
  const request = committing(space, adding(template('counter', any)));
  const { result } = await client.call(methods.commit, request);
  t.is(result?.kind === 'sum' && decodeValue(result.value), 2n ** 63n - 1n);
  const failure = await client.failure(methods.commit, request);
  t.is(failure.reason, 'INCREMENT_OVERFLOW');
  t.is(failure.grpcCode, GrpcCode.OUT_OF_RANGE);
});

test('renew extends a lease, and cancel removes a tuple [3.14]', async (t) => {
  const { node, client } = await start(t);
  const lease = { seconds: 10, nanos: 0 };
  const written = await client.call(methods.write, {
    space,
    items: [{ tuple: tuple('job', 1), lease }],
  });
  const tupleId = written.tupleIds[0] ?? 0;
  t.not(written?.leaseEnd, null);
  await node.advance(8_000);
  t.true((await client.call(methods.renew, { space, tupleId, lease })).renewed);
  await node.advance(8_000);
  t.is((await client.call(methods.count, { space })).count, 1);
  t.true((await client.call(methods.cancel, { space, tupleId, delete: true })).cancelled);
  t.false((await client.call(methods.cancel, { space, tupleId, delete: true })).cancelled);
  t.is((await client.call(methods.count, { space })).count, 0);
});

test('a tuple whose lease is over is invisible [4.27]', async (t) => {
  const { node, client } = await start(t);
  const lease = { seconds: 1, nanos: 0 };
  await client.call(methods.write, { space, items: [{ tuple: tuple('job', 1), lease }] });
  await node.advance(1_100);
  const ask = { space, template: template('job', any), wait: now };
  t.deepEqual((await client.call(methods.read, ask)).found, []);
});

test('a tuple that is taken in a session stays handed over until its receipt [4.18]', async (t) => {
  const bench = await start(t);
  const { client } = bench;
  const sessionId = await openSession(bench);
  await client.call(methods.write, { space, items: [{ tuple: tuple('job', 1) }] });
  const ask = { space, template: template('job', any), wait: now };
  const first = await client.call(methods.take, { ...ask, operation: inSession(sessionId, 1) });
  const tupleId = first.found[0]?.tupleId ?? 0;
  const handed = { space, states: [TupleState.HANDED] };
  t.is((await client.call(methods.count, handed)).count, 1);
  const again = await client.call(methods.take, { ...ask, operation: inSession(sessionId, 1) });
  t.is(again.found[0]?.tupleId, tupleId, 'a repeated operation returns the same tuple');
  const receipts = [{ sequence: 1, tupleId }];
  const acknowledge = { sessionId, lowWatermark: 1, receipts };
  t.deepEqual((await client.call(methods.acknowledge, acknowledge)).received, receipts);
  t.deepEqual((await client.call(methods.acknowledge, acknowledge)).received, receipts);
  t.is((await client.call(methods.count, handed)).count, 0);
});

test('the end of a session gives back the unacknowledged tuples [4.20]', async (t) => {
  const bench = await start(t);
  const { node, client } = bench;
  const sessionId = await openSession(bench);
  await client.call(methods.write, { space, items: [{ tuple: tuple('job', 1) }] });
  const ask = { space, template: template('job', any), wait: now };
  await client.call(methods.take, { ...ask, operation: inSession(sessionId, 1) });
  t.deepEqual((await client.call(methods.read, ask)).found, []);
  await node.advance(11_000);
  const { found } = await client.call(methods.read, ask);
  t.is(found[0]?.deliveries, 1);
  const failure = await client.failure(sessions.keepSession, { sessionId });
  t.is(failure.reason, 'SESSION_EXPIRED');
  t.is(failure.grpcCode, GrpcCode.FAILED_PRECONDITION);
});

test('a session can be kept alive and closed [4.5]', async (t) => {
  const bench = await start(t);
  const { node, client } = bench;
  const lease = { seconds: 5, nanos: 0 };
  const { sessionId } = await client.call(sessions.openSession, { lease, name: 'worker' });
  for (let each = 0; each < 3; each += 1) {
    await node.advance(4_000);
    t.deepEqual((await client.call(sessions.keepSession, { sessionId })).lease, lease);
  }
  await client.call(sessions.closeSession, { sessionId });
  const failure = await client.failure(methods.write, {
    space,
    items: [{ tuple: tuple('job', 1) }],
    operation: inSession(sessionId, 1),
  });
  t.is(failure.reason, 'SESSION_EXPIRED');
});

test('a take of a session can be returned over another connection [4.12]', async (t) => {
  const bench = await start(t);
  const { node, client } = bench;
  const sessionId = await openSession(bench);
  const other = new BareClient(node.address);
  t.teardown(() => other.close());
  for (const [at, ask] of [template('job', any), template(any, any)].entries()) {
    const sequence = at + 1;
    client.begin(methods.take, {
      space,
      template: ask,
      operation: inSession(sessionId, sequence),
    });
    await client.call(methods.count, { space });
    const returned = [{ sequence, partition: 0 }];
    const told = await other.call(methods.acknowledge, { sessionId, lowWatermark: 1, returned });
    t.deepEqual(told.returned, returned);
  }
  await client.call(methods.write, { space, items: [{ tuple: tuple('job', 1) }] });
  t.is((await client.call(methods.count, { space })).count, 1, 'the returned takes took nothing');
});

test('a resent request id returns the first result [4.16]', async (t) => {
  const { client } = await start(t);
  const operation: contract.OperationIdInit = {
    kind: { kind: 'requestId', value: new Uint8Array([1, 2, 3]) },
  };
  const request = { space, items: [{ tuple: tuple('job', 1) }], operation };
  const first = await client.call(methods.write, request);
  const second = await client.call(methods.write, request);
  t.deepEqual(second, first);
  t.is((await client.call(methods.count, { space })).count, 1);
});

const invalid: readonly (readonly [
  string,
  string,
  (client: BareClient) => Promise<CallFailure>,
])[] = [
  ['REQUEST_INVALID', 'space', (c) => c.failure(methods.write, { items: [{ tuple: tuple('a') }] })],
  ['REQUEST_INVALID', 'items[0].tuple', (c) => c.failure(methods.write, { space, items: [{}] })],
  ['REQUEST_INVALID', 'template', (c) => c.failure(methods.take, { space, wait: now })],
  [
    'REQUEST_INVALID',
    'items[0].lease',
    (c) => c.failure(methods.write, { space, items: [{ tuple: tuple('a'), lease: now }] }),
  ],
  [
    'REQUEST_INVALID',
    'wait',
    (c) => c.failure(methods.read, { space, template: template(any), wait: { seconds: -1 } }),
  ],
  [
    'VALUE_INVALID',
    'items[0].tuple',
    (c) => c.failure(methods.write, { space, items: [{ tuple: new Uint8Array(0) }] }),
  ],
  [
    'TEMPLATE_INVALID',
    'template',
    (c) => c.failure(methods.read, { space, template: new Uint8Array(0), wait: now }),
  ],
  [
    'REQUEST_INVALID',
    'limit',
    (c) => c.failure(methods.take, { space, template: template(any), limit: 1_001, wait: now }),
  ],
  ['REQUEST_INVALID', 'items', (c) => c.failure(methods.write, { space })],
  [
    'REQUEST_TOO_LARGE',
    'items',
    (c) => {
      const items = Array.from({ length: 1_001 }, () => ({ tuple: tuple('a') }));
      return c.failure(methods.write, { space, items });
    },
  ],
  [
    'REQUEST_INVALID',
    'operation.request_id',
    (c) =>
      c.failure(methods.take, {
        space,
        template: template(any),
        wait: now,
        operation: { kind: { kind: 'requestId', value: new Uint8Array(1) } },
      }),
  ],
  [
    'REQUEST_INVALID',
    'operation.session.low_watermark',
    (c) =>
      c.failure(methods.write, {
        space,
        items: [{ tuple: tuple('a') }],
        operation: {
          kind: { kind: 'session', value: { sessionId: 1, sequence: 1, lowWatermark: 2 } },
        },
      }),
  ],
  [
    'REQUEST_INVALID',
    'lease',
    (c) => c.failure(sessions.openSession, { lease: { seconds: 0, nanos: 1_000_000 } }),
  ],
];

for (const [at, [reason, field, call]] of invalid.entries()) {
  test(`INVALID_ARGUMENT names the field: ${reason} at ${field} (${at}) [1.21]`, async (t) => {
    const { client } = await start(t);
    const failure = await call(client);
    t.is(failure.reason, reason as typeof failure.reason);
    t.is(failure.grpcCode, GrpcCode.INVALID_ARGUMENT);
    t.true(failure.metadata.get('field')?.startsWith(field), failure.metadata.get('field'));
    t.is((await client.call(methods.count, { space })).count, 0);
  });
}

test('a malformed message is rejected with its reason', async (t) => {
  const { client } = await start(t);
  const broken = {
    ...methods.write,
    request: { ...methods.write.request, encode: () => new Uint8Array([0xff, 0xff]) },
  };
  const failure = await client.failure(broken, {});
  t.is(failure.reason, 'MALFORMED_MESSAGE');
  t.is(failure.grpcCode, GrpcCode.INVALID_ARGUMENT);
});

test('an unsupported field is rejected, not ignored [10.7]', async (t) => {
  const { client } = await start(t);
  const encode = (request: contract.WriteRequestInit): Uint8Array =>
    Buffer.concat([methods.write.request.encode(request), Buffer.from([0x78, 0x01])]);
  const later = { ...methods.write, request: { ...methods.write.request, encode } };
  const failure = await client.failure(later, { space, items: [{ tuple: tuple('job', 1) }] });
  t.is(failure.reason, 'UNKNOWN_FIELD');
});

test('a request above 3.5 MiB is rejected as a whole [1.20]', async (t) => {
  const { client } = await start(t);
  const items = [1, 2, 3, 4].map((number) => ({
    tuple: tuple('job', number, 'x'.repeat(920_000)),
  }));
  const failure = await client.failure(methods.write, { space, items });
  t.is(failure.reason, 'REQUEST_TOO_LARGE');
  t.is(failure.grpcCode, GrpcCode.INVALID_ARGUMENT);
  t.is((await client.call(methods.count, { space })).count, 0);
});

test('spaces can be created, described, listed and dropped', async (t) => {
  const { client } = await start(t);
  const settings = { spread: false };
  const created = await client.call(admin.createSpace, { name: 'jobs', settings });
  t.is(created.space?.name, 'jobs');
  t.false(created.space?.settings?.spread);
  const exists = await client.failure(admin.createSpace, { name: 'jobs' });
  t.is(exists.reason, 'SPACE_EXISTS');
  t.is(exists.grpcCode, GrpcCode.ALREADY_EXISTS);
  const described = await client.call(admin.describeSpace, { name: 'jobs' });
  t.deepEqual(described.space, created.space);
  t.is(described.mapEpoch, created.mapEpoch);
  t.is(described.partitions, 16);
  const { spaces } = await client.call(admin.listSpaces, {});
  t.deepEqual(
    spaces.map(({ name }) => name),
    ['default', 'jobs'],
  );
  const byId = { spaceId: created.space?.id, mapEpoch: created.mapEpoch };
  const write = { kind: 'write', value: { items: [{ tuple: tuple('job', 1) }] } } as const;
  t.is(await client.byId(byId, write), undefined);
  await client.call(admin.dropSpace, { name: 'jobs' });
  const stale = await client.byId(byId, write);
  t.is(stale?.reason, 'STALE_MAP');
  const gone = await client.failure(methods.write, {
    space: 'jobs',
    items: [{ tuple: tuple('job') }],
  });
  t.is(gone.reason, 'SPACE_NOT_FOUND');
  t.is(gone.grpcCode, GrpcCode.NOT_FOUND);
  for (const name of ['', '-x', 'x'.repeat(129)])
    t.is((await client.failure(admin.createSpace, { name })).reason, 'SPACE_NAME');
});

test('a node describes itself', async (t) => {
  const { client } = await start(t);
  await client.call(methods.write, { space, items: [{ tuple: tuple('job', 1) }] });
  const node = await client.call(admin.describeNode, {});
  t.is(node.partitions.length, 16);
  t.is(node.clusterId.length, 32);
  t.is(
    node.partitions.reduce((sum, { ready }) => sum + ready, 0),
    1,
  );
});

test('Exchange answers batches of calls, each with its own error', async (t) => {
  const { client } = await start(t);
  const exchange = client.exchange();
  const write = (callId: number, number: number): contract.CallInit => ({
    callId,
    request: { kind: 'write', value: { space, items: [{ tuple: tuple('job', number) }] } },
  });
  exchange.send(write(1, 1), write(2, 2), {
    callId: 3,
    request: { kind: 'write', value: { space: 'none', items: [{ tuple: tuple('job', 3) }] } },
  });
  t.is((await exchange.reply(1))?.kind, 'write');
  t.is((await exchange.reply(2))?.kind, 'write');
  const failed = await exchange.reply(3);
  if (failed?.kind !== 'error') return t.fail();
  t.is(readStatus(failed.value).reason, 'SPACE_NOT_FOUND');
  exchange.send({ callId: 4, request: null });
  const empty = await exchange.reply(4);
  t.is(empty?.kind === 'error' ? readStatus(empty.value).reason : '', 'REQUEST_INVALID');
  exchange.stream.end();
  t.is(await exchange.ended, undefined);
});

test('replies of the same turn are sent together', async (t) => {
  const { client } = await start(t);
  const exchange = client.exchange();
  const calls = Array.from({ length: 100 }, (_, at) => ({
    callId: at + 1,
    request: { kind: 'write', value: { space, items: [{ tuple: tuple('job', at) }] } } as const,
  }));
  exchange.send(...calls);
  await Promise.all(calls.map(({ callId }) => exchange.reply(callId)));
  t.true(exchange.batches.length <= 10, `${exchange.batches.length} messages for 100 replies`);
  exchange.stream.end();
});

test('a blocked call of Exchange is ended by end_call', async (t) => {
  const { client } = await start(t);
  const exchange = client.exchange();
  const value = { space, template: template('job', any) };
  exchange.send({ callId: 1, request: { kind: 'take', value } });
  exchange.send({ callId: 2, request: { kind: 'endCall', value: { callId: 1 } } });
  const reply = await exchange.reply(1);
  t.is(reply?.kind === 'error' && readStatus(reply.value).reason, 'CANCELLED');
  exchange.stream.end();
});

test('end_call also ends a count, which then has no result', async (t) => {
  const { client } = await start(t);
  const exchange = client.exchange();
  exchange.send(
    { callId: 1, request: { kind: 'count', value: { space } } },
    { callId: 2, request: { kind: 'endCall', value: { callId: 1 } } },
  );
  const reply = await exchange.reply(1);
  t.is(reply?.kind === 'error' ? readStatus(reply.value).reason : reply?.kind, 'CANCELLED');
  exchange.stream.end();
});

test('the end of an Exchange cancels its blocked calls', async (t) => {
  const { client } = await start(t);
  const exchange = client.exchange();
  const value = { space, template: template('job', any) };
  exchange.send({ callId: 1, request: { kind: 'take', value } });
  exchange.stream.end();
  const reply = await exchange.reply(1);
  t.is(reply?.kind === 'error' && readStatus(reply.value).reason, 'CANCELLED');
  t.is(await exchange.ended, undefined);
  await client.call(methods.write, { space, items: [{ tuple: tuple('job', 1) }] });
  t.is((await client.call(methods.count, { space })).count, 1);
});

test('a call id that is still in use ends the Exchange', async (t) => {
  const { client } = await start(t);
  const exchange = client.exchange();
  const value = { space, template: template('job', any) };
  exchange.send({ callId: 1, request: { kind: 'take', value } });
  exchange.send({ callId: 1, request: { kind: 'take', value } });
  t.is((await exchange.ended)?.code, GrpcCode.INVALID_ARGUMENT);
});

test('a stream has a limited number of open calls', async (t) => {
  const { client } = await start(t, { gatewayLimits: { callsPerStreamMax: 3 } });
  const exchange = client.exchange();
  const value = { space, template: template('job', any) };
  for (let callId = 1; callId <= 4; callId += 1)
    exchange.send({ callId, request: { kind: 'read', value } });
  const rejected = await exchange.reply(4);
  if (rejected?.kind !== 'error') return t.fail();
  const failure = readStatus(rejected.value);
  t.is(failure.reason, 'TOO_MANY_IN_FLIGHT');
  t.is(failure.code, GrpcCode.RESOURCE_EXHAUSTED);
  t.true((failure.retryAfterMs ?? 0) > 0);
  t.is((await client.call(methods.count, { space })).count, 0, 'other calls are not affected');
  exchange.send({ callId: 5, request: { kind: 'endCall', value: { callId: 1 } } });
  await exchange.reply(1);
  exchange.send({ callId: 6, request: { kind: 'count', value: { space } } });
  t.is((await exchange.reply(6))?.kind, 'count');
  exchange.stream.cancel();
});
