/**
 * Workers in Python together with TypeScript, and clients whose code is generated from the `.proto`
 * files. The tests of the Python package itself are in client/python/tests.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { trace } from '@opentelemetry/api';
import { connect, t as m } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { codeBlocks } from '../code-blocks.ts';
import { burstsOf, checkBursts, startCounted } from '../entries/bursts.ts';
import { Example } from '../example.ts';
import { repositoryRoot } from '../repository.ts';
import { type Exported, recordSpans, treeOf } from '../spans.ts';
import {
  checkCopy,
  checkFolder,
  checkFullSpace,
  checkRestarts,
  checkWorker,
  startServer,
} from './squares.ts';

const execute = promisify(execFile);
const scripts = join(repositoryRoot, 'server', 'test', 'languages');
const proto = join(repositoryRoot, 'proto');

const built = mkdtempSync(join(tmpdir(), 'tuplet-python-'));
test.after.always(() => rmSync(built, { recursive: true }));
const python = join(built, 'bin', 'python');
process.env['PYTHONPATH'] = join(repositoryRoot, 'client', 'python');
const packageReady = install();
const ownSpans = recordSpans();

/** Installs gRPC, its tools that generate code, and the SDK of OpenTelemetry. */
async function install(): Promise<void> {
  await execute('python3', ['-m', 'venv', '--without-pip', built]);
  const packages = ['grpcio-tools', 'opentelemetry-sdk'];
  const options = ['--quiet', '--no-compile'];
  await execute('python3', ['-m', 'pip', '--python', python, 'install', ...options, ...packages]);
}

function folder(t: ExecutionContext): string {
  const path = mkdtempSync(join(tmpdir(), 'tuplet-languages-'));
  t.teardown(() => rmSync(path, { recursive: true }));
  return path;
}

test('a Python client works with only the published contract', async (t) => {
  await packageReady;
  const url = await startServer(t);
  const generated = folder(t);
  const files = ['tuplet/v1', 'google/rpc'].flatMap((path) =>
    readdirSync(join(proto, path)).map((name) => `${path}/${name}`),
  );
  const out = [`-I${proto}`, `--python_out=${generated}`, `--grpc_python_out=${generated}`];
  await execute(python, ['-m', 'grpc_tools.protoc', ...out, ...files]);
  // Without this file, the Python package `tuplet` would hide the generated one.
  writeFileSync(join(generated, 'tuplet', '__init__.py'), '');
  const script = join(scripts, 'contract.py');
  const checks = await Example.run(t, [python, script, new URL(url).host, generated]);
  t.is(await checks.end(), 0, checks.lines.join('\n'));
  t.true(checks.lines.length > 10);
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

test('64 calls from Python need at most 4 entries', async (t) => {
  await packageReady;
  const server = await startCounted(t);
  const program = join(repositoryRoot, 'server/test/entries/bursts.py');
  await checkBursts(t, server, burstsOf(t, [python, program, server.url]));
});

test('a Python worker connects to a folder', async (t) => {
  await packageReady;
  await checkFolder(t, (url, jobs) => [python, join(scripts, 'worker.py'), url, jobs]);
});

test('in Python, the steps of a copy have the keys of its original [3.38]', async (t) => {
  await packageReady;
  await checkCopy(t, (url) => [python, join(scripts, 'worker.py'), url]);
});

test('Python programs with TLS and a token continue when their server has restarted, and do nothing twice', async (t) => {
  await packageReady;
  await checkRestarts(t, (url, jobs) => [python, join(scripts, 'worker.py'), url, jobs]);
});

test('an order with retries and killed workers in TypeScript and Python is one tree [5.31]', async (t) => {
  await packageReady;
  const url = await startServer(t);
  await using client = await connect(url);
  const space = client.space('default');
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
  const second = await killed(python, join(scripts, 'traced.py'), url, 'hang');
  const third = await Example.run(t, [python, join(scripts, 'traced.py'), url]);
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
