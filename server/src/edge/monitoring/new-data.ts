/** Names the tuples that keep a cluster from going back to an older version, and the way out. */
import { decodeTuple, limits, type Value } from '@tuplet/proto';
import type { SpaceId } from '../../base/ids.ts';
import { filesLevel, readersLevel } from '../../base/limits.ts';
import type { PartitionState } from '../../core/partition/partition-state.ts';
import type { Row } from '../../core/partition/tuples/rows.ts';
import type { NewData } from '../../schema/gen/coordination.ts';
import { levels } from '../../schema/levels.ts';

/** Longer texts, and those with other characters, are not part of a printed command. */
const plainText = /^[\w ./:@-]{1,100}$/;
/** A printed template has at most this many fields. */
const shownFields = 8;

/** Returns the tuples, or else a named reader, that a level cannot store. `nameOf` returns the name of a space. */
export function newDataIn(
  partitions: readonly Pick<PartitionState, 'jobs' | 'tuples' | 'readers'>[],
  nameOf: (space: SpaceId) => string,
  level: number = levels.levelMin,
): NewData | undefined {
  const found = partitions.flatMap((space) =>
    space.jobs.newRows(level).map((row) => ({ space, row })),
  );
  // Transactions end by themselves.
  const hasSteps = ({ space, row }: (typeof found)[number]): boolean =>
    space.jobs.get(row)?.steps.length !== 0;
  const first = found.find(hasSteps) ?? found[0];
  if (first === undefined) return level < readersLevel ? readerIn(partitions, nameOf) : undefined;
  return { tuples: found.length, example: exampleOf(first.space, first.row, nameOf) };
}

/** Returns the large tuples that a level must keep in memory, if they need more than `freeBytes`. */
export function filedDataIn(
  partitions: readonly Pick<PartitionState, 'tuples'>[],
  nameOf: (space: SpaceId) => string,
  freeBytes: number,
  level: number = levels.levelMin,
): NewData | undefined {
  const bytes = partitions.reduce((sum, { tuples }) => sum + tuples.filedBytes, 0);
  const [most] = partitions.toSorted((a, b) => b.tuples.filedBytes - a.tuples.filedBytes);
  if (level >= filesLevel || most === undefined || bytes <= Math.max(0, freeBytes))
    return undefined;
  const { tuples } = most;
  let row = 0 as Row;
  while (tuples.fileOf(row) === undefined) row = (row + 1) as Row;
  const name = nameOf(tuples.rows.space(row));
  const template = `${templateOf(decodeTuple(tuples.bytesOf(row), limits).slice(0, 1))},...`;
  const [needed, free] = [bytes, Math.max(0, freeBytes)].map((each) => Math.ceil(each / 1e6));
  const example = `a node has ${needed} MB of large tuples in files, but only ${free} MB of memory for them: let workers take them, raise --memory-bytes, or delete tuples such as ${template} in space ${name} with \`tuplet cancel --space ${name} '${template}'\``;
  return { tuples: 0, example };
}

/** Returns a named reader, which needs level 15, and how to remove it. */
function readerIn(
  partitions: readonly Pick<PartitionState, 'readers'>[],
  nameOf: (space: SpaceId) => string,
): NewData | undefined {
  for (const [space, { readers }] of partitions.flatMap(({ readers }) => [...readers.spaces])) {
    const [name] = readers.keys();
    // The readers of a dropped space are being removed.
    if (nameOf(space) === '') continue;
    const example = `space ${nameOf(space)} has the named reader ${name}: remove it and its events with \`tuplet reader remove ${name} --space ${nameOf(space)}\``;
    return { tuples: 0, example };
  }
  return undefined;
}

function exampleOf(
  { jobs, tuples }: Pick<PartitionState, 'jobs' | 'tuples'>,
  row: Row,
  nameOf: (space: SpaceId) => string,
): string {
  const { bytes, state } = tuples.stored(row);
  const name = nameOf(tuples.rows.space(row));
  const template = templateOf(decodeTuple(bytes, limits));
  const command = (verb: string): string => `\`tuplet ${verb} --space ${name} '${template}'\``;
  const tuple = `tuple ${template} in space ${name}`;
  if (jobs.get(row)?.stop !== undefined)
    return `${tuple} is stopped: let a worker end it, or delete it with ${command('cancel')}`;
  if (jobs.get(row)?.steps.length === 0)
    return `${tuple} is part of a transaction: wait until its client has finished, or stop this client; ${command('jobs')} names it`;
  const finish =
    state === 'dead' ? `retry it with ${command('redrive')}` : 'let a worker complete it';
  return `${tuple} has finished steps: ${finish}, or delete it with ${command('cancel')}`;
}

/** A template for the command line that matches the tuple, and perhaps similar ones. */
function templateOf(fields: readonly Value[]): string {
  const shown = fields.slice(0, shownFields).map((value) => {
    if (typeof value === 'string') return plainText.test(value) ? JSON.stringify(value) : '*';
    return typeof value === 'boolean' || Number.isSafeInteger(value) ? String(value) : '*';
  });
  return [...shown, ...(fields.length > shownFields ? ['...'] : [])].join(',');
}
