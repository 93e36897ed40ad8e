/** Semantics §8 against a real node: the content, order and start of notifications. */
import { t as m, metaOf, TupletError } from '@tuplet/client';
import * as contract from '@tuplet/proto/contract';
import { EventKind } from '@tuplet/proto/contract';
import test from 'ava';
import { methods, type NotifyClient } from '../gateway/client.ts';
import { any, template, tuple } from '../router/bench.ts';
import { BareSession, fromNow, ifExists, jobs, startHouse } from './house.ts';

const { WRITTEN, TAKEN, RETURNED, REPLACED, EXPIRED, DELETED } = EventKind;

/** Reads the first `count` events. */
async function first<Event>(events: AsyncIterable<Event>, count: number): Promise<Event[]> {
  const seen: Event[] = [];
  for await (const event of events) {
    seen.push(event);
    if (seen.length === count) break;
  }
  return seen;
}

test('every kind of event is reported with its tuple, and only for matching tuples [8.1]', async (t) => {
  const { node, bare, space } = await startHouse(t);
  const stream = bare.notify({ space: jobs, template: template('job', any), from: fromNow });
  await stream.until(() => stream.cursors.length > 0);
  const session = await BareSession.open(bare);
  const { id } = await space.write(['job', 1]);
  await space.write(['other', 1]);
  const ask = { space: jobs, template: template('job', any), wait: ifExists };
  const operation = session.operation(1);
  t.is((await bare.call(methods.take, { ...ask, operation })).found.length, 1);
  await bare.call(contract.SessionService.methods.closeSession, { sessionId: session.id });
  // If the partition of the tuple splits or merges, it learns later that the session has ended.
  await stream.until(() => stream.events.length === 3);
  t.is(await space.increment(['job', 1], 1), 2);
  await space.renew(id, 3_000);
  await space.delete(await space.write(['job', 3]));
  await node.advance(3_200);
  await stream.until(() => stream.events.length === 7);
  const seen = stream.events.map(({ kind, stored: of }) => [kind, Buffer.from(of?.tuple ?? [])]);
  const of = (number: number): Buffer => Buffer.from(tuple('job', number));
  t.deepEqual(seen, [
    [WRITTEN, of(1)],
    [TAKEN, of(1)],
    [RETURNED, of(1)],
    [REPLACED, of(2)],
    [WRITTEN, of(3)],
    [DELETED, of(3)],
    [EXPIRED, of(2)],
  ]);
  stream.stream.cancel();
});

test('the event of a new tuple with a delay says when it becomes ready [8.1]', async (t) => {
  const { space } = await startHouse(t);
  const events = space.notify(['later', m.int]);
  await events.ready;
  await space.writeMany(
    [
      ['later', 1],
      ['later', 2],
    ],
    { delayMs: [60_000, 0] },
  );
  const [delayed, ready] = (await first(events, 2)).map(({ tuple }) => metaOf(tuple));
  const delayMs = delayed?.job?.due?.toMilliseconds() ?? 0;
  t.is(delayMs - (delayed?.writtenAt?.toMilliseconds() ?? 0), 60_000);
  t.is(ready?.job, undefined);
});

test('a replacement is reported with both forms if one of them matches [8.2]', async (t) => {
  const { space } = await startHouse(t);
  const [old, young] = [space.notify(['job', 1]), space.notify(['job', 2])];
  await Promise.all([old.ready, young.ready]);
  await space.write(['job', 1]);
  await space.increment(['job', 1], 1);
  for (const event of [(await first(old, 2))[1], (await first(young, 1))[0]]) {
    t.like(event, { kind: 'replaced', tuple: ['job', 2], old: ['job', 1] });
  }
});

test('the two forms of a replacement can together exceed a message [8.2]', async (t) => {
  const { client } = await startHouse(t);
  await client.admin.createSpace('large', { tupleBytesMax: 3 * 1024 * 1024 });
  const space = client.space('large');
  await space.define('l', { key: 1, unique: true });
  const events = space.notify(['l', m.int, m.bytes]);
  await events.ready;
  const [before, after] = [new Uint8Array(2_900_000).fill(1), new Uint8Array(2_900_000).fill(2)];
  // Read each event before the next write, because together they exceed the event log.
  await space.write(['l', 1, before]);
  const { value: written } = await events.next();
  await space.put(['l', 1, after]);
  const { value: replaced } = await events.next();
  await space.write(['l', 3, before]);
  const { value: next } = await events.next();
  t.deepEqual([written?.kind, replaced?.kind, next?.kind], ['written', 'replaced', 'written']);
  t.true(Buffer.from(after).equals(replaced?.tuple[2] as Uint8Array));
  t.is(replaced?.old?.[1], 1);
  t.true(Buffer.from(before).equals(replaced?.old?.[2] as Uint8Array));
  t.is(next?.old, undefined);
});

test('a stream starts now, after a cursor, or with the oldest event that is kept [8.3]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['job', 0]);
  const now = space.notify(['job', m.int]);
  await now.ready;
  const from = now.position;
  if (from === undefined) return t.fail('a cursor comes at the start');
  await space.write(['job', 1]);
  await space.write(['job', 2]);
  const later = space.notify(['job', m.int]);
  await later.ready;
  await space.write(['job', 3]);
  const numbers = async (
    events: AsyncIterable<{ readonly tuple: unknown[] | undefined }>,
    count: number,
  ): Promise<unknown[]> => (await first(events, count)).map(({ tuple }) => tuple?.[1]);
  t.deepEqual(await numbers(now, 3), [1, 2, 3]);
  t.deepEqual(await numbers(later, 1), [3]);
  t.deepEqual(await numbers(space.notify(['job', m.int], { from }), 3), [1, 2, 3]);
  const past = space.notify(['job', m.int], { from: 'oldest' });
  t.deepEqual(await numbers(past, 4), [0, 1, 2, 3]);
});

test('events of one partition arrive in commit order, each once, under load from several clients [8.4]', async (t) => {
  const { bare, sdkClient } = await startHouse(t);
  const stream = bare.notify({ space: jobs, from: fromNow });
  await stream.until(() => stream.cursors.length > 0);
  const clients = [await sdkClient(), await sdkClient(), await sdkClient()];
  const work = clients.map(async (client, at) => {
    const space = client.space('jobs');
    for (let round = 0; round < 60; round += 1) {
      await space.write([`tag-${(round + at) % 8}`, round]);
      if (round % 3 === 0) await space.takeIfExists([m.string, m.int]);
    }
  });
  await Promise.all(work);
  const taken = 3 * 20;
  await stream.until(() => stream.events.length === 180 + taken);
  const last = new Map<number, number>();
  for (const { place } of stream.events) {
    if (place === null) return t.fail();
    const at = place.revision * 10_000 + place.position;
    t.true(at > (last.get(place.partition) ?? 0), 'each event follows the previous one');
    last.set(place.partition, at);
  }
  // WRITTEN must come before TAKEN for each tuple.
  const written = new Set<number>();
  for (const { kind, stored: of } of stream.events) {
    if (kind === WRITTEN) written.add(of?.tupleId ?? 0);
    else t.true(written.has(of?.tupleId ?? 0));
  }
  stream.stream.cancel();
});

test('the events of a batch share a revision, the last is marked, and no cursor is inside [8.5, 8.7]', async (t) => {
  const { node, bare, space } = await startHouse(t);
  const stream = bare.notify({ space: jobs, from: fromNow });
  await stream.until(() => stream.cursors.length > 0);
  t.is(stream.cursors[0]?.after, 0, 'a stream starts with a cursor');
  for (let batch = 0; batch < 4; batch += 1)
    await space.writeMany(Array.from({ length: 700 }, (_, at) => ['job', batch, at]));
  await stream.until(() => stream.events.length === 2_800);
  for (const [at, { last, place }] of stream.events.entries()) {
    const next = stream.events[at + 1]?.place;
    t.is(last, next?.revision !== place?.revision, `event ${at}`);
    t.is(place?.position, at % 700);
  }
  for (const { after } of stream.cursors) t.is(after % 700, 0);
  const cursors = stream.cursors.length;
  t.true(cursors >= 3, 'at least every 1,000 events');
  await node.advance(5_100);
  await stream.until(() => stream.cursors.length > cursors);
  t.is(stream.cursors.at(-1)?.after, 2_800, 'with a heartbeat');
  stream.stream.cancel();
});

test('a position inside a commit continues with the next event, also after a split replacement [8.2, 8.7]', async (t) => {
  const { client, server } = await startHouse(t);
  const run = async (): Promise<void> => {
    await client.admin.createSpace('large', { tupleBytesMax: 3_000_000 });
    const space = client.space('large');
    await space.define('job', { key: 1, unique: true });
    const large = 'x'.repeat(2_000_000);
    await space.write(['job', 1, large]);
    await using start = space.notify(['job', m.rest]);
    await start.ready;
    let from = start.position ?? t.fail();
    await space.transact((tx) => {
      for (const id of [0, 1, 2]) tx.put(['job', id, id === 1 ? `${large}y` : '']);
    });
    const got: unknown[] = [];
    for (const _ of [0, 1, 2]) {
      const events = space.notify(['job', m.rest], { from });
      const [event] = await first(events, 1);
      got.push([event?.kind, event?.tuple?.[1], event?.isLast]);
      from = events.position ?? t.fail();
    }
    t.deepEqual(got, [
      ['written', 0, false],
      ['replaced', 1, false],
      ['written', 2, true],
    ]);
  };
  // A split would divide the commit between partitions.
  await (server.withoutChurn?.(run) ?? run());
});

/** The request that resumes after the last received event. */
function resumption(stream: NotifyClient): contract.NotifyRequestInit {
  const last = stream.cursors.at(-1);
  const seen = new Map<number, contract.EventPlace>();
  for (const { place } of stream.events.slice(last?.after))
    if (place !== null) seen.set(place.partition, place);
  const from = { kind: 'cursor', value: last?.cursor ?? new Uint8Array() } as const;
  return { space: jobs, from, seen: [...seen.values()] };
}

test('a stream resumes after a restart of its node without gap or repetition [8.7, 8.8]', async (t) => {
  const lives = [await startHouse(t)];
  const [house] = lives;
  if (house === undefined) return t.fail();
  let stream = house.bare.notify({ space: jobs, from: fromNow });
  await stream.until(() => stream.cursors.length > 0);
  const seen: number[] = [];
  let current = house;
  for (let life = 0; life < 3; life += 1) {
    for (let at = 0; at < 40; at += 1) await current.space.write([`tag-${at % 5}`, life, at]);
    await stream.until(() => stream.events.length > 10 + life);
    const request = resumption(stream);
    for (const event of stream.events) seen.push(event.stored?.tupleId ?? 0);
    stream.stream.cancel();
    await current.client.close();
    await current.node.close();
    current = await startHouse(t, { disk: current.node.disk });
    stream = current.bare.notify(request);
  }
  await stream.until(() => seen.length + stream.events.length >= 120);
  for (const event of stream.events) seen.push(event.stored?.tupleId ?? 0);
  t.is(seen.length, 120);
  t.is(new Set(seen).size, 120);
  stream.stream.cancel();
});

test('a partition keeps 8 MiB of events, and an older cursor gets CURSOR_COMPACTED [8.8, 8.9]', async (t) => {
  const { space } = await startHouse(t);
  const stream = space.notify(['job', m.rest]);
  await stream.ready;
  const from = stream.position;
  await stream.return();
  if (from === undefined) return t.fail();
  const write = async (count: number): Promise<void> => {
    for (let at = 0; at < count; at += 1) {
      await space.write(['job', at, 'x'.repeat(900_000)]);
      await space.takeIfExists(['job', m.rest]);
    }
  };
  // Each tuple appears in two events. The event log has room for 3 tuples, but not for 6.
  await write(3);
  t.is((await first(space.notify(['job', m.rest], { from }), 6)).length, 6);
  await write(3);
  const error = await t.throwsAsync(first(space.notify(['job', m.rest], { from }), 1), {
    instanceOf: TupletError,
  });
  t.like(error, { reason: 'CURSOR_COMPACTED', code: 'OUT_OF_RANGE', definite: true });
});

test('a subscriber resumes after 18 MB of events that did not match [8.7]', async (t) => {
  const { space, bare, server, node } = await startHouse(t);
  const wanted = { space: jobs, template: template('job', 'wanted') };
  const stream = bare.notify({ ...wanted, from: fromNow });
  await stream.until(() => stream.cursors.length > 0);
  const large = 'x'.repeat(900_000);
  const fill = async (): Promise<void> => {
    for (let at = 0; at < 20; at += 1) {
      await space.write(['job', large]);
      // A stream can need a timer to follow a split, and must not fall behind by 8 MiB.
      if (server.withoutChurn !== undefined) await node.advance(200);
    }
  };
  await (server.withoutChurn?.(fill) ?? fill());
  await space.write(['job', 'wanted']);
  await stream.until(() => stream.events.length === 1);
  stream.stream.cancel();
  const value = stream.cursors.at(-1)?.cursor ?? new Uint8Array();
  const resumed = bare.notify({ ...wanted, from: { kind: 'cursor', value } });
  const failed = resumed.failed.then(({ reason }) => reason);
  t.is(await Promise.race([resumed.until(() => resumed.events.length === 1), failed]), undefined);
  resumed.stream.cancel();
});

test('a partition keeps 10 minutes of events, and an older cursor gets CURSOR_COMPACTED [8.8, 8.9]', async (t) => {
  const { node, bare, changes } = await startHouse(t);
  const stream = bare.notify({ space: jobs, from: fromNow });
  await stream.until(() => stream.cursors.length > 0);
  const request = resumption(stream);
  stream.stream.cancel();
  const write = (number: number) =>
    bare.call(methods.write, { space: jobs, items: [{ tuple: tuple('job', number) }] });
  await write(1);
  await node.advance(590_000);
  await write(2);
  const within = bare.notify(request);
  await within.until(() => within.events.length === 2);
  within.stream.cancel();
  await node.advance(11_000);
  await write(3);
  // After a split, that write can have left the old events alone. Their partition removes them once it is idle.
  if (changes() > 0) await node.advance(610_000);
  t.is((await bare.notify(request).failed).reason, 'CURSOR_COMPACTED');
});
