/**
 * The format of the log on disk: each write to the disk is one frame, which is filled with records.
 * DESIGN.md describes the layout. Numbers are little-endian. Those with eight bytes are handled as
 * two halves, because BigInt is several times slower.
 */
import { assert } from '../../base/assert.ts';
import type { GroupId, LogIndex, Term } from '../../base/ids.ts';
import { groupMax } from '../../base/limits.ts';
import { Entry, EntryKind, type HardState } from '../../core/raft/message.ts';
import { checksum } from '../system/checksum.ts';
import type { ReplicaRecord, SnapshotMark } from './entry.ts';

/** Size of a frame's header, in bytes. */
export const frameHeaderBytes = 32;
/** Frames start at multiples of this number of bytes. */
export const frameAlignBytes = 8;

/** The first four bytes of a frame: `TLF1`. */
const frameMagic = 0x31464c54;
/** The CRC includes the frame from this offset on. */
const coveredFrom = 8;

const two32 = 2 ** 32;

/** Writes a safe integer (at least 0) as eight bytes. */
export function putInteger(view: DataView, offset: number, value: number): void {
  view.setUint32(offset, value >>> 0, true);
  view.setUint32(offset + 4, Math.floor(value / two32), true);
}

/** Reads a number from `putInteger`. */
export function getInteger(view: DataView, offset: number): number {
  return view.getUint32(offset, true) + view.getUint32(offset + 4, true) * two32;
}

/** The header of a frame. */
interface FrameHeader {
  readonly sequence: number;
  /** CRC of the previous frame. 0 for the first. */
  readonly previous: number;
  /** All frames up to this number were on disk when this frame was written. */
  readonly durable: number;
}

/** A frame in a segment. */
export interface FoundFrame extends FrameHeader {
  readonly crc: number;
  /** Position of the body in the segment. */
  readonly bodyFrom: number;
  readonly bodyTo: number;
  /** Offset of the next frame. */
  readonly end: number;
}

/** The seed for the CRCs in a segment. Frames from another segment then have a wrong CRC. */
export function seedOf(salt: number, segment: number): number {
  return (salt ^ Math.imul(segment, 0x9e3779b1)) >>> 0;
}

/** Rounds up to a multiple of `frameAlignBytes`. */
export function aligned(bytes: number): number {
  return Math.ceil(bytes / frameAlignBytes) * frameAlignBytes;
}

/**
 * Writes the header of a frame. `bytes` is the whole frame, including the header. Its length is a
 * multiple of `frameAlignBytes`. Returns the CRC.
 */
export function sealFrame(bytes: Uint8Array, header: FrameHeader, seed: number): number {
  assert(bytes.length % frameAlignBytes === 0, 'the size of a frame must be aligned');
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  view.setUint32(0, frameMagic, true);
  view.setUint32(8, bytes.length - frameHeaderBytes, true);
  view.setUint32(12, header.previous, true);
  putInteger(view, 16, header.sequence);
  putInteger(view, 24, header.durable);
  const crc = checksum(bytes.subarray(coveredFrom), seed);
  view.setUint32(4, crc, true);
  return crc;
}

/** The size that the frame at an offset claims to have, in bytes. 0 if its header is incomplete. */
export function frameBytesAt(view: DataView, offset: number): number {
  if (offset + frameHeaderBytes > view.byteLength) return 0;
  return frameHeaderBytes + view.getUint32(offset + 8, true);
}

/**
 * Returns the frame at an offset of a segment, or undefined if there is no complete and intact one.
 */
export function frameAt(
  segment: Uint8Array,
  view: DataView,
  offset: number,
  seed: number,
): FoundFrame | undefined {
  if (offset + frameHeaderBytes > segment.length) return undefined;
  if (view.getUint32(offset, true) !== frameMagic) return undefined;
  const bodyBytes = view.getUint32(offset + 8, true);
  const end = offset + frameHeaderBytes + bodyBytes;
  if (bodyBytes % frameAlignBytes !== 0 || end > segment.length) return undefined;
  const crc = view.getUint32(offset + 4, true);
  if (checksum(segment.subarray(offset + coveredFrom, end), seed) !== crc) return undefined;
  return {
    sequence: getInteger(view, offset + 16),
    previous: view.getUint32(offset + 12, true),
    durable: getInteger(view, offset + 24),
    crc,
    bodyFrom: offset + frameHeaderBytes,
    bodyTo: end,
    end,
  };
}

/** Each record starts with its kind (u8), a zero, and its group (u16). */
const kinds = {
  padding: 0,
  entry: 1,
  hardState: 2,
  mark: 3,
  head: 4,
  headGroup: 5,
  change: 6,
  replica: 7,
} as const;

/** The states of a replica. The index is the stored number. */
const replicaStates = ['living', 'removed'] as const;

/** Size of a hard state, mark or replica record, in bytes. */
export const stateBytes = 24;
/** Size of an entry's record without its payload, in bytes. */
export const entryHeaderBytes: number = stateBytes;
/** Size of a segment's head without its groups, in bytes. */
export const headBytes = 16;
/** Size of a group in a segment's head, in bytes. */
export const headGroupBytes = 80;

/** The state of a group in a segment's head. It is the result of all earlier records. */
export interface GroupSummary {
  readonly group: GroupId;
  readonly hardState: HardState;
  readonly mark: SnapshotMark;
  /** The mark before `mark`. The log is kept from this index on. */
  readonly previousMark: SnapshotMark;
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term | 0;
  readonly replica: ReplicaRecord | undefined;
}

/** A decoded record. The payload of an entry is a view of the segment. */
export type LogRecord =
  | { readonly kind: 'entry'; readonly group: GroupId; readonly entry: Entry }
  | { readonly kind: 'hard-state'; readonly group: GroupId; readonly state: HardState }
  | { readonly kind: 'mark'; readonly mark: SnapshotMark; readonly resets: boolean }
  | { readonly kind: 'replica'; readonly replica: ReplicaRecord }
  | { readonly kind: 'head'; readonly segment: number; readonly groups: readonly GroupSummary[] };

/** The memory to which records are added. `bytes` and `view` share it, and have enough room. */
export interface RecordTarget {
  readonly bytes: Uint8Array;
  readonly view: DataView;
  /** Number of bytes in use. */
  length: number;
}

/** Adds the first part of a record, which has the same form in all kinds. */
function putRecord(
  to: RecordTarget,
  kind: number,
  group: number,
  word: number,
  first: number,
  second: number,
): void {
  const { view, length: at } = to;
  view.setUint16(at, kind, true);
  view.setUint16(at + 2, group, true);
  view.setUint32(at + 4, word, true);
  putInteger(view, at + 8, first);
  putInteger(view, at + 16, second);
  to.length = at + stateBytes;
}

export function putEntry(to: RecordTarget, group: GroupId, entry: Entry): void {
  const { term, index, payload } = entry;
  const kind = entry.kind === EntryKind.change ? kinds.change : kinds.entry;
  putRecord(to, kind, group, payload.length, term, index);
  to.bytes.set(payload, to.length);
  to.length += payload.length;
}

export function putHardState(to: RecordTarget, group: GroupId, state: HardState): void {
  putRecord(to, kinds.hardState, group, state.vote, state.term, state.commit);
}

/** `resets`: the mark replaces the group's log. */
export function putMark(to: RecordTarget, mark: SnapshotMark, resets: boolean): void {
  putRecord(to, kinds.mark, mark.group, resets ? 1 : 0, mark.term, mark.index);
}

export function putReplica(to: RecordTarget, { group, replica, state }: ReplicaRecord): void {
  putRecord(to, kinds.replica, group, replica, replicaStates.indexOf(state), 0);
}

/** Adds the head of a segment. */
export function putHead(to: RecordTarget, segment: number, groups: readonly GroupSummary[]): void {
  const { view } = to;
  view.setUint16(to.length, kinds.head, true);
  view.setUint16(to.length + 2, 0, true);
  view.setUint32(to.length + 4, groups.length, true);
  putInteger(view, to.length + 8, segment);
  to.length += headBytes;
  for (const { group, hardState, mark, previousMark, lastTerm, lastIndex, replica } of groups) {
    const { vote, term, commit } = hardState;
    putRecord(to, kinds.headGroup, group, vote, term, commit);
    for (const number of [
      mark.term,
      mark.index,
      previousMark.term,
      previousMark.index,
      lastTerm,
      lastIndex,
    ]) {
      putInteger(view, to.length, number);
      to.length += 8;
    }
    view.setUint32(to.length, replica?.replica ?? 0, true);
    view.setUint32(
      to.length + 4,
      replica === undefined ? 0 : replicaStates.indexOf(replica.state),
      true,
    );
    to.length += 8;
  }
}

function markAt(view: DataView, group: GroupId, at: number): SnapshotMark {
  return {
    group,
    term: getInteger(view, at) as Term | 0,
    index: getInteger(view, at + 8) as LogIndex,
  };
}

function hardStateAt(view: DataView, at: number): HardState {
  return {
    term: getInteger(view, at + 8),
    vote: view.getUint32(at + 4, true),
    commit: getInteger(view, at + 16),
  };
}

/** Returns undefined for an unknown state. */
function replicaOf(group: GroupId, replica: number, state: number): ReplicaRecord | undefined {
  const name = replicaStates[state];
  return name === undefined ? undefined : { group, replica, state: name };
}

function headAt(view: DataView, at: number, to: number): readonly GroupSummary[] | undefined {
  const count = view.getUint32(at + 4, true);
  if (count > groupMax + 1 || at + headBytes + count * headGroupBytes > to) return undefined;
  const groups: GroupSummary[] = [];
  for (let position = 0; position < count; position++) {
    const offset = at + headBytes + position * headGroupBytes;
    if (view.getUint16(offset, true) !== kinds.headGroup) return undefined;
    const group = view.getUint16(offset + 2, true) as GroupId;
    if (group > groupMax) return undefined;
    const number = view.getUint32(offset + 72, true);
    const replica = replicaOf(group, number, view.getUint32(offset + 76, true));
    if (replica === undefined) return undefined;
    groups.push({
      group,
      hardState: hardStateAt(view, offset),
      mark: markAt(view, group, offset + 24),
      previousMark: markAt(view, group, offset + 40),
      lastTerm: getInteger(view, offset + 56) as Term | 0,
      lastIndex: getInteger(view, offset + 64) as LogIndex,
      replica: number === 0 ? undefined : replica,
    });
  }
  return groups;
}

/**
 * Reads a record that is not a head, and returns it with its end. Returns undefined if there is
 * none.
 */
function recordAt(
  bytes: Uint8Array,
  view: DataView,
  at: number,
  to: number,
): { readonly record: LogRecord; readonly end: number } | undefined {
  if (to - at < stateBytes) return undefined;
  const kind = view.getUint16(at, true);
  const group = view.getUint16(at + 2, true) as GroupId;
  const word = view.getUint32(at + 4, true);
  const end = at + stateBytes;
  switch (kind) {
    case kinds.entry:
    case kinds.change: {
      if (end + word > to) return undefined;
      const term = getInteger(view, at + 8);
      if (term === 0) return undefined;
      const index = getInteger(view, at + 16);
      const payload = bytes.subarray(end, end + word);
      const entryKind = kind === kinds.change ? EntryKind.change : EntryKind.normal;
      const entry = new Entry(term, index, entryKind, payload);
      return { record: { kind: 'entry', group, entry }, end: end + word };
    }
    case kinds.hardState:
      return { record: { kind: 'hard-state', group, state: hardStateAt(view, at) }, end };
    case kinds.mark:
      if (word > 1) return undefined;
      return {
        record: { kind: 'mark', mark: markAt(view, group, at + 8), resets: word === 1 },
        end,
      };
    case kinds.replica: {
      const replica = replicaOf(group, word, getInteger(view, at + 8));
      return replica === undefined ? undefined : { record: { kind: 'replica', replica }, end };
    }
    default:
      return undefined;
  }
}

/**
 * Reads the records in a body, in order. Returns false if they are not valid. If the CRC is
 * correct, that means another format, which counts as damage.
 */
export function readRecords(
  bytes: Uint8Array,
  from: number,
  to: number,
  see: (record: LogRecord) => void,
): boolean {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  let at = from;
  while (to - at >= headBytes) {
    if (view.getUint16(at + 2, true) > groupMax) return false;
    if (view.getUint16(at, true) === kinds.head) {
      const groups = headAt(view, at, to);
      if (groups === undefined) return false;
      see({ kind: 'head', segment: getInteger(view, at + 8), groups });
      at += headBytes + groups.length * headGroupBytes;
      continue;
    }
    const found = recordAt(bytes, view, at, to);
    if (found === undefined) return false;
    see(found.record);
    at = found.end;
  }
  // If fewer bytes are left than any record has, they are padding.
  return to - at < 8 && bytes.subarray(at, to).every((byte) => byte === 0);
}
