/** Take limits over a real node (semantics 7.8 to 7.10). */
import { t as m, type Space, TupletError } from '@tuplet/client';
import { explained } from '@tuplet/tools/commands/explain-command';
import test from 'ava';
import { startHouse } from './house.ts';

/** Claims as many matching jobs as there are, and returns their contents. */
async function claimAll(space: Space, ...job: readonly string[]) {
  const claims = [];
  for (;;) {
    const claim = await space.claim([...job, m.rest], { waitMs: 0 });
    if (claim === undefined) return claims;
    claims.push(claim);
  }
}

test('a limit for each value of a field lets others continue, also while a job waits for its next attempt [7.8]', async (t) => {
  const { client, space } = await startHouse(t);
  const takeLimits = [{ tag: 'job', fields: [1], atOnce: 1 }];
  await client.admin.setSpaceQuotas('jobs', { takeLimits });
  for (const job of ['1', '2', '3']) await space.write(['job', 'ann', job]);
  await space.write(['job', 'bob', '4']);
  await space.write(['note', 'ann']);
  const claims = await claimAll(space, 'job');
  t.deepEqual(
    claims.map(({ tuple }) => tuple),
    [
      ['job', 'ann', '1'],
      ['job', 'bob', '4'],
    ],
  );
  t.is(await space.count(['job', m.rest], { states: ['queued'] }), 2);
  const waiting = space.claim(['job', 'ann', m.any]);
  await claims[0]?.fail('no answer', { retryInMs: 60_000 });
  const second = await waiting;
  t.deepEqual(second.tuple, ['job', 'ann', '2'], 'a failed job does not block the others');
  t.deepEqual(await claimAll(space, 'job', 'ann'), []);
  await second.complete();
  t.deepEqual((await space.claim(['job', 'ann', m.any])).tuple, ['job', 'ann', '3']);
});

test('a take that prefers urgent tuples gets them first, although others of the same limit are older [7.7, 7.9]', async (t) => {
  const { client, space } = await startHouse(t);
  await client.admin.setSpaceQuotas('jobs', { takeLimits: [{ tag: 'job', atOnce: 2 }] });
  const urgentFirst = m.prefer(['job', 'urgent', m.int], ['job', m.string, m.int]);
  for (let n = 1; n <= 4; n += 1) await space.write(['job', 'normal', n]);
  for (let n = 5; n <= 7; n += 1) await space.write(['job', 'urgent', n]);
  const first = await space.claim(urgentFirst);
  t.deepEqual(first.tuple, ['job', 'urgent', 5]);
  const second = await space.claim(urgentFirst);
  t.deepEqual(second.tuple, ['job', 'urgent', 6]);
  t.is(await space.claim(urgentFirst, { waitMs: 0 }), undefined, 'the limit still applies');
  // These wait until there is room.
  const handled: unknown[] = [];
  const worker = space.worker(urgentFirst, ([, , n]) => void handled.push(n), { concurrency: 2 });
  await space.write(['job', 'urgent', 8]);
  await first.complete();
  await second.complete();
  while ((await space.count(undefined, { states: ['ready', 'claimed', 'queued'] })) > 0);
  await worker.close();
  // Two handlers run at the same time, in any order.
  const pairs = [0, 2, 4].map((at) => handled.slice(at, at + 2).sort());
  t.deepEqual(pairs.flat(), [7, 8, 1, 2, 3, 4]);
});

test('a batch prefers a queued urgent tuple that is larger than the ready ones [7.9]', async (t) => {
  const { client, space } = await startHouse(t);
  await client.admin.setSpaceQuotas('jobs', { takeLimits: [{ tag: 'job', atOnce: 2 }] });
  for (const kind of ['a', 'b', 'urgent']) await space.write(['job', kind]);
  const claims = await space.claimMany(m.prefer(['job', 'urgent'], ['job', m.string]), 2);
  t.true(claims.some(({ tuple: [, kind] }) => kind === 'urgent'));
});

test('a limit for a period also applies after a restart [7.8]', async (t) => {
  const first = await startHouse(t);
  const takeLimits = [{ tag: 'call', max: 2, perMs: 1_000 }];
  await first.client.admin.createSpace('api', { takeLimits });
  const api = first.client.space('api');
  await api.writeMany(Array.from({ length: 6 }, (_, each) => ['call', each]));
  const isFull = async (space: Space): Promise<boolean> =>
    (await space.takeMany(['call', m.int], { limit: 10 })).length === 0;
  /** Waits until two can be taken. */
  const takeTwo = async (space: Space): Promise<void> => {
    const options = { min: 2, max: 10, waitMs: 60_000 };
    t.is((await space.takeMany(['call', m.int], options)).length, 2);
  };
  await takeTwo(api);
  t.true(await isFull(api));
  await first.node.advance(600);
  t.true(await isFull(api));
  await first.node.advance(500);
  await takeTwo(api);
  await first.client.close();
  await first.node.close();
  const { client, node } = await startHouse(t, { disk: first.node.disk });
  const again = client.space('api');
  t.true(await isFull(again));
  await node.advance(1_200);
  await takeTwo(again);
  t.true(await isFull(again));
});

test('a changed limit also applies to queued tuples [7.10]', async (t) => {
  const { client, space } = await startHouse(t);
  const set = async (atOnce: number): Promise<void> => {
    const takeLimits = atOnce === 0 ? [] : [{ tag: 'job', atOnce }];
    await client.admin.setSpaceQuotas('jobs', { takeLimits });
    // The leader logs the new limit before this write.
    await space.write(['job', atOnce]);
  };
  await set(1);
  for (let job = 0; job < 8; job += 1) await space.write(['job', job]);
  t.is((await claimAll(space, 'job')).length, 1);
  await set(3);
  const claims = await claimAll(space, 'job');
  t.is(claims.length, 2);
  await set(1);
  await claims[0]?.complete();
  t.is((await claimAll(space, 'job')).length, 0, 'two are still claimed');
  await set(0);
  t.is((await claimAll(space, 'job')).length, 9);
});

test('explain says that a take limit keeps tuples out [7.8]', async (t) => {
  const { client, space } = await startHouse(t);
  const takeLimits = [{ tag: 'job', atOnce: 1 }];
  await client.admin.setSpaceQuotas('jobs', { takeLimits });
  for (let job = 0; job < 3; job += 1) await space.write(['job', job]);
  await space.claim(['job', m.int]);
  const { text, json } = await explained(client, space, 'job,?int');
  t.regex(text, /\nqueued +2\n/);
  t.regex(text, /\n\n2 tuples are limited: job: 1 at once\n/);
  t.like(json, { limited: [{ tag: 'job', atOnce: 1 }] });
});

test('a limit that cannot be kept is rejected with the fix [7.8]', async (t) => {
  const { client } = await startHouse(t);
  const { admin } = client;
  const rules = [
    { tag: 'job', spread: 8, fields: [1] },
    { tag: 'mail', spread: 8, fields: [1], ordered: true },
  ];
  await admin.createSpace('ruled', { rules });
  const rejects = async (limit: object, message: RegExp, name = 'ruled'): Promise<void> => {
    const call = admin.setSpaceQuotas(name, { takeLimits: [limit as never] });
    const error = await t.throwsAsync(call, { instanceOf: TupletError, message });
    t.is(error?.code, 'INVALID_ARGUMENT');
  };
  await rejects({ tag: 'job', atOnce: 1 }, /spreads the tag by field 1.*set fields to \[1\]/);
  await rejects({ tag: 'job', fields: [2], atOnce: 1 }, /set fields to \[1, 2\]/);
  await rejects({ tag: 'mail', fields: [1], atOnce: 1 }, /in order.*use another tag/);
  await rejects({ tag: 'fax' }, /atOnce, or with max and perMs/);
  await rejects({ tag: 'fax', max: 5 }, /atOnce, or with max and perMs/);
  await rejects({ tag: 'fax', atOnce: -1 }, /atOnce/);
  await rejects({ tag: 'fax', fields: [0], atOnce: 1 }, /outside 1 to 63/);
  await t.throwsAsync(
    admin.createSpace('new', {
      takeLimits: [
        { tag: 'fax', atOnce: 1 },
        { tag: 'fax', max: 1, perMs: 5 },
      ],
    }),
    { message: /already has a limit/ },
  );
  await admin.setSpaceQuotas('ruled', { takeLimits: [{ tag: 'job', fields: [1, 2], atOnce: 1 }] });
  const { takeLimits } = await admin.describeSpace('ruled');
  t.deepEqual(takeLimits, [{ tag: 'job', fields: [1, 2], atOnce: 1 }]);
});

test('several tags share a limit if they have the same slot [7.13]', async (t) => {
  const { client } = await startHouse(t);
  const { admin } = client;
  const takeLimits = [{ tags: ['mail', 'sms'], fields: [1], atOnce: 1 }];
  const message = /with together, or with one rule that has all these tags and the fields \[1\]/;
  await t.throwsAsync(admin.setSpaceQuotas('jobs', { takeLimits }), { message });
  const apart = ['mail', 'sms'].map((tag) => ({ tag, fields: [1], spread: 8 }));
  await t.throwsAsync(admin.createSpace('apart', { takeLimits, rules: apart }), { message });
  const twice = [...takeLimits, { tag: 'sms', atOnce: 1 }];
  await t.throwsAsync(admin.createSpace('twice', { takeLimits: twice, together: true }), {
    message: /already has a limit/,
  });
  const rules = [{ tags: ['sms', 'mail'], fields: [1], spread: 8 }];
  t.deepEqual((await admin.createSpace('sent', { takeLimits, rules })).takeLimits, takeLimits);
  const space = client.space('sent');
  await space.write(['sms', 'ann']);
  await space.write(['mail', 'ann']);
  await space.write(['mail', 'bob']);
  const [sms] = await claimAll(space, 'sms');
  t.deepEqual(
    (await claimAll(space, 'mail')).map(({ tuple }) => tuple),
    [['mail', 'bob']],
  );
  t.regex((await explained(client, space, 'mail,...')).text, /limited: mail and sms: 1 at once/);
  await sms?.complete();
  t.deepEqual(await space.take(['mail', m.string]), ['mail', 'ann']);
});

test('a replace cannot move a tuple to another limit [7.10]', async (t) => {
  const { client, space } = await startHouse(t);
  const takeLimits = [{ tag: 'job', fields: [1], atOnce: 1 }];
  await client.admin.setSpaceQuotas('jobs', { takeLimits });
  await space.write(['job', 'ann', 1]);
  await t.throwsAsync(space.replace(['job', 'ann', 1], ['job', 'bob', 1]), {
    message: /another take limit/,
  });
  t.truthy(await space.replace(['job', 'ann', 1], ['job', 'ann', 2]));
});

test('with a fair rule, a worker gets the job of a new customer before the backlog of another [7.11]', async (t) => {
  const { client } = await startHouse(t);
  const fair = { tag: 'job', by: 1 };
  const takeLimits = [{ tag: 'job', fields: [1], atOnce: 50 }];
  const created = await client.admin.createSpace('fair', { fair, takeLimits });
  t.deepEqual(created.fair, [fair]);
  const space = client.space('fair');
  await space.writeMany(Array.from({ length: 200 }, (_, at) => ['job', 'ann', at]));
  await space.write(['job', 'bob', 0]);
  const customers: string[] = [];
  await using _worker = space.worker(['job', m.string, m.int], ([, customer, number]) => {
    customers.push(customer);
    return [['done', customer, number]];
  });
  await space.take(['done', 'bob', 0]);
  t.deepEqual(customers.slice(0, 2), ['ann', 'bob']);
});

test('invalid fair rules are rejected with the reason [7.11]', async (t) => {
  const { client } = await startHouse(t);
  const set = (fair: unknown) => client.admin.setSpaceQuotas('jobs', { fair: fair as never });
  const rule = { tag: 'job', by: 1 };
  await t.throwsAsync(set({ tag: 'job' }), { message: /such as { tag: 'job', by: 1 }/ });
  await t.throwsAsync(set(true), { message: /such as { tag: 'job', by: 1 }/ });
  await t.throwsAsync(set({ ...rule, by: 64 }), { message: /to 63/ });
  await t.throwsAsync(set([rule, rule]), { message: /already has a fair rule/ });
  await t.throwsAsync(set({ ...rule, tag: 'x'.repeat(2_000) }), { message: /the tag has/ });
  const takeLimits = [{ tag: 'job', atOnce: 3 }];
  await t.throwsAsync(client.admin.setSpaceQuotas('jobs', { fair: rule, takeLimits }), {
    message: /add field 1 to its fields/,
  });
  const many = Array.from({ length: 65 }, (_, tag) => ({ tag, by: 1 }));
  await t.throwsAsync(set(many), { message: /fair has more than 64 items/ });
});
