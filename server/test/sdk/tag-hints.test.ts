/** A worker that has had no job warns of a misspelled tag. The tests end its pauses by hand. */
import { type Client, t as m } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { startHouse } from '../contract/house.ts';
import { startSecured } from '../gateway/secured.ts';

let checks: (() => Promise<void>)[] = [];
const { setTimeout: realTimeout } = globalThis;
globalThis.setTimeout = ((run: () => Promise<void>, ...others: [number]) => {
  if (!new Error().stack?.includes('workers/tag-hints')) return realTimeout(run, ...others);
  return { unref: () => checks.push(run) };
}) as never;

let warnings: string[] = [];
process.emitWarning = (text) => void warnings.push(String(text));

test.beforeEach(() => {
  checks = [];
});

/** Runs the checks that are due, and returns their warnings. */
async function check(): Promise<string[]> {
  warnings = [];
  await Promise.all(checks.splice(0).map((run) => run()));
  return warnings;
}

/** Counts the calls of `describeCluster`. */
function countCalls({ admin }: Client): { count: number } {
  const calls = { count: 0 };
  const describe = admin.describeCluster.bind(admin);
  admin.describeCluster = (options) => {
    calls.count += 1;
    return describe(options);
  };
  return calls;
}

function startWorker(t: ExecutionContext, client: Client, tag: string): void {
  const worker = client.space('default').worker([tag, m.int], () => {});
  t.teardown(() => worker.close());
}

test.serial('idle workers share their checks, and warn once of jobs written later', async (t) => {
  const { client } = await startHouse(t);
  const calls = countCalls(client);
  for (const _ of [1, 2]) startWorker(t, client, 'Orders');
  t.deepEqual(await check(), []);
  t.is(calls.count, 1);
  await client.space('default').write(['order', 1]);
  t.deepEqual(await check(), [
    'a worker waits for "Orders", but no tuple in space default has this tag; did you mean "order"?',
  ]);
  t.is(checks.length, 0);
});

test.serial(
  'there is no hint if the tag was in use, or the similar one has a worker',
  async (t) => {
    const { client } = await startHouse(t);
    const space = client.space('default');
    await space.writeMany(['mail', 'email', 'ping', 'ping'].map((tag) => [tag, 1]));
    await space.take(['mail', 1]);
    const claim = await space.claim(['ping', 1]);
    for (const tag of ['mail', 'pong']) startWorker(t, client, tag);
    t.deepEqual(await check(), []);
    await claim.complete();
    t.deepEqual(await check(), []);
  },
);

test.serial('a worker that has had a job makes no call', async (t) => {
  const { client } = await startHouse(t);
  const space = client.space('default');
  const calls = countCalls(client);
  await space.write(['job', 1]);
  await new Promise<void>((resolve) => space.worker(['job', m.int], () => resolve()));
  await check();
  t.deepEqual([calls.count, checks.length], [0, 0]);
});

test.serial('a worker without the rights to see tags is silent', async (t) => {
  const { admin, user, client } = await startSecured(t);
  await admin.space('default').write(['secret', 1]);
  startWorker(t, await client(await user('taker', ['take', 'read'])), 'secrets');
  t.deepEqual(await check(), []);
  t.is(checks.length, 0);
  startWorker(t, await client(await user('observer', ['take', 'observe'])), 'secrets');
  t.deepEqual(await check(), []);
  startWorker(t, admin, 'secrets');
  t.is((await check()).length, 1);
});
