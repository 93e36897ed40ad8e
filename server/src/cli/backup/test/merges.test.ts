/** Backups of a node whose partitions have merged, online and from its folder. */
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause, setImmediate as turn } from 'node:timers/promises';
import { type Client, connect, t as m, type Space } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { type NodeOptions, type RunningNode, startNode } from '../../../lifecycle/node.ts';
import { openBackup } from '../open-backup.ts';
import { type ClusterRead, type ClusterReader, readCluster } from '../read-cluster.ts';
import { readFolder } from '../read-folder.ts';
import { writeBackup } from '../write-backup.ts';

const users = ['user', m.int] as const;
const keys = Array.from({ length: 40 }, (_, key) => key);

type Read = (reader: ClusterReader) => Promise<ClusterRead>;

class Shop {
  readonly node: RunningNode;
  readonly client: Client;
  readonly folder: string;
  readonly #t: ExecutionContext;

  private constructor(t: ExecutionContext, folder: string, node: RunningNode, client: Client) {
    this.#t = t;
    this.folder = folder;
    this.node = node;
    this.client = client;
    t.teardown(() => this.close());
  }

  /** Closed partitions without a history are removed at the next check. */
  static async start(t: ExecutionContext, restore?: NodeOptions['restore']): Promise<Shop> {
    const dataDir = newFolder(t);
    const small = { partitions: 1, segmentBytes: 8_388_608, eventAgeMs: 1 };
    const node = await startNode({
      ...small,
      listen: '127.0.0.1:0',
      dataDir,
      ...(restore && { restore }),
    });
    const shop = new Shop(t, dataDir, node, await connect(`tuplet://${node.address}`));
    if (restore !== undefined) return shop;
    await shop.client.admin.createSpace('shop', { keepDone: '30d' });
    await shop.space.define('user', { key: 1, unique: true });
    return shop;
  }

  get space(): Space {
    return this.client.space('shop');
  }

  readonly online: Read = (reader) => readCluster(this.client, reader);

  async close(): Promise<void> {
    await this.client.close();
    await this.node.close();
  }

  async split(): Promise<void> {
    await this.client.admin.splitPartition({ space: 'shop', tag: 'user' });
  }

  async mergeAll(): Promise<void> {
    const { map, peerTransport } = this.node;
    for (let last = map.lineage.splits.at(-1); last; last = map.lineage.splits.at(-1)) {
      peerTransport.change({ kind: 'begin-merge', child: last.child }, () => undefined);
      await pause(20);
    }
  }

  async fill(): Promise<readonly number[]> {
    return await this.space.writeMany(keys.map((key) => ['user', key]));
  }

  async restored(read: Read): Promise<Shop> {
    const folder = newFolder(this.#t);
    await writeBackup(read, {
      folder,
      signal: new AbortController().signal,
      onGroup: () => undefined,
    });
    return await Shop.start(this.#t, (await openBackup(folder)).restore);
  }

  /** Deletes these tuples by their ids. Returns the length of the history. */
  async finish(ids: readonly number[]): Promise<number> {
    for (const id of ids) await this.space.delete({ id });
    let count = 0;
    for await (const _ of this.space.jobs.history(users)) count += 1;
    return count;
  }
}

function newFolder(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-merges-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

function fromFolder(t: ExecutionContext, folder: string): Read {
  return (reader) => readFolder(folder, (loss) => t.fail(loss), reader);
}

test.serial('a backup has a partition whose number was used before [6.6]', async (t) => {
  const shop = await Shop.start(t);
  await shop.split();
  const ids = await shop.fill();
  await shop.mergeAll();
  while (shop.node.states().length > 1) await pause(50);
  await shop.split();
  const first = await shop.restored(shop.online);
  await shop.close();
  const second = await shop.restored(fromFolder(t, shop.folder));
  // The check for removed partitions must leave the new one alone.
  await pause(2_500);
  for (const each of [first, second]) t.is(await each.finish(ids), keys.length);
});

for (const change of ['split', 'mergeAll'] as const)
  test.serial(
    `a backup has the layout of its instant, in spite of a later ${change} [6.6]`,
    async (t) => {
      const shop = await Shop.start(t);
      await shop.split();
      const ids = await shop.fill();
      const restored = await shop.restored((reader) =>
        shop.online({
          ...reader,
          end: async (read, partitions) => {
            await reader.end?.(read, partitions);
            if (read.group === 1) await shop[change]();
          },
        }),
      );
      const again = await restored.restored(restored.online);
      t.is(await again.finish(ids), keys.length);
    },
  );

test.serial('a folder has a merge that its map does not have yet [6.6]', async (t) => {
  const shop = await Shop.start(t);
  await shop.split();
  const ids = await shop.fill();
  await shop.finish(ids.slice(0, 20));
  const merged = shop.mergeAll();
  while (shop.node.states()[0]?.family.merges.length === 0) await turn();
  const copy = newFolder(t);
  cpSync(shop.folder, copy, { recursive: true, filter: (path) => !/\/(lock|socket)$/.test(path) });
  await merged;
  const restored = await shop.restored(fromFolder(t, copy));
  t.is(await restored.finish(ids.slice(20)), keys.length);
});

test.serial(
  'a folder has the history of a closed partition whose parent was removed [6.6]',
  async (t) => {
    const shop = await Shop.start(t);
    const { map } = shop.node;
    while (!map.lineage.splits.some(({ parent }) => parent > 1)) await shop.split();
    const grandchild = map.lineage.splits.at(-1)?.child;
    const ids = (await shop.fill()).filter((id) => id % 256 === grandchild);
    await shop.finish(ids);
    await shop.mergeAll();
    while (map.lineage.groups.length > 2) await pause(50);
    await shop.close();
    const restored = await shop.restored(fromFolder(t, shop.folder));
    t.true(ids.length > 0);
    t.is(await restored.finish([]), ids.length);
  },
);
