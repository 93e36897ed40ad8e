/** Imports a real export. Data moves between storage formats in such files, so they must stay readable. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect, float, t as m, metaOf, Timestamp } from '@tuplet/client';
import test from 'ava';
import { startRealTimeNode } from '../example.ts';
import { runCommand } from '../process/command.ts';
import { repositoryRoot } from '../repository.ts';

const file = join(repositoryRoot, 'server/test/tools/export-0.17.0.ndjson');
const lines = readFileSync(file, 'utf8')
  .trim()
  .split('\n')
  .map((line) => JSON.parse(line));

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
  t.regex(imported.said.join('\n'), /shop: skipped the unsupported option index .* of score/);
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
  const schedules = await shop.schedules.list();
  t.like(schedules, [
    { name: 'nightly', when: '0 3 1 1 *', timeZone: 'Europe/Rome', tuple: ['report'] },
    { name: 'paused', when: { every: 60_000 }, tuple: ['ping'], next: undefined },
  ]);
  t.truthy(schedules[0]?.next);
});

test('an export of 1.0.0-rc.1, which has no end mark, imports with a warning', async (t) => {
  const old = join(repositoryRoot, 'server/test/tools/export-1.0.0-rc.1.ndjson');
  const { code, out, said } = await runCommand(['import', old, '-s', node.url]);
  t.deepEqual([code, out], [0, '4 tuples imported\n']);
  t.regex(said.join('\n'), /has no end mark/);
  const bank = client.space('bank');
  const fields = { id: m.int, payer: m.string, payee: m.string };
  t.like(await bank.definitions(), [{ fields: [{ name: 'id' }, { name: 'payer' }] }]);
  const Transfer = await bank.define('transfer', { fields, key: 'id', unique: true });
  t.like(await bank.get(Transfer, 1), { payer: 'ann', payee: 'bob' });
  t.is(await bank.count(['job', 'dead'], { states: ['dead'] }), 1);
  t.is(await (await bank.claim(['job', 'begun'])).step('quote', (): number => 0), 17);
  t.like(await bank.schedules.list(), [{ name: 'nightly', tuple: ['report'] }]);
});
