/**
 * A disk fills up, is drained, and accepts writes again. All sizes are a hundredth of the real
 * ones.
 */

import { doneBytesDefault } from '@tuplet/proto';
import test from 'ava';
import { defaultSpace, HostWorld, type TestRouter } from '../../../../../sim/host-world.ts';
import { Prng } from '../../../../../test/prng.ts';
import type { PartitionId, SpaceId, TupleId } from '../../../../base/ids.ts';
import { deletion } from '../../../../core/partition/test/testing-changes.ts';
import type { SpaceQuotas } from '../../../../schema/gen/map.ts';
import type { HostOptions } from '../../ports/host-options.ts';

const partitions = 16;
const capacityBytes = 6_000_000;
const small: Partial<HostOptions> = {
  partitions,
  segmentBytes: 640 * 1024,
  reserveBytesMin: 80 * 1024,
  snapshotTailBytes: 40 * 1024,
  stateLimits: { eventBytesMax: 80 * 1024 },
};
/** Number of calls that are sent together. */
const atOnce = 64;
/** Milliseconds between them, which correspond to 100 MB/s. */
const writePauseMs = 50;
/** Milliseconds until a drained disk must accept writes again. */
const againMs = 5_000;

interface Kept {
  readonly partition: PartitionId;
  readonly tuple: TupleId;
}

/** Writes tuples of one size to all partitions until the disk is full. */
async function fill(world: HostWorld, router: TestRouter, bytes: number): Promise<Kept[]> {
  const kept: Kept[] = [];
  const tuple = ['job', 'x'.repeat(bytes)];
  for (;;) {
    const calls: (readonly [PartitionId, number])[] = [];
    for (let each = 0; each < atOnce; each += 1) {
      const partition = (1 + (each % partitions)) as PartitionId;
      calls.push([partition, router.write(partition, tuple)]);
    }
    let isFull = false;
    for (const [partition, call] of calls) {
      const answer = await world.answer(router, call);
      if (answer.kind !== 'result') isFull = true;
      else if (answer.result.kind === 'written')
        for (const { id } of answer.result.tuples) kept.push({ partition, tuple: id });
    }
    if (isFull) return kept;
    await world.time.run(writePauseMs);
  }
}

/** Removes tuples. */
async function drain(world: HostWorld, router: TestRouter, kept: readonly Kept[]): Promise<void> {
  for (let from = 0; from < kept.length; from += atOnce) {
    const calls = kept
      .slice(from, from + atOnce)
      .map(({ partition, tuple }) => router.mutate(partition, deletion(tuple)));
    for (const call of calls) await world.answer(router, call);
  }
}

/** Whether each partition accepts a write. */
async function acceptsWrites(world: HostWorld, router: TestRouter): Promise<boolean> {
  const kept: Kept[] = [];
  for (let each = 1; each <= partitions; each += 1) {
    const partition = each as PartitionId;
    const answer = await world.answer(router, router.write(partition, ['again']));
    if (answer.kind !== 'result' || answer.result.kind !== 'written') return false;
    for (const { id } of answer.result.tuples) kept.push({ partition, tuple: id });
  }
  await drain(world, router, kept);
  return true;
}

for (const bytes of [1_000, 9_000]) {
  test(`a full disk accepts writes again after its tuples were taken, with tuples of ${bytes} bytes`, async (t) => {
    const world = new HostWorld(1, { capacityBytes });
    let host = await world.start(small);
    await world.time.run(1_000);
    const emptyBytes = world.disk.usedBytes();
    for (const cycle of ['first', 'second', 'after a restart']) {
      const router = world.router(host);
      const kept = await fill(world, router, bytes);
      t.true(kept.length * bytes > capacityBytes / 4, `${cycle}: ${kept.length} tuples`);
      t.is(host.stats().disk, 'reserve');
      await drain(world, router, kept);
      if (cycle === 'second') {
        world.crash();
        host = await world.start(small);
      }
      await world.time.run(againMs);
      t.true(await acceptsWrites(world, world.router(host)), cycle);
      const usedBytes = world.disk.usedBytes();
      t.true(usedBytes < 2 * emptyBytes, `${cycle}: ${usedBytes} bytes, empty ${emptyBytes}`);
    }
    t.deepEqual(world.fatal, []);
    await world.close(host);
  });
}

test('a history loses its oldest jobs if it keeps the disk full, but not while tuples do [13.3]', async (t) => {
  const world = new HostWorld(1, { capacityBytes });
  const stateLimits = { ...small.stateLimits, doneBlockBytes: 8_192 };
  const host = await world.start({ ...small, partitions: 1, stateLimits, fileBytes: 320 * 1024 });
  const quotas = { tuplesMax: 0, bytesMax: 0, writeRateMax: 0, keepDoneMs: 86_400_000 };
  await world.createSpace(host, 'kept', { quotas: quotas as SpaceQuotas });
  const space = (defaultSpace + 1) as SpaceId;
  const partition = 1 as PartitionId;
  const router = world.router(host);
  const random = new Prng(1);
  const write = async (): Promise<TupleId | undefined> => {
    const content = Uint8Array.from({ length: 9_000 }, () => random.uint32());
    const answer = await world.answer(router, router.write(partition, ['job', content], { space }));
    await world.time.run(10);
    const result = answer.kind === 'result' ? answer.result : undefined;
    return result?.kind === 'written' ? result.tuples[0]?.id : undefined;
  };
  const finish = (tuple: TupleId): Promise<unknown> =>
    world.answer(router, router.mutate(partition, deletion(tuple, space)));
  const history = () => host.stateOfPartition(partition)?.finished.spaces.get(space);
  const tuples: TupleId[] = [];
  for (let tuple = await write(); tuple !== undefined; tuple = await write()) tuples.push(tuple);
  for (const tuple of tuples.splice(0, 20)) await finish(tuple);
  // Another program uses all space that becomes free.
  world.disk.capacityBytes = 0;
  await world.time.run(3 * againMs);
  t.is(host.stats().disk, 'reserve');
  t.is(history()?.count, 20);
  world.disk.capacityBytes = capacityBytes - 1_000_000;
  for (const tuple of tuples) await finish(tuple);
  await world.time.run(6 * againMs);
  t.not(await write(), undefined);
  t.true((history()?.cutMs ?? 0) > 0 && (history()?.count ?? 0) > 0);
  t.is(history()?.options.bytesMax, doneBytesDefault, 'the history can grow again');
  await world.close(host);
});
