/** Fills frames with the writes of the groups, and updates what the log knows about them. */
import { assert } from '../../base/assert.ts';
import type { GroupId, LogIndex } from '../../base/ids.ts';
import { logPayloadBytesMax } from '../../base/limits.ts';
import { indexZero, type LogWrite, type ReplicaRecord, type SnapshotMark } from './entry.ts';
import {
  aligned,
  entryHeaderBytes,
  frameHeaderBytes,
  putEntry,
  putHardState,
  putMark,
  putReplica,
  type RecordTarget,
  stateBytes,
} from './frame.ts';
import type { LogContents } from './log-contents.ts';

/** Initial size of a frame's buffer, in bytes. */
const firstBytes = 64 * 1024;

/** The buffer of a frame, and the callbacks that wait for it. Reused for later frames. */
export class PendingFrame implements RecordTarget {
  bytes: Uint8Array = new Uint8Array(firstBytes);
  view: DataView = new DataView(this.bytes.buffer);
  /** Number of bytes in use, including the header. */
  length: number = frameHeaderBytes;
  /** Maximum size of the frame in bytes. */
  limit = 0;
  /** Whether this is the first frame of a new segment. */
  opensSegment = false;
  /** Offset in the segment. */
  offset = 0;
  /** Callbacks in the order of their batches. */
  readonly durable: (() => void)[] = [];
  /** Groups whose log is no longer needed up to an index when this frame is on disk. */
  readonly floors: [GroupId, LogIndex][] = [];
  /**
   * Groups whose entries in older segments are replaced from an index on when this frame is on
   * disk.
   */
  readonly voids: [GroupId, number][] = [];

  reset(offset: number, limit: number, opensSegment: boolean): void {
    this.length = frameHeaderBytes;
    this.offset = offset;
    this.limit = limit;
    this.opensSegment = opensSegment;
    this.durable.length = 0;
    this.floors.length = 0;
    this.voids.length = 0;
  }

  /** Makes room for records of this size. Returns false if they do not fit into the frame. */
  reserve(bytes: number): boolean {
    const wanted = aligned(this.length + bytes);
    if (wanted > this.limit) return false;
    if (wanted <= this.bytes.length) return true;
    const grown = new Uint8Array(Math.max(wanted, this.bytes.length * 2));
    grown.set(this.bytes.subarray(0, this.length));
    this.bytes = grown;
    this.view = new DataView(grown.buffer);
    return true;
  }

  /** Returns the whole frame, filled up with zeros. `sealFrame` then adds the header. */
  close(): Uint8Array {
    const end = aligned(this.length);
    assert(end <= this.bytes.length, 'a frame must fit into its buffer');
    this.bytes.fill(0, this.length, end);
    this.length = end;
    return this.bytes.subarray(0, end);
  }
}

/**
 * Adds the records of a write to a frame, which must have enough room, and updates what the log
 * knows about the group. Recovery does the same when it reads the records, in this order.
 */
export function record(frame: PendingFrame, contents: LogContents, write: LogWrite): void {
  const { group, replica, mark, entries = [], hardState } = write;
  const state = contents.of(group);
  if (replica !== undefined) recordReplica(frame, contents, { ...replica, group });
  if (mark !== undefined) recordMark(frame, contents, { ...mark, group });
  for (const entry of entries) {
    assert(entry.payload.length <= logPayloadBytesMax, 'the payload exceeds its limit');
    assert(entry.term > 0, 'an entry must have a term');
    assert(state.admits(entry), 'the log of a group must have no gaps');
    assert(entry.index > state.hardState.commit, 'a committed entry must not be replaced');
    if (entry.index <= state.lastIndex) replaceFrom(frame, contents, group, entry.index);
    state.add(entry);
    putEntry(frame, group, entry);
  }
  if (hardState === undefined) return;
  assert(state.isLiving, 'a removed replica must not have a state');
  assert(hardState.term >= state.hardState.term, 'a term must not decrease');
  assert(hardState.vote === hardState.vote >>> 0, 'a vote must fit into 32 bits');
  state.hardState = hardState;
  putHardState(frame, group, hardState);
}

function recordMark(frame: PendingFrame, contents: LogContents, mark: SnapshotMark): void {
  const { group } = mark;
  const state = contents.of(group);
  assert(state.isLiving, 'a removed replica must not have a snapshot');
  const resets = state.isReplacedBy(mark);
  state.seeMark(mark, resets);
  putMark(frame, mark, resets);
  if (resets) replaceFrom(frame, contents, group, 1);
  frame.floors.push([group, state.previousMark.index]);
}

function recordReplica(frame: PendingFrame, contents: LogContents, record: ReplicaRecord): void {
  const { group, replica } = record;
  const state = contents.of(group);
  assert(replica > 0, 'a replica number must be at least 1');
  assert(replica === replica >>> 0, 'a replica number must fit into 32 bits');
  assert(state.admitsReplica(record), 'a replica number must not be reused');
  state.seeReplica(record);
  putReplica(frame, record);
  replaceFrom(frame, contents, group, 1);
  frame.floors.push([group, indexZero]);
}

/**
 * Marks a group's entries from an index on as replaced. In older segments, they count as replaced
 * when the frame is on disk.
 */
function replaceFrom(
  frame: PendingFrame,
  contents: LogContents,
  group: GroupId,
  index: number,
): void {
  contents.void(group, index, { from: contents.newest });
  frame.voids.push([group, index]);
}

/** Size of the records in a write, in bytes. */
export function writeBytes({ replica, mark, entries = [], hardState }: LogWrite): number {
  let bytes = 0;
  if (replica !== undefined) bytes += stateBytes;
  if (mark !== undefined) bytes += stateBytes;
  if (hardState !== undefined) bytes += stateBytes;
  for (const { payload } of entries) bytes += entryHeaderBytes + payload.length;
  return bytes;
}

/**
 * Divides a write that does not fit into a frame. After a crash, each half is recovered completely or
 * not at all, so both have the term and the vote, and the first one has the commit index only as far
 * as its entries reach. Returns nothing if the write cannot be divided.
 */
export function halvesOf(write: LogWrite): readonly LogWrite[] {
  const { group, entries = [], hardState } = write;
  if (entries.length < 2 || hardState === undefined) return [];
  const first = entries.slice(0, entries.length >> 1);
  const commit = Math.min(hardState.commit, first.at(-1)?.index ?? 0);
  return [
    { ...write, entries: first, hardState: { ...hardState, commit } },
    { group, entries: entries.slice(first.length), hardState },
  ];
}
