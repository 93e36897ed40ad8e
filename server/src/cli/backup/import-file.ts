/**
 * Imports the lines of an export into a cluster and tracks the result of each line. For the line
 * format, see `export-line.ts`.
 */

import { existsSync } from 'node:fs';
import { type FileHandle, rm, writeFile } from 'node:fs/promises';
import { type Client, type Space, Timestamp, TupletError } from '@tuplet/client';
import type { Copy, SpaceSettings } from '@tuplet/client/admin';
import { eventTag, scheduleTag } from '@tuplet/proto';
import { BackupError } from '../../base/backup-error.ts';
import { closeOnDispose, fileMode } from '../../node/system/make-folders.ts';
import { definitionsWith, definitionText, isInForce } from '../language/definitions.ts';
import { checkExport, linesOf, openExport } from './check-export.ts';
import { checkDefinitions, checkNotImported } from './check-target.ts';
import { type ExportedDefinition, parseLine } from './export-line.ts';

/** Maximum number of lines sent at the same time. */
const batchLinesMax = 500;
/** Maximum number of characters in a batch. A single longer line is still accepted. */
const batchTextMax = 1_048_576;
/** Timeout for one call in milliseconds. */
const timeoutMs = 60_000;

/** A line of an export. */
interface Line {
  readonly number: number;
  readonly text: string;
}

/**
 * The file with the failed lines. If it could not be written: the reason, and the numbers of the
 * lines.
 */
type KeptLines =
  | { readonly file: string }
  | { readonly file: undefined; readonly reason: string; readonly numbers: readonly number[] };

export interface ImportOptions {
  readonly file: string;
  /** Import all tuples into this space. Undefined: into the spaces named in the file. */
  readonly space: string | undefined;
  /** Skip the lines up to this number. Undefined: none, and reject a file that was already imported. */
  readonly after: number | undefined;
  /** Stops the import after the current batch. */
  readonly signal: AbortSignal;
  /** Called after each complete batch. */
  readonly onProgress: (done: Imported) => void;
  /** Called now and then while the file is checked. */
  readonly progress?: () => void;
  readonly onWarning?: (message: string) => void;
}

/** Progress of an import. */
export interface Imported {
  /** Number of the last processed line. */
  readonly line: number;
  readonly tuples: number;
  /** Number of tuples skipped because their lease has expired. */
  readonly ended: number;
  /** Number of events skipped. An export has no named readers, so no reader would ever get them. */
  readonly events: number;
  /** Whether the signal stopped the import before the end of the file. */
  readonly interrupted: boolean;
  /** The reason for stopping, if lines failed. */
  readonly failure?: ImportFailure;
}

/** Lines that were not imported, or whose result is unknown. */
interface ImportFailure {
  readonly lines: number;
  /** Number of lines whose result is unknown. */
  readonly uncertain: number;
  /** Number of the first failed line, and its error. */
  readonly firstLine: number;
  readonly message: string;
  readonly kept: KeptLines;
}

/** The result of one line. */
type Fate = 'written' | 'ended' | 'event' | 'created' | Error;

/** A tuple to write, and the position of its line in the batch. */
type PlacedCopy = readonly [place: number, copy: Copy];

/**
 * Imports the file until its end, or until a batch has failed lines. Rejects if the file cannot be
 * read, and with BackupError if it is incomplete or invalid, or does not fit its target.
 */
export async function importFile(client: Client, options: ImportOptions): Promise<Imported> {
  const { file, after, progress, onWarning } = options;
  const input = await openExport(file, progress);
  await using _input = closeOnDispose(input);
  const { isMarked, definitionLines, lastLines } = await checkExport(file, input, progress);
  await checkDefinitions(client, definitionLines, options);
  if (after === undefined) await checkNotImported(client, lastLines, options);
  if (!isMarked)
    onWarning?.(
      `${file} has no end mark, so the import cannot tell whether it is incomplete; compare the number of tuples with its source`,
    );
  let done: Imported = { line: after ?? 0, tuples: 0, ended: 0, events: 0, interrupted: false };
  for await (const batch of batchesOf(input, options)) {
    if (options.signal.aborted) return { ...done, interrupted: true };
    const fates = await importBatch(client, batch, options);
    const count = (fate: Fate): number => fates.filter((each) => each === fate).length;
    done = {
      ...done,
      line: batch.at(-1)?.number ?? done.line,
      tuples: done.tuples + count('written'),
      ended: done.ended + count('ended'),
      events: done.events + count('event'),
    };
    const failure = await failureOf(batch, fates, options);
    if (failure !== undefined) return { ...done, failure };
    options.onProgress(done);
  }
  return done;
}

async function* batchesOf(
  input: FileHandle,
  { file, after = 0 }: ImportOptions,
): AsyncGenerator<readonly Line[]> {
  let batch: Line[] = [];
  let size = 0;
  let number = 0;
  for await (const text of linesOf(input)) {
    number += 1;
    if (number <= after || text.trim() === '') continue;
    if (batch.length > 0 && (batch.length >= batchLinesMax || size + text.length > batchTextMax)) {
      yield batch;
      batch = [];
      size = 0;
    }
    batch.push({ number, text });
    size += text.length;
  }
  if (batch.length > 0) yield batch;
  if (number < after) throw new BackupError(`${file} has ${number} lines, fewer than ${after}`);
}

/** Imports one batch. The tuples of each space are written together, so that they keep their order. */
async function importBatch(
  client: Client,
  batch: readonly Line[],
  options: ImportOptions,
): Promise<Fate[]> {
  const fates: Fate[] = [];
  const spaces = new Map<string, Map<number, Copy>>();
  for (const [at, { text }] of batch.entries()) {
    try {
      const line = parseLine(text);
      if (line.kind === 'mark') continue;
      const space = options.space ?? line.space;
      if (line.kind === 'space') {
        if (options.space === undefined) await importSpace(client, space, line.settings);
        fates[at] = 'created';
      } else if (line.kind === 'definition') {
        await importDefinition(client.space(space), line.definition, options);
        fates[at] = 'created';
      } else if (hasExpired(line.copy)) fates[at] = 'ended';
      else if (line.copy.tuple[0] === eventTag) fates[at] = 'event';
      else if (line.copy.tuple[0] === scheduleTag)
        fates[at] = await importSchedule(client.space(space), line.copy);
      else spaces.set(space, (spaces.get(space) ?? new Map()).set(at, line.copy));
    } catch (error) {
      fates[at] = error as Error;
    }
  }
  for (const [space, copies] of spaces) {
    try {
      await writeCopies(client.space(space), [...copies], fates);
    } catch (error) {
      for (const place of copies.keys()) fates[place] ??= TupletError.from(error);
    }
  }
  return fates;
}

const quotaNames = [
  'maxTuples',
  'maxBytes',
  'maxWriteRate',
  'maxReaderBytes',
  'keepDone',
  'maxDoneBytes',
] as const;

/**
 * An existing space must have the same settings. Only `spread` can differ, because no tuple depends on it. It keeps
 * its quotas, with a warning. But while it is empty, as `default` is in a new cluster, it gets those that it lacks.
 */
async function importSpace(client: Client, name: string, settings: SpaceSettings): Promise<void> {
  const { admin } = client;
  try {
    await admin.createSpace(name, settings, { timeoutMs });
  } catch (error) {
    if (TupletError.from(error).reason !== 'SPACE_EXISTS') throw error;
    const present = await admin.describeSpace(name, { timeoutMs });
    const lacking = quotaNames.filter((quota) => settings[quota] && !present[quota]);
    if (lacking.length > 0 && (await client.space(name).count()) === 0) {
      const quotas = Object.fromEntries(lacking.map((quota) => [quota, settings[quota]]));
      await admin.setSpaceQuotas(name, quotas, { timeoutMs });
    }
    const { spread: _, ...others } = settings;
    await admin.createSpace(name, { ...others, ifNotExists: true }, { timeoutMs });
  }
}

const dividingReasons: readonly string[] = ['REQUEST_TOO_LARGE', 'BATCH_HAS_DUPLICATE'];

/**
 * Writes copies, and sets the fates at their places. The work of a call also depends on the tuples that it
 * replaces (semantics 10.15), so a batch that exceeds the limit is resent in halves. So is one that repeats
 * a unique key. Rejects after a failed copy, because later ones must not overtake it.
 */
async function writeCopies(
  target: Space,
  copies: readonly PlacedCopy[],
  fates: Fate[],
): Promise<void> {
  const outcomes = await target.copies.write(
    copies.map(([, copy]) => copy),
    { timeoutMs },
  );
  const rejected: PlacedCopy[] = [];
  let failure: TupletError | undefined;
  for (const [at, outcome] of outcomes.entries()) {
    const [place, copy] = copies[at] as PlacedCopy;
    if (typeof outcome === 'number') fates[place] = 'written';
    else if (dividingReasons.includes(outcome.reason) && copies.length > 1)
      rejected.push([place, copy]);
    else {
      fates[place] = outcome;
      failure ??= outcome;
    }
  }
  if (failure !== undefined) throw failure;
  const half = Math.ceil(rejected.length / 2);
  for (let at = 0; at < rejected.length; at += half)
    await writeCopies(target, rejected.slice(at, at + half), fates);
}

/** A tag that has a definition keeps it, because programs may rely on it. */
async function importDefinition(
  target: Space,
  { tags, ...definition }: ExportedDefinition,
  { onWarning }: ImportOptions,
): Promise<void> {
  const present = definitionsWith(await target.definitions({ timeoutMs }), tags);
  if (present.length === 0)
    await target.define(tags as readonly string[], definition, { timeoutMs });
  else if (!isInForce(present, tags, definition))
    onWarning?.(
      `space ${target.name} keeps its definition ${present.map(definitionText).join('; ')}, but the file has another one; to change it, use \`tuplet define\``,
    );
}

/** Semantics 5.22: a job that may need cleanup outlasts its lease. */
function hasExpired({ original: { leaseEnd, job } }: Copy): boolean {
  if (job?.canEnd || job?.steps?.length || job?.begunSteps?.length) return false;
  return leaseEnd !== undefined && leaseEnd.toMilliseconds() <= Date.now();
}

/** If its next run has passed since the export, the schedule runs once, as after an outage. */
async function importSchedule(target: Space, { tuple: fields }: Copy): Promise<Fate> {
  const [, name, , when, timeZone, tuple, next] = fields;
  const times = typeof when === 'string' ? when : { every: Number(when) };
  const options = { timeoutMs, timeZone: String(timeZone), paused: next === false };
  await target.schedules.set(String(name), times, tuple as unknown[], {
    ...options,
    ...(next instanceof Timestamp && { next }),
  });
  return 'written';
}

async function failureOf(
  batch: readonly Line[],
  fates: readonly Fate[],
  { file }: ImportOptions,
): Promise<ImportFailure | undefined> {
  const failed = batch.flatMap((line, at) => {
    const fate = fates[at];
    return fate instanceof Error ? [{ ...line, error: fate }] : [];
  });
  const [first] = failed;
  if (first === undefined) return undefined;
  const uncertain = failed.filter(({ error }) => error instanceof TupletError && !error.definite);
  return {
    lines: failed.length,
    uncertain: uncertain.length,
    firstLine: first.number,
    message: first.error.message,
    kept: await keepLines(file, failed),
  };
}

/**
 * Writes the failed lines to a new file: `all.ndjson.failed`, or `all.ndjson.failed-2` if that
 * exists, and so on. With the lines of an earlier run, some could be imported twice.
 */
async function keepLines(imported: string, lines: readonly Line[]): Promise<KeptLines> {
  let file = `${imported}.failed`;
  for (let run = 2; existsSync(file); run += 1) file = `${imported}.failed-${run}`;
  const text = lines.map((line) => `${line.text}\n`).join('');
  try {
    await writeFile(file, text, { flag: 'wx', mode: fileMode, flush: true });
    return { file };
  } catch (error) {
    // An incomplete file could be mistaken for a complete one.
    await rm(file, { force: true }).catch(() => undefined);
    const reason = error instanceof Error ? error.message : String(error);
    return { file: undefined, reason, numbers: lines.map(({ number }) => number) };
  }
}
