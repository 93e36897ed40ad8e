/** The Python package, and clients whose code is generated from the published `.proto` files. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { promisify } from 'node:util';
import { trace } from '@opentelemetry/api';
import { collectResults, createTupletBackend } from '@tuplet/bullmq';
import { connect, t as m } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { Queue } from 'bullmq';
import { blocksToRun, codeBlocks } from '../code-blocks.ts';
import { Example } from '../example.ts';
import { repositoryRoot } from '../repository.ts';
import { type Exported, recordSpans, treeOf } from '../spans.ts';
import { checkCopy, checkFullSpace, checkRestarts, checkWorker, startServer } from './squares.ts';

const execute = promisify(execFile);
const scripts = join(repositoryRoot, 'server', 'test', 'languages');
const proto = join(repositoryRoot, 'proto');

const built = mkdtempSync(join(tmpdir(), 'tuplet-python-'));
test.after.always(() => rmSync(built, { recursive: true }));
/** Python with the tools that generate code from `.proto` files. */
const tools = join(built, 'tools', 'bin', 'python');
/** Python with only the package and what it depends on. */
const python = join(built, 'user', 'bin', 'python');
/** Python with the package and its extra for Celery. */
const celery = join(built, 'celery', 'bin', 'python');
/** Python with the package and the SDK of OpenTelemetry. */
const tracing = join(built, 'tracing', 'bin', 'python');
const toolsReady = installTools();
const packageReady = installPackage();
const celeryReady = packageReady.then(installCelery);
const tracingReady = packageReady.then(installTracing);
const ownSpans = recordSpans();

/** Installs packages for one of these. */
async function install(target: string, ...packages: readonly string[]): Promise<void> {
  const options = ['--quiet', '--no-compile'];
  await execute('python3', ['-m', 'pip', '--python', target, 'install', ...options, ...packages]);
}

async function installTools(): Promise<void> {
  await execute('python3', ['-m', 'venv', '--without-pip', join(built, 'tools')]);
  await install(tools, 'grpcio-tools');
}

async function installPackage(): Promise<void> {
  const source = join(repositoryRoot, 'client', 'python');
  await execute('python3', ['-m', 'pip', 'wheel', '--no-deps', '--wheel-dir', built, source]);
  await execute('python3', ['-m', 'venv', '--without-pip', join(built, 'user')]);
  const wheels = readdirSync(built).filter((name) => name.endsWith('.whl'));
  await install(python, ...wheels.map((name) => join(built, name)));
}

async function installCelery(): Promise<void> {
  // A copy already has gRPC, which takes longest to install.
  cpSync(join(built, 'user'), join(built, 'celery'), { recursive: true, verbatimSymlinks: true });
  const [wheel = ''] = readdirSync(built).filter((name) => name.endsWith('.whl'));
  await install(celery, `${join(built, wheel)}[celery]`);
}

async function installTracing(): Promise<void> {
  cpSync(join(built, 'user'), join(built, 'tracing'), { recursive: true, verbatimSymlinks: true });
  await install(tracing, 'opentelemetry-sdk');
}

function folder(t: ExecutionContext): string {
  const path = mkdtempSync(join(tmpdir(), 'tuplet-languages-'));
  t.teardown(() => rmSync(path, { recursive: true }));
  return path;
}

test('a Python client works with only the published contract', async (t) => {
  await toolsReady;
  const url = await startServer(t);
  const generated = folder(t);
  const files = ['tuplet/v1', 'google/rpc'].flatMap((path) =>
    readdirSync(join(proto, path)).map((name) => `${path}/${name}`),
  );
  const out = [`-I${proto}`, `--python_out=${generated}`, `--grpc_python_out=${generated}`];
  await execute(tools, ['-m', 'grpc_tools.protoc', ...out, ...files]);
  const script = join(scripts, 'contract.py');
  const checks = await Example.run(t, [tools, script, new URL(url).host, generated]);
  t.is(await checks.end(), 0, checks.lines.join('\n'));
  t.true(checks.lines.length > 10);
});

test('the Python package passes the test vectors, and keeps what its documentation promises', async (t) => {
  await packageReady;
  const command = [python, join(scripts, 'package.py'), join(proto, 'vectors')];
  const url = await startServer(t);
  await using client = await connect(url);
  const takeLimits = [
    { tag: 'payments', atOnce: 1 },
    { tag: 'daily', max: 1, perMs: 86_400_000 },
  ];
  await client.admin.createSpace('limits', { takeLimits });
  await client.admin.createSpace('shop', { keepDone: '1d' });
  const checks = await Example.run(t, command, { TUPLET_SERVER: url });
  t.is(await checks.end(), 0, checks.lines.join('\n'));
  t.true(checks.lines.length > 10);
});

test('the examples in Python print what the pages show', async (t) => {
  await packageReady;
  const url = await startServer(t);
  const guide = 'docs/guides/other-languages.md';
  const shown = codeBlocks(guide, readFileSync(join(repositoryRoot, guide), 'utf8'));
  const blocks = blocksToRun('client/python/README.md');
  blocks.push(...shown.filter(({ language }) => language === 'py'));
  t.true(blocks.length > 3);
  for (const { code, line, output } of blocks) {
    const example = await Example.run(t, [
      ...[python, '-c', code.replaceAll('tuplet://localhost:7447', url)],
    ]);
    t.is(await example.end(), 0, `line ${line}`);
    t.is(output, `${example.lines.join('\n')}\n`);
  }
});

test("the Python worker of BullMQ's page completes one job and fails another", async (t) => {
  await packageReady;
  const connection = await startServer(t);
  const page = 'client/bullmq/README.md';
  const blocks = codeBlocks(page, readFileSync(join(repositoryRoot, page), 'utf8'));
  const program = blocks.find(({ language }) => language === 'py')?.code ?? '';
  const queue = new Queue('mails', { connection }, createTupletBackend);
  t.teardown(() => queue.close());
  await queue.addBulk([{ to: 'Ada' }, {}].map((data) => ({ name: 'mail', data })));
  const collector = collectResults('mails', { connection });
  t.teardown(() => collector.close());
  const ends = Promise.all([once(collector, 'completed'), once(collector, 'failed')]);
  await Example.run(t, [python, '-c', program.replaceAll('tuplet://localhost:7447', connection)]);
  await ends;
  t.is((await queue.getCompleted())[0]?.returnvalue, 'sent to Ada');
  t.is((await queue.getFailed())[0]?.failedReason, "KeyError('to')");
});

for (const signal of ['SIGKILL', 'SIGSTOP'] as const) {
  test(`another Python worker continues after ${signal}, and each job has one result`, async (t) => {
    await packageReady;
    await checkWorker(t, (url) => [python, join(scripts, 'worker.py'), url], signal);
  });
}

test('a Python worker keeps results that have no room, and runs no job twice [10.4]', async (t) => {
  await packageReady;
  await checkFullSpace(t, (url) => [python, join(scripts, 'worker.py'), url]);
});

test('in Python, the steps of a copy have the keys of its original [3.38]', async (t) => {
  await packageReady;
  await checkCopy(t, (url) => [python, join(scripts, 'worker.py'), url]);
});

test('a paused Python program does not receive a tuple that another one has taken meanwhile', async (t) => {
  await packageReady;
  const url = await startServer(t);
  await using client = await connect(url);
  const space = client.space('default');
  const command = [python, join(scripts, 'waiting.py')];
  const paused = await Example.run(t, command, { TUPLET_SERVER: url });
  while ((await client.admin.describeCluster({ withWaiting: true })).waiting.length === 0)
    await pause(50);
  paused.signal('SIGSTOP');
  await space.write(['n', 1]);
  t.truthy(await space.read(['n', 1], { states: ['claimed'], waitMs: 60_000 }));
  await space.take(['n', 1]); // after 10 s
  paused.signal('SIGCONT');
  await space.write(['n', 2]);
  await paused.end();
  t.deepEqual(paused.lines, ["('n', 2)"]);
});

test('Python programs with TLS and a token continue when their server has restarted, and do nothing twice', async (t) => {
  await packageReady;
  await checkRestarts(t, (url, jobs) => [python, join(scripts, 'worker.py'), url, jobs]);
});

test('an order with retries and killed workers in TypeScript and Python is one tree [5.31]', async (t) => {
  await tracingReady;
  const url = await startServer(t);
  await using client = await connect(url);
  const space = client.space('default');
  await client.admin.createSpace('limits', { takeLimits: [{ tag: 'printer', atOnce: 9 }] });
  const request = await trace.getTracer('shop').startActiveSpan('request', async (span) => {
    await space.write(['order', 'secret']);
    span.end();
    return span.spanContext().traceId;
  });
  const killed = async (...command: readonly string[]): Promise<Example> => {
    const worker = await Example.run(t, command);
    await worker.printed(/^hanging$/);
    await worker.end('SIGKILL');
    return worker;
  };
  const first = await killed(
    process.execPath,
    join(repositoryRoot, 'server/dist/test/languages/traced.js'),
    url,
  );
  await using _orders = space.worker(['order', m.string], () => [['ship', 'secret']]);
  const second = await killed(tracing, join(scripts, 'traced.py'), url, 'hang');
  const third = await Example.run(t, [tracing, join(scripts, 'traced.py'), url]);
  await using _sent = space.worker(['sent', m.string], () => [['done']]);
  await third.printed(/"process shipped"/, 2);
  await space.take(['done']);
  const printed = [first, second, third]
    .flatMap(({ lines }) => lines)
    .filter((line) => line[0] === '{');
  const spans = [
    ...ownSpans().filter((span) => span.trace === request),
    ...printed.map((line) => JSON.parse(line) as Exported),
  ];
  const guide = 'docs/guides/traces.md';
  const blocks = codeBlocks(guide, readFileSync(join(repositoryRoot, guide), 'utf8'));
  t.is(
    `${treeOf(spans).join('\n')}\n`,
    blocks.find(({ language }) => language === 'text')?.code ?? '',
  );
  t.notRegex(JSON.stringify(spans), /secret|"events":[1-9]/);
});

test('the transport and the result backend for Celery keep what the guide promises', async (t) => {
  await celeryReady;
  const command = [celery, join(scripts, 'celery_checks.py')];
  const checks = await Example.run(t, command, { TUPLET_SERVER: await startServer(t) });
  t.is(await checks.end(), 0, checks.lines.join('\n'));
  t.true(checks.lines.length > 10);
});

test('Celery runs the tasks of its guide, and another worker continues after SIGKILL', async (t) => {
  await celeryReady;
  const path = folder(t);
  const guide = 'docs/guides/celery.md';
  const blocks = codeBlocks(guide, readFileSync(join(repositoryRoot, guide), 'utf8'));
  const program = blocks.find(({ language }) => language === 'py')?.code ?? '';
  const url = await startServer(t);
  writeFileSync(join(path, 'tasks.py'), program.replaceAll('tuplet://localhost:7447', url));
  const env = { PYTHONPATH: `${scripts}:${path}`, PYTHONDONTWRITEBYTECODE: '1' };
  // The second process is forked while the worker is connected.
  const options = ['--concurrency=1', '--max-tasks-per-child=4', '--without-mingle'];
  const command = [celery, '-m', 'celery', '-A', 'celery_program', 'worker', ...options];
  const first = await Example.run(t, command, { ...env, HANG: 'on' });
  const calls = await Example.run(
    t,
    [celery, '-c', 'import celery_program; celery_program.main()'],
    env,
  );
  await first.printed(/^hanging$/);
  await first.end('SIGKILL');
  await Example.run(t, command, env);
  t.is(await calls.end(), 0);
  t.is(calls.lines.length, 3);
});

test('another worker continues when a Go worker is killed', async (t) => {
  const path = folder(t);
  const out = [`-I${proto}`, `--go_out=${path}/src`, `--go-grpc_out=${path}/src`];
  mkdirSync(`${path}/src`);
  await execute('protoc', [...out, 'tuplet/v1/tuple.proto', 'tuplet/v1/space.proto']);
  // Debian's packages of Go are sources below /usr/share/gocode, and know no modules.
  const env = {
    ...process.env,
    GO111MODULE: 'off',
    GOPATH: `${path}:/usr/share/gocode`,
    GOFLAGS: '',
  };
  const source = join(repositoryRoot, 'client', 'examples', 'worker.go');
  await execute('go', ['build', '-o', `${path}/worker`, source], { env });
  await checkWorker(t, (url) => [`${path}/worker`, new URL(url).host], 'SIGKILL');
});
