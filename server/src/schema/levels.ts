/**
 * The level of a cluster: which fields, commands and values its log, its snapshots and the messages
 * between its nodes can contain. All nodes must support it. DESIGN.md tells how to change a
 * message.
 */
import { Reader, Writer } from '@tuplet/proto';
import { FormatError } from '../base/format-error.ts';

/** The levels that a server supports. */
export interface LevelRange {
  readonly levelMin: number;
  readonly levelMax: number;
}

/** The levels that this version supports. Version 0.8.0 has level 16, 0.9.0 level 17, 0.11.0 level 18, 0.13.0 level 19, 0.14.0 level 20, 0.15.0 level 21, 0.16.0 level 22, and 0.17.0 level 23. */
export const levels: LevelRange = { levelMin: 16, levelMax: 23 };
/** The simulator changes `levels`, but not what the code can write. */
const { levelMax: newest } = levels;

/**
 * The level from which each feature is on. Code compares levels only with this table. New fields of
 * messages have the option `(since)` instead.
 */
export const featureLevels = {
  /** The events of a dropped space lose their content. */
  blankDroppedEvents: 17,
  /** Entries leave out or postpone work that grows with the backlog of a space. */
  boundedEntries: 17,
  /** A tuple can be a copy of one in another cluster. */
  copies: 17,
  /** Definitions replace ordered groups, take limits and fair rules. */
  definitions: 19,
  /** The server ends jobs, replaces all older versions of a job, and accepts up to `resultsMax` results. */
  jobLife: 18,
  /** Node numbers can exceed 255, and the map forgets removed nodes. */
  highNodeNumbers: 20,
  /** A SetQuotasCommand can keep some quotas. */
  keptQuotas: 17,
  /** Nodes check that they have the data of a node with a damaged log before they admit it again. */
  rejoin: 17,
  /** Replicas read each other's files, and remove the tuples that none can read. */
  repair: 17,
  /** A ready tuple that a take limit queues again has an event. */
  requeuedEvent: 17,
  /** Stored results that contain tuples have a time, after which the tuples are erased. */
  resultTimes: 17,
  /** Ranges leave out a revived job whose unique key has gone to another tuple. */
  revivedWithoutKey: 22,
  /** The clock of a partition can be set (semantics 4.33). */
  setClock: 17,
  /** The budget of a space also limits the events of its named readers, and the steps of its jobs. */
  spaceBudgets: 17,
  /** Partitions can split. */
  splits: 20,
} as const;

/** What to do with a cluster whose level is below `levels.levelMin`. */
export const oldClusterAdvice =
  'first upgrade all nodes to version 0.8.0, and run `tuplet cluster upgrade`';
/**
 * What to do with a data folder or a backup that has data of such a level. Raising the level does not
 * rewrite old entries and snapshots. The restart gives each partition an entry of the new level, at
 * which its backup is then written.
 */
const oldDataAdvice =
  'open it with version 0.8.0 (or 0.9.0, if you have used that), run `tuplet cluster upgrade`, restart all nodes, run `tuplet backup`, and restore that backup with this version';

/**
 * Thrown if a message needs a higher level than the cluster has. If its data was created before the level
 * was lowered, write it at the level that it needs. All nodes can read it, because the cluster cannot go
 * back to an older version while such data exists.
 */
export class LevelTooLow extends Error {
  override readonly name = 'LevelTooLow';
  /** The level that the message needs. */
  readonly needed: number;

  constructor(what: string, needed: number, level: number) {
    super(`${what} needs level ${needed}, but the cluster has level ${level}`);
    this.needed = needed;
  }
}

/** Throws LevelTooLow if the cluster's level is below `needed`. */
export function needLevel({ level }: Writer, needed: number, what: string): void {
  if (level < needed) throw new LevelTooLow(what, needed, level);
}

/**
 * Returns why the cluster's level is too low for a message, with the fix. Undefined if it is high
 * enough.
 */
export function levelProblem<T>(
  write: (writer: Writer, message: T) => void,
  message: T,
  level: number,
): string | undefined {
  // Only during an upgrade, a version can write messages that the cluster does not allow yet.
  if (level >= newest) return undefined;
  const writer = new Writer(256);
  writer.level = level;
  try {
    write(writer, message);
    return undefined;
  } catch (error) {
    if (!(error instanceof LevelTooLow)) throw error;
    return `${error.message}: upgrade all nodes, then run \`tuplet cluster upgrade\``;
  }
}

/** Reads the level of a message, and checks it like `checkLevel`. */
export function readLevel(reader: Reader, what: string, least?: number): number {
  const level = reader.uint32();
  checkLevel(level, what, least);
  return level;
}

/** Throws FormatError if a message has a level below `least`, or one that is too new. */
export function checkLevel(level: number, what: string, least: number = levels.levelMin): void {
  if (level >= least && level <= levels.levelMax) return;
  const format = { what, found: `level ${level}`, read: levelsText(levels) };
  throw new FormatError(level < least ? { ...format, fix: oldDataAdvice } : format);
}

/** The level of an encoded log entry, which is its first field. */
export function levelOfEntry(payload: Uint8Array): number {
  const reader = new Reader(payload);
  reader.tag();
  return reader.uint32();
}

/** Whether a level is in a range. */
export function supports({ levelMin, levelMax }: LevelRange, level: number): boolean {
  return level >= levelMin && level <= levelMax;
}

/** Such as `level 16` or `levels 16 to 17`. */
export function levelsText({ levelMin, levelMax }: LevelRange): string {
  return levelMin === levelMax ? `level ${levelMin}` : `levels ${levelMin} to ${levelMax}`;
}
