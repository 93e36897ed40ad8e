/** Exports all tuples of a cluster to a text file. For the line format, see `export-line.ts`. */

import { existsSync } from 'node:fs';
import { type FileHandle, open, rm } from 'node:fs/promises';
import type { Client } from '@tuplet/client';
import {
  compileTemplate,
  FieldOffsets,
  isProblem,
  Layout,
  matchTuple,
  partitionOfRevision,
} from '@tuplet/proto';
import type { SpaceId } from '../../base/ids.ts';
import { routingOf } from '../../core/cluster/space-checks.ts';
import { fileMode } from '../../node/system/make-folders.ts';
import type { NewTuple, SpaceDefinition } from '../../schema/gen/log.ts';
import type { ClusterMapState, SpaceRecord } from '../../schema/gen/map.ts';
import type { SnapshotJob } from '../../schema/gen/snapshot.ts';
import { BackupError } from './backup-error.ts';
import {
  definitionLine,
  newLine,
  spaceLines,
  tupleLine,
  withJob,
  withResult,
} from './export-line.ts';
import { createFile } from './new-file.ts';
import { OrderedLines } from './ordered-lines.ts';
import { type GroupRead, readCluster, readMap, undelivered } from './read-cluster.ts';

interface ExportOptions {
  /** The file to create. It must not exist yet. */
  readonly file: string;
  /** Export only this space. Undefined: all spaces. */
  readonly space: string | undefined;
  /** Export only tuples that match this encoded template. Undefined: all. */
  readonly template?: Uint8Array | undefined;
  readonly signal: AbortSignal;
  /** See ClusterReader. */
  readonly progress?: (() => void) | undefined;
  /** See ClusterReader. */
  readonly onWarning?: ((message: string) => void) | undefined;
  /** Called after each partition has been written. */
  readonly onGroup: (read: GroupRead, partitions: number) => void;
}

/**
 * Exports a cluster and resolves with the number of tuples. Rejects with BackupError and the errors
 * of `readCluster`.
 */
export async function exportCluster(client: Client, options: ExportOptions): Promise<number> {
  const { file, signal } = options;
  const { map } = await readMap(client, { signal });
  const spaces = map.spaces.filter(
    ({ name }) => options.space === undefined || options.space === name,
  );
  if (spaces.length === 0 && options.space !== undefined)
    throw new BackupError(`there is no space ${options.space}`);
  const part = `${file}.part`;
  const rejection = `${part} already exists: if no other export is writing it, delete it first`;
  return await createFile(file, part, rejection, async (out) => {
    // Check this only now, because another export may just have finished.
    if (existsSync(file)) throw new BackupError(`${file} already exists: choose another name`);
    const unordered = `${file}.unordered`;
    try {
      await using scratch = await open(unordered, 'w+', fileMode);
      await out.writeFile(`${spaceLines(spaces).join('\n')}\n`);
      return await writeTuples(client, { ...options, map, spaces, out, scratch });
    } finally {
      await rm(unordered, { force: true });
    }
  });
}

interface Writing extends ExportOptions {
  readonly map: ClusterMapState;
  readonly spaces: readonly SpaceRecord[];
  readonly out: FileHandle;
  readonly scratch: FileHandle;
}

async function writeTuples(
  client: Client,
  { map, spaces, template, out, scratch, signal, progress, onWarning, onGroup }: Writing,
): Promise<number> {
  const names = new Map<SpaceId, string>(spaces.map(({ id, name }) => [id, name]));
  const isWanted = matcherOf(template);
  const lines = new OrderedLines(scratch);
  const jobs = new Map<number, SnapshotJob>();
  /** Those of the present partition. */
  let definitions: SpaceDefinition[] = [];
  /** The lines that wait from earlier partitions. */
  let waiting = 0;
  let waitingJobs = new Set<number>();
  /** For each claimed tuple, the partition in which that has happened. */
  const claimers = new Map<number, number>();
  let hasJoined = false;
  const { size: start } = await out.stat();
  let tuples = 0;
  /**
   * `completed`: claims that end through outbox messages, with the results that take their places.
   */
  const writeLines = async (completed = new Map<number, NewTuple | undefined>()): Promise<void> => {
    const edit = (id: number, line: string): string => {
      const job = jobs.get(id) as SnapshotJob;
      const result = completed.get(id);
      if (!completed.has(id)) return `${withJob(line, job)}\n`;
      if (result !== undefined && isWanted(result.bytes))
        return `${withJob(withResult(line, result), job)}\n`;
      tuples -= 1;
      return '';
    };
    for (const chunk of lines.inOrder(jobs, edit)) await out.writeFile(chunk);
    tuples += lines.count;
    lines.truncate(0);
    jobs.clear();
  };
  const { groups } = await readCluster(client, {
    signal,
    progress,
    onLoss: (what) => onWarning?.(`the export is incomplete: ${what}`),
    restart: async () => {
      await out.truncate(start);
      jobs.clear();
      [tuples, waiting, waitingJobs, hasJoined] = [0, 0, new Set(), false];
    },
    // A partition can begin again after an error.
    begin: async () => {
      lines.truncate(waiting);
      definitions = [];
      for (const id of jobs.keys()) if (!waitingJobs.has(id)) jobs.delete(id);
    },
    tuple: (tuple, bytes) => {
      const name = names.get(tuple.space);
      const { from, to } = tuple;
      if (name === undefined || !isWanted(bytes, from, to)) return;
      if (tuple.state === 'claimed')
        claimers.set(tuple.id, partitionOfRevision(tuple.id, tuple.revision));
      lines.add(tuple.id, tupleLine(name, bytes.subarray(from, to), tuple));
    },
    job: (job) => {
      jobs.set(job.tuple, job);
      hasJoined ||= job.anchor !== undefined;
    },
    definition: (item) => definitions.push(item),
    add: () => lines.flush(),
    end: async (read, partitions) => {
      await out.writeFile(definitionLines(map, spaces, definitions, read.group));
      // An outbox message of any partition can complete a joined claim. Until that is known, later
      // lines wait too, because they must not overtake it.
      if (!hasJoined) await writeLines();
      waiting = lines.count;
      waitingJobs = new Set(jobs.keys());
      if (read.group > 0) onGroup(read, partitions);
    },
  });
  const completed = new Map<number, NewTuple | undefined>();
  const last: string[] = [];
  for (const outboxMessage of undelivered({ groups })) {
    for (const { tuple } of outboxMessage.completed?.claims ?? []) completed.set(tuple, undefined);
    for (const tuple of takenMatches(outboxMessage, jobs, claimers))
      completed.set(tuple, undefined);
    const name = names.get(outboxMessage.space);
    for (const tuple of outboxMessage.tuples) {
      const { replaces = 0 } = tuple;
      if (completed.has(replaces) && lines.has(replaces)) completed.set(replaces, tuple);
      else if (name !== undefined && isWanted(tuple.bytes)) last.push(`${newLine(name, tuple)}\n`);
    }
  }
  await writeLines(completed);
  await out.writeFile(last.join(''));
  return tuples + last.length;
}

/** Returns whether a tuple matches an encoded template, if there is one. Throws BackupError. */
function matcherOf(
  template: Uint8Array | undefined,
): (bytes: Uint8Array, from?: number, to?: number) => boolean {
  const wanted = template && compileTemplate(template);
  if (wanted !== undefined && isProblem(wanted)) throw new BackupError(wanted.message);
  const offsets = new FieldOffsets();
  return (bytes, from = 0, to = bytes.length) =>
    wanted === undefined || matchTuple(wanted, bytes, offsets.scan(bytes, from, to));
}

/** The matches that a job has taken, if the message ends its wait (protocol Y8). */
function takenMatches(
  { wait, to }: ReturnType<typeof undelivered>[number],
  jobs: ReadonlyMap<number, SnapshotJob>,
  claimers: ReadonlyMap<number, number>,
): readonly number[] {
  if (wait?.kind !== 'end') return [];
  const takenFrom = wait.hasTaken ? to : wait.takenFrom;
  const isTaken = ({ tuple, anchor }: SnapshotJob): boolean =>
    anchor?.tuple === wait.job.tuple &&
    anchor.revision === wait.job.revision &&
    claimers.get(tuple) === takenFrom;
  return [...jobs.values()].filter(isTaken).map(({ tuple }) => tuple);
}

/** `found`: the definitions in a partition. */
function definitionLines(
  { partitions, splits = [] }: ClusterMapState,
  spaces: readonly SpaceRecord[],
  found: readonly SpaceDefinition[],
  partition: number,
): string {
  const lines = spaces.flatMap((space) => {
    const { id, name } = space;
    const own = found.filter((each) => each.space === id).map(({ definition }) => definition);
    // After a split, other partitions have copies, which can be outdated.
    const layout = new Layout({ id, routing: routingOf(space) }, partitions, splits);
    return own
      .filter(({ tags }) => layout.partitionsOfTag(tags[0] ?? null)[0] === partition)
      .map((definition) => `${definitionLine(name, definition)}\n`);
  });
  return lines.join('');
}
