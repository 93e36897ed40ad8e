/** What happens to a claim while its worker's event loop is blocked, hangs or is paused. */
import { type ChildProcess, spawn } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { t as m, type Space } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { freePorts } from '../cluster/free-ports.ts';
import { Heard } from '../cluster/heard.ts';
import { connect } from '../patient-client.ts';
import { ServerProcess } from './server-process.ts';

/** On a busy machine, the thread that renews claims needs several seconds to start. */
const leaseMs = 20_000;
/** The lease of workers that lose their claim. */
const shortLeaseMs = 3_000;
/** How long other workers block their event loop. Their claim must be renewed several times. */
const blockMs = 1.5 * leaseMs;
const script = fileURLToPath(new URL('./blocked-worker.js', import.meta.url));

interface Scene {
  readonly space: Space;
  readonly worker: ChildProcess;
  readonly heard: Heard;
}

/** Starts a server with one job, and a worker that claims it and then blocks its event loop. */
async function start(t: ExecutionContext, program: string): Promise<Scene> {
  return await startWith(t, [program, leaseMs, blockMs, 60_000]);
}

/** Starts a worker that blocks its event loop until its standard input ends. */
async function startHanging(t: ExecutionContext, stallTimeoutMs: number): Promise<Scene> {
  return await startWith(t, [script, shortLeaseMs, 0, stallTimeoutMs]);
}

async function startWith(
  t: ExecutionContext,
  [program, ...times]: readonly [string, ...number[]],
): Promise<Scene> {
  const server = await ServerProcess.start({ arguments: ['--partitions', '4'] });
  t.teardown(() => server.dispose());
  const client = await connect(`tuplet://${server.address}`);
  t.teardown(() => client.close());
  const space = client.space('default');
  await space.write(['job', 1]);
  // The first server is down.
  const [down] = await freePorts(1);
  const url = `tuplet://127.0.0.1:${down},${server.address}`;
  const args = [program, url, ...times.map(String)];
  const worker = spawn(process.execPath, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  t.teardown(() => worker.kill('SIGKILL'));
  const heard = new Heard();
  worker.stdout.on('data', (chunk: Buffer) => heard.add(chunk.toString()));
  await heard.until(/claimed\n/);
  return { space, worker, heard };
}

test('a worker that blocks its event loop for longer than its lease keeps its claim [5.4]', async (t) => {
  const { space, heard } = await start(t, script);
  await heard.until(/\n.+\n/);
  t.is(heard.text, 'claimed\ncompleted\n');
  t.deepEqual(await space.readMany([m.string, m.int]), [['done', 1]]);
});

test('the first handler of a process can block the event loop at once for longer than the lease [5.4]', async (t) => {
  const program = fileURLToPath(new URL('./blocking-handler.js', import.meta.url));
  const { space, heard } = await start(t, program);
  await heard.until(/\n.+\n/);
  t.is(heard.text, 'claimed\ncompleted\n');
  t.deepEqual(await space.readMany([m.string, m.int]), [['done', 1]]);
});

test('a worker that hangs for longer than its stall timeout loses its claim [5.4]', async (t) => {
  const { space, worker, heard } = await startHanging(t, 500);
  const next = await space.claim(['job', 1]);
  t.is(next.failures, 1);
  t.is(heard.text, 'claimed\n');
  worker.stdin?.end();
  await heard.until(/\n.+\n/);
  t.is(heard.text, 'claimed\nCLAIM_LOST\n');
});

test('a worker that is paused for three leases loses its claim, and its result is rejected [5.4, 5.7]', async (t) => {
  const { space, worker, heard } = await startHanging(t, 60_000);
  worker.kill('SIGSTOP');
  const next = await space.claim(['job', 1]);
  t.is(next.failures, 1);
  await new Promise((resolve) => setTimeout(resolve, 2 * shortLeaseMs));
  worker.stdin?.end();
  worker.kill('SIGCONT');
  await heard.until(/\n.+\n/);
  t.is(heard.text, 'claimed\nCLAIM_LOST\n');
  t.is(await space.count(['done', 1]), 0);
});
