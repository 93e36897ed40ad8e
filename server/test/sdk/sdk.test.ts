/** Features that the SDK adds to the contract, against a real node in this process. */
import { pbkdf2 } from 'node:crypto';
import { promisify } from 'node:util';
import {
  type Claim,
  type Client,
  connect,
  t as m,
  metaOf,
  type Space,
  Timestamp,
  type Worker,
} from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import {
  startTestNode,
  type TestNode,
  type TestNodeOptions,
} from '../../src/lifecycle/test-node.ts';

interface House {
  readonly node: TestNode;
  readonly client: Client;
  readonly space: Space;
}

async function start(t: ExecutionContext, options: TestNodeOptions = {}): Promise<House> {
  const node = await startTestNode(options);
  t.teardown(() => node.close());
  const client = await node.connect();
  return { node, client, space: client.space('default') };
}

test('closing the client ends loops and workers normally, and other waits with one reason', async (t) => {
  const { client, space } = await start(t);
  const events = space.notify(['n', m.int]);
  await events.ready;
  const watching = (async () => {
    for await (const _ of events);
  })();
  const worker = space.worker(['job'], () => {});
  const waits = [
    space.take(['none']),
    space.read([m.any, 'none'], { waitMs: 60_000 }),
    space.claim(['none'], { waitMs: 60_000 }),
  ];
  for (const n of [1, 2]) await space.write(['n', n]);
  const ends = Promise.allSettled(waits);
  await client.close();
  await Promise.all([watching, worker.done]);
  for (const end of await ends)
    t.like(end, { status: 'rejected', reason: { reason: 'CLIENT_CLOSED' } });
  await t.throwsAsync(space.take(['n', m.int]), { message: /take: .* was closed/ });
});

test('`onWorker` can hold a worker back, `status` counts, and `abandon` returns a job without a failure', async (t) => {
  const { node, space } = await start(t);
  const told: Worker[] = [];
  const onWorker = (worker: Worker) =>
    told.push(worker) === 1 ? new Promise(() => {}) : undefined;
  const client = await connect(node.url, { onWorker });
  t.teardown(() => client.close());
  await space.writeMany([
    ['job', 1],
    ['job', 2],
  ]);
  const jobs = client.space('default');
  const held = jobs.worker(['job', m.int], () => t.fail());
  const claim = await new Promise<Claim<unknown>>((begun) =>
    jobs.worker(['job', m.int], ([, n], its) => (n === 1 ? [] : new Promise(() => begun(its)))),
  );
  const [first, worker] = told as [Worker, Worker];
  t.is(first, held);
  const before = worker.status();
  t.like(before, { space: 'default', handled: 1 });
  t.true(before.jobs > 0);
  await space.count();
  t.true(worker.status().busyMs > before.busyMs, 'a running handler counts');
  await worker.abandon();
  t.true(claim.signal.aborted);
  t.is(worker.status().jobs, 0);
  t.like(metaOf(await space.readIfExists(['job', 2])), { state: 'ready', failures: 0 });
});

test('a write that is not awaited takes effect, even if the client closes at once', async (t) => {
  const { node, space } = await start(t);
  const other = await connect(node.url);
  const written = other.space('default').write(['forgotten']);
  await other.close();
  await t.notThrowsAsync(written);
  t.is(await space.count(['forgotten']), 1);
});

test('`ifNotExists` returns an existing space', async (t) => {
  const { client } = await start(t);
  const created = await client.admin.createSpace('jobs', { maxErrors: 3, ifNotExists: true });
  const found = await client.admin.createSpace('jobs', { ifNotExists: true });
  t.is(found.id, created.id);
  t.is(found.maxErrors, 3);
  await t.throwsAsync(client.admin.createSpace('jobs'), { message: /^createSpace: / });
});

test('`advance` jumps through a day in order, waits for handlers, and keeps its sessions', async (t) => {
  const { node, space } = await start(t, { partitions: 1 });
  await space.write(['job']);
  const claim = await space.claim(['job']);
  const log: string[] = [];
  space.worker(['run', m.string], async ([, name]) => {
    // Real work takes more than some turns of the event loop.
    await promisify(pbkdf2)(name, 'salt', 10_000, 32, 'sha256');
    log.push(name);
  });
  await space.schedules.set('hourly', '0 * * * *', ['run', 'hour']);
  await space.write(['run', 'delay'], { delayMs: 90 * 60_000 });
  await space.write(['lease'], { leaseMs: 150 * 60_000 });
  // A second later, because an expiry needs a log entry, and the end of a wait does not.
  void space.read(['never'], { waitMs: 150 * 60_000 + 1_000 }).then(async () => {
    log.push(`wait, ${await space.count(['lease'])} leases`);
  });
  const countTurns = (): number => performance.nodeTiming.uvMetricsInfo.loopCount;
  const turns = countTurns();
  await node.advance(24 * 3_600_000 + 1_000);
  t.true(countTurns() - turns < 1_000_000, 'steps of 20 ms would take 17 million turns');
  t.deepEqual(log, ['hour', 'delay', 'hour', 'wait, 0 leases', ...Array(22).fill('hour')]);
  t.false(claim.signal.aborted);
  await t.notThrowsAsync(claim.complete());
});

test('a timestamp converts to a Date and to JSON', async (t) => {
  const { space } = await start(t);
  const date = new Date('2026-12-31T23:59:59.500Z');
  await space.write(['at', date]);
  const [, at] = await space.take(['at', m.timestamp]);
  t.deepEqual(at.toDate(), date);
  t.is(JSON.stringify({ at }), '{"at":"2026-12-31T23:59:59.5Z"}');
  t.is(`${Timestamp.fromNanoseconds(-1n)}`, '1969-12-31T23:59:59.999999999Z');
});

test('undefined properties are omitted from records', async (t) => {
  const { space } = await start(t);
  const job: { readonly path: string; readonly size?: number | undefined } = {
    path: 'a',
    size: undefined,
  };
  await space.write(['job', job]);
  t.deepEqual(await space.take(['job', m.as<{ path: string }>()]), ['job', { path: 'a' }]);
});
