/** Adds up the loads that the partitions of a space report. */
import { countedTagsMax } from '@tuplet/proto';
import type { ContendedRecord, TagLoad } from '../../schema/gen/coordination.ts';

/** Number of records with conflicts that are reported for each space. */
const contendedMax = 5;

export function mostContended(records: readonly ContendedRecord[]): ContendedRecord[] {
  // Tuples without a key have only their tag as a name, so several partitions can report it.
  const sums = new Map<string, number>();
  for (const { record, conflicts } of records)
    sums.set(record, (sums.get(record) ?? 0) + conflicts);
  return Array.from(sums, ([record, conflicts]) => ({ record, conflicts }))
    .sort((one, other) => other.conflicts - one.conflicts)
    .slice(0, contendedMax);
}

/** The counters of a load that add up to its number of tuples. */
export const states = [
  'ready',
  'handed',
  'claimed',
  'delayed',
  'waiting',
  'queued',
  'dead',
  'records',
] as const;

/** Adds up the loads of equal tags. Returns those with the most tuples, and then the busiest. */
export function summedTags(loads: readonly TagLoad[]): TagLoad[] {
  const sums = new Map<string, TagLoad>();
  for (const load of loads) {
    const key = String(load.tag);
    const other = sums.get(key);
    const sum = { ...load, oldestReadyMs: Math.max(load.oldestReadyMs, other?.oldestReadyMs ?? 0) };
    for (const name of [...states, 'retrying', 'done', 'kept'] as const)
      sum[name] += other?.[name] ?? 0;
    sums.set(key, sum);
  }
  const countOf = (load: TagLoad): number => states.reduce((sum, state) => sum + load[state], 0);
  return [...sums.values()]
    .sort((one, other) => countOf(other) - countOf(one) || other.done - one.done)
    .slice(0, countedTagsMax);
}
