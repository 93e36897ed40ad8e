/** A cancelled job is in the way of no other one (semantics 5.29, 7.9, 15.14). */
import { t as m, metaOf } from '@tuplet/client';
import { JobService } from '@tuplet/proto/contract';
import test from 'ava';
import { any, template } from '../router/bench.ts';
import { jobs, shareNodes, startHouse } from './house.ts';

shareNodes();

const unique = { key: 1, unique: true };
const report = ['report', 1, m.string] as const;

test('cancelled jobs neither use up a rate, nor wait for it [7.9]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('mail', { rate: { total: '2/h' } });
  await space.writeMany([1, 2, 3].map((n) => ['mail', 'campaign', n]));
  await space.cancel(['mail', 'campaign', m.int]);
  await space.writeMany([1, 2, 3].map((n) => ['mail', 'invoice', n]));
  await using _worker = space.worker(['mail', m.string, m.int], ([, , n]) => [['sent', n]], {
    onDead: ([, , n]) => [['dropped', n]],
  });
  await space.takeMany(['dropped', m.int], { min: 3 });
  t.is((await space.takeMany(['sent', m.int], { min: 2 })).length, 2);
  t.is(await space.cancel(['mail', 'invoice', 3]), 1);
  t.deepEqual(await space.take(['dropped', m.int], { waitMs: 10_000 }), ['dropped', 3]);
});

for (const way of ['write', 'put', 'writeMany', 'transact'] as const)
  test(`${way} gives the key of a cancelled job to a new one, and onDead still gets each old one [15.14]`, async (t) => {
    const { space } = await startHouse(t);
    await space.define('report', unique);
    const order = (format: string): Promise<unknown> => {
      const tuple = ['report', 1, format] as const;
      if (way === 'transact') return space.transact((tx) => tx.write(tuple));
      return way === 'writeMany' ? space.writeMany([tuple, ['other']]) : space[way](tuple);
    };
    await using events = space.notify(report, { kinds: ['written', 'cancelled'] });
    await events.ready;
    for (const format of ['pdf', 'xml', 'csv']) {
      await space.cancel(report);
      await order(format);
      t.deepEqual(await space.readMany(report), [['report', 1, format]]);
    }
    await t.throwsAsync(space.write(['report', 1, 'duplicate']), { message: /exists/ });
    const seen: string[] = [];
    for await (const { kind, tuple } of events) if (seen.push(`${kind} ${tuple[2]}`) === 5) break;
    t.is(seen.join(), 'written pdf,cancelled pdf,written xml,cancelled xml,written csv');
    await using _worker = space.worker(report, ([, , format]) => [['end', `${format} done`]], {
      onDead: ([, , format]) => [['end', `${format} undone`]],
    });
    const ends = await space.takeMany(['end', m.string], { min: 3 });
    t.deepEqual(
      ends.map(([, end]) => end),
      ['pdf undone', 'xml undone', 'csv done'],
    );
  });

test('a cancelled record that no worker sees stays usable [15.14]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('report', unique);
  await space.write(['report', 1, 'open']);
  await space.cancel(report);
  await space.put(['report', 1, 'done']);
  await space.put(['report', 1, 'sent']);
  await space.update(report, { 2: 'filed' });
  const taken = await space.take(report);
  t.deepEqual([taken, metaOf(taken)?.job?.ending], [['report', 1, 'filed'], undefined]);
});

for (const kind of ['cancel', 'delete'] as const)
  test(`a repeated ${kind} with the same id counts what its first attempt has changed [5.29]`, async (t) => {
    const { space, bare } = await startHouse(t);
    await space.writeMany([
      ['report', 1],
      ['report', 2],
      ['invoice', 3],
    ]);
    const send = async (id: number): Promise<number> => {
      const change = { kind, value: { reason: '' } };
      return (
        await bare.call(JobService.methods.changeJobs, {
          space: jobs,
          template: template(any, any),
          change,
          requestId: Uint8Array.of(id),
        })
      ).count;
    };
    t.deepEqual([await send(1), await send(1), await send(2)], [3, 3, 0]);
  });

test('a cancelled job reaches onDead although the job that follows it expires [15.14]', async (t) => {
  const { node, space } = await startHouse(t, {});
  await space.define('report', unique);
  await space.write(['report', 1, 'pdf']);
  const first = space.worker(report, (_, claim) => claim.snooze(60_000), { onDead: () => {} });
  await space.read(report, { states: ['delayed'] });
  await first.close();
  await space.cancel(report);
  await space.write(['report', 1, 'xml']);
  await space.cancel(report);
  await space.write(['report', 1, 'csv'], { leaseMs: 1_000 });
  await node.advance(2_000);
  await using _worker = space.worker(report, () => [['done']], {
    onDead: ([, , format]) => [['undone', format]],
  });
  t.truthy(await space.take(['undone', 'xml'], { waitMs: 10_000 }));
  t.is(await space.count(['done']), 0);
});

test('a put does not wait for the claim of a job whose deadline has just passed [15.14]', async (t) => {
  const { node, space } = await startHouse(t, {});
  await space.define('report', unique);
  await space.write(['report', 1, 'pdf']);
  const handler = Promise.withResolvers<void>();
  await using _worker = space.worker(report, () => handler.promise, { deadlineMs: 1_000 });
  await space.read(report, { states: ['claimed'] });
  await node.advance(1_100);
  await space.put(['report', 1, 'xml']).finally(handler.resolve);
  t.deepEqual(await space.get('report', 1), ['report', 1, 'xml']);
});
