/**
 * The cursor of a notify stream stores a position in each partition. Clients treat it as opaque
 * bytes. It is not secret and grants no rights. A cursor of another query is rejected.
 */
import { DecodeError, Reader, Writer } from '@tuplet/proto';
import type { LogIndex, PartitionId } from '../../../base/ids.ts';
import { groupMax } from '../../../base/limits.ts';
import { allListed } from '../../../core/partition/notify-listing.ts';

/** How far a stream has sent what it reads from a partition. */
export interface CursorPlace {
  /** The position of the last event. */
  readonly revision: LogIndex;
  /** Index among the events of that revision, starting at 0. */
  readonly position: number;
  /**
   * The id of the last present tuple (semantics 8.11), or `allListed`. The client has the events of
   * tuples up to this one.
   */
  readonly listed: number;
  /** See `ReadPlace`. */
  readonly layout: number;
  /** Set after a merge, while the stream has listed more of one partition than of the other. */
  readonly sides?: readonly Side[] | undefined;
}

/** Some tuples that a stream had listed further than the others when their partitions merged. */
export interface Side {
  /** Where these tuples were before each merge since then, the oldest first. */
  readonly path: readonly Branch[];
  readonly listed: number;
}

/** The child or the parent of a merge. */
export interface Branch {
  /** The layout of the merge. */
  readonly layout: number;
  readonly isChild: boolean;
}

/** A stream must begin again if a place needs more sides, or a side more branches. */
export const sidesMax = 64;

/** One run of a single node. */
export interface RecordedStart {
  readonly id: number;
  /** The last revision of each partition, as the next start has found it. */
  readonly ends: Readonly<Record<number, number | undefined>>;
  /** The same for the layout. */
  readonly layoutMax?: number;
}

/** The starts that a folder has seen, the present one first. */
export type Starts = readonly [RecordedStart, ...RecordedStart[]];

/** Whether a cursor comes from a history that the folder lacks, because an older copy was restored. */
export function isLost({ start, places }: Cursor, starts: Starts | undefined): boolean {
  if (start === undefined || starts === undefined) return false;
  const found = starts.find(({ id }) => id === start);
  if (found === undefined) return true;
  const { ends, layoutMax = Number.POSITIVE_INFINITY } = found;
  return [...places].some(
    ([partition, { revision, layout }]) =>
      layout > layoutMax || revision > (ends[partition] ?? revision),
  );
}

/** What all cursors of a stream share. */
export interface CursorOrigin {
  /** See `queryFingerprint`. */
  readonly fingerprint: string;
  /** See `Starts`. Undefined in a cluster. */
  readonly start?: number | undefined;
}

interface Cursor extends CursorOrigin {
  /** What the client has received from each partition. */
  readonly places: ReadonlyMap<PartitionId, CursorPlace>;
}

/** Encodes a cursor: its fingerprint, then numbers. Needs about 10 bytes per partition. */
export function encodeCursor({ fingerprint, start = 0, places }: Cursor): Uint8Array {
  const writer = new Writer(64 + 20 * places.size);
  writer.string(fingerprint);
  writer.uint64(start);
  writer.uint32(places.size);
  for (const [partition, { revision, position, listed, layout, sides = [] }] of places) {
    writer.uint32(partition);
    writer.uint64(revision);
    writer.uint32(position);
    // The usual value needs one byte instead of eight.
    writer.uint64(allListed - listed);
    writer.uint64(layout);
    writer.uint32(sides.length);
    for (const side of sides) writeSide(writer, side);
  }
  return writer.finish();
}

/** Decodes a cursor. Returns undefined for bytes that `encodeCursor` did not create. */
export function decodeCursor(bytes: Uint8Array): Cursor | undefined {
  try {
    return read(new Reader(bytes));
  } catch (error) {
    if (error instanceof DecodeError) return undefined;
    throw error;
  }
}

function read(reader: Reader): Cursor | undefined {
  const fingerprint = reader.string();
  const start = reader.uint64() || undefined;
  const places = new Map<PartitionId, CursorPlace>();
  for (let left = reader.uint32(); left > 0; left -= 1) {
    const partition = reader.uint32() as PartitionId;
    const revision = reader.uint64() as LogIndex;
    const position = reader.uint32();
    const listed = allListed - reader.uint64();
    const layout = reader.uint64();
    const length = reader.uint32();
    if (partition > groupMax || length > sidesMax) return undefined;
    const sides = Array.from({ length }, () => readSide(reader));
    if (!sides.every((side) => side !== undefined)) return undefined;
    places.set(partition, { revision, position, listed, layout, ...(length > 0 && { sides }) });
  }
  return reader.position === reader.end ? { fingerprint, start, places } : undefined;
}

function writeSide(writer: Writer, { path, listed }: Side): void {
  writer.uint64(listed);
  writer.uint32(path.length);
  for (const { layout, isChild } of path) writer.uint64(2 * layout + Number(isChild));
}

function readSide(reader: Reader): Side | undefined {
  const listed = reader.uint64();
  const length = reader.uint32();
  if (length === 0 || length > sidesMax) return undefined;
  const path = Array.from({ length }, () => {
    const both = reader.uint64();
    return { layout: Math.floor(both / 2), isChild: both % 2 === 1 };
  });
  return { path, listed };
}
