/** Shared by the tests of large tuples in files. Sizes are about a thousandth of the real ones. */

import { decodeTuple, type Value } from '@tuplet/proto';
import type { SimDisk } from '../../../../../sim/disk.ts';
import { defaultSpace, HostWorld, type TestRouter } from '../../../../../sim/host-world.ts';
import { Prng } from '../../../../../test/prng.ts';
import type { CallId, PartitionId, TupleId } from '../../../../base/ids.ts';
import { deletion } from '../../../../core/partition/test/testing-changes.ts';
import type { FromLeader } from '../../../../schema/gen/coordination.ts';
import type { PartitionHost } from '../../partition-host.ts';
import type { HostOptions } from '../../ports/host-options.ts';

export const p1: PartitionId = 1 as PartitionId;
export const tupleBytes = 2_000;
export const spilling: { largeMemoryBytes: number; fileBytes: number } = {
  largeMemoryBytes: 0,
  fileBytes: 32_000,
};
export const small: Partial<HostOptions> = {
  ...spilling,
  partitions: 1,
  snapshotTailBytes: 20_000,
  stateLimits: { eventBytesMax: 5_000 },
  hashesCuts: true,
};

/** Its content cannot be compressed. */
export function job(number: number): Value[] {
  const random = new Prng(number, 'job');
  return ['job', number, Uint8Array.from({ length: tupleBytes }, () => random.below(256))];
}

interface Answering {
  answer(router: TestRouter, call: CallId): Promise<FromLeader>;
}

/** Writes jobs until one is rejected. Returns their ids. */
export async function write(
  world: Answering,
  router: TestRouter,
  count: number,
): Promise<TupleId[]> {
  const ids: TupleId[] = [];
  while (ids.length < count) {
    const answer = await world.answer(router, router.write(p1, job(ids.length)));
    if (answer.kind !== 'result' || answer.result.kind !== 'written') break;
    ids.push(...answer.result.tuples.map(({ id }) => id));
  }
  return ids;
}

export async function remove(
  world: Answering,
  router: TestRouter,
  ids: readonly TupleId[],
): Promise<void> {
  for (const tuple of ids) await world.answer(router, router.mutate(p1, deletion(tuple)));
}

/** The numbers of the jobs, oldest first. Throws if one has a wrong content. */
export function jobsIn(host: PartitionHost): number[] {
  const { tuples } = host.stateOfPartition(p1);
  const numbers: number[] = [];
  for (let row = tuples.oldest(defaultSpace); row >= 0; row = tuples.rows.next(row)) {
    const [, number, content] = decodeTuple(tuples.bytesOf(row)) as [string, number, Uint8Array];
    if (Buffer.compare(content, job(number)[2] as Uint8Array) !== 0)
      throw new Error(`job ${number}`);
    numbers.push(number);
  }
  return numbers;
}

export function filesOn(disk: SimDisk): string[] {
  return disk.files().filter((name) => name.startsWith('files/'));
}

/** A node with jobs in files, and a snapshot that names them. */
export async function backlog(
  count: number,
  world: HostWorld = new HostWorld(),
): Promise<{ world: HostWorld; host: PartitionHost; router: TestRouter; ids: TupleId[] }> {
  const host = await world.start(small);
  const router = world.router(host);
  const ids = await write(world, router, count);
  await world.time.run(3_000);
  return { world, host, router, ids };
}
