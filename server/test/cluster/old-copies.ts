/** Nodes that start with older copies of their folders. */
import { cpSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { connect } from '../patient-client.ts';
import type { ServerProcess } from '../process/server-process.ts';
import { Heard } from './heard.ts';
import { ServerCluster } from './server-cluster.ts';

export type Three<Each> = readonly [Each, Each, Each];

/** Starts three nodes. `logs`: what each of them writes to its log. */
export async function threeNodes(
  t: ExecutionContext,
  argumentsOf: (node: number) => readonly string[] = () => [],
): Promise<{ readonly nodes: Three<ServerProcess>; readonly logs: Three<Heard> }> {
  const logs = [new Heard(), new Heard(), new Heard()] as const;
  const servers = await ServerCluster.start(3, {
    arguments: ['--partitions', '2'],
    argumentsOf,
    log: (node, text) => logs[node - 1]?.add(text),
  });
  t.teardown(() => servers.dispose());
  return { nodes: servers.nodes as unknown as Three<ServerProcess>, logs };
}

/** Copies the folder of a stopped node. The returned function restores it. */
export function save(t: ExecutionContext, { folder }: ServerProcess): () => void {
  const copy = `${folder}-copy`;
  // A killed node leaves its socket, which cannot be copied.
  cpSync(folder, copy, { recursive: true, filter: (path) => !path.endsWith('/socket') });
  t.teardown(() => rmSync(copy, { recursive: true }));
  return () => {
    rmSync(folder, { recursive: true });
    cpSync(copy, folder, { recursive: true });
  };
}

export async function write(
  nodes: readonly ServerProcess[],
  { from, count }: { readonly from: number; readonly count: number },
): Promise<void> {
  const client = await connect(`tuplet://${nodes.map(({ address }) => address).join(',')}`);
  const space = client.space('default');
  for (let each = from; each < from + count; each += 1) await space.write([`tag-${each}`, each]);
  await client.close();
}

/**
 * Loses 100 acknowledged writes: node 3 gets an older copy of its folder, and node 1 cannot notice it.
 * Node 2 still has them. Returns a function that restores the older copy again.
 */
export async function loseWrites(
  t: ExecutionContext,
  nodes: Three<ServerProcess>,
): Promise<() => void> {
  const [away, newest, old] = nodes;
  await write(nodes, { from: 0, count: 10 });
  // Node 1 knows nothing about the later writes.
  await away.stop();
  await old.stop();
  const restore = save(t, old);
  await old.restart();
  await write([newest, old], { from: 10, count: 100 });
  await Promise.all([newest.stop(), old.stop()]);
  // It may contain how long the log of node 3 was. Node 2 would then reject the copy at once.
  rmSync(join(newest.folder, 'peers.json'));
  restore();
  await Promise.all([away.restart(), old.restart()]);
  await write([away, old], { from: 110, count: 40 });
  // Later terms than those of the lost writes show node 2 that the others have other entries.
  const client = await connect(`tuplet://${away.address}`);
  for (const node of [3, 1, 3, 1])
    for (const group of [0, 1, 2]) await client.admin.transferLeadership(group, node);
  await client.close();
  await newest.restart();
  return restore;
}
