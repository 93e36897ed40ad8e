/**
 * The cursor of a notify stream stores a position in each partition. Clients treat it as opaque
 * bytes. It is not secret and grants no rights. A cursor of another query is rejected.
 */
import { DecodeError, Reader, Writer } from '@tuplet/proto';
import type { LogIndex, PartitionId } from '../../base/ids.ts';
import { groupMax } from '../../base/limits.ts';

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
  /** The newest child of the partition that the stream knows. 0: none. */
  readonly knownChild: number;
}

/** Higher than any id: the stream has no more present tuples to send. */
export const allListed: number = Number.MAX_SAFE_INTEGER;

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
  for (const [partition, { revision, position, listed, knownChild }] of places) {
    writer.uint32(partition);
    writer.uint64(revision);
    writer.uint32(position);
    // The usual value needs one byte instead of eight.
    writer.uint64(allListed - listed);
    writer.uint32(knownChild);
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
    const knownChild = reader.uint32();
    if (partition > groupMax || knownChild > groupMax) return undefined;
    places.set(partition, { revision, position, listed, knownChild });
  }
  return reader.position === reader.end ? { fingerprint, places } : undefined;
}
