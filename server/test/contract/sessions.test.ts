/** Semantics §4 against a real node: sessions, exact retries, hand-overs, receipts. */
import { t as m } from '@tuplet/client';
import { encodeValue, GrpcCode, partitionOfId } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import { TupleState } from '@tuplet/proto/contract';
import test from 'ava';
import { methods } from '../gateway/client.ts';
import { turns } from '../gateway/start.ts';
import { any, template, tuple } from '../router/bench.ts';
import {
  BareSession,
  commitOf,
  countOf,
  type House,
  ifExists,
  jobs,
  shareNodes,
  startHouse,
} from './house.ts';

shareNodes();

const sessions = contract.SessionService.methods;
const { HANDED, READY } = TupleState;
const job = template('job', any);
/** A pinned and an unpinned template for the same tuples. */
const asks = [job, template(any, any)];

/** A take without a wait, in a session. */
function take(
  { bare }: House,
  operation: contract.OperationIdInit,
  of: Uint8Array = job,
): Promise<contract.TakeResponse> {
  return bare.call(methods.take, { space: jobs, template: of, wait: ifExists, operation });
}

/** The number of entries that all partitions have applied. */
async function entries(house: House): Promise<number> {
  return (await house.partitions()).reduce((sum, { applied }) => sum + applied, 0);
}

test('a session is stored at the home given by its id, and keep-alives need no log entries [4.5]', async (t) => {
  const house = await startHouse(t);
  const { node, bare } = house;
  const opened = await bare.call(sessions.openSession, {});
  t.deepEqual(opened.lease, { seconds: 10, nanos: 0 }, 'the default lease');
  const home = partitionOfId(opened.sessionId);
  t.true(home >= 1 && home <= 16);
  const before = await entries(house);
  for (let each = 0; each < 10; each += 1) {
    await node.advance(5_000);
    await bare.call(sessions.keepSession, { sessionId: opened.sessionId });
  }
  t.is(await entries(house), before);
  const ids = new Set<number>([opened.sessionId]);
  for (let each = 0; each < 40; each += 1) {
    const { sessionId } = await bare.call(sessions.openSession, {});
    await bare.call(sessions.closeSession, { sessionId });
    ids.add(sessionId);
  }
  t.is(ids.size, 41, 'ids are never reused');
});

test('only keep-alives renew a session, and its receipts are answered even after its end [4.5, 4.18]', async (t) => {
  const house = await startHouse(t);
  const { node, bare, space } = house;
  const session = await BareSession.open(bare);
  await space.write(['job', 1]);
  const { found } = await take(house, session.operation(1));
  const receipts = [{ sequence: 1, tupleId: found[0]?.tupleId ?? 0 }];
  for (let sequence = 2; sequence < 5; sequence += 1) {
    await node.advance(3_000);
    const operation = session.operation(sequence);
    await bare.call(methods.write, {
      space: jobs,
      items: [{ tuple: tuple('other', 1) }],
      operation,
    });
  }
  await node.advance(2_000);
  const failure = await bare.failure(sessions.keepSession, { sessionId: session.id });
  t.is(failure.reason, 'SESSION_EXPIRED');
  const request = { sessionId: session.id, lowWatermark: 1, receipts };
  t.deepEqual((await bare.call(methods.acknowledge, request)).received, receipts);
  t.is(await space.count(['job', 1]), 1, 'other clients can take it');
});

test('a repeated write of a session returns its first result [4.11]', async (t) => {
  const { bare, space } = await startHouse(t);
  const session = await BareSession.open(bare);
  const request = {
    space: jobs,
    items: [{ tuple: tuple('job', 1) }],
    operation: session.operation(1),
  };
  const first = await bare.call(methods.write, request);
  t.deepEqual(await bare.call(methods.write, request), first);
  t.is(await space.count(), 1);
});

test('no partition serves a session that its home does not know [4.5]', async (t) => {
  const { bare, space } = await startHouse(t);
  const session = await BareSession.open(bare);
  await bare.call(sessions.closeSession, { sessionId: session.id });
  const unknown = { ...session, id: session.id + 1_000 * 256 };
  for (const [at, { id }] of [session, unknown].entries()) {
    for (let tag = 0; tag < 20; tag += 1) {
      const value = { sessionId: id, sequence: tag + 1, lowWatermark: 1 };
      const operation: contract.OperationIdInit = { kind: { kind: 'session', value } };
      const write = { space: jobs, items: [{ tuple: tuple(`tag-${tag}`, at) }], operation };
      const failure = await bare.failure(methods.write, write);
      t.is(failure.reason, 'SESSION_EXPIRED');
    }
  }
  t.is(await space.count(), 0);
});

test('the end of a session gives back its tuples in every partition, and is final [4.5, 4.20]', async (t) => {
  const house = await startHouse(t);
  const { node, bare, space } = house;
  const session = await BareSession.open(bare);
  const tags = Array.from({ length: 24 }, (_, at) => `tag-${at}`);
  await space.writeMany(tags.map((tag) => [tag, 1]));
  for (const [at, tag] of tags.entries()) {
    const taken = await take(house, session.operation(at + 1), template(tag, any));
    t.is(taken.found.length, 1);
  }
  t.is(await countOf(bare, HANDED), 24);
  // Without keep-alives, the home ends the session and notifies all partitions.
  await node.advance(11_000);
  t.is(await countOf(bare, READY), 24);
  const read = await space.readMany([m.string, m.int]);
  t.is(read.length, 24);
  for (const [at, tag] of tags.entries()) {
    const operation = session.operation(at + 1);
    const request = { space: jobs, template: template(tag, any), wait: ifExists, operation };
    t.is((await bare.failure(methods.take, request)).reason, 'SESSION_EXPIRED');
  }
  t.is(await countOf(bare, HANDED), 0);
});

test('after a restart every session has its full lease again [4.8]', async (t) => {
  const first = await startHouse(t);
  const session = await BareSession.open(first.bare, 10);
  await first.space.write(['job', 1]);
  await take(first, session.operation(1));
  await first.node.advance(9_000);
  await first.client.close();
  await first.node.close();
  const second = await startHouse(t, { disk: first.node.disk });
  await second.node.advance(9_000);
  t.is(await countOf(second.bare, HANDED), 1, "18 s after the client's last message");
  await second.node.advance(2_000);
  t.is(await countOf(second.bare, HANDED), 0);
  t.is((await second.bare.failure(sessions.keepSession, { sessionId: session.id })).grpcCode, 9);
});

test('sessions can be opened, kept alive and closed by unary calls, and the lease has limits [4.5]', async (t) => {
  const { node, bare } = await startHouse(t);
  const { sessionId } = await bare.call(sessions.openSession, { lease: { seconds: 2, nanos: 0 } });
  await node.advance(1_500);
  const kept = await bare.call(sessions.keepSession, { sessionId });
  t.deepEqual(kept.lease, { seconds: 2, nanos: 0 });
  await node.advance(1_500);
  await bare.call(sessions.keepSession, { sessionId });
  await bare.call(sessions.closeSession, { sessionId });
  const failure = await bare.failure(sessions.keepSession, { sessionId });
  t.is(failure.reason, 'SESSION_EXPIRED');
  for (const seconds of [0, 3_601]) {
    const rejected = await bare.failure(sessions.openSession, { lease: { seconds, nanos: 0 } });
    t.is(rejected.grpcCode, GrpcCode.INVALID_ARGUMENT);
  }
});

test('a resent change returns its first result, even after a restart [4.11]', async (t) => {
  const first = await startHouse(t);
  const session = await BareSession.open(first.bare, 3_600);
  const changes = (house: House): Promise<unknown>[] => {
    const { bare } = house;
    const operation = (sequence: number) => session.operation(sequence);
    const increment = { template: template('c', any), fieldIndex: 1, delta: encodeValue(1) };
    const commit = (sequence: number, ...kinds: contract.ChangeInit['kind'][]) =>
      bare.call(methods.commit, { ...commitOf(...kinds), operation: operation(sequence) });
    return [
      bare.call(methods.write, {
        space: jobs,
        items: [{ tuple: tuple('a', 1) }],
        operation: operation(1),
      }),
      commit(2, { kind: 'put', value: { tuple: tuple('b', 1, 'new') } }),
      commit(3, { kind: 'increment', value: increment }),
      commit(
        4,
        ...['d', 'h', 'i'].map(
          (tag) => ({ kind: 'write', value: { tuple: tuple(tag, 1) } }) as const,
        ),
      ),
      bare.call(methods.write, {
        space: jobs,
        items: ['e', 'f', 'g'].map((tag) => ({ tuple: tuple(tag, 1) })),
        operation: operation(5),
      }),
    ];
  };
  await first.space.define('b', { key: 1, unique: true });
  await first.space.writeMany([
    ['b', 1],
    ['c', 1],
  ]);
  const results = await Promise.all(changes(first));
  t.deepEqual(await Promise.all(changes(first)), results);
  await first.client.close();
  await first.node.close();
  const second = await startHouse(t, { disk: first.node.disk });
  t.deepEqual(await Promise.all(changes(second)), results);
  t.is(await second.space.count(), 9);
  t.deepEqual(await second.space.readIfExists(['c', m.int]), ['c', 2]);
});

test('a returned take gives its tuple back, and can get no other [4.13]', async (t) => {
  for (const of of asks) {
    const house = await startHouse(t);
    const { bare, bareClient, space } = house;
    const session = await BareSession.open(bare);
    const giveBack = async (sequence: number): Promise<void> => {
      const returned = [{ sequence, partition: 0 }];
      const request = { sessionId: session.id, lowWatermark: 1, returned };
      t.deepEqual((await bare.call(methods.acknowledge, request)).returned, returned);
    };
    const request = (sequence: number) => ({
      space: jobs,
      template: of,
      operation: session.operation(sequence),
    });
    const waiting = bareClient().begin(methods.take, request(1));
    await bare.call(methods.count, { space: jobs });
    await giveBack(1);
    await space.write(['job', 1]);
    t.is(await countOf(bare, READY), 1, 'the returned take no longer waits');
    const taken = await bare.call(methods.take, request(2));
    t.is(taken.found.length, 1);
    await giveBack(2);
    const again = await bare.call(methods.take, request(3));
    t.like(again.found[0], { tupleId: taken.found[0]?.tupleId, deliveries: 1 });
    for (const sequence of [1, 2])
      t.is((await bare.failure(methods.take, request(sequence))).reason, 'CLOSED_OPERATION');
    t.is(await countOf(bare, HANDED), 1);
    waiting.cancel();
  }
});

test('requests below the lowest open sequence are rejected [4.11]', async (t) => {
  const house = await startHouse(t);
  const { bare } = house;
  const session = await BareSession.open(bare);
  const write = (sequence: number, lowWatermark: number) => ({
    space: jobs,
    items: [{ tuple: tuple('job', sequence) }],
    operation: session.operation(sequence, { lowWatermark }),
  });
  await bare.call(methods.write, write(1, 1));
  await bare.call(methods.write, write(5, 5));
  for (const sequence of [1, 3, 4]) {
    const failure = await bare.failure(methods.write, write(sequence, 1));
    t.is(failure.reason, 'CLOSED_OPERATION');
    t.is(failure.grpcCode, GrpcCode.FAILED_PRECONDITION);
    const request = { space: jobs, template: job, wait: ifExists };
    const operation = session.operation(sequence);
    t.is((await bare.failure(methods.take, { ...request, operation })).reason, 'CLOSED_OPERATION');
  }
  t.is(await countOf(bare, READY), 2);
});

test('without a session, a request id is remembered for 5 minutes, then takes effect again [4.16]', async (t) => {
  const { node, bare } = await startHouse(t);
  const operation: contract.OperationIdInit = {
    kind: { kind: 'requestId', value: Buffer.from('a-request') },
  };
  const request = { space: jobs, items: [{ tuple: tuple('job', 1) }], operation };
  const first = await bare.call(methods.write, request);
  await node.advance(299_000);
  t.deepEqual(await bare.call(methods.write, request), first);
  await node.advance(2_000);
  // Old results are removed with the next entry of the partition.
  await bare.call(methods.write, { space: jobs, items: [{ tuple: tuple('job', 2) }] });
  const later = await bare.call(methods.write, request);
  t.not(later.tupleIds[0], first.tupleIds[0]);
  t.is(await countOf(bare, READY), 3);
});

test('changes of a large tuple do not make retries of other requests act twice [4.16]', async (t) => {
  const { bare } = await startHouse(t);
  const by = (id: string): contract.OperationIdInit => ({
    kind: { kind: 'requestId', value: Buffer.from(id) },
  });
  const write = { space: jobs, items: [{ tuple: tuple('job', 1) }], operation: by('write') };
  const first = await bare.call(methods.write, write);
  await bare.call(methods.write, {
    space: jobs,
    items: [{ tuple: tuple('job', 'x'.repeat(1_000_000), 0) }],
  });
  const value = { template: template('job', any, any), fieldIndex: 2, delta: encodeValue(1) };
  const increment = (count: number) =>
    bare.call(methods.commit, {
      ...commitOf({ kind: 'increment', value }),
      operation: by(`${count}`),
    });
  const sums = [];
  for (let count = 0; count < 10; count += 1) sums.push(await increment(count));
  t.deepEqual(await bare.call(methods.write, write), first);
  for (const [count, sum] of sums.entries()) t.deepEqual(await increment(count), sum);
});

test('a request id also remembers that its commit has changed nothing [4.16]', async (t) => {
  const { bare, space } = await startHouse(t);
  const by = (id: string): contract.OperationIdInit => ({
    kind: { kind: 'requestId', value: Buffer.from(id) },
  });
  await space.define('job', { key: 1, unique: true });
  await space.write(['job', 1]);
  const request = commitOf({ kind: 'write', value: { tuple: tuple('job', 1) } });
  const first = { ...request, operation: by('if-absent') };
  t.is((await bare.failure(methods.commit, first)).reason, 'KEY_EXISTS');
  await space.delete('job', 1);
  t.is((await bare.failure(methods.commit, first)).reason, 'KEY_EXISTS');
  const { result } = await bare.call(methods.commit, { ...request, operation: by('once more') });
  t.is(result?.kind, 'written');
});

test('a sequence number that is used for another request is rejected [4.11]', async (t) => {
  const house = await startHouse(t, { partitions: 1 });
  const { bare, space } = house;
  const session = await BareSession.open(bare);
  const write = (key: number) => ({
    space: jobs,
    items: [{ tuple: tuple('job', key) }],
    operation: session.operation(1),
  });
  const first = await bare.call(methods.write, write(1));
  t.is((await bare.failure(methods.write, write(2))).reason, 'OPERATION_MISMATCH');
  t.deepEqual(await bare.call(methods.write, write(1)), first);
  t.deepEqual(await space.readMany(['job', m.int]), [['job', 1]]);
  await take(house, session.operation(2));
  const other = { space: jobs, template: template('job', 2), operation: session.operation(2) };
  t.is((await bare.failure(methods.take, other)).reason, 'OPERATION_MISMATCH');
});

test('a sequence number that is reused in another space gets no result of the first [4.11]', async (t) => {
  const { bare, client } = await startHouse(t, { partitions: 1 });
  await client.admin.createSpace('others');
  const operation = (await BareSession.open(bare)).operation(1);
  const request = { space: jobs, items: [{ tuple: tuple('job', 1) }], operation };
  await bare.call(methods.write, request);
  const { reason } = await bare.failure(methods.write, { ...request, space: 'others' });
  t.is(reason, 'OPERATION_MISMATCH');
});

test('a request id does not create a space with the settings of an earlier request [4.16]', async (t) => {
  const { bare } = await startHouse(t);
  const { createSpace } = contract.AdminService.methods;
  const request = { name: 'others', requestId: Uint8Array.of(1) };
  const first = await bare.call(createSpace, request);
  t.deepEqual(await bare.call(createSpace, request), first);
  const other = { ...request, settings: { tupleBytesMax: 1_000 } };
  t.is((await bare.failure(createSpace, other)).reason, 'SPACE_EXISTS');
});

test('a request id counts only in its own space [4.16]', async (t) => {
  const { bare, client } = await startHouse(t);
  await client.admin.createSpace('others', { like: jobs });
  const operation: contract.OperationIdInit = {
    kind: { kind: 'requestId', value: Buffer.from('an-id') },
  };
  const request = { space: jobs, items: [{ tuple: tuple('job', 1) }], operation };
  const first = await bare.call(methods.write, request);
  const there = await bare.call(methods.write, { ...request, space: 'others' });
  t.not(there.tupleIds[0], first.tupleIds[0]);
  t.deepEqual(await bare.call(methods.write, request), first);
});

test('a session has at most 4,096 unfinished operations, then is busy and forgets nothing [4.11]', async (t) => {
  const { bare } = await startHouse(t);
  const session = await BareSession.open(bare, 3_600);
  const exchange = bare.exchange();
  const call = (sequence: number, lowWatermark = 1, again = 0): contract.CallInit => {
    const operation = session.operation(sequence, { lowWatermark });
    const value = { space: jobs, items: [{ tuple: tuple('job', sequence) }], operation };
    return { callId: sequence * 10 + again, request: { kind: 'write', value } };
  };
  const reply = async (sequence: number, again = 0) => {
    const found = await exchange.reply(sequence * 10 + again);
    if (found?.kind === 'write') return found.value.tupleIds[0];
    return found?.kind === 'error' ? found.value.code : undefined;
  };
  const sequences = Array.from({ length: 4_096 }, (_, at) => at + 1);
  for (let at = 0; at < 4_096; at += 512)
    exchange.send(...sequences.slice(at, at + 512).map((sequence) => call(sequence)));
  const ids = await Promise.all(sequences.map((sequence) => reply(sequence)));
  exchange.send(call(4_097));
  t.is(await reply(4_097), GrpcCode.RESOURCE_EXHAUSTED);
  exchange.send(call(1, 1, 1), call(4_096, 1, 1));
  t.is(await reply(1, 1), ids[0], 'the first result is remembered');
  t.is(await reply(4_096, 1), ids[4_095]);
  exchange.send(call(4_098, 4_097));
  t.true(((await reply(4_098)) ?? 0) > 1_000, 'the low watermark frees a sequence');
  t.is(await countOf(bare, READY), 4_097);
  exchange.stream.end();
});

test('a taken tuple is hidden until its receipt, and then is gone [4.18]', async (t) => {
  for (const of of asks) {
    const house = await startHouse(t);
    const { bare, space } = house;
    const session = await BareSession.open(bare);
    await space.writeMany([
      ['job', 1],
      ['job', 2],
    ]);
    const first = await take(house, session.operation(1), of);
    const tupleId = first.found[0]?.tupleId ?? 0;
    t.is(await countOf(bare, READY), 1);
    // A receipt with another sequence number confirms nothing.
    const acknowledge = (sequence: number) =>
      bare.call(methods.acknowledge, {
        sessionId: session.id,
        lowWatermark: 1,
        receipts: [{ sequence, tupleId }],
      });
    await acknowledge(2);
    t.is(await countOf(bare, HANDED), 1);
    t.deepEqual((await acknowledge(1)).received, [{ sequence: 1, tupleId }]);
    t.is(await countOf(bare, HANDED), 0);
    t.deepEqual(
      (await acknowledge(1)).received,
      [{ sequence: 1, tupleId }],
      'a repeated receipt gets the same answer',
    );
  }
});

test('raising the lowest open sequence number past an unacknowledged take gives the tuple back [4.20]', async (t) => {
  const house = await startHouse(t);
  const { bare, space } = house;
  const session = await BareSession.open(bare);
  await space.write(['job', 1]);
  await take(house, session.operation(1));
  const write = {
    space: jobs,
    items: [{ tuple: tuple('job', 2) }],
    operation: session.operation(2),
  };
  await bare.call(methods.write, write);
  t.is(await countOf(bare, HANDED), 1, 'the take is not acknowledged yet');
  const operation = session.operation(3, { lowWatermark: 2 });
  await bare.call(methods.write, { space: jobs, items: [{ tuple: tuple('job', 3) }], operation });
  t.is(await countOf(bare, HANDED), 0);
  const ask = { space: jobs, template: job, wait: ifExists };
  const back = await bare.call(methods.read, ask);
  t.is(back.found[0]?.deliveries, 1);
  t.deepEqual(Buffer.from(back.found[0]?.tuple ?? []), Buffer.from(tuple('job', 1)));
});

test('an acknowledgement without receipts gives back the tuples below the lowest open sequence number [4.20]', async (t) => {
  const house = await startHouse(t);
  const { bare, space } = house;
  const session = await BareSession.open(bare);
  await space.write(['job', 1]);
  await take(house, session.operation(1));
  const lowWatermarkOnly = { sessionId: session.id, receipts: [] };
  t.deepEqual(await bare.call(methods.acknowledge, { ...lowWatermarkOnly, lowWatermark: 1 }), {
    received: [],
    returned: [],
  });
  t.is(await countOf(bare, HANDED), 1, 'the take is not acknowledged yet');
  await bare.call(methods.acknowledge, { ...lowWatermarkOnly, lowWatermark: 2 });
  t.is(await countOf(bare, HANDED), 0);
});

test('no other caller gets a tuple before the session of its first receiver has ended [4.22]', async (t) => {
  const house = await startHouse(t);
  const { node, bare, space } = house;
  const session = await BareSession.open(bare);
  await space.write(['job', 1]);
  await take(house, session.operation(1));
  let answered = 0;
  const waiting = [space.take(['job', m.int]), space.take([m.string, m.int])];
  for (const each of waiting) void each.then(() => (answered += 1));
  for (let each = 0; each < 6; each += 1) {
    await node.advance(3_000);
    await bare.call(sessions.keepSession, { sessionId: session.id });
  }
  t.is(answered, 0, 'the session of the receiver is open');
  await node.advance(9_000);
  await turns(20);
  t.is(answered, 0, 'the lease has not expired');
  await node.advance(1_500);
  const [first] = waiting;
  t.deepEqual(await first, ['job', 1]);
  await turns(50);
  t.is(answered, 1, 'only one of the two');
  await space.write(['job', 2]);
  await Promise.all(waiting);
});

test('a tuple taken without a session belongs to the caller once the answer is sent [4.23]', async (t) => {
  const house = await startHouse(t);
  const { node, bare, space } = house;
  for (const of of asks) {
    await space.write(['job', 1]);
    const taken = await bare.call(methods.take, { space: jobs, template: of, wait: ifExists });
    t.is(taken.found.length, 1);
    await node.advance(60_000);
    t.is(await countOf(bare, READY, HANDED), 0, "the node's own session has sent the receipt");
  }
});
