/**
 * Jobs of BullMQ, while their workers and the servers are killed. For a longer test:
 * `JOBS=2000 KILLS=8 npx ava client/bullmq/dist/test/kills.test.js`.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { createTupletBackend } from '@tuplet/bullmq';
import { t as m } from '@tuplet/client';
import test from 'ava';
import { Queue, setDefaultBackendFactory } from 'bullmq';
import { ServerCluster } from 'tuplet/test/cluster/server-cluster';
import { connect } from 'tuplet/test/patient-client';

const jobs = Number(process.env['JOBS'] ?? 100);
const kills = Number(process.env['KILLS'] ?? 1);
const program = fileURLToPath(new URL('./worker.js', import.meta.url));

test('no job is lost or completed twice, although workers and servers are killed', async (t) => {
  t.timeout(120_000 + kills * 20_000);
  const servers = await ServerCluster.start(3);
  t.teardown(() => servers.dispose());
  const url = servers.url();
  setDefaultBackendFactory(createTupletBackend);
  const queue = new Queue('kills', { connection: url as never });
  t.teardown(() => queue.close());
  await queue.waitUntilReady();
  const client = await connect(url);
  t.teardown(() => client.close());
  const space = client.space('bullmq');
  const completed = ['bull/job', 'bull:kills', 'completed', m.rest] as const;
  const events = space.notify(completed, { kinds: ['written'] });
  await events.ready;
  const start = (): ChildProcess =>
    spawn(process.execPath, [program, url, queue.name], { stdio: 'inherit' });
  const workers = [start(), start()];
  t.teardown(() => {
    for (const worker of workers) worker.kill('SIGKILL');
  });
  await queue.addBulk(Array.from({ length: jobs }, () => ({ name: 'job', data: {} })));
  let killed = 0;
  let done = 0;
  for await (const _ of events) {
    done += 1;
    if (done === jobs) break;
    if (killed === kills || done < ((killed + 1) * jobs) / (kills + 1)) continue;
    const at = killed % workers.length;
    workers[at]?.kill('SIGKILL');
    workers[at] = start();
    const node = servers.nodes[killed % servers.nodes.length];
    await node?.kill();
    await node?.restart();
    killed += 1;
  }
  t.is(killed, kills);
  const ids = new Set<unknown>();
  for await (const [, , , id] of space.readEach(completed)) ids.add(id);
  t.is(ids.size, jobs, 'each job is completed');
  t.is(await space.count(['bull/job', 'bull:kills', m.rest]), jobs, 'and only once');
});
