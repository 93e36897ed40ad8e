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
  noMeter,
} from '@tuplet/proto';
import { BackupError } from '../../base/backup-error.ts';
import type { SpaceId, TupleId } from '../../base/ids.ts';
import { routingOf } from '../../core/cluster/space-checks.ts';
import { removesTuple } from '../../core/partition/jobs/apply-effects.ts';
import { closeOnDispose, fileMode } from '../../node/system/make-folders.ts';
import type { Effect, SpaceDefinition } from '../../schema/gen/log.ts';
import type { ClusterMapState, SpaceRecord } from '../../schema/gen/map.ts';
import type { SnapshotJob } from '../../schema/gen/snapshot.ts';
import {
  type Counts,
  definitionLine,
  endLine,
  newLine,
  spaceLines,
  startLine,
  tupleLine,
  withEffect,
  withJob,
} from './export-line.ts';
import { createFile } from './new-file.ts';
import { OrderedLines } from './ordered-lines.ts';
import {
  committedIntents,
  type GroupRead,
  readCluster,
  readMap,
  undelivered,
} from './read-cluster.ts';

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
      const scratch = await open(unordered, 'w+', fileMode);
      await using _scratch = closeOnDispose(scratch);
      await out.writeFile(`${[startLine, ...spaceLines(spaces)].join('\n')}\n`);
      const counts = await writeTuples(client, { ...options, map, spaces, out, scratch });
      await out.writeFile(`${endLine({ spaces: spaces.length, ...counts })}\n`);
      return counts.tuples;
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
): Promise<Omit<Counts, 'spaces'>> {
  const names = new Map<SpaceId, string>(spaces.map(({ id, name }) => [id, name]));
  const isWanted = matcherOf(template);
  const lines = new OrderedLines(scratch);
  const jobs = new Map<number, SnapshotJob>();
  /** Those of the present partition. */
  let definitions: SpaceDefinition[] = [];
  /** The lines that wait from earlier partitions. */
  let waiting = 0;
  let waitingJobs = new Set<number>();
  /** The tuples that intents would add. */
  const prepared = new Set<number>();
  const { size: start } = await out.stat();
  let definitionCount = 0;
  const { groups } = await readCluster(client, {
    signal,
    progress,
    onLoss: (what) => onWarning?.(`the export is incomplete: ${what}`),
    restart: async () => {
      await out.truncate(start);
      jobs.clear();
      prepared.clear();
      [definitionCount, waiting, waitingJobs] = [0, 0, new Set()];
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
      if (tuple.state === 'prepared') prepared.add(tuple.id);
      lines.add(tuple.id, tupleLine(name, bytes.subarray(from, to), tuple));
    },
    job: (job) => void jobs.set(job.tuple, job),
    definition: (item) => definitions.push(item),
    add: () => lines.flush(),
    end: async (read, partitions) => {
      const own = definitionLines(map, spaces, definitions, read);
      await out.writeFile(own.join(''));
      definitionCount += own.length;
      // The lines wait for those of all partitions, which can have older tuples, or the outcome of an intent.
      waiting = lines.count;
      waitingJobs = new Set(jobs.keys());
      if (read.group > 0) onGroup(read, partitions);
    },
  });
  const intents = committedIntents(groups);
  // Tuples that only match the template after their change have no line yet.
  const unlisted = intents.map(({ space, effects }) => ({
    space,
    tuples: effects.flatMap(({ kind, tuple = 0, contents }) =>
      kind === 'insert' || lines.has(tuple) ? [] : (contents ?? []),
    ),
  }));
  const last = [...unlisted, ...undelivered(groups)].flatMap(({ space, tuples: added }) => {
    const name = names.get(space);
    return added.flatMap((tuple) =>
      name !== undefined && isWanted(tuple.bytes) ? `${newLine(name, tuple)}\n` : [],
    );
  });
  const effects = new Map(intents.flatMap((each) => each.effects.map((its) => [its.tuple, its])));
  let tuples = lines.count;
  const edit = (id: number, line: string): string => {
    const [job, effect] = [jobs.get(id), effects.get(id as TupleId)];
    const isLeftOut = effect ? !staysWanted(effect, isWanted) : prepared.has(id);
    if (isLeftOut) tuples -= 1;
    if (isLeftOut) return '';
    return `${effect ? withEffect(line, job, effect) : withJob(line, job)}\n`;
  };
  const edited = { has: (id: TupleId) => jobs.has(id) || effects.has(id) || prepared.has(id) };
  for (const chunk of lines.inOrder(edited, edit)) await out.writeFile(chunk);
  await out.writeFile(last.join(''));
  return { definitions: definitionCount, tuples: tuples + last.length };
}

function staysWanted(effect: Effect, isWanted: (bytes: Uint8Array) => boolean): boolean {
  const { kind, contents } = effect;
  return !removesTuple(effect) && (kind === 'insert' || !contents || isWanted(contents.bytes));
}

/** Returns whether a tuple matches an encoded template, if there is one. Throws BackupError. */
function matcherOf(
  template: Uint8Array | undefined,
): (bytes: Uint8Array, from?: number, to?: number) => boolean {
  const wanted = template && compileTemplate(template);
  if (wanted !== undefined && isProblem(wanted)) throw new BackupError(wanted.message);
  const offsets = new FieldOffsets();
  return (bytes, from = 0, to = bytes.length) =>
    wanted === undefined || matchTuple(wanted, bytes, offsets.scan(bytes, from, to), noMeter);
}

/** `found`: the definitions in a partition. */
function definitionLines(
  { partitions }: ClusterMapState,
  spaces: readonly SpaceRecord[],
  found: readonly SpaceDefinition[],
  { group: partition, family }: GroupRead,
): string[] {
  return spaces.flatMap((space) => {
    const { id, name } = space;
    const own = found.filter((each) => each.space === id).map(({ definition }) => definition);
    // After a split, other partitions have copies, which can be outdated.
    const layout = new Layout({ id, routing: routingOf(space) }, partitions, family?.splits ?? []);
    return own
      .filter(({ tags }) => layout.partitionsOfTag(tags[0] ?? null)[0] === partition)
      .map((definition) => `${definitionLine(name, definition)}\n`);
  });
}
