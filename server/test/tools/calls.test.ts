import { type Client, t as m, metaOf, type Schedule } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { idIn, type PartitionId } from '../../src/base/ids.ts';
import type { ConsoleCalls, Order, Search } from '../../src/cli/console/api.ts';
import { consoleCalls } from '../../src/cli/console/calls.ts';
import { Feed } from '../../src/cli/console/feed.ts';
import { scheduleChanges } from '../../src/cli/jobs/schedules.ts';
import { startHouse } from '../contract/house.ts';

const job = ['job', m.rest] as const;
const space = 'jobs';
const search = { space, q: '' };
const all = { search, order: 'oldest', from: 0, max: 100 } as const;

test('a tuple has a short template and is found by its id, however long it is', async (t) => {
  const { client, space: jobs } = await startHouse(t);
  const values = [
    '😀'.repeat(1_000),
    new Uint8Array(1_000),
    Array.from({ length: 200 }, () => 'x'),
    { text: 'x'.repeat(1_000) },
    '^"...',
    null,
    -0,
    2 ** 60,
  ];
  await jobs.writeMany(values.map((value) => ['job', value]));
  const calls = consoleCalls(client, new Feed(client, false));
  const { shown } = await calls.tuples(all);
  t.is(shown.length, values.length);
  for (const { template, id, fields } of shown) {
    t.true(template.length < 700, template);
    const found = await calls.tuple({ space, id });
    t.is(found?.id, id, template);
    t.true((found?.fields[1]?.length ?? 0) >= (fields[1]?.length ?? 0) - 1);
  }
  t.is(await calls.tuple({ space, id: idIn(1 as PartitionId, 1_000) }), null);
});

test('`explain` names the field that keeps a tuple out, and what the template wants', async (t) => {
  const { client, space: jobs } = await startHouse(t);
  await jobs.writeMany([
    ['job', 5, 'eu'],
    ['job', '5'],
  ]);
  const calls = consoleCalls(client, new Feed(client, false));
  const { counts, misses } = await calls.explain({ space, template: 'job,"5",*' });
  t.is(counts.ready, 0);
  t.deepEqual(
    misses.map(({ why, differs }) => [why, differs]),
    [
      ['field 1 is a whole number (5), but the template asks for a text', [1]],
      ['it has 2 fields, but the template asks for 3', []],
    ],
  );
});

/** The calls of a console whose page is open. */
async function followed(t: ExecutionContext, client: Client): Promise<ConsoleCalls> {
  const feed = new Feed(client, false);
  await new Promise<void>((resolve) =>
    t.teardown(feed.follow((news) => 'error' in news || news.isLoading || resolve())),
  );
  return consoleCalls(client, feed);
}

test('a search finds a number or an id in all spaces, and jobs that have ended', async (t) => {
  const { client, space: jobs } = await startHouse(t);
  await client.admin.createSpace('mail');
  const mail = client.space('mail');
  const { id } = await jobs.write(['job', 4711]);
  await mail.writeMany([
    ['mail', '4711', { to: 'ann' }],
    ['sms', 'Olga Berg', 47110],
  ]);
  await (await mail.claim(['sms', m.rest])).complete();
  const calls = await followed(t, client);
  const find = async (q: string) =>
    (await calls.search({ space: 'default', q })).found.map((each) => each.space).sort();
  t.deepEqual(await find('4711'), ['jobs', 'mail']);
  t.deepEqual(await find('job,*'), ['jobs']);
  t.deepEqual(await find(String(id)), ['jobs']);
  t.deepEqual(await find('no such text'), []);
  const ended = async (q: string) => (await calls.ended({ space: 'default', q })).found;
  t.like(await ended('olga'), [{ space: 'mail', outcome: 'completed' }]);
  t.deepEqual(await ended('4711'), [], 'a number does not find longer ones');
});

test('a list is filtered by reason, age and what it must not be, and its counts agree', async (t) => {
  const { client, space: jobs } = await startHouse(t);
  await jobs.writeMany(['ann', 'bob', 'eve', 'joe'].map((name) => ['job', name]));
  for (const reason of ['reset by 10.0.0.1', 'reset by 10.0.0.2', 'reset by 10.0.0.2 twice'])
    await (await jobs.claim(job)).fail(reason, { retry: false });
  const calls = consoleCalls(client, new Feed(client, false));
  const names = async (more: Partial<Search>, order: Order = 'oldest'): Promise<string> => {
    const { shown, counts } = await calls.tuples({ ...all, order, search: { ...search, ...more } });
    t.is(
      Object.values(counts).reduce((sum, count) => sum + count),
      shown.length,
    );
    return shown.map(({ fields }) => fields[1]).join(' ');
  };
  t.is(await names({}, 'newest'), 'joe eve bob ann');
  t.is(await names({ reason: 'RESET' }), 'ann bob eve');
  t.is(await names({ cause: 'reset by #' }), 'ann bob');
  t.is(await names({ cause: 'reset by #', not: 'bob' }), 'ann');
  const ageMs =
    Date.now() - (metaOf((await jobs.readIfExists(job)) ?? [])?.writtenAt?.toMilliseconds() ?? 0);
  t.is(await names({ since: ageMs + 3_600_000 }), 'ann bob eve joe');
  t.is(await names({ since: ageMs - 3_600_000 }), '');
  const selection = { search: { ...search, cause: 'reset by #' } };
  t.is(await calls.change({ space, action: 'redrive', selection }), 2);
  t.deepEqual(await jobs.readMany(job, { states: ['dead'] }), [['job', 'eve']]);
});

test('selected tuples are changed, or all that match in a state', async (t) => {
  const { client, space: jobs } = await startHouse(t);
  await jobs.writeMany(Array.from({ length: 6 }, (_, at) => ['job', at]));
  for (let each = 0; each < 4; each += 1)
    await (await jobs.claim(job)).fail('broken', { retry: false });
  const calls = consoleCalls(client, new Feed(client, false));
  const dead = { ...all, search: { space, q: 'job,...', state: 'dead' } } as const;
  const { shown } = await calls.tuples(dead);
  t.deepEqual(
    shown.map(({ errors, reasons }) => [errors, reasons]),
    Array(4).fill([1, ['broken']]),
  );
  const [first] = shown;
  const one = { space, selection: { tuples: first === undefined ? [] : [first] } };
  t.is(await calls.change({ ...one, action: 'redrive' }), 1);
  t.is(await calls.change({ ...one, action: 'redrive' }), 0, 'it has changed');
  t.is(await calls.change({ ...one, action: 'delete' }), 0, 'it is no longer dead');
  t.is(await calls.change({ space, action: 'delete', selection: dead }), 3);
  t.is(await jobs.count(), 3);
});

test('a list has pages, and needs no counting if it is complete', async (t) => {
  const { client, space: jobs } = await startHouse(t);
  await jobs.writeMany(Array.from({ length: 25 }, (_, at) => ['job', at]));
  const calls = consoleCalls(client, new Feed(client, false));
  const counts = { ready: 25, claimed: 0, waiting: 0, delayed: 0, dead: 0, handed: 0 };
  const second = await calls.tuples({ ...all, from: 10, max: 10 });
  t.like(second, { from: 10, counts });
  t.deepEqual(
    second.shown.map(({ id }) => id),
    second.found.slice(10, 20).map(({ id }) => id),
  );
  t.is(second.found.length, 25);
  t.like(await calls.tuples({ ...all, isFirst: true }), { found: [{ id: second.found[0]?.id }] });
  t.like(await calls.tuples({ ...all, from: 40, max: 10 }), { from: 20 }, 'the last page');
  await jobs.writeMany(Array.from({ length: 975 }, (_, at) => ['job', at]));
  t.deepEqual((await calls.tuples(all)).counts, {}, 'there may be more than 1,000');
  const newest = await calls.tuples({ ...all, order: 'newest' });
  t.like(newest, { counts: { ready: 1_000 }, shown: [{ fields: ['job', '974'] }] });
});

test('the worker of a claimed tuple is named', async (t) => {
  const { client, space: jobs, sdkClient } = await startHouse(t);
  await jobs.write(['job', 1]);
  const worker = await sdkClient({ name: 'worker-7' });
  const claim = await worker.space('jobs').claim(job);
  const calls = consoleCalls(client, new Feed(client, false));
  const { shown } = await calls.tuples({ ...all, search: { ...search, state: 'claimed' } });
  t.like(shown, [{ worker: 'worker-7', state: 'claimed', id: metaOf(claim.tuple)?.id }]);
});

test('pausing and resuming a schedule do not undo a change of another client [11.1]', async (t) => {
  const { space: jobs } = await startHouse(t);
  await jobs.schedules.set('sales', '0 9 * * 1', ['report', 'old']);
  const [outdated] = (await jobs.schedules.list()) as [Schedule];
  await jobs.schedules.set('sales', '0 8 * * 1', ['report', 'new']);
  const changed = { when: '0 8 * * 1', tuple: ['report', 'new'] };
  await scheduleChanges.pause(jobs, outdated);
  t.like(await jobs.schedules.list(), [{ ...changed, next: undefined }]);
  t.regex(await scheduleChanges.resume(jobs, outdated), /runs next at .*T08:00/);
  await jobs.schedules.delete('sales');
  await t.throwsAsync(scheduleChanges.resume(jobs, outdated), { message: /changed or removed/ });
  t.deepEqual(await jobs.schedules.list(), []);
});

test('schedules can be run, paused and resumed', async (t) => {
  const { client, space: jobs } = await startHouse(t);
  await jobs.schedules.set('sales', '0 9 * * 1', ['report', 'sales']);
  const calls = consoleCalls(client, new Feed(client, false));
  const sales = { space, name: 'sales' };
  const written = await calls.changeSchedule({ ...sales, action: 'run' });
  const [tuple = []] = await jobs.readMany(['report', 'sales']);
  t.deepEqual(written, { id: metaOf(tuple)?.id ?? 0, template: 'report,sales' });
  await calls.changeSchedule({ ...sales, action: 'pause' });
  t.like(await calls.schedules({ space }), [{ when: '0 9 * * 1 (UTC)', nextMs: undefined }]);
  await calls.changeSchedule({ ...sales, action: 'resume' });
  t.true(((await calls.schedules({ space }))[0]?.nextMs ?? 0) > 0);
  await t.throwsAsync(calls.changeSchedule({ ...sales, name: 'none', action: 'run' }), {
    message: /no schedule has the name none/,
  });
});
