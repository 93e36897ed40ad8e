/** Imports real exports. Data moves between storage formats in such files, so they must stay readable. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect, float, t as m, metaOf, Timestamp } from '@tuplet/client';
import test from 'ava';
import { startRealTimeNode } from '../example.ts';
import { runCommand } from '../process/command.ts';
import { repositoryRoot } from '../repository.ts';

const file = join(repositoryRoot, 'server/test/tools/export-unmarked.ndjson');
const lines = linesIn(file);

function linesIn(path: string) {
  return readFileSync(path, 'utf8')
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
}

const node = await startRealTimeNode();
const client = await connect(node.url);
const shop = client.space('shop');
const imported = await runCommand(['import', file, '-s', node.url]);
test.after.always(async () => {
  await client.close();
  await node.close();
});

test('an import reports everything that it skips', (t) => {
  t.is(imported.code, 0);
  t.regex(imported.out, /^16 tuples imported, 1 expired tuples skipped, 1 events of named readers/);
});

test('imported spaces have their settings, quotas and definitions', async (t) => {
  t.like(await client.admin.describeSpace('shop'), {
    spread: false,
    tupleBytesMax: 2e6,
    maxErrors: 4,
    maxTuples: 1_000,
    maxBytes: 5e7,
    maxWriteRate: 500,
    maxReaderBytes: 2 ** 20,
    keepDone: 86_400_000,
    maxDoneBytes: 2 ** 21,
  });
  t.like(await client.admin.describeSpace('archive'), { routingName: 'shop' });
  t.like(await client.admin.describeSpace('copy'), { spread: false });
  t.deepEqual(await shop.definitions(), [
    lines.find(({ definition }) => definition?.tags[0] === 'mail').definition,
    { tags: ['score'], key: 1, unique: true, version: 1 },
    { tags: ['user'], key: 1, unique: true, version: 3 },
    { tags: ['visit'], key: 1, version: 1 },
  ]);
});

test('imported tuples have their values, keys and order', async (t) => {
  await using exact = await connect(node.url, { exactValues: true });
  t.deepEqual(await exact.space('shop').readMany(['values', m.rest]), [
    [
      'values',
      null,
      true,
      2n ** 62n,
      float(2),
      Uint8Array.of(1, 2),
      Timestamp.fromMilliseconds(0),
      [1, { $int: 'a' }],
    ],
  ]);
  t.deepEqual(await shop.readMany(['large', m.string]), [['large', 'x'.repeat(1_100)]]);
  t.deepEqual(await shop.get('user', 'ann'), ['user', 'ann', { city: 'Rome' }]);
  t.deepEqual(await shop.get('score', 'ann'), ['score', 'ann', 7]);
  t.is(await shop.takeIfExists(['sms', m.rest]), undefined, 'the mail of ann comes first');
  t.deepEqual(await client.space('copy').readMany(['order', m.int]), [['order', 1]]);
});

test('imported jobs have their states, times, failures and steps', async (t) => {
  const jobs = await shop.readMany(['job', m.string], { states: ['ready', 'delayed', 'dead'] });
  t.deepEqual(Object.fromEntries(jobs.map((job) => [job[1], metaOf(job)?.state])), {
    leased: 'ready',
    delayed: 'delayed',
    dead: 'dead',
    failed: 'delayed',
    waiting: 'ready',
    claimed: 'ready',
  });
  const textOf = (time?: Timestamp) => time && new Date(time.toMilliseconds()).toISOString();
  for (const found of jobs) {
    const line = lines.find(({ tuple }) => tuple?.[1] === found[1]);
    const { writtenAt, leaseEnd, failures, job } = metaOf(found) ?? {};
    t.deepEqual([writtenAt, leaseEnd, job?.due, job?.failedAt].map(textOf), [
      line.writtenAt,
      line.leaseEnd,
      line.delayEnd,
      line.failedAt,
    ]);
    t.deepEqual([failures, job?.reasons ?? []], [line.failures ?? 0, line.reasons ?? []]);
  }
  const claimed = await shop.claim(['job', 'claimed']);
  t.is(await claimed.step('pack', (): number => 0), 3);
  const waiting = await shop.claim(['job', 'waiting']);
  t.is(await waiting.step('charge', (): string => 'charged twice'), 'receipt-1');
});

test('imported schedules have their times, and a paused one stays paused', async (t) => {
  // The next run of `nightly` has passed since the export.
  await shop.read(['report']);
  const schedules = (await shop.schedules.list()).toSorted((a, b) => a.name.localeCompare(b.name));
  t.like(schedules, [
    { name: 'nightly', when: '0 3 1 1 *', timeZone: 'Europe/Rome', tuple: ['report'] },
    { name: 'paused', when: { every: 60_000 }, tuple: ['ping'], next: undefined },
  ]);
  t.truthy(schedules[0]?.next);
});

/** What a worker sees of each job in the exports of both release candidates: its state, ending and steps. */
const exportedJobs = {
  delayed: 'delayed',
  'cancelled early': 'ready cancelled',
  cancelled: 'ready cancelled charge rest',
  failed: 'ready failed charge ship',
  late: 'ready late charge rest',
  dead: 'dead',
  debounced: 'delayed',
  begun: 'ready charge ship',
  sleeps: 'delayed rest',
  waits: 'ready first none',
  'waits in a transaction': 'ready',
};
const releases = {
  '1.0.0-rc.1': {
    'debounced with steps': 'delayed',
    'debounced with onDead': 'ready cancelled charge restarts',
  },
  '1.0.0-rc.2': {
    'debounced with steps': 'ready charge tuplet/input restarts',
    'debounced with onDead': 'ready charge tuplet/input restarts',
    expired: 'ready expired charge rest',
  },
};

for (const [version, ownJobs] of Object.entries(releases))
  test(`an export of ${version} means the same after its import`, async (t) => {
    const path = join(repositoryRoot, `server/test/tools/export-${version}.ndjson`);
    const exported = linesIn(path);
    const target = await startRealTimeNode();
    t.teardown(() => target.close());
    const { code, said } = await runCommand(['import', path, '-s', target.url]);
    t.deepEqual([code, /has no end mark/.test(said.join())], [0, version === '1.0.0-rc.1']);
    await using own = await connect(target.url);
    const bank = own.space('bank');
    t.like(await own.admin.describeSpace('bank'), {
      spread: false,
      maxErrors: 4,
      maxTuples: 1_000,
    });
    const definitions = exported.flatMap(({ definition }) => definition ?? []);
    t.deepEqual(await bank.definitions(), definitions.toReversed());
    t.like(await bank.schedules.list(), [{ timeZone: 'Europe/Rome' }, { next: undefined }]);
    const jobs = await bank.readMany(['job', m.string, m.int]);
    const described = jobs.map((found) => {
      const { state, job } = metaOf(found) ?? {};
      const steps = [...(job?.steps.map(({ name }) => name) ?? []), ...(job?.begunSteps ?? [])];
      const words = [state, job?.ending?.cause, ...steps, job?.restartsAt && 'restarts'];
      return [found[1], words.filter(Boolean).join(' ')];
    });
    t.deepEqual(Object.fromEntries(described), { ...exportedJobs, ...ownJobs });
    const begun = exported.find(({ tuple }) => tuple?.[1] === 'begun');
    const claim = await bank.claim(['job', 'begun', 1]);
    t.is(await claim.step('charge', (): string => 'charged twice'), 'paid');
    t.is(await claim.step('ship', (key) => key), `${begun.id}-${Date.parse(begun.writtenAt)}-ship`);
    // The debounced job ends its earlier run, and then waits for the delay of the put.
    const runs: string[] = [];
    const template = ['job', 'debounced with onDead', m.int] as const;
    await using _worker = bank.worker(template, ([, , n]) => void runs.push(`ran ${n}`), {
      onDead: () => void runs.push('undone'),
    });
    const next = await bank.read(template, { states: ['delayed'] });
    t.deepEqual([runs, next[2]], [[version === '1.0.0-rc.1' ? 'undone' : 'ran 1'], 2]);
    t.is(metaOf(next)?.job?.due?.toDate().getUTCFullYear(), 2106);
  });
