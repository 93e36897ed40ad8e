import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { metaOf, type Space } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { type Work, work } from '../../src/cli/commands/work-command.ts';
import { shareOptions } from '../../src/cli/connection/client-command.ts';
import { parseTemplate } from '../../src/cli/language/parse.ts';
import { type House, startHouse } from '../contract/house.ts';

interface Started {
  readonly node: House['node'];
  readonly space: Space;
  /** Like Ctrl-C. */
  readonly stop: () => void;
  /** Like a second Ctrl-C. */
  readonly kill: () => void;
  readonly code: Promise<number>;
}

/** Starts a worker that runs a shell script for each tuple with the tag `job`. */
async function start(
  t: ExecutionContext,
  script: string,
  { firstJob, ...options }: Partial<Work> & { readonly firstJob?: number } = {},
): Promise<Started> {
  const { node, space } = await startHouse(t);
  if (firstJob !== undefined) await space.write(['job', firstJob]);
  const [stopping, killing] = [new AbortController(), new AbortController()];
  const code = work(
    { space, signal: stopping.signal },
    {
      template: parseTemplate('job,...'),
      command: ['sh', '-c', script],
      concurrency: 2,
      timeoutMs: undefined,
      hasResults: true,
      killed: killing.signal,
      ...options,
    },
  );
  return { node, space, stop: () => stopping.abort(), kill: () => killing.abort(), code };
}

/** Resolves when a command has created this file. A job is claimed before its command starts. */
async function created(t: ExecutionContext, file: string): Promise<void> {
  t.teardown(() => rmSync(file, { force: true }));
  while (!existsSync(file)) await pause(10);
}

/** The reason why the only job has failed. */
async function reasonOf(space: Space): Promise<string | undefined> {
  const job = await space.read(parseTemplate('job,...'), { states: ['delayed'], waitMs: 60_000 });
  return metaOf(job as readonly unknown[])?.job?.reasons.at(-1);
}

test('a command that succeeds replaces its tuple with the results', async (t) => {
  const script = `read -r line; echo "[\\"got\\",$line,\\"$TUPLET_ID\\"]"; echo; echo '{"tuple":["two"]}'`;
  const { space, stop, code } = await start(t, script);
  const { id } = await space.write(['job', 1]);
  const [, input, variable] = (await space.take(parseTemplate('got,...'))) as unknown[];
  t.like(input, { tuple: ['job', 1], id, state: 'claimed' });
  t.is(variable, String(id));
  await space.take(['two']);
  stop();
  t.is(await code, 0);
  t.is(await space.count(undefined, { states: ['ready', 'claimed', 'delayed'] }), 0);
});

test('a command gets the same idempotency key in each attempt', async (t) => {
  const script = `echo "$TUPLET_IDEMPOTENCY_KEY" >&2; exit 65`;
  const { space, stop, code } = await start(t, script);
  await space.write(['job', 1]);
  const dead = await space.read(['job', 1], { states: ['dead'] });
  stop();
  await code;
  await space.jobs.redrive(['job', 1]);
  const claim = await space.claim(['job', 1]);
  t.true(metaOf(dead)?.job?.reasons[0]?.endsWith(claim.idempotencyKey));
});

// Alone, because it changes the environment.
test.serial(
  'a command can connect like its worker, and gets the fencing token apart from the access token',
  async (t) => {
    const script = `echo "[\\"got\\",$TUPLET_FENCING_TOKEN,\\"$TUPLET_TOKEN\\",\\"$TUPLET_TOKEN_FILE\\"]"`;
    const { space, stop, code } = await start(t, script);
    t.teardown(() => {
      for (const name of ['TUPLET_SERVER', 'TUPLET_TOKEN_FILE']) delete process.env[name];
    });
    process.env['TUPLET_TOKEN'] = 'access';
    shareOptions({ server: 'tuplet://a', output: 'table', tokenFile: 'file' });
    await space.write(['job', 1]);
    const [, fencing, ...access] = (await space.take(parseTemplate('got,...'))) as unknown[];
    t.is(typeof fencing, 'number');
    t.deepEqual(access, ['', 'file']);
    stop();
    await code;
  },
);

test('a command that fails leaves its tuple with the reason', async (t) => {
  const { space, stop, code } = await start(t, 'echo "no disk" >&2; exit 3');
  await space.write(['job', 1]);
  t.is(await reasonOf(space), 'exit code 3: no disk');
  stop();
  t.is(await code, 0);
});

test('a command with invalid results has failed', async (t) => {
  const { space, stop, code } = await start(t, `echo '["done",1]'; echo done`);
  await space.write(['job', 1]);
  t.regex(
    (await reasonOf(space)) ?? '',
    /^line 2 of the command's output is not a tuple: got 'done': ./,
  );
  t.is(await space.count(['done', 1]), 0);
  stop();
  await code;
});

test('a command that exceeds its time limit is ended and has failed', async (t) => {
  const { space, stop, code } = await start(t, 'sleep 1000', { timeoutMs: 50 });
  await space.write(['job', 1]);
  t.is(await reasonOf(space), 'timed out after 0.05 s');
  stop();
  await code;
});

test('a worker can stop when it has had no tuples for a while', async (t) => {
  const { space, code } = await start(t, 'sleep 1.5', { idleMs: 1_000, firstJob: 1 });
  t.is(await code, 0);
  t.is(await space.count(), 0, 'the command had time to finish');
});

test('a worker without the right to read also stops when it has had no tuples for a while', async (t) => {
  const { space, code } = await start(t, 'true', { idleMs: 300 });
  space.count = () => Promise.reject(Object.assign(new Error(), { reason: 'PERMISSION_DENIED' }));
  t.is(await code, 0);
});

test('with `--prefer`, a template takes matches of its first pattern first', async (t) => {
  const { space } = await startHouse(t);
  await space.writeMany([
    ['job', 'normal'],
    ['job', 'urgent'],
  ]);
  t.deepEqual(await space.take(parseTemplate('job,urgent;job,*', true)), ['job', 'urgent']);
});

test('exit code 75 returns the tuple for later, without a failure', async (t) => {
  const { space, stop, code } = await start(t, 'exit 75');
  await space.write(['job', 1]);
  const job = await space.read(['job', 1], { states: ['delayed'], waitMs: 60_000 });
  t.is(metaOf(job)?.failures, 0);
  stop();
  await code;
});

test('exit code 65 makes the tuple dead, because a retry would not help', async (t) => {
  const { space, stop, code } = await start(t, 'echo no such user >&2; exit 65');
  await space.write(['job', 1]);
  const job = await space.read(['job', 1], { states: ['dead'], waitMs: 60_000 });
  t.deepEqual(metaOf(job)?.job?.reasons, ['exit code 65: no such user']);
  stop();
  await code;
});

test('a stopped worker waits for its commands and takes nothing new', async (t) => {
  const gate = `/tmp/tuplet-gate-${process.pid}`;
  const script = `touch ${gate}-started; echo '["done"]'; read -r line; while [ ! -e ${gate} ]; do sleep 0.05; done`;
  const { space, stop, code } = await start(t, script);
  await space.write(['job', 1]);
  await created(t, `${gate}-started`);
  stop();
  await space.write(['job', 2]);
  t.teardown(() => rmSync(gate, { force: true }));
  writeFileSync(gate, '');
  t.is(await code, 0);
  t.deepEqual(await space.readMany(parseTemplate('job,*')), [['job', 2]]);
  t.is(await space.count(['done']), 1);
});

test('a worker that is killed ends its commands and returns their tuples', async (t) => {
  const started = `/tmp/tuplet-started-${process.pid}`;
  const { space, stop, kill, code } = await start(t, `touch ${started}; sleep 1000`);
  await space.write(['job', 1]);
  await created(t, started);
  stop();
  kill();
  t.is(await code, 1);
  t.is(metaOf(await space.readIfExists(['job', 1]))?.failures, 0);
});

test('a command that does not exist stops the worker and costs no tuple', async (t) => {
  const { space, code } = await start(t, '', { command: ['./none'] });
  await space.write(['job', 1]);
  await t.throwsAsync(code, { message: /^cannot run \.\/none: not found/ });
  t.is(metaOf(await space.readIfExists(['job', 1]))?.failures, 0);
});

test('a command ends if no server answers for the offline timeout', async (t) => {
  const file = `/tmp/tuplet-offline-${process.pid}`;
  const script = `trap 'touch ${file}.ended' TERM; touch ${file}; sleep 30 & wait; touch ${file}.over`;
  const { node, stop } = await start(t, script, { firstJob: 1, offlineTimeoutMs: 1 });
  t.teardown(stop);
  await created(t, file);
  await node.close();
  await created(t, `${file}.over`);
  t.true(existsSync(`${file}.ended`));
  rmSync(`${file}.ended`);
});
