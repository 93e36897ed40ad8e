/** Reads all tuples of a space at the end, in any state, through the SDK. */
import { type Client, type Space, t } from '@tuplet/client';
import type { FoundJson } from '../sim/check/history.ts';
import { readCluster } from '../src/cli/backup/read-cluster.ts';
import { TupleReader } from '../src/core/partition/snapshot/tuple-reader.ts';
import { foundJson, templateOf } from './convert.ts';
import { jobKinds, jobSpace, jobsOf } from './jobs.ts';

const states = ['ready', 'handed', 'claimed', 'delayed', 'waiting', 'dead'] as const;
const readMax = 1_000;
/** The prefixes of the unique fields that clients and workers write: `u:c0`, `u:w0`, … */
const uniqueHeads = Array.from({ length: 10 }, (_, digit) => [`u:c${digit}`, `u:w${digit}`]).flat();

/**
 * Reads all tuples, prefix by prefix. Throws if the space counts more, since the check would miss
 * some.
 */
export async function survey(space: Space): Promise<readonly FoundJson[]> {
  const found: FoundJson[] = [];
  for (const head of uniqueHeads) found.push(...(await below(space, head)));
  const count = await space.count(undefined, { states });
  if (count !== found.length) {
    throw new Error(`${space.name} has a count of ${count} tuples, but ${found.length} were read`);
  }
  return found;
}

async function below(space: Space, head: string): Promise<readonly FoundJson[]> {
  const template = [t.any, t.any, t.prefix(head), t.rest] as const;
  const some = await space.readMany(template, { limit: readMax, min: 1, waitMs: 0, states });
  if (some.length < readMax) return some.map(foundJson);
  const all: FoundJson[] = [];
  for (const next of '0123456789.:') all.push(...(await below(space, head + next)));
  return all;
}

/** Unfinished jobs, in any state. */
export function jobsLeft(client: Client): Promise<number> {
  const template = templateOf(jobKinds.flatMap(jobsOf));
  return client.space(jobSpace.name).count(template, { states });
}

/** Partitions that still have results in their outbox. */
export async function undelivered(client: Client): Promise<readonly number[]> {
  const partitions = new Set<number>();
  let reader: TupleReader | undefined;
  await readCluster(client, {
    begin: async (group) => {
      const nothing = (): void => {};
      const outboxMessage = (): unknown => partitions.add(group);
      // Group 0 is the cluster map.
      reader =
        group === 0
          ? undefined
          : new TupleReader({ begun: nothing, tuple: nothing, outboxMessage });
    },
    add: async (chunk) => reader?.add(chunk),
    signal: new AbortController().signal,
  });
  return [...partitions];
}
