/**
 * The cursor of a notify stream stores a position in each partition. Clients treat it as opaque
 * bytes. It is not secret and grants no rights. A cursor of another query is rejected.
 */
import { DecodeError, Reader, Writer } from '@tuplet/proto';
import type { LogIndex, PartitionId } from '../../base/ids.ts';
import { groupMax } from '../../base/limits.ts';
import { allListed } from '../../core/partition/notify-listing.ts';

/** How far a stream has sent what it reads from a partition. */
export interface Place {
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

/** How far a stream had listed the tuples of a partition before it merged. The first side that has a tuple counts. */
export interface Side {
  /** The merge whose child had these tuples. 0: all others. */
  readonly layout: number;
  readonly listed: number;
}

/** A stream that meets more merges while it lists must begin again. */
export const sidesMax = 64;

interface Cursor {
  /** See `queryFingerprint`. */
  readonly fingerprint: string;
  /** What the client has received from each partition. */
  readonly places: ReadonlyMap<PartitionId, Place>;
}

/** Encodes a cursor: its fingerprint, then numbers. Needs about 10 bytes per partition. */
export function encodeCursor({ fingerprint, places }: Cursor): Uint8Array {
  const writer = new Writer(64 + 20 * places.size);
  writer.string(fingerprint);
  writer.uint32(places.size);
  for (const [partition, { revision, position, listed, layout, sides = [] }] of places) {
    writer.uint32(partition);
    writer.uint64(revision);
    writer.uint32(position);
    // The usual value needs one byte instead of eight.
    writer.uint64(allListed - listed);
    writer.uint64(layout);
    writer.uint32(sides.length);
    for (const side of sides) for (const each of [side.layout, side.listed]) writer.uint64(each);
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
  const places = new Map<PartitionId, Place>();
  for (let left = reader.uint32(); left > 0; left -= 1) {
    const partition = reader.uint32() as PartitionId;
    const revision = reader.uint64() as LogIndex;
    const position = reader.uint32();
    const listed = allListed - reader.uint64();
    const layout = reader.uint64();
    const length = reader.uint32();
    if (partition > groupMax || length > sidesMax) return undefined;
    const sides = Array.from({ length }, () => ({
      layout: reader.uint64(),
      listed: reader.uint64(),
    }));
    places.set(partition, { revision, position, listed, layout, ...(length > 0 && { sides }) });
  }
  return reader.position === reader.end ? { fingerprint, places } : undefined;
}
