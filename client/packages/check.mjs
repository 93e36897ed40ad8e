/**
 * Checks the packages in `build/packages` as their users meet them: `npm run suite packages` installs
 * them into new projects of the usual kinds, which compile and run a small program, and lints them.
 * The quick projects of `setups.mjs` take turns. With `--long`, it checks all projects of that file instead. Other
 * arguments choose some of them by name.
 */
import { execFile, execFileSync } from 'node:child_process';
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
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { turn } from '../../server/test/turns.mjs';
import { quickSetups, slowSetups, versions } from './setups.mjs';

const here = dirname(fileURLToPath(import.meta.url));
const built = join(here, '../../build/packages');
const archives = readdirSync(built).filter((name) => name.endsWith('.tgz'));
const temporary = mkdtempSync(join(tmpdir(), 'tuplet-'));
/** The projects below share the packages in this folder. */
const base = join(temporary, 'shared');
const tsc = '../node_modules/typescript/bin/tsc';
/** The oldest version that the README of the SDK promises. */
const oldestTsc = '../node_modules/oldest-typescript/bin/tsc';

/** Writes a tuple and takes it, in a node inside the process. */
const body = `
  const node = await startTestNode();
  const client = await connect(node.url);
  await client.admin.createSpace('jobs');
  await client.space('jobs').write(['job', 7]);
  const [, id] = await client.space('jobs').take(['job', t.int]);
  await client.close();
  await node.close();
  if (typeof pump !== 'function') throw new Error('no pump');`;
const imports = `import { connect, t } from '@tuplet/client';
import { pump } from 'tuplet/postgres';
import { startTestNode } from 'tuplet/testing';`;
const requires = `const { connect, t } = require('@tuplet/client');
const { pump } = require('tuplet/postgres');
const { startTestNode } = require('tuplet/testing');`;
const typed = `${imports}
async function main(): Promise<void> {${body}
  const same: number = id;
  if (same !== 7) throw new Error('got ' + id);
}
main().catch((error: unknown) => { console.error(error); process.exit(1); });`;
const strict = { strict: true, target: 'es2022', types: ['node'], skipLibCheck: false };
const compiler = (options) => JSON.stringify({ compilerOptions: { ...strict, ...options } });

/** A library whose declarations must name the types that the SDK infers. */
const library = (from) => `import { type Client, metaOf, type Space, t } from '${from}';
import { createToken } from '${from}/admin';
export const template = ['job', t.int, t.oneOf('a', 'b'), t.record({ at: t.timestamp }), t.rest] as const;
export const either = t.union(['a', t.listOf(t.string)], ['b', t.any]);
export const fields = { id: t.int, note: t.nullable(t.string), state: t.oneOf('new', 'paid') };
export const token = createToken();
export const administer = (client: Client) => [client.admin, client.admin.describeCluster()] as const;
export async function start(space: Space) {
  const Order = await space.define('order', { fields, key: 'id', unique: true });
  const plain = await space.define('user', { key: 1, unique: true });
  const order = await space.take(Order.where({ state: 'new' }));
  return {
    ...{ Order, plain, order, where: Order.where(), made: Order({ id: 1, state: 'new' }) },
    ...{ meta: metaOf(order), tuple: await space.read(template), claim: await space.claim(either) },
    ...{ written: await space.write(['job']), events: space.notify(template) },
    worker: space.worker(Order.where(), (each) => [Order({ ...each, state: 'paid' })]),
  };
}`;
/** The oldest TypeScript skips libraries, because the types of Node.js can need a newer one. */
const declaring = (options) => ({
  'tsconfig.json': compiler({ ...options, declaration: true, outDir: 'out' }),
  'client.ts': library('@tuplet/client'),
  'tuplet.ts': library('tuplet'),
  run: [[tsc], [oldestTsc, '--skipLibCheck']],
});

/** Asks `tuplet mcp` for its tools. */
const agent = `
import { spawn } from 'node:child_process';
import { startTestNode } from 'tuplet/testing';
const node = await startTestNode();
const server = spawn('tuplet', ['mcp', '--server', node.url], { stdio: ['pipe', 'pipe', 'inherit'] });
server.stdin.write('{"jsonrpc":"2.0","id":1,"method":"tools/list"}\\n');
for await (const answer of server.stdout) {
  if (!String(answer).includes('claim_tuple')) throw new Error('got ' + answer);
  server.stdin.end();
}
await node.close();`;

/** Lets `tuplet run` start a process for a job, with the file's own copy of the SDK. */
const runsUnits = `
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { startTestNode } from 'tuplet/testing';
const node = await startTestNode();
const space = (await node.connect()).space('default');
for (const file of ['units.mjs', 'units.cjs']) {
  const run = spawn('tuplet', ['run', file, '--min', '0', '--server', node.url], { stdio: 'inherit' });
  const ended = once(run, 'exit');
  await space.write(['square', 7]);
  await space.take(['squared', 49], { signal: AbortSignal.timeout(60_000) }).finally(() => run.kill());
  if ((await ended)[0] !== 0) throw new Error('tuplet run has failed');
}
await node.close();`;
const unit = "(space) => space.worker(['square', t.int], ([, n]) => [['squared', n * n]])";

/** The first program of the guide about `open`, and one that also runs in CommonJS. */
const guide = readFileSync(join(here, '../../docs/guides/embedded.md'), 'utf8');
const [, opens] = /```ts run\n(.*?)```/s.exec(guide);
const requiresOpen = `require('tuplet').open('./data').then((space) => space.write(['job', 1]));`;

const python = `
import asyncio
import sys
import pydantic
import tuplet

class Order(pydantic.BaseModel):
    id: int

async def ship(claim: tuplet.Claim[Order]) -> None:
    async def commit(tx: tuplet.Transaction) -> None:
        tx.write(("shipment", claim.tuple.id))
    await claim.complete(commit)

async def main() -> None:
    async with tuplet.open("./data") as space:
        await space.define(Order)
        if sys.argv[1] == "order":
            async with space.worker(tuplet.where(Order), ship):
                await space.write(Order(id=7))
                await space.read(("shipment", int))
        else:
            assert await space.take_if_exists(("shipment", 7))

asyncio.run(main())`;
const wheel = readdirSync(built).find((name) => name.endsWith('.whl')) ?? 'tuplet.whl';
const environment = join(base, 'python-environment');

const projects = {
  'A folder': {
    'main.mjs': opens,
    'main.cjs': requiresOpen,
    run: [
      ['node', 'main.mjs'],
      ['node', 'main.cjs'],
    ],
  },
  'ES modules': {
    'package.json': '{ "type": "module" }',
    'main.js': `${imports}\n${body}\nif (id !== 7) throw new Error('got ' + id);`,
    run: [['node', 'main.js']],
  },
  CommonJS: {
    'package.json': '{}',
    'main.js': `${requires}\n(async () => {${body}\n  if (id !== 7) process.exit(1);\n})();`,
    run: [['node', 'main.js']],
  },
  'TypeScript, CommonJS': {
    'package.json': '{}',
    'tsconfig.json': compiler({ module: 'commonjs' }),
    'main.ts': typed,
    run: [[tsc], ['node', 'main.js']],
  },
  'TypeScript, ES modules': {
    'package.json': '{ "type": "module" }',
    'tsconfig.json': compiler({ module: 'nodenext' }),
    'main.ts': typed,
    run: [[tsc], ['node', 'main.js']],
  },
  'Declarations, CommonJS': {
    'package.json': '{}',
    ...declaring({ module: 'commonjs', esModuleInterop: true }),
  },
  'Declarations, ES modules': {
    'package.json': '{ "type": "module" }',
    ...declaring({ module: 'nodenext' }),
  },
  Jest: {
    'package.json': '{}',
    'main.test.js': `${requires}\ntest('take', async () => {${body}\n  expect(id).toBe(7);\n});`,
    run: [['jest']],
  },
  Vitest: {
    'package.json': '{ "type": "module" }',
    'main.test.js': `import { expect, test } from 'vitest';\n${imports}\ntest('take', async () => {${body}\n  expect(id).toBe(7);\n});`,
    run: [['vitest', 'run']],
  },
  AVA: {
    'package.json': '{ "type": "module" }',
    'main.test.js': `import test from 'ava';\n${imports}\ntest('take', async (t_) => {${body}\n  t_.is(id, 7);\n});`,
    run: [['ava']],
  },
  Python: {
    'main.py': python,
    run: [
      ['../python-environment/bin/python', '-m', 'mypy', '--strict', 'main.py'],
      [
        '../python-environment/bin/python',
        '-m',
        'pyright',
        '--pythonpath',
        '../python-environment/bin/python',
        'main.py',
      ],
      ['../python-environment/bin/python', 'main.py', 'order'],
      ['../python-environment/bin/python', 'main.py', 'check'],
    ],
  },
  'A build with a Python that is too old': {
    python3: '#!/bin/sh\necho "requires a different Python" >&2; exit 1',
    'main.mjs': `import { match } from 'node:assert';
import { buildWheel } from '${new URL('wheel.mjs', import.meta.url)}';
process.env.PATH = process.cwd();
match(await buildWheel('.'), /was not built.*a different Python/s);`,
    run: [
      ['chmod', '+x', 'python3'],
      ['node', 'main.mjs'],
    ],
  },
  'Command line': {
    'package.json': '{ "type": "module" }',
    'agent.js': agent,
    'units.mjs': `import { t } from 'tuplet';\nexport const squares = ${unit};`,
    'units.cjs': `const { t } = require('@tuplet/client');\nexports.squares = ${unit};`,
    'run.js': runsUnits,
    run: [
      ['tuplet', '--version'],
      ['node', 'agent.js'],
      ['node', 'run.js'],
    ],
  },
};

const pythonTools = ['mypy', 'pyright', 'pydantic'].map((name) => `${name}==${versions[name]}`);
/** Installs the Python package and its tools. Runs while npm works, although that blocks this process. */
const installWheel = `python3 -m venv --without-pip ${environment} && python3 -m pip \
  --python ${environment}/bin/python --disable-pip-version-check \
  install --quiet --no-compile ${join(built, wheel)} ${pythonTools.join(' ')}`;

let failed = 0;

/** Runs one check and prints whether it passed, with the output of a failed one. */
function check(name, command, args, cwd) {
  const begunMs = performance.now();
  const path = `${join(base, 'node_modules/.bin')}:${join(here, 'node_modules/.bin')}:${process.env.PATH}`;
  try {
    execFileSync(command, args, {
      cwd,
      stdio: 'pipe',
      encoding: 'utf8',
      env: { ...process.env, PATH: path, NEXT_TELEMETRY_DISABLED: '1' },
      timeout: 600_000,
    });
    process.stdout.write(
      `ok      ${name} (${((performance.now() - begunMs) / 1_000).toFixed(1)} s)\n`,
    );
  } catch (error) {
    failed += 1;
    process.stdout.write(`FAILED  ${name}\n${error.stdout ?? ''}${error.stderr ?? error}\n`);
  }
}

/** Writes the files of a project into a new folder, and returns that. */
function create(parent, name, files) {
  const folder = join(parent, name.replaceAll(/\W+/g, '-').toLowerCase());
  for (const [file, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, file)), { recursive: true });
    writeFileSync(join(folder, file), `${text}\n`);
  }
  return folder;
}

async function checkShared() {
  // With a lock file, a new release of a tool cannot fail this check.
  cpSync(join(here, 'tools'), base, { recursive: true });
  const own = archives.map((name) => join(built, name));
  const installing = promisify(execFile)('sh', ['-c', installWheel]);
  execFileSync('npm', ['install', '--no-audit', '--no-fund', ...own], { cwd: base });
  await installing;
  for (const [name, { run, ...files }] of Object.entries(projects)) {
    const folder = create(base, name, files);
    for (const [command, ...args] of run) check(`${name}: ${command}`, command, args, folder);
  }
  for (const archive of archives) {
    const path = join(built, archive);
    check(`publint ${archive}`, 'publint', [path, '--strict'], base);
    // Only `open` loads this file.
    check(`attw ${archive}`, 'attw', [path, '--exclude-entrypoints', 'node-thread'], base);
  }
}

function checkSetups(names) {
  for (const name of names) {
    const { run, ...files } = setups[name];
    const folder = create(temporary, name, files);
    for (const command of run) check(`${name}: ${command}`, 'sh', ['-c', command], folder);
  }
}

const chosen = process.argv.slice(2);
const setups = { ...quickSetups, ...slowSetups };
try {
  if (chosen.length === 0) {
    const page = join(here, '../../docs/reference/compatibility.md');
    for (const [name, version] of Object.entries(versions))
      check(`the page on compatibility has ${name} ${version}`, 'grep', ['-F', version, page]);
    await checkShared();
    const quick = Object.keys(quickSetups);
    checkSetups([quick[turn % quick.length]]);
  } else checkSetups(chosen.includes('--long') ? Object.keys(setups) : chosen);
} finally {
  rmSync(temporary, { recursive: true, force: true });
}
process.exitCode = failed === 0 ? 0 : 1;
