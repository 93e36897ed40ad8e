/**
 * Common mistakes of new users. For each, the compiler or the first error must name the mistake, the
 * line of the program, and the fix. The compiler checks all programs in one run. Then each one runs,
 * as it would in JavaScript.
 */
import { spawn } from 'node:child_process';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import test from 'ava';
import { startNode } from '../../src/lifecycle/node.ts';
import { MemoryDisk } from '../../src/node/system/memory-disk.ts';
import { repositoryRoot } from '../repository.ts';

interface Mistake {
  /** The wrong part of the program. It is in the line after the introduction. */
  readonly code: string;
  /** What the compiler says about this line. Undefined: the program is valid TypeScript. */
  readonly compiler?: RegExp;
  /** What the program prints when it runs. Undefined: it would wait forever, so it does not run. */
  readonly error?: RegExp;
}

const mistakes: { readonly [mistake: string]: Mistake } = {
  'no server': {
    code: `await connect('tuplet://127.0.0.1:1', { connectTimeoutMs: 5_000 });`,
    error:
      /no connection within 5000 ms to 127.0.0.1:1: connect ECONNREFUSED .*; correct the URL, or start the/,
  },
  'the port of another program': {
    code: `await connect('tuplet://127.0.0.1:' + process.env.OTHER_PORT);`,
    error: /no connection to 127.0.0.1:\d+: another service answered; correct the URL/,
  },
  'the URL of a web server': {
    code: `await connect('http://127.0.0.1:7447');`,
    error: /url must be tuplet:\/\/host.*got http:\/\/127.0.0.1:7447/,
  },
  'an address without a scheme': {
    code: `await connect('127.0.0.1:7447');`,
    error: /did you mean tuplet:\/\/127.0.0.1:7447\?/,
  },
  'a misspelled space': {
    code: `await client.space('defualt').write(['job', 1]);`,
    error: /write: no space is called "defualt"; correct the name, or create the space with client/,
  },
  'an increment without a plain tag': {
    code: `await space.increment([t.string, t.int], 1);`,
    error: /increment: .*plain values for the tag/,
  },
  'a call of the space in a transaction': {
    code: `await space.transact(async () => { await space.write(['job', 2]); });`,
    error: /space.write was called inside a transaction, .*; use `tx`/,
  },
  'a put without a unique key': {
    code: `await space.put(['user', 1]);`,
    error: /put: .*has no unique key; first call define\("user", \{ key: 1, unique: true \}\)/,
  },
  'a Map in a tuple': {
    code: `await space.write(['job', new Map()]);`,
    compiler:
      /'Map<any, any>' is not assignable to type '"cannot store a Map; use a plain object"'/,
    error: /write: fields\[1\]: cannot store an instance of Map; use a plain object/,
  },
  'undefined in a tuple': {
    code: `await space.write(['job', undefined]);`,
    compiler: /'undefined' is not assignable to type '"cannot store undefined; use null"'/,
    error: /write: fields\[1\]: cannot store undefined; use null/,
  },
  'a Promise in a tuple': {
    code: `await space.write(['job', Promise.resolve(1)]);`,
    compiler:
      /'Promise<number>' is not assignable to type '"cannot store a Promise; await it first"'/,
    error: /write: fields\[1\]: cannot store a Promise; await it first/,
  },
  'a forgotten await': {
    code: `console.log(space.read(['job', t.int])[1]);`,
    compiler: /Element implicitly has an 'any' type.*Promise/s,
  },
  'a call after close': {
    code: `await client.close(); await space.write(['job', 1]);`,
    error:
      /write: the client was closed before this call had ended; call close\(\) after the last call/,
  },
  'a handler that returns a tuple instead of a list': {
    code: `await space.worker(['job', t.int], () => ['done', 1], { concurrency: 2 }).done;`,
    compiler: /Type 'string' is not assignable to type 'WritableTuple'/,
    error: /results must be a list of tuples, such as \[\["done", 1\]\] .*, got \[ 'done', 1 \]/,
  },
  'a lease of 0': {
    code: `await space.write(['job', 1], { leaseMs: 0 });`,
    error: /leaseMs must be a number of milliseconds, more than 0 .*got 0/,
  },
  'a session lease in seconds': {
    code: `await connect(url, { sessionLeaseMs: 30 });`,
    error: /sessionLeaseMs must be a number of milliseconds, from 1000 to 3600000, got 30/,
  },
  'a tuple that is too large': {
    code: `await space.write(['job', 'x'.repeat(2_000_000)]);`,
    error: /write: .*tuple has 2000\d* bytes, limit 1048576.*tupleBytesMax/,
  },
  'an empty template': {
    code: `await space.take([]);`,
    error: /take: template: an empty template matches nothing; use \[t.rest\] to match any tuple/,
  },
  'a time instead of options': {
    code: `await space.take(['job', t.int], 5_000);`,
    compiler: /'5000' has no properties in common with type 'TakeOptions'/,
    error:
      /take: options must be an object with timeoutMs, signal, waitMs, orderBy, descending, got 5000/,
  },
  'an option without its unit': {
    code: `await space.write(['job', 1], { lease: 5_000 });`,
    compiler: /'lease' does not exist in type 'WriteOptions/,
    error: /write: unknown option lease: did you mean leaseMs\?/,
  },
  'a misspelled option': {
    code: `await space.worker(['job', t.int], () => {}, { concurency: 5 }).done;`,
    compiler: /'concurency' does not exist in type/,
    error: /worker: unknown option concurency: did you mean concurrency\?/,
  },
};

const introduction = `import { connect, t } from 'tuplet';
const url = process.env.TUPLET_SERVER;
const client = await connect(url);
const space = client.space('default');
await space.write(['job', 1]);
`;
/** The line of the mistake, from 1. */
const wrongLine = introduction.split('\n').length;

const settings = {
  compilerOptions: {
    target: 'ES2025',
    lib: ['ES2025'],
    types: ['node'],
    module: 'NodeNext',
    strict: true,
    sourceMap: true,
    outDir: '.',
    rootDir: '.',
  },
};

function run(command: string, args: readonly string[], env: NodeJS.ProcessEnv): Promise<string> {
  return new Promise((resolve, reject) => {
    const child = spawn(command, args, { env, timeout: 180_000 });
    let output = '';
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (bytes) => {
        output += String(bytes);
        // A worker continues after it has reported a failure.
        if (/TupletWarning: (?!still connecting)[\s\S]*trace-warnings/.test(output)) child.kill();
      });
    child.on('error', reject);
    child.on('close', () => resolve(output));
  });
}

test('the compiler or the first error names each common mistake, its line and the fix', async (t) => {
  t.timeout(600_000);
  const folder = join(repositoryRoot, 'server', 'dist', `mistakes-${process.pid}`);
  const node = await startNode({
    disk: new MemoryDisk(),
    listen: '127.0.0.1:0',
    segmentBytes: 8_388_608,
  });
  const other = createServer((_request, response) => response.end());
  await new Promise<void>((resolve) => other.listen(0, '127.0.0.1', resolve));
  t.teardown(async () => {
    rmSync(folder, { recursive: true, force: true });
    other.close();
    await node.close();
  });
  mkdirSync(folder, { recursive: true });
  const all = Object.entries(mistakes).map(([name, mistake], at) => ({ name, at, ...mistake }));
  const files = all.map(({ at }) => `mistake${at}.mts`);
  for (const { at, code } of all)
    writeFileSync(join(folder, `mistake${at}.mts`), `${introduction}${code}\nexport {};\n`);
  writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify({ ...settings, files }));
  const tsc = join(repositoryRoot, 'node_modules', '.bin', 'tsc');
  const compiled = await run(tsc, ['-p', folder, '--pretty', 'false'], process.env);
  const port = String((other.address() as AddressInfo).port);
  const env = { ...process.env, TUPLET_SERVER: `tuplet://${node.address}`, OTHER_PORT: port };
  for (const { name, at, compiler, error } of all) {
    const found = compiled
      .split(/\n(?=\S)/)
      .filter((each) => each.includes(`mistake${at}.mts(`))
      .join('\n');
    if (compiler === undefined) t.is(found, '', name);
    else {
      t.regex(found, compiler, name);
      t.regex(found, new RegExp(`^\\S*mistake${at}.mts\\(${wrongLine},`), name);
    }
    if (error === undefined) continue;
    const program = join(folder, `mistake${at}.mjs`);
    const printed = await run(process.execPath, ['--enable-source-maps', program], env);
    t.regex(printed, error, name);
    t.true(printed.includes(`mistake${at}.mts:${wrongLine}`), `${name}: ${printed}`);
  }
});
