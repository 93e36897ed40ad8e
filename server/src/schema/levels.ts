/**
 * The level of a cluster: which fields, commands and values its log, its snapshots and the messages
 * between its nodes can contain. All nodes must support it. DESIGN.md tells how to change a
 * message.
 */
import { EncodeError, type Reader, Writer } from '@tuplet/proto';
import { FormatError } from '../base/format-error.ts';

/** The levels that a server supports. */
export interface LevelRange {
  readonly levelMin: number;
  readonly levelMax: number;
}

/** The levels that this version supports. */
export const levels: LevelRange = { levelMin: 1, levelMax: 1 };
/** Tests change `levels`, but not what the code can write. */
const { levelMax: newest } = levels;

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
  if (level >= Math.max(newest, levels.levelMax)) return undefined;
  const writer = new Writer(256);
  writer.level = level;
  try {
    write(writer, message);
    return undefined;
  } catch (error) {
    // The sender of the message reports this.
    if (error instanceof EncodeError) return undefined;
    if (!(error instanceof LevelTooLow)) throw error;
    return `${error.message}: upgrade all nodes, then run \`tuplet cluster upgrade\``;
  }
}

/** Reads the level of a message. Throws FormatError if this version does not support it. */
export function readLevel(reader: Reader, what: string): number {
  const level = reader.uint32();
  if (supports(levels, level)) return level;
  throw new FormatError({ what, found: `level ${level}`, read: levelsText(levels) });
}

/** Whether a level is in a range. */
export function supports({ levelMin, levelMax }: LevelRange, level: number): boolean {
  return level >= levelMin && level <= levelMax;
}

/** Such as `level 1` or `levels 1 to 2`. */
export function levelsText({ levelMin, levelMax }: LevelRange): string {
  return levelMin === levelMax ? `level ${levelMin}` : `levels ${levelMin} to ${levelMax}`;
}
