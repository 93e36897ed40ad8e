/** Suspends a process of the example `leader`. The tests in `recipes` kill all examples, but suspend none. */
import { setTimeout as pause } from 'node:timers/promises';
import { type Client, connect, t as m, type Timestamp } from '@tuplet/client';
import test from 'ava';
import { Example, type RealTimeNode, startRealTimeNode } from '../example.ts';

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

test('a new leader takes over from a hanging one, and the published time never runs backwards [5.2, 5.7]', async (t) => {
  const first = await Example.start(t, node.url, 'leader');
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
  const second = await Example.start(t, node.url, 'leader');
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
