import { setTimeout as pause } from 'node:timers/promises';
import { type Client, t as formal } from '@tuplet/client';
import test from 'ava';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { connect } from '../patient-client.ts';
import { runCommand } from '../process/command.ts';

/** Writes and takes tuples in all partitions. */
async function work(client: Client, round: string): Promise<void> {
  const space = client.space('default');
  const tags = Array.from({ length: 40 }, (_, at) => `${round}-${at}`);
  for (const tag of tags) await space.write([tag, 1]);
  for (const tag of tags) await space.take([tag, 1]);
}

/** The leader and term of the cluster map and of each partition. */
async function leadersOf({ admin }: Client): Promise<readonly string[]> {
  // Callers poll in a loop.
  await pause(100);
  const { groups } = await admin.describeCluster();
  return groups.map(({ leader, term }) => `node ${leader} in term ${term}`);
}

test('if two of three nodes cannot reach each other, the third one leads, and the status shows the cut', async (t) => {
  const cluster = await ServerCluster.start(3, {
    isProxied: true,
    arguments: ['--partitions', '3'],
  });
  t.teardown(() => cluster.dispose());
  // Each client knows only one node.
  const clients = await Promise.all(cluster.nodes.map((node) => connect(cluster.url([node]))));
  t.teardown(() => Promise.all(clients.map((client) => client.close())));
  const [first, , third] = clients;
  if (first === undefined || third === undefined) return t.fail();
  const waiting = clients.map((client, at) => client.space('default').take([formal.string, -at]));
  const heal = cluster.cut(0, 'one-peer');
  await Promise.all(clients.map((client, at) => work(client, `cut-${at}`)));
  const isLed = (by: readonly string[]): boolean => by.every((each) => each.startsWith('node 3 '));
  let leaders = await leadersOf(third);
  // Until no leader changes while the clients work. On a busy machine, a leader can be silent for so
  // long that the others elect a new one.
  for (let before = ''; !isLed(leaders) || leaders.join() !== before;) {
    before = leaders.join();
    if (isLed(leaders)) await Promise.all(clients.map((client, at) => work(client, `led-${at}`)));
    leaders = await leadersOf(third);
  }
  for (const at of clients.keys()) await first.space('default').write([`woken-${at}`, -at]);
  t.is((await Promise.all(waiting)).length, 3);
  const env = { ...process.env, TUPLET_SERVER: cluster.url(cluster.nodes.slice(2)) };
  const cuts = [
    'node-1: cannot reach node-2, which is running\n',
    'node-2: cannot reach node-1, which is running\n',
  ];
  for (let out = ''; !cuts.every((cut) => out.includes(cut));)
    ({ out } = await runCommand(['cluster', 'status'], { env }));
  heal?.();
  while (isLed(leaders)) leaders = await leadersOf(third);
  t.pass('the other nodes lead again');
});
