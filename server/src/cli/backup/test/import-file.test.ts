/** What an import does with each line, for every answer of the cluster. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { type Client, TupletError, type WriteOptions } from '@tuplet/client';
import type { Copy, CopyOutcome } from '@tuplet/client/admin';
import test, { type ExecutionContext } from 'ava';
import { startHouse } from '../../../../test/contract/house.ts';
import { type ImportOptions, importFile } from '../import-file.ts';

function fileOf(t: ExecutionContext, text: string): string {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-import-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const file = join(folder, 'all.ndjson');
  writeFileSync(file, text);
  return file;
}

/** A client that writes each copy with this function. */
function clientOf(
  write: (tuple: readonly unknown[], options?: WriteOptions) => Promise<void>,
): Client {
  const outcomeOf = ({ tuple }: Copy, options: WriteOptions): Promise<CopyOutcome> =>
    write(tuple, options).then(() => 1, TupletError.from);
  const writeCopies = (copies: readonly Copy[], options: WriteOptions): Promise<unknown[]> =>
    Promise.all(copies.map((copy) => outcomeOf(copy, options)));
  return { space: () => ({ copies: { write: writeCopies } }) } as unknown as Client;
}

function optionsOf(file: string, more: Partial<ImportOptions> = {}): ImportOptions {
  const { signal } = new AbortController();
  return { file, space: undefined, after: 0, signal, onProgress: () => undefined, ...more };
}

test('a line ends only at a newline character', async (t) => {
  const written: unknown[] = [];
  const client = clientOf(async (tuple) => void written.push(tuple));
  const texts = ['a\u2028b\u2029c', 'é'.repeat(100_000), ''];
  const lines = texts.map((text) => `{"space": "a",\r"tuple": ${JSON.stringify([text])}}`);
  const { line, failure } = await importFile(client, optionsOf(fileOf(t, lines.join('\r\n'))));
  t.deepEqual([line, failure], [texts.length, undefined]);
  t.deepEqual(
    written,
    texts.map((text) => [text]),
  );
});

/** Numbered lines, starting with 1. */
function numbered(count: number): string {
  const line = (_: unknown, at: number): string =>
    `${JSON.stringify({ space: 'a', tuple: [at + 1] })}\n`;
  return Array.from({ length: count }, line).join('');
}

test('an interrupted import can continue after the line that it names, without loss or duplicates', async (t) => {
  const written: unknown[] = [];
  const interrupt = new AbortController();
  const client = clientOf(async ([number], options) => {
    if (number === 700) interrupt.abort();
    await setImmediate();
    options?.signal?.throwIfAborted();
    written.push(number);
  });
  const file = fileOf(t, numbered(2_000));
  const done = await importFile(client, optionsOf(file, { signal: interrupt.signal }));
  t.deepEqual(done, { line: 1_000, tuples: 1_000, ended: 0, events: 0, interrupted: true });
  const rest = await importFile(client, optionsOf(file, { after: done.line }));
  t.deepEqual(rest, { line: 2_000, tuples: 1_000, ended: 0, events: 0, interrupted: false });
  t.deepEqual(
    written,
    Array.from({ length: 2_000 }, (_, at) => at + 1),
  );
});

test('each run writes its failed lines to its own file, or names them if it cannot', async (t) => {
  const client = clientOf(async ([number]) => {
    if (Number(number) % 2 === 0) throw new Error(`not ${number}`);
  });
  const file = fileOf(t, numbered(4));
  const failure = { lines: 2, uncertain: 2, firstLine: 2, message: 'Error: not 2' };
  for (const kept of [`${file}.failed`, `${file}.failed-2`]) {
    const done = await importFile(client, optionsOf(file));
    t.deepEqual(done.failure, { ...failure, kept: { file: kept } });
    t.is(
      readFileSync(kept, 'utf8'),
      numbered(4)
        .split(/(?<=\n)/)
        .filter((_, at) => at % 2 === 1)
        .join(''),
    );
  }
  // A file name of maximum length, so that no longer name can be derived from it.
  const long = join(dirname(file), 'x'.repeat(255));
  writeFileSync(long, numbered(4));
  const done = await importFile(client, optionsOf(long));
  t.deepEqual([done.line, done.tuples], [4, 2]);
  t.like(done.failure, { ...failure, kept: { file: undefined, numbers: [2, 4] } });
});

const start = '{"export":1}\n';
const whole = `${start}{"space":"a"}\n${numbered(3)}{"end":{"spaces":1,"definitions":0,"tuples":3}}\n`;

test('an incomplete export imports nothing', async (t) => {
  const client = clientOf(async () => t.fail('a tuple was written'));
  const lines = whole.split(/(?<=\n)/);
  const incomplete = [
    ...Array.from({ length: whole.length - 1 }, (_, length) => whole.slice(0, length)),
    ...lines.map((_, at) => lines.toSpliced(at, 1).join('')),
    whole.replace('[2]', '\0\0\0'),
    `${start}${numbered(1)}${whole}`,
    `${whole}${start}`,
    // Without marks, only a cut inside a line shows.
    numbered(3).slice(0, -5),
  ];
  for (const text of incomplete)
    await t.throwsAsync(importFile(client, optionsOf(fileOf(t, text), { space: 'a' })), {
      message: /all.ndjson is incomplete.*; nothing was imported; /,
    });
});

test('an import warns only of lines outside the marks', async (t) => {
  const client = clientOf(async () => undefined);
  const texts = [whole, whole + whole, numbered(3), whole + numbered(1)];
  const results = [];
  for (const text of texts) {
    const warnings: string[] = [];
    const options = { space: 'a', onWarning: (warning: string) => warnings.push(warning) };
    const { tuples } = await importFile(client, optionsOf(fileOf(t, text), options));
    results.push(`${tuples} ${/has no end mark/.test(warnings.join())}`);
  }
  t.deepEqual(results, ['3 false', '6 false', '3 true', '4 true']);
});

test('a pipe is checked like a file', async (t) => {
  const written: unknown[] = [];
  const client = clientOf(async ([number]) => void written.push(number));
  const pipe = `${fileOf(t, '')}.pipe`;
  execFileSync('mkfifo', [pipe]);
  const send = (text: string) =>
    Promise.all([writeFile(pipe, text), importFile(client, optionsOf(pipe, { space: 'a' }))]);
  await t.throwsAsync(send(`${start}${numbered(3)}`), { message: /the end mark is missing/ });
  await send(whole);
  t.deepEqual(written, [1, 2, 3]);
});

test('an unknown field or value imports nothing, and is named with its line', async (t) => {
  const client = clientOf(async () => t.fail('a tuple was written'));
  const job = (fields: object): string => JSON.stringify({ space: 'a', tuple: ['b'], ...fields });
  const invalid = {
    'the field pausedAt is unknown': job({ pausedAt: 1 }),
    'the field constructor is unknown': job({ constructor: 1 }),
    'the field steps[0].wait.until is unknown': job({ steps: [{ name: 's', wait: { until: 1 } }] }),
    'the field steps[0].wait is unknown': job({ steps: [{ name: 's', result: 1, wait: {} }] }),
    'state must be "ready" or': job({ state: 'paused' }),
    'endingCause must be "cancelled" or': job({ endingReason: 'no', endingCause: 'revoked' }),
    'endingReason must be a string': job({ endingCause: 'cancelled' }),
    'dead must be true or false': job({ dead: 'yes' }),
    'replaced must be true or false': job({ replaced: 'no' }),
    'delayEnd must be an ISO': job({ delayEnd: '2027-01-31T09:00' }),
    'unknown kind of value $decimal': job({ tuple: [{ $decimal: '1' }] }),
    'tuple must be a schedule': job({
      tuple: ['tuplet/schedule', 'n', 1, 1_000, 'UTC', [], null, 1],
    }),
    'the field region is unknown': '{"space":"a","region":"eu"}',
    'the field definition.rate.burst is unknown':
      '{"space":"a","definition":{"tags":["b"],"rate":{"burst":1}}}',
    'the field encrypted is unknown': '{"export":1,"encrypted":true}',
    'space is missing': '{}',
    'Maximum call stack': `{"space":"a","tuple":${'['.repeat(50_000)}${']'.repeat(50_000)}}`,
  };
  for (const [problem, line] of Object.entries(invalid)) {
    const file = fileOf(t, `${numbered(1)}${line}`);
    const { message } = await t.throwsAsync(importFile(client, optionsOf(file)));
    t.true(message.startsWith(`${file} is invalid in line 2: ${problem}`), message);
  }
});

test('a definition loses only the options that have no effect on a unique key', async (t) => {
  const { client, space } = await startHouse(t, { partitions: 1 });
  const kept = { tags: ['doc'], key: 1, unique: true, concurrency: { total: 2 }, version: 1 };
  const concurrency = { total: 2, perKey: 1 };
  const definition = { ...kept, ordered: true, fair: true, weights: { ann: 2 }, concurrency };
  await importFile(client, optionsOf(fileOf(t, JSON.stringify({ space: space.name, definition }))));
  t.deepEqual(await space.definitions(), [kept]);
});

test('an empty space gets the quotas that it lacks, and one in use keeps its own', async (t) => {
  const { client, space } = await startHouse(t, { partitions: 1 });
  await client.admin.setSpaceQuotas(space.name, { maxTuples: 7 });
  const importing = (line: object) =>
    importFile(client, optionsOf(fileOf(t, JSON.stringify({ space: space.name, ...line }))));
  await importing({ maxTuples: 5, keepDone: 60_000 });
  await space.write(['job']);
  await importing({ maxWriteRate: 1 });
  const quotas = { maxTuples: 7, keepDone: 60_000, maxWriteRate: 0 };
  t.like(await client.admin.describeSpace(space.name), quotas);
});

test('an import divides a batch that is too much work for one call [10.15]', async (t) => {
  const { client, space } = await startHouse(t, { partitions: 1 });
  await space.define('doc', { key: 1, unique: true });
  const line = (_: unknown, at: number): string =>
    JSON.stringify({ space: space.name, tuple: ['doc', 1, at] });
  const file = fileOf(t, Array.from({ length: 500 }, line).join('\n'));
  t.like(await importFile(client, optionsOf(file)), { tuples: 500, failure: undefined });
  t.deepEqual(await space.get('doc', 1), ['doc', 1, 499]);
});

test('no line of a divided batch overtakes one that has failed', async (t) => {
  const write = async (copies: readonly Copy[]): Promise<unknown[]> =>
    copies.map(({ tuple: [number] }) => {
      if (copies.length === 1 && number !== 2) return 1;
      const reason = copies.length > 1 ? 'REQUEST_TOO_LARGE' : 'TUPLE_TOO_LARGE';
      return Object.assign(new Error('too large'), { reason });
    });
  const client = { space: () => ({ copies: { write } }) } as unknown as Client;
  const done = await importFile(client, optionsOf(fileOf(t, numbered(4))));
  t.like(done, { tuples: 1, failure: { firstLine: 2, lines: 3 } });
});
