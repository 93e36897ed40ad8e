import { setTimeout as pause } from 'node:timers/promises';
import { t as formal } from '@tuplet/client';
import test from 'ava';
import { Heard } from '../cluster/heard.ts';
import { ready } from '../cluster/ready.ts';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { TupleWriter } from '../cluster/writing.ts';
import { connect } from '../patient-client.ts';

test('a rolling restart that only waits for /readyz fails no call and loses no tuple', async (t) => {
  const logs = [1, 2, 3].map(() => new Heard());
  const servers = await ServerCluster.start(3, {
    arguments: ['--listen-http', '127.0.0.1:0', '--partitions', '3'],
    log: (node, text) => logs[node - 1]?.add(text),
  });
  t.teardown(() => servers.dispose());
  const client = await connect(servers.url());
  const jobs = client.space('default');
  const done: number[] = [];
  const worker = jobs.worker(
    [formal.string, formal.int],
    async ([, number]) => {
      await pause(5);
      done.push(Number(number));
    },
    { concurrency: 8, onFailure: (error) => t.fail(String(error)) },
  );
  const writer = new TupleWriter(jobs);
  await Promise.all(logs.map(ready));
  for (const [at, node] of servers.nodes.entries()) {
    const begunMs = performance.now();
    t.is(await node.stop(), 0);
    t.log(`node ${at + 1} stopped in ${Math.round(performance.now() - begunMs)} ms`);
    await node.restart();
    await ready(logs[at] ?? new Heard());
    await writer.written.more(20);
  }
  t.log(`the slowest write took ${await writer.end()} ms`);
  while (done.length < writer.written.count) await pause(50);
  await worker.close();
  await client.close();
  t.deepEqual(
    done.toSorted((a, b) => a - b),
    Array.from({ length: writer.written.count }, (_, number) => number),
    'each job is done exactly once',
  );
});
