/** Nodes start with older copies of their folders, such as restored volume snapshots. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { t as formal } from '@tuplet/client';
import parallel from 'ava';
import { loseWrites, save, threeNodes, write } from '../cluster/old-copies.ts';
import { connect } from '../patient-client.ts';
import type { ServerProcess } from '../process/server-process.ts';

/** One after the other: twelve nodes at a time would starve each other of CPU. */
const test = parallel.serial;

async function countAt(node: ServerProcess): Promise<number> {
  const client = await connect(`tuplet://${node.address}`);
  const found = await client.space('default').count([formal.string, formal.int]);
  await client.close();
  return found;
}

test('a node with an older copy of its folder exits, and no acknowledged write is lost', async (t) => {
  const { nodes, logs } = await threeNodes(t);
  const [away, newest, old] = nodes;
  await old.stop();
  const restore = save(t, old);
  await old.restart();
  await write([old], { from: 0, count: 10 });
  // Node 1 must know that the copy will be older.
  await logs[0].until(/connected to node-3.*connected to node-3/s);
  await away.stop();
  await write([newest, old], { from: 10, count: 300 });
  await Promise.all([newest.stop(), old.stop()]);
  restore();
  // Without the check, these two would be a majority that has lost 300 writes.
  // It may exit before it serves.
  await Promise.all([away.restart(), old.restart().catch(() => undefined)]);
  await logs[0].until(/alarm OLD_COPY: .*: node-3/);
  t.is(await old.ended(), 78);
  await t.throwsAsync(old.restart(), { message: /the data of node 3 is an older copy/ });
  await newest.restart();
  t.is(await countAt(away), 310);
});

test('nodes that were restored together continue, and one with newer data does not end them', async (t) => {
  const { nodes, logs } = await threeNodes(t);
  const [one, two, newest] = nodes;
  await write(nodes, { from: 0, count: 10 });
  await Promise.all(nodes.map((node) => node.stop()));
  const restores = [save(t, one), save(t, two)];
  await Promise.all(nodes.map((node) => node.restart()));
  await write(nodes, { from: 10, count: 100 });
  // Node 3 asks the others how far they have written their logs.
  const client = await connect(`tuplet://${newest.address}`);
  await client.admin.describeCluster();
  await client.close();
  await Promise.all(nodes.map((node) => node.stop()));
  for (const restore of restores) restore();
  await Promise.all([one.restart(), two.restart()]);
  t.is(await countAt(one), 10);
  await newest.restart();
  await logs[2].until(/alarm OLD_COPY/);
  // They have been rejected for long enough to exit.
  for (const log of logs.slice(0, 2)) await log.until(/continues with an older copy/);
  await write([one, two], { from: 110, count: 10 });
  t.is(await countAt(two), 20);
});

test('nodes that all lost their last writes in a power failure can continue without them', async (t) => {
  const { nodes, logs } = await threeNodes(t);
  await write(nodes, { from: 0, count: 10 });
  await Promise.all(nodes.map((node) => node.stop()));
  const files = nodes.map(({ folder }) => join(folder, 'peers.json'));
  for (const file of files) {
    const known = JSON.parse(readFileSync(file, 'utf8'));
    for (const peer of known.peers) peer.frame += 1_000;
    writeFileSync(file, JSON.stringify(known));
  }
  await Promise.all(nodes.map((node) => node.restart()));
  for (const log of logs) await log.until(/this node also rejects others: .* delete peers.json/);
  await Promise.all(nodes.map((node) => node.stop()));
  for (const file of files) rmSync(file);
  await Promise.all(nodes.map((node) => node.restart()));
  t.is(await countAt(nodes[0]), 10);
});

test('if the copy was not noticed, a node that still has the lost writes ends no process', async (t) => {
  const { nodes, logs } = await threeNodes(t);
  const [away, , old] = nodes;
  await loseWrites(t, nodes);
  await logs[1].until(/alarm DATA_CONFLICT/);
  await write([away, old], { from: 150, count: 10 });
  t.is(await countAt(away), 60);
});
