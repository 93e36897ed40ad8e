/** A cluster with a console, a slow node, and tuples in every state, for the tests in a browser. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Client, connect, type Space, t } from '@tuplet/client';
import { createToken } from '@tuplet/client/admin';
import type { NodeId } from '../../src/base/ids.ts';
import { ownerAuthenticator } from '../../src/cli/console/authentication.ts';
import { readPage, startConsole } from '../../src/cli/console/console-server.ts';
import { type RunningNode, startNode } from '../../src/lifecycle/node.ts';
import { MemoryDisk } from '../../src/node/system/memory-disk.ts';
import { freePorts } from '../cluster/free-ports.ts';
import { grown } from '../cluster/grown.ts';
import { SlowDisk } from '../cluster/slow-disk.ts';

export interface Scene extends AsyncDisposable {
  /** The addresses of the nodes. */
  readonly server: string;
  /** The address of the console, with its token. */
  readonly url: string;
  /** That of a console that was started with `--read-only`. */
  readonly readOnlyUrl: string;
  readonly client: Client;
  readonly mail: Space;
  /** The token of a user that can observe and read, but not change anything. */
  readonly viewer: string;
}

/** The cluster has access control. */
export const adminToken = 'the-token-of-the-administrator';

const addresses = ['ann@example.com', 'bob@example.org', 'eve@example.net'];

export async function startScene(): Promise<Scene> {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-console-'));
  const adminTokenFile = join(folder, 'admin-token');
  writeFileSync(adminTokenFile, adminToken);
  const slowDisk = new SlowDisk();
  const nodes = await startNodes(adminTokenFile, [new MemoryDisk(), new MemoryDisk(), slowDisk]);
  const server = `tuplet://${nodes.map(({ address }) => address).join(',')}`;
  const client = await connect(server, { exactValues: true, token: adminToken });
  const worker = await connect(server, { name: 'mailer-2:4711', token: adminToken });
  const { token: viewer, hash } = createToken();
  const grants = [{ spaces: '*', rights: ['observe', 'read'] as const }];
  await client.admin.changeAccess(() => ({
    roles: [{ name: 'viewer', admin: false, grants }],
    users: [{ name: 'ann', roles: ['viewer'], tokens: [{ hash }] }],
  }));
  await grown(client);
  for (const name of ['mail', 'orders', 'reports', 'shop']) await client.admin.createSpace(name);
  const mail = client.space('mail');
  await fill(mail, worker.space('mail'));
  const orders = client.space('orders');
  await orders.writeMany(
    [1, 2, 3].map((at) => ['order', 4710 + at, { customer: 'ann', eur: 12.5 }]),
  );
  await fillShop(client.space('shop'), worker.space('shop'));
  await fillHall(client);
  const shipping = await connect(server, { name: 'shipping-1', token: adminToken });
  // These workers ask for texts, but the ids are numbers.
  const stop = new AbortController();
  const { signal } = stop;
  const waiting = [
    worker.space('orders').take(['order', '4711', t.any], { signal }),
    worker.space('orders').take(['order', t.int, { customer: 'bob' }], { signal }),
    worker.space('mail').take(['fax', t.string, t.rest], { signal }),
    shipping.space('shop').take(['ship', t.string, t.string, t.string], { signal }),
  ].map((take) => take.catch(() => undefined));
  await client.space('reports').schedules.set('sales', '0 9 * * 1', ['report', 'sales']);
  await client.space('reports').schedules.set('stock', { every: 3_600_000 }, ['report', 'stock']);
  await client.admin.createSpace('archive', { keepDone: '30d' });
  await finishJobs(worker.space('archive'));
  slowDisk.syncMs = 60;
  const files = await readPage();
  const running = await Promise.all(
    [false, true].map((isReadOnly) =>
      startConsole(ownerAuthenticator(client, isReadOnly), files, {
        ...{ host: '127.0.0.1', port: 0, isReadOnly },
      }),
    ),
  );
  const [url = '', readOnlyUrl = ''] = running.map((each) => each.url);
  return {
    server,
    url,
    readOnlyUrl,
    client,
    mail,
    viewer,
    [Symbol.asyncDispose]: async () => {
      await Promise.all(running.map((each) => each.close()));
      stop.abort();
      await Promise.all(waiting);
      await Promise.all([client.close(), worker.close(), shipping.close()]);
      // Otherwise the last writes of this node could take longer than a stopping server allows.
      slowDisk.syncMs = 0;
      await Promise.all(nodes.map((node) => node.close()));
      rmSync(folder, { recursive: true });
    },
  };
}

/** Three nodes in this process. */
async function startNodes(
  adminTokenFile: string,
  disks: readonly MemoryDisk[],
): Promise<readonly RunningNode[]> {
  const ports = await freePorts(3);
  const initialMembers = new Map(
    ports.map((port, at) => [(at + 1) as NodeId, `127.0.0.1:${port}`]),
  );
  return Promise.all(
    [...initialMembers].map(([node, listen]) =>
      startNode({
        ...{
          disk: disks[node - 1] ?? new MemoryDisk(),
          listen: '127.0.0.1:0',
          segmentBytes: 8_388_608,
        },
        ...{ partitions: 4, access: { adminTokenFile } },
        cluster: {
          ...{ listen, advertise: listen, credentials: { kind: 'insecure' } },
          way: { kind: 'initialMembers', node, initialMembers, replicaCount: 3 },
          // An idle node then needs less CPU.
          heartbeatMs: 500,
          zone: `zone-${'abc'[node - 1]}`,
        },
      }),
    ),
  );
}

/** Writes mails, of which some are claimed, delayed or dead. */
async function fill(mail: Space, worker: Space): Promise<void> {
  const mailTo = (at: number) => [
    'mail',
    addresses[at % 3] ?? '',
    { subject: `Receipt ${1_000 + at}` },
  ];
  await mail.writeMany(Array.from({ length: 15 }, (_, at) => mailTo(at)));
  const reasons = ['550 no such user', 'connection refused by smtp.example.net:25'];
  for (const reason of reasons)
    await (await worker.claim(['mail', t.rest])).fail(reason, { retry: false });
  await (await worker.claim(['mail', t.rest])).fail('451 try again later', { retryInMs: 600_000 });
  await worker.claim(['mail', t.rest]);
  await mail.write(['mail', 'ann@example.com', { subject: 'Reminder' }], { delayMs: 7_200_000 });
}

/** Writes jobs that no worker matches, payments that fail for two reasons, and records. */
async function fillShop(shop: Space, worker: Space): Promise<void> {
  const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => 5_100 + at);
  await shop.define('stock', { key: 1, unique: true });
  await shop.writeMany([
    ...numbers(18).map((order) => ['ship', order, 'DHL', 'standard']),
    ...numbers(40).map((order) => ['pay', order, { eur: order % 90 }]),
    ...numbers(25).map((item) => ['stock', `item-${item}`, 7]),
  ]);
  await shop.increment(['stock', 'item-5100', t.int], 2, 1);
  const ends = numbers(40).map(async () => {
    const claim = await worker.claim(['pay', t.int, t.any]);
    const [, order] = claim.tuple;
    if (order >= 5_135) return claim.complete();
    const reason =
      order % 3 === 0 ? `connection reset by 10.0.0.${order % 7}` : `card ${order} declined`;
    return claim.fail(reason, { retry: false });
  });
  await Promise.all(ends);
}

/** A table with more rows than the console lists. The last field was added later. */
async function fillHall(client: Client): Promise<void> {
  await client.admin.createSpace('hall');
  const hall = client.space('hall');
  const state = t.oneOf('free', 'sold');
  const fields = { event: t.string, id: t.int, price: t.int, state, buyer: t.nullable(t.string) };
  await hall.define('seat', { fields, key: ['event', 'id'], unique: true });
  const seats = Array.from({ length: 1_200 }, (_, at) => {
    const seat = ['seat', 'opera', at + 1, 2_000 + ((at * 37) % 1_200)];
    return at % 4 === 0 ? [...seat, 'sold', addresses[at % 3] ?? ''] : [...seat, 'free'];
  });
  for (const from of [0, 600]) await hall.writeMany(seats.slice(from, from + 600));
}

/** One job with a failure and a step, and then more than a page of others. */
async function finishJobs(shop: Space): Promise<void> {
  await shop.write(['order', 17, { customer: 'olga' }]);
  const first = await shop.claim(['order', t.rest]);
  await first.step('charge', () => ({ receipt: 8841 }));
  await first.fail('the <b>carrier</b> does not answer', { retryInMs: 5 });
  await (await shop.claim(['order', t.rest])).complete();
  await shop.writeMany(Array.from({ length: 60 }, (_, at) => ['order', 100 + at]));
  await shop.delete(['order', t.int], { reason: 'out of stock' });
}

/** The scheduler of the guide "Share scarce things", with a large training at the head of the queue. */
export async function fillLab(client: Client): Promise<AsyncDisposable> {
  await client.admin.createSpace('lab');
  const lab = client.space('lab');
  const Gpus = await lab.define('gpus', {
    fields: { model: t.string, free: t.int },
    ...{ key: 'model', unique: true, overtake: false },
  });
  const Budget = await lab.define('budget', {
    fields: { team: t.string, credits: t.int },
    ...{ key: 'team', unique: true },
  });
  const Training = await lab.define('training', {
    fields: { id: t.string, team: t.string, gpus: t.int, cost: t.int, urgency: t.int },
    ...{ key: 'team', fair: true, priority: 'urgency' },
  });
  await lab.put(Gpus({ model: 'a100', free: 3 }));
  for (const team of ['vision', 'speech', 'North']) await lab.put(Budget({ team, credits: 900 }));
  const worker = lab.worker(Training.where({}), async ({ team, gpus, cost }, claim) => {
    await claim.transact('borrow', (tx) => {
      const wait = { wait: true };
      tx.increment(Budget.where({ team, credits: t.atLeast(cost) }), 'credits', -cost, wait);
      tx.increment(Gpus.where({ model: 'a100', free: t.atLeast(gpus) }), 'free', -gpus, wait);
    });
  });
  for (const [id, team, gpus, urgency] of [
    ['large-model', 'vision', 8, 1],
    ['detect', 'vision', 2, 0],
    ['segment', 'vision', 1, 0],
    ['dictate', 'speech', 4, 0],
    ['forecast', 'north', 1, 0],
  ] as const) {
    const { id: job } = await lab.write(Training({ id, team, gpus, cost: 10 * gpus, urgency }));
    while ((await lab.waitQueues(undefined, { job })).job === undefined);
  }
  return {
    [Symbol.asyncDispose]: async () => {
      await worker.close();
      await client.admin.dropSpace('lab');
    },
  };
}
