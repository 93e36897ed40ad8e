/**
 * Runs some of the client's examples as processes, which are killed and suspended. The tests in `recipes`
 * run all of them.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { type Client, connect, t as m, type Timestamp } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { Example, type RealTimeNode, startRealTimeNode } from '../example.ts';

/** All examples share this node. None of them touches the tuples of another one. */
let node: RealTimeNode;
let client: Client;

test.before(async () => {
  node = await startRealTimeNode();
  client = await connect(node.url);
});

test.after.always(async () => {
  await client.close();
  await node.close();
});

function start(t: ExecutionContext, name: string, ...args: readonly string[]): Promise<Example> {
  return Example.start(t, node.url, name, ...args);
}

test('every number is squared once, even if a worker is killed [3.5, 5.4]', async (t) => {
  const killed = await start(t, 'worker');
  const producer = await start(t, 'producer');
  await killed.printed(/squaring/);
  await killed.end('SIGKILL');
  const worker = await start(t, 'worker');
  t.is(await producer.end(), 0);
  const squares = Array.from({ length: 10 }, (_, at) => `${at + 1} squared is ${(at + 1) ** 2}`);
  t.deepEqual(producer.lines, squares);
  t.is(await worker.end('SIGINT'), 0);
  const states = ['ready', 'handed', 'claimed', 'delayed', 'waiting', 'dead'] as const;
  t.is(await client.space('default').count([m.oneOf('square', 'squared'), m.rest], { states }), 0);
});

test('a new leader takes over from a hanging one, and the published time never runs backwards [5.2, 5.7]', async (t) => {
  const first = await start(t, 'leader');
  await first.printed(/leading/);
  const events = client.space('locks').notify(['time', m.rest], { kinds: ['replaced'] });
  await events.ready;
  const published: { readonly token: number; readonly ms: number }[] = [];
  const watching = (async () => {
    for await (const { tuple } of events) {
      const [, , token, { seconds, nanos }] = tuple as [string, string, number, Timestamp];
      published.push({ token, ms: seconds * 1_000 + nanos / 1_000_000 });
    }
  })();
  const leaders = (): number => new Set(published.map(({ token }) => token)).size;
  const publishedBy = async (count: number): Promise<void> => {
    while (leaders() < count) await pause(10);
  };
  await publishedBy(1);
  first.signal('SIGSTOP');
  const second = await start(t, 'leader');
  await second.printed(/leading/);
  first.signal('SIGCONT');
  await first.printed(/no longer the leader/);
  t.is(await second.end('SIGINT'), 0);
  await first.printed(/leading/, 2);
  await publishedBy(3);
  t.is(await first.end('SIGINT'), 0);
  await events.return();
  await watching;
  const inOrder = published.toSorted((a, b) => a.token - b.token || a.ms - b.ms);
  t.deepEqual(published, inOrder);
  t.is(leaders(), 3);
});
