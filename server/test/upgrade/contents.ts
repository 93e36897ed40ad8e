/** Fills a cluster, and lists what clients see of it. */

import { inspect } from 'node:util';
import { type Client, Float, metaOf, Timestamp, type TupleState, t } from '@tuplet/client';

const hourMs = 3_600_000;
/** The saved folder is opened for years, and its delayed job must not become ready. */
const twentyYearsMs = 20 * 365 * 24 * hourMs;
const tupleCount = 40;
/** A tuple with each kind of value. */
const everyKind = [
  ...['kinds', 'text', '', 'ä𝄞', true, false, 0, -1, 2n ** 63n - 1n, new Float(1.5)],
  ...[new Uint8Array([0, 255]), new Timestamp(1, 2), null],
] as const;

/** Fills a new cluster: spaces, users, and tuples in all states. */
export async function fill(client: Client): Promise<void> {
  await client.admin.createSpace('orders');
  await client.admin.createSpace('jobs', { maxErrors: 1 });
  await client.admin.changeAccess(() => ({
    roles: [{ name: 'reader', admin: false, grants: [{ spaces: 'orders', rights: ['read'] }] }],
    users: [{ name: 'ann', roles: ['reader'], tokens: [] }],
  }));
  const orders = client.space('orders');
  await orders.define('order', { key: 1, unique: true });
  await orders.define('mail', { key: 1, ordered: true, fair: true, rate: { total: '5/d' } });
  await orders.write(everyKind);
  for (let number = 0; number < tupleCount; number++) await orders.write(['order', number, 'new']);
  await orders.put(['order', 0, 'paid']);
  await orders.write(['count', 1]);
  await orders.increment(['count', t.int], 1);
  await orders.take(['order', 2, 'new']);
  const jobs = client.space('jobs');
  await jobs.write(['job', 'waiting']);
  await jobs.write(['job', 'delayed'], { delayMs: twentyYearsMs });
  await jobs.write(['job', 'dead']);
  await (await jobs.claim(['job', 'dead'])).fail('out of paper');
  await jobs.write(['job', 'done']);
  await (await jobs.claim(['job', 'done'])).complete([['result', 'done']]);
  await jobs.readers.create('audit', ['approval', t.rest], { kinds: ['written'] });
  await jobs.write(['job', 'unapproved']);
  await using _worker = jobs.worker(['job', 'unapproved'], async (_, claim) => {
    await claim.step('quote', () => 17);
    await claim.waitFor('approval', ['approval', t.string]);
  });
  await jobs.read(['job', 'unapproved'], { states: ['waiting'], waitMs: hourMs });
}

/** What clients see of the cluster: a line for each space, user, definition and tuple. */
export async function contentsOf(client: Client): Promise<string[]> {
  const { access } = await client.admin.describeAccess();
  const lines = [
    ...access.roles.map(({ name, admin, grants }) => text({ name, admin, grants })),
    ...access.users.map(({ name, roles, tokens }) => text({ name, roles, tokens })),
  ];
  const states: readonly TupleState[] = ['ready', 'claimed', 'delayed', 'waiting', 'dead'];
  for (const { name, id, maxErrors, createdAt } of await client.admin.listSpaces()) {
    lines.push(text({ name, id, maxErrors, createdAt }));
    for (const definition of await client.space(name).definitions())
      lines.push(text({ name, definition }));
    // These tuples do not fit into one answer.
    if (name === 'large') continue;
    const found = await client.space(name).readMany([t.rest], { limit: 1_000, states });
    const tuples = found.map((tuple) => {
      const meta = metaOf(tuple);
      if (meta === undefined) throw new Error('the tuple is not from an answer');
      const { id: tupleId, revision, deliveries, writtenAt, state, failures } = meta;
      return text({ name, tuple, tupleId, revision, deliveries, writtenAt, state, failures });
    });
    lines.push(...tuples.sort());
  }
  return lines;
}

function text(value: unknown): string {
  return inspect(value, {
    depth: null,
    compact: true,
    breakLength: Infinity,
    maxArrayLength: null,
  });
}
