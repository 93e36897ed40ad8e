import { once } from 'node:events';
import { connect as connectSocket } from 'node:net';
import { Client, credentials, Metadata, type ServiceError } from '@grpc/grpc-js';
import { GrpcCode, readStatus } from '@tuplet/proto';
import type * as contract from '@tuplet/proto/contract';
import test from 'ava';
import { pino } from 'pino';
import { adding, committing, failureOf, methods } from '../../../../test/gateway/client.ts';
import { start, turns } from '../../../../test/gateway/start.ts';
import { any, template, tuple } from '../../../../test/router/bench.ts';

const space = 'default';
const ifExists = { seconds: 0, nanos: 0 };
const large = 'x'.repeat(100_000);

test('an Exchange is not read while its replies are not read, and nothing is lost', async (t) => {
  const { client, connect } = await start(t, {
    gatewayLimits: { replyBytesPause: 262_144, replyBytesMax: 16_777_216 },
  });
  await client.call(methods.write, { space, items: [{ tuple: tuple('counter', 0, large) }] });
  const exchange = connect().exchange();
  exchange.stream.pause();
  const total = 600;
  for (let callId = 1; callId <= total; callId += 1) {
    const counter = template('counter', any, any);
    exchange.send({
      callId: total + callId,
      request: { kind: 'commit', value: committing(space, adding(counter)) },
    });
    exchange.send({
      callId,
      request: { kind: 'read', value: { space, template: counter, wait: ifExists } },
    });
  }
  const counted = async (): Promise<number> => {
    const value = template('counter', any, any);
    const { found } = await client.call(methods.read, { space, template: value, wait: ifExists });
    return found[0]?.revision ?? 0;
  };
  // Wait until the counter stops: by then, the limit of waiting replies is reached.
  let last = -1;
  for (let revision = await counted(); revision !== last; revision = await counted()) {
    last = revision;
    await turns(100);
  }
  t.true(last < 250, `${last} of ${total} operations ran for a client that does not read`);
  exchange.stream.resume();
  for (let callId = 1; callId <= total; callId += 1)
    t.is((await exchange.reply(callId))?.kind, 'read');
  exchange.stream.end();
});

test('unread answers are limited, including those of unary calls', async (t) => {
  const { client, node } = await start(t, { gatewayLimits: { unaryReplyBytesMax: 3_000_000 } });
  const items = Array.from({ length: 10 }, (_, at) => ({ tuple: tuple('job', at, large) }));
  await client.call(methods.write, { space, items });
  const reader = new Client(node.address, credentials.createInsecure());
  t.teardown(() => reader.close());
  const request = { space, template: template('job', any, any), limit: 10, wait: ifExists };
  const { path, request: codec } = methods.read;
  const streams = Array.from({ length: 6 }, () =>
    reader.makeServerStreamRequest(
      path,
      () => Buffer.from(codec.encode(request)),
      (bytes: Buffer) => bytes,
      {},
    ),
  );
  const codes = streams.map(
    (stream) =>
      new Promise<number>((resolve) => {
        stream.on('error', (error: ServiceError) => resolve(error.code));
        stream.on('end', () => resolve(GrpcCode.OK));
      }),
  );
  const rejected = await Promise.race(codes);
  t.is(rejected, GrpcCode.RESOURCE_EXHAUSTED);
  for (const stream of streams) stream.resume();
  const ended = await Promise.all(codes);
  t.true(ended.includes(GrpcCode.OK));
  const again = await client.call(methods.read, request);
  t.is(again.found.length, 10);
});

test('more calls can wait on one Exchange than can be answered at once', async (t) => {
  const { client } = await start(t);
  const exchange = client.exchange();
  const total = 1_000;
  for (let callId = 1; callId <= total; callId += 1) {
    const value = { space, template: template('job', callId) };
    exchange.send({ callId, request: { kind: 'take', value } });
  }
  exchange.send({ callId: 5_000, request: { kind: 'count', value: { space } } });
  await exchange.reply(5_000);
  const items = Array.from({ length: total }, (_, at) => ({ tuple: tuple('job', at + 1) }));
  await client.call(methods.write, { space, items });
  for (let callId = 1; callId <= total; callId += 1) {
    const reply = await exchange.reply(callId);
    t.is(reply?.kind === 'take' ? reply.value.found.length : 0, 1);
  }
  exchange.stream.end();
});

test('many large tuples that are read at once all arrive over one Exchange', async (t) => {
  const { client } = await start(t);
  const items = Array.from({ length: 30 }, (_, at) => ({ tuple: tuple('job', at, large) }));
  await client.call(methods.write, { space, items });
  const exchange = client.exchange();
  const calls = Array.from({ length: 500 }, (_, at) => ({
    callId: at + 1,
    request: {
      kind: 'read',
      value: { space, template: template('job', at % 30, any), wait: ifExists },
    } as const,
  }));
  exchange.send(...calls);
  for (const { callId } of calls) {
    const reply = await exchange.reply(callId);
    if (reply?.kind !== 'read' || reply.value.found.length === 0) return t.fail();
  }
  exchange.stream.end();
  t.is(await exchange.ended, undefined);
});

test('an Exchange ends if its blocked calls get more answers than its client reads', async (t) => {
  const { client, connect } = await start(t, {
    gatewayLimits: { replyBytesPause: 262_144, replyBytesMax: 1_048_576 },
  });
  const exchange = connect().exchange();
  for (let callId = 1; callId <= 50; callId += 1) {
    const value = { space, template: template('job', any) };
    exchange.send({ callId, request: { kind: 'read', value } });
  }
  exchange.send({ callId: 99, request: { kind: 'count', value: { space } } });
  await exchange.reply(99);
  exchange.stream.pause();
  await client.call(methods.write, { space, items: [{ tuple: tuple('job', large) }] });
  await turns(50);
  exchange.stream.resume();
  const error = await exchange.ended;
  if (error === undefined) return t.fail();
  t.is(failureOf(error).reason, 'SLOW_CONSUMER');
  t.is(error.code, GrpcCode.RESOURCE_EXHAUSTED);
});

test('tuples of takes on an Exchange that ended for a slow reader are given back', async (t) => {
  const { node, client, connect } = await start(t, {
    gatewayLimits: { replyBytesPause: 262_144, replyBytesMax: 524_288 },
  });
  const exchange = connect().exchange();
  for (let callId = 1; callId <= 30; callId += 1) {
    const value = { space, template: template('job', any, any) };
    exchange.send({ callId, request: { kind: 'take', value } });
  }
  exchange.send({ callId: 99, request: { kind: 'count', value: { space } } });
  await exchange.reply(99);
  exchange.stream.pause();
  const items = Array.from({ length: 30 }, (_, at) => ({ tuple: tuple('job', at, large) }));
  await client.call(methods.write, { space, items });
  await turns(50);
  await node.advance(3_000);
  exchange.stream.resume();
  t.not(await exchange.ended, undefined);
  const { count } = await client.call(methods.count, { space });
  t.true(count >= 15, `${count} of 30 tuples were given back; the others were already sent`);
});

test('an Exchange gives the same answers with one call per message and with many', async (t) => {
  const { client } = await start(t);
  const exchange = client.exchange();
  const write = (callId: number): contract.CallInit => ({
    callId,
    request: { kind: 'write', value: { space, items: [{ tuple: tuple('job', callId) }] } },
  });
  for (let callId = 1; callId <= 50; callId += 1) exchange.send(write(callId));
  exchange.send(...Array.from({ length: 50 }, (_, at) => write(51 + at)));
  for (let callId = 1; callId <= 100; callId += 1)
    t.is((await exchange.reply(callId))?.kind, 'write');
  const takes = Array.from({ length: 100 }, (_, at) => ({
    callId: 201 + at,
    request: {
      kind: 'take',
      value: { space, template: template('job', any), wait: ifExists },
    } as const,
  }));
  exchange.send(...takes);
  const taken = new Set<number>();
  for (const { callId } of takes) {
    const reply = await exchange.reply(callId);
    if (reply?.kind !== 'take') return t.fail(JSON.stringify(reply));
    t.is(reply.value.found.length, 1);
    taken.add(reply.value.found[0]?.tupleId ?? 0);
  }
  t.is(taken.size, 100);
  exchange.stream.end();
});

test('a request above the limit ends its Exchange with the reason', async (t) => {
  const { client } = await start(t);
  const exchange = client.exchange();
  const calls = [1, 2, 3, 4].map((callId) => ({
    callId,
    request: {
      kind: 'write',
      value: { space, items: [{ tuple: tuple('job', 'x'.repeat(925_000)) }] },
    } as const,
  }));
  exchange.send(...calls);
  const error = await exchange.ended;
  if (error === undefined) return t.fail();
  t.is(failureOf(error).reason, 'REQUEST_TOO_LARGE');
});

test('a malformed message ends its Exchange with the reason', async (t) => {
  const { node } = await start(t);
  const client = new Client(node.address, credentials.createInsecure());
  t.teardown(() => client.close());
  const stream = client.makeBidiStreamRequest(
    methods.exchange.path,
    (bytes: Buffer) => bytes,
    (bytes: Buffer) => bytes,
    new Metadata(),
  );
  stream.on('data', () => undefined);
  stream.write(Buffer.from([0x0a, 0x05, 0x01]));
  const error = await new Promise<Parameters<typeof failureOf>[0]>((resolve) => {
    stream.on('error', resolve);
  });
  t.is(failureOf(error).reason, 'MALFORMED_MESSAGE');
});

test('connections beyond the limit are closed and logged, and the others keep working', async (t) => {
  const lines: string[] = [];
  const logger = pino({ level: 'warn' }, { write: (line: string) => void lines.push(line) });
  const { client, connect } = await start(t, { logger, gatewayLimits: { connectionsMax: 2 } });
  const second = connect();
  await client.call(methods.count, { space });
  await second.call(methods.count, { space });
  const third = connect();
  await t.throwsAsync(third.call(methods.count, { space }, 500));
  const told = (): number =>
    lines.filter((line) => /rejected a client connection: 2 are open/.test(line)).length;
  while (told() === 0) await turns(1);
  t.is(told(), 1);
  t.is((await client.call(methods.count, { space })).count, 0);
});

test('a client can connect even if silent connections use up the limit', async (t) => {
  const { node, connect } = await start(t, { gatewayLimits: { connectionsMax: 3 } });
  const port = Number(node.address.split(':')[1]);
  for (let each = 0; each < 3; each += 1) {
    const silent = connectSocket(port, '127.0.0.1').resume();
    t.teardown(() => silent.destroy());
    await once(silent, 'data');
  }
  t.is((await connect().call(methods.count, { space })).count, 0);
});

test('a client can cancel thousands of calls, and none of its others ends with INTERNAL', async (t) => {
  const { client, connect } = await start(t);
  const wait = { seconds: 60, nanos: 0 };
  const waiting = client
    .begin(methods.take, { space, template: template('job', any), wait })
    .answer.then(
      () => GrpcCode.OK,
      ({ code }: ServiceError) => code,
    );
  for (let batch = 0; batch < 15; batch += 1) {
    const calls = Array.from({ length: 100 }, () =>
      client.begin(methods.take, { space, template: template('none'), wait }),
    );
    // When this call has an answer, the others have reached the server, too.
    await client.call(methods.count, { space });
    for (const { cancel } of calls) cancel();
  }
  await connect().call(methods.write, { space, items: [{ tuple: tuple('job', 1) }] });
  const code = await waiting;
  t.true(code === GrpcCode.OK || code === GrpcCode.UNAVAILABLE, `${code}`);
});

test('each reply of an Exchange has its own error', async (t) => {
  const { client } = await start(t);
  const exchange = client.exchange();
  exchange.send(
    { callId: 1, request: { kind: 'closeSession', value: { sessionId: 5 } } },
    { callId: 2, request: { kind: 'take', value: { space } } },
    {
      callId: 3,
      request: { kind: 'write', value: { space, items: [{ tuple: tuple('job', 1) }] } },
    },
  );
  const reasons = await Promise.all(
    [1, 2].map(async (callId) => {
      const reply = await exchange.reply(callId);
      return reply?.kind === 'error' ? readStatus(reply.value).reason : reply?.kind;
    }),
  );
  t.deepEqual(reasons, ['SESSION_EXPIRED', 'REQUEST_INVALID']);
  t.is((await exchange.reply(3))?.kind, 'write');
  exchange.stream.end();
});

test('a message with more calls than a connection can have open is rejected before it is decoded', async (t) => {
  const { node } = await start(t);
  const client = new Client(node.address, credentials.createInsecure());
  t.teardown(() => client.close());
  const asIs = (bytes: Buffer): Buffer => bytes;
  const sendOf = async (calls: number): Promise<{ replies: number; code: number }> => {
    const { path } = methods.exchange;
    const stream = client.makeBidiStreamRequest(path, asIs, asIs, new Metadata());
    let replies = 0;
    stream.on('data', (bytes: Buffer) => {
      replies += methods.exchange.response.decode(bytes).replies.length;
    });
    const ended = new Promise<number>((resolve) => {
      stream.on('error', (error: ServiceError) => resolve(error.code));
      stream.on('end', () => resolve(GrpcCode.OK));
    });
    // Each call is two bytes: an empty request.
    stream.write(Buffer.alloc(calls * 2, Buffer.from([0x0a, 0])));
    stream.end();
    return { code: await ended, replies };
  };
  t.deepEqual(await sendOf(1_800_000), { code: GrpcCode.INVALID_ARGUMENT, replies: 0 });
  t.deepEqual(await sendOf(32_769), { code: GrpcCode.INVALID_ARGUMENT, replies: 0 });
  t.deepEqual(await sendOf(32_768), { code: GrpcCode.OK, replies: 32_768 });
});
