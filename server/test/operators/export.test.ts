/** Moves tuples between clusters as lines of JSON. */
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { t as field, float, metaOf, Timestamp } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { connect } from '../patient-client.ts';
import { runCommand } from '../process/command.ts';
import { ServerProcess } from '../process/server-process.ts';

function temporaryFolder(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-export-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

async function startServer(t: ExecutionContext, ...more: string[]): Promise<string> {
  const server = await ServerProcess.start({ arguments: more });
  t.teardown(() => server.dispose());
  return `tuplet://${server.address}`;
}

async function succeeds(t: ExecutionContext, ...args: string[]): Promise<string> {
  const { code, out, said } = await runCommand(args);
  t.is(code, 0, said.join('\n'));
  return out;
}

test('imported tuples are exported as they were, whatever the partitions', async (t) => {
  const [from, to] = await Promise.all([startServer(t), startServer(t, '--partitions', '3')]);
  await using client = await connect(from);
  await client.admin.createSpace('jobs', { spread: false });
  await client.space('jobs').define('job', { key: 1, unique: true, version: 2 });
  await client.admin.createSpace('more', { like: 'jobs' });
  for (let each = 0; each < 700; each += 1)
    await client.space(each % 2 === 0 ? 'jobs' : 'more').write(['job', each, 'x'.repeat(each)]);
  const kinds = [null, true, 1, float(1), float(-0), 0.1, 2n ** 62n, new Uint8Array([1, 2])];
  const nested = [Timestamp.fromNanoseconds(7n), [1, [float(2)]], { a: { b: 1 }, $int: 'x' }];
  const unbounded = [Number.NaN, Number.POSITIVE_INFINITY, Number.NEGATIVE_INFINITY];
  await client.space('default').write(['kinds', ...kinds, ...nested, ...unbounded]);
  const file = join(temporaryFolder(t), 'all.ndjson');
  await succeeds(t, 'export', file, '-s', from);
  t.is(readFileSync(file, 'utf8').split('\n').length, 2 + 3 + 1 + 701 + 1);
  await succeeds(t, 'import', file, '-s', to);
  const again = `${file}-again`;
  await succeeds(t, 'export', again, '-s', to);
  const [before, after] = [file, again].map((each) =>
    readFileSync(each, 'utf8').split('\n').sort(),
  );
  // The target already has the space `default`, which keeps its placement.
  const expected = before?.map((line) =>
    line.replace('"default","spread":false', '"default","spread":true'),
  );
  t.deepEqual(after, expected);
  await using other = await connect(to);
  t.false((await other.admin.describeSpace('more')).spread);
  await succeeds(t, 'export', `${file}-jobs`, 'job,1..3,...', '-s', from);
  t.is(readFileSync(`${file}-jobs`, 'utf8').split('\n').length, 2 + 3 + 1 + 3 + 1);
  writeFileSync(again, readFileSync(file, 'utf8').replace(/.*\n$/, ''));
  const cut = await runCommand(['import', again, '-s', to, '--into', 'default']);
  t.regex(`${cut.code} ${cut.said}`, /^1 .* is incomplete: the end mark is missing after line 706/);
  t.is(await other.space('default').count(), 1);
  // An existing file is not overwritten.
  t.is((await runCommand(['export', file, '-s', from])).code, 1);
});

test('the jobs of a split tag keep their order through export and import', async (t) => {
  const url = await startServer(t);
  await using client = await connect(url);
  const space = client.space('default');
  await space.define('job', { key: 1 });
  for (const _ of [1, 2]) await client.admin.splitPartition({ space: 'default', tag: 'job' });
  const jobs = Array.from({ length: 700 }, (_, key) => ['job', key]);
  await space.writeMany(jobs);
  const file = join(temporaryFolder(t), 'jobs.ndjson');
  await succeeds(t, 'export', file, '-s', url);
  await space.delete(['job', field.int]);
  await succeeds(t, 'import', file, '-s', url);
  t.deepEqual<unknown, unknown>(await space.readMany(['job', field.int]), jobs);
});

test('leases continue across export and import, and can end in between', async (t) => {
  const url = await startServer(t);
  const file = join(temporaryFolder(t), 'leases.ndjson');
  await using client = await connect(url);
  const space = client.space('default');
  await space.write(['a'], { leaseMs: 3_600_000 });
  await succeeds(t, 'export', file, '-s', url, '--only', 'default');
  const past = { space: 'default', tuple: ['b'], leaseEnd: new Date(1e12).toISOString() };
  writeFileSync(file, `${readFileSync(file, 'utf8')}${JSON.stringify(past)}\n`);
  await client.admin.createSpace('copy');
  const begunMs = Date.now();
  const out = await succeeds(t, 'import', file, '-s', url, '--into', 'copy');
  const tookMs = Date.now() - begunMs;
  t.regex(out, /1 tuples imported, 1 expired tuples skipped/);
  const original = await space.take([field.string]);
  const copied = await client.space('copy').take([field.string]);
  const end = (tuple: readonly unknown[]): number => metaOf(tuple)?.leaseEnd?.toMilliseconds() ?? 0;
  t.true(end(original) > Date.now());
  t.true(Math.abs(end(copied) - end(original)) < tookMs + 1_000);
});

test('an import keeps the next run of each schedule, and makes up for one that has passed', async (t) => {
  const url = await startServer(t);
  const file = join(temporaryFolder(t), 'schedules.ndjson');
  await using client = await connect(url);
  const { schedules } = client.space('default');
  await schedules.set('hourly', { every: 3_600_000 }, ['poll']);
  await schedules.set('leap-day', '0 0 29 2 *', ['report']);
  await succeeds(t, 'export', file, '-s', url);
  await client.admin.createSpace('copy');
  await succeeds(t, 'import', file, '-s', url, '--into', 'copy');
  const copy = client.space('copy');
  t.deepEqual(await copy.schedules.list(), await schedules.list());
  await copy.schedules.set('missed', '0 0 29 2 *', ['late'], {
    next: Timestamp.fromMilliseconds(1),
  });
  t.deepEqual(await copy.take(['late']), ['late']);
  t.is(await copy.count(['poll']), 0);
});

test('lines that fail are reported and kept, and can be imported once the cause is fixed', async (t) => {
  const url = await startServer(t);
  const file = join(temporaryFolder(t), 'some jobs.ndjson');
  const line = (space: string, n: number): string => JSON.stringify({ space, tuple: ['n', n] });
  const lines = [line('default', 1), line('absent', 2), line('default', 3), line('absent', 4)];
  writeFileSync(file, `${lines.join('\n')}\n`);
  const stopped = await runCommand(['import', file, '-s', url]);
  t.is(stopped.code, 1);
  t.regex(stopped.out, /2 tuples imported, up to line 4; 2 lines failed, the first is line 2/);
  t.regex(stopped.out, /--after 4/);
  t.is(readFileSync(`${file}.failed`, 'utf8'), `${lines[1]}\n${lines[3]}\n`);
  const elsewhere = await runCommand(['import', file, '-s', url, '--into', 'absent']);
  const command = `continue with: tuplet import '${file}' -s ${url} --into absent --after 4\n`;
  t.true(elsewhere.out.endsWith(command), elsewhere.out);
  t.true(existsSync(`${file}.failed-2`));
  await using client = await connect(url);
  await client.admin.createSpace('absent');
  writeFileSync(`${file}.failed`, `${lines[1]}\n`);
  await succeeds(t, 'import', `${file}.failed`, '-s', url);
  await succeeds(t, 'import', file, '-s', url, '--after', '4');
  t.is(await client.space('default').count(), 2);
  t.is(await client.space('absent').count(), 1);
  t.false(existsSync(`${file}.failed.failed`));
  t.is((await runCommand(['import', file, '-s', url, '--after', '5'])).code, 1);
});

test('an import reports its progress, so that a killed one can be continued', async (t) => {
  const url = await startServer(t);
  const file = join(temporaryFolder(t), 'many.ndjson');
  const line = (n: number): string => JSON.stringify({ space: 'default', tuple: ['n', n] });
  writeFileSync(file, Array.from({ length: 1_200 }, (_, n) => `${line(n)}\n`).join(''));
  for (const format of ['table', 'json']) {
    const { said } = await runCommand(['import', file, '-s', url, '-o', format]);
    const told = [500, 1_000, 1_200].map((n) => `up to line ${n}: ${n} tuples imported`);
    t.deepEqual(said.slice(1), told);
  }
});

test('exporting an unknown space fails', async (t) => {
  const url = await startServer(t);
  const file = join(temporaryFolder(t), 'none.ndjson');
  const { code, said } = await runCommand(['export', file, '-s', url, '--only', 'absent']);
  t.is(code, 1);
  t.regex(said.join('\n'), /there is no space absent/);
  t.false(existsSync(file));
});
