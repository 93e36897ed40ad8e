/**
 * The starts of a single node on its folder. A restored copy repeats the revisions that followed it, so a cursor also
 * names the start that has made it (semantics 8.9).
 */
import { randomInt } from 'node:crypto';
import type { Disk } from '../base/environment.ts';
import type { RecordedStart, Starts } from '../node/calls/notify/cursor.ts';
import type { PartitionHost } from '../node/replicas/partition-host.ts';
import { type JsonFile, readJson, writeJson } from './json-file.ts';

const startsFile: JsonFile = { name: 'starts.json', what: 'list of starts' };
/** A cursor of an older start counts as compacted. */
const startsMax = 1_000;

/** Adds the present start. Never rejects: without the file, for example on a full disk, no cursor is checked. */
export async function recordStart(
  disk: Disk,
  host: Pick<PartitionHost, 'partitions' | 'map'>,
): Promise<Starts | undefined> {
  const stored = await readJson(disk, startsFile).catch(() => undefined);
  const [last, ...older] = { starts: [] as RecordedStart[], ...stored }.starts;
  const led = host.partitions().filter(({ leader }) => leader !== undefined);
  const ends = Object.fromEntries(
    led.map(({ partition, state }) => [partition, state.revisionBeforeLead]),
  );
  const { lineage, pendingChange } = host.map.cluster;
  // A stream can follow a split or a merge before the map has it.
  const layoutMax = lineage.layout + (pendingChange === undefined ? 0 : 1);
  const current = { id: randomInt(1, 2 ** 48), ends: {} };
  const earlier = last === undefined ? [] : [{ id: last.id, ends, layoutMax }, ...older];
  const starts: Starts = [current, ...earlier.slice(0, startsMax - 1)];
  return await writeJson(disk, startsFile, { starts }).then(
    () => starts,
    () => undefined,
  );
}
