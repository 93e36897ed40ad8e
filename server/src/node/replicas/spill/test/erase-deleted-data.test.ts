/** Deleted data leaves the whole data folder, on a simulated disk and clock. */

import { createHash } from 'node:crypto';
import { decodeTuple, encodeTuple, fieldPaths } from '@tuplet/proto';
import test from 'ava';
import type { SimDisk } from '../../../../../sim/disk.ts';
import { defaultSpace, HostWorld } from '../../../../../sim/host-world.ts';
import { present } from '../../../../base/assert.ts';
import type { PartitionId, Sequence, SpaceId, TupleId } from '../../../../base/ids.ts';
import { plainDefinition } from '../../../../core/partition/grid/definition.ts';
import { jobTestOf, withoutMatches } from '../../../../core/partition/history/block-search.ts';
import { deletion, numbered, putting } from '../../../../core/partition/test/testing-changes.ts';
import type { HostOptions } from '../../ports/host-options.ts';

/** An idle partition logs its clock this often. */
const hourMs = 3_600_000;
const p1 = 1 as PartitionId;
const eraseMs = 60_000;
const eventsMs = 10_000;
/** The bound of semantics 4.32, with a few seconds for the round. */
const boundMs = 2 * eventsMs + eraseMs + 5_000;
const options: Partial<HostOptions> = {
  partitions: 1,
  eraseMs,
  largeMemoryBytes: 0,
  stateLimits: { eventAgeMs: eventsMs, requestResultMs: eventsMs, doneBlockBytes: 5_000 },
  hashesCuts: true,
};

/** Bytes that cannot be compressed, so that a search of the files finds them. */
function secret(name: string, outputLength = 2_000): Uint8Array {
  return new Uint8Array(createHash('shake256', { outputLength }).update(name).digest());
}

function filesWith(disk: SimDisk, name: string): readonly string[] {
  const has = (file: string): boolean =>
    Buffer.from(disk.contents(file) ?? []).includes(Buffer.from(secret(name, 32)));
  return disk.files().filter(has);
}

async function started(more: Partial<HostOptions> = {}) {
  const world = new HostWorld();
  const host = await world.start({ ...options, ...more });
  const router = world.router(host);
  const write = async (name: string, its: { space?: SpaceId; leaseMs?: number } = {}) => {
    const answer = await world.answer(router, router.write(p1, ['job', secret(name)], its));
    if (answer.kind !== 'result' || answer.result.kind !== 'written') throw new Error(answer.kind);
    return present(answer.result.tuples[0], 'one tuple is written').id;
  };
  const deleteById = (tuple: TupleId, space = defaultSpace) =>
    world.answer(router, router.mutate(p1, deletion(tuple, space)));
  return { world, host, router, write, deleteById };
}

test('deleted tuples leave the log, the snapshots and the files of a quiet node [4.32]', async (t) => {
  const { world, write, deleteById } = await started();
  for (let at = 0; at < 20; at += 1) await write(`kept ${at}`);
  const old = await write('old');
  await write('expired', { leaseMs: eraseMs + 10_000 });
  await world.time.run(eraseMs + 5_000);
  t.regex(filesWith(world.disk, 'old').join(), /files\//);
  await deleteById(old);
  await deleteById(await write('new'));
  await world.time.run(boundMs + 5_000);
  for (const name of ['old', 'expired', 'new']) t.deepEqual(filesWith(world.disk, name), [], name);
  world.crash();
  const { tuples } = (await world.start(options)).stateOfPartition(p1);
  t.is(tuples.count, 20);
  t.deepEqual(decodeTuple(tuples.bytesOf(tuples.oldest(defaultSpace)))[1], secret('kept 0'));
});

test('a node with nothing to erase rewrites nothing, although it logs its clock [4.32]', async (t) => {
  const { world, host, write, deleteById } = await started();
  await write('kept');
  await deleteById(await write('gone'));
  await world.time.run(boundMs);
  const state = (): unknown => [host.stats().snapshots, world.disk.files()];
  const [before, frame] = [state(), host.logFrame];
  await world.time.run(hourMs + 2 * eraseMs);
  t.notDeepEqual(host.logFrame, frame);
  t.deepEqual(state(), before);
});

test('a dropped space leaves the folder within a minute, with its events [4.32]', async (t) => {
  const { world, host, write } = await started({ eraseMs: undefined, stateLimits: {} });
  await world.createSpace(host, 'people');
  await write('person', { space: present(host.map.cluster.space('people'), 'it exists').id });
  await world.dropSpace(host, 'people');
  await world.time.run(40_000);
  t.deepEqual(filesWith(world.disk, 'person'), []);
});

test('a job that was removed from a history leaves its file, and the others stay [4.32]', async (t) => {
  const { world, host, write, deleteById } = await started();
  const limits = { tuplesMax: 0, bytesMax: 0, writeRateMax: 0 };
  await world.createSpace(host, 'shop', { quotas: { ...limits, keepDoneMs: 86_400_000 } });
  const space = present(host.map.cluster.space('shop'), 'it exists').id;
  await world.time.run(2_000);
  const ids: TupleId[] = [];
  for (let at = 0; at < 12; at += 1) ids.push(await write(`job ${at}`, { space }));
  for (const id of ids) await deleteById(id, space);
  await world.time.run(boundMs);
  const { finished, files } = host.stateOfPartition(p1);
  const { place, first, closedAt, size } = present(finished.spaces.get(space)?.blocks[0], 'block');
  const all = { space, template: undefined, sinceMs: 0, untilMs: 2 ** 50, reason: '' };
  const isMatch = jobTestOf({ ...all, outcomes: [], values: [], tuple: ids[0] ?? 0 });
  const block = present(files.read(place.jobs as Uint8Array), 'it is intact');
  const { kept: jobs } = withoutMatches(block, isMatch);
  const command = { kind: 'remove-done', space, first, closedAt, size, jobs } as const;
  const remove = () => world.time.until(new Promise((done) => host.logCommand(p1, command, done)));
  t.deepEqual([await remove(), await remove()], [true, false], 'the second has an old block');
  await world.time.run(boundMs);
  t.deepEqual(filesWith(world.disk, 'job 0'), []);
  for (const at of [1, 5, 11]) t.is(filesWith(world.disk, `job ${at}`).length, 1);
});

test('a session that stays open does not keep the tuple that it has replaced [4.32]', async (t) => {
  const { world, host, router } = await started();
  await world.answer(router, router.write(p1, ['job', 1, secret('before')]));
  const definition = {
    ...plainDefinition(['job'], 1),
    key: fieldPaths.slice(1, 2),
    isUnique: true,
  };
  const define = { kind: 'define', space: defaultSpace, definition, isPreparation: false } as const;
  await world.time.until(new Promise((done) => host.logCommand(p1, define, done)));
  const opened = await world.answer(router, router.openSession(p1, 3_600_000));
  if (opened.kind !== 'session-opened') throw new Error(opened.kind);
  const { tuples } = host.stateOfPartition(p1);
  const [sequence, row] = [1 as Sequence, tuples.oldest(defaultSpace)];
  const after = { slot: tuples.rows.slot(row), bytes: encodeTuple(['job', 1]), leaseMs: undefined };
  const parts = [{ partition: p1, changes: numbered([putting(after)]), reads: [] }];
  const replace = router.send(p1, {
    kind: 'mutate',
    operation: { kind: 'session', session: opened.session, sequence, lowWatermark: sequence },
    epoch: present(host.epochOf(p1), 'it leads'),
    change: { kind: 'commit', space: defaultSpace, age: 1, parts },
  });
  t.like(await world.answer(router, replace), { result: { kind: 'committed' } });
  await world.time.run(boundMs);
  t.deepEqual(filesWith(world.disk, 'before'), []);
});
