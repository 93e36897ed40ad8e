/** Semantics §10 against a real node: the contents of errors. */
import { t as m, metaOf, TupletError } from '@tuplet/client';
import { errorRow, GrpcCode, readStatus } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import test from 'ava';
import { type BareClient, type CallFailure, methods } from '../gateway/client.ts';
import { any, template, tuple } from '../router/bench.ts';
import { BareSession, commitOf, ifExists, jobs, startHouse } from './house.ts';

const admin = contract.AdminService.methods;
const secret = 'the secret of another caller';
const job = template('job', any);
const one = Buffer.from([0x18, 0x02]);
const increment = (template: Uint8Array): contract.CommitRequestInit =>
  commitOf({ kind: 'increment', value: { template, fieldIndex: 1, delta: one } });

/** Calls that fail while another client's tuple exists, with the reason of each failure. */
const failing: readonly (readonly [string, (client: BareClient) => Promise<CallFailure>])[] = [
  ['SPACE_NOT_FOUND', (c) => c.failure(methods.count, { space: 'none' })],
  ['SPACE_EXISTS', (c) => c.failure(admin.createSpace, { name: 'jobs' })],
  [
    'VALUE_INVALID',
    (c) => c.failure(methods.write, { space: jobs, items: [{ tuple: new Uint8Array(0) }] }),
  ],
  ['REQUEST_INVALID', (c) => c.failure(methods.commit, increment(template(any, any)))],
  ['REQUEST_INVALID', (c) => c.failure(methods.count, { space: jobs, states: [0] })],
  ['FIELD_MISMATCH', (c) => c.failure(methods.commit, increment(job))],
  ['CONDITION_FAILED', (c) => c.failure(methods.commit, increment(template('job', 7)))],
  [
    'SESSION_EXPIRED',
    (c) => c.failure(contract.SessionService.methods.keepSession, { sessionId: 2 ** 44 }),
  ],
  [
    'REQUEST_INVALID',
    (c) => c.failure(methods.take, { space: jobs, template: job, wait: { seconds: -1 } }),
  ],
];

test('every failure is a gRPC status with ErrorInfo and a reason from the table [10.1]', async (t) => {
  const { bare, space } = await startHouse(t);
  await space.write(['job', secret]);
  for (const [reason, call] of failing) {
    const failure = await call(bare);
    t.is(failure.reason, reason as typeof failure.reason);
    t.regex(failure.reasonText, /^[A-Z]+(_[A-Z]+)*$/);
    if (failure.reason === undefined) continue;
    t.is(failure.grpcCode, GrpcCode[errorRow(failure.reason).code], reason);
    t.is(failure.code, failure.grpcCode, 'status and trailer agree');
  }
});

test("no error message contains another caller's data [10.6]", async (t) => {
  const { bare, space } = await startHouse(t);
  await space.write(['job', secret]);
  await space.write([secret, 'job']);
  for (const [reason, call] of failing) {
    const failure = await call(bare);
    const text = failure.message + [...failure.metadata].join();
    t.false(text.includes(secret), reason);
  }
  // Two requests with the same operation: the second must not learn what the first has written.
  const session = await BareSession.open(bare);
  const operation = session.operation(1);
  await bare.call(methods.write, {
    space: jobs,
    items: [{ tuple: tuple('job', secret) }],
    operation,
  });
  const mismatch = await bare.failure(methods.take, {
    space: jobs,
    template: job,
    wait: ifExists,
    operation: session.operation(1),
  });
  t.is(mismatch.reason, 'OPERATION_MISMATCH');
  t.false(mismatch.message.includes(secret));
});

test('if waiting helps, an error says when to retry [10.1]', async (t) => {
  const { bare } = await startHouse(t, { gatewayLimits: { callsPerStreamMax: 2 } });
  const exchange = bare.exchange();
  const value = { space: jobs, template: job };
  for (let callId = 1; callId <= 3; callId += 1)
    exchange.send({ callId, request: { kind: 'read', value } });
  const rejected = await exchange.reply(3);
  if (rejected?.kind !== 'error') return t.fail();
  const failure = readStatus(rejected.value);
  t.is(failure.reason, 'TOO_MANY_IN_FLIGHT');
  t.true((failure.retryAfterMs ?? 0) > 0);
  exchange.stream.cancel();
});

test('INVALID_ARGUMENT names the field, in the SDK too [1.21]', async (t) => {
  const { bare, space } = await startHouse(t);
  const items = [{ tuple: tuple('a', 1) }, { tuple: Buffer.from('0a00', 'hex') }];
  const failure = await bare.failure(methods.write, { space: jobs, items });
  t.is(failure.metadata.get('field'), 'items[1].tuple.fields[0]');
  const error = await t.throwsAsync(space.write(['a', ['\ud800']]), { instanceOf: TupletError });
  t.is(error.reason, 'VALUE_INVALID');
  t.regex(error.field ?? '', /fields\[1\]/);
});

test('no operation that fails with a definite error changes anything [10.5]', async (t) => {
  const { bare, space } = await startHouse(t);
  await space.write(['job', secret]);
  const before = metaOf(await space.readIfExists(['job', m.string]));
  let definite = 0;
  for (const [, call] of failing) {
    const failure = await call(bare);
    if (failure.reason !== undefined && errorRow(failure.reason).definite) definite += 1;
  }
  t.is(definite, failing.length - 1, 'only the session error is indefinite');
  t.deepEqual(metaOf(await space.readIfExists(['job', m.string])), before);
  t.is(await space.count(undefined, { states: ['ready', 'handed'] }), 1);
});

test('unsupported fields, states and kinds are rejected [10.7]', async (t) => {
  const { bare, space } = await startHouse(t);
  const write = contract.WriteRequest.encode({ space: jobs, items: [{ tuple: tuple('job', 1) }] });
  for (const number of [6, 7, 8, 10]) {
    // As sent by a client with a later version of the contract.
    const later = Buffer.concat([write, Buffer.from([(number << 3) | 0, 1])]);
    const method = { ...methods.write, request: { ...methods.write.request, encode: () => later } };
    t.is((await bare.failure(method, {})).reason, 'UNKNOWN_FIELD', `field ${number}`);
  }
  const states = [9 as contract.TupleState];
  const read = { space: jobs, template: job, wait: ifExists, states };
  const { grpcCode, metadata } = await bare.failure(methods.read, read);
  t.deepEqual([grpcCode, metadata?.get('field')], [GrpcCode.INVALID_ARGUMENT, 'states[0]']);
  const kinds = [99 as contract.EventKind];
  const from = { kind: 'now', value: {} } as const;
  const failed = await bare.notify({ space: jobs, kinds, from }).failed;
  t.is(failed.grpcCode, GrpcCode.INVALID_ARGUMENT);
  t.is(await space.count(), 0);
});
