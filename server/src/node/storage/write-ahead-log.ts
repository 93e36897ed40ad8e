/**
 * The write-ahead log that all groups of a node share. The records of a turn become one frame, with
 * one write that reaches the disk. Records that arrive during the write share the next frame. See
 * DESIGN.md.
 */
import { assert, present } from '../../base/assert.ts';
import type { Durations } from '../../base/duration-histogram.ts';
import type { Clock, Disk, Random } from '../../base/environment.ts';
import type { GroupId, LogIndex } from '../../base/ids.ts';
import { frameBytesMax, groupMax, logPayloadBytesMax } from '../../base/limits.ts';
import type { Entry } from '../../core/raft/message.ts';
import { checkSegment } from './check-segment.ts';
import type { LogDamaged } from './damage.ts';
import type {
  LogWrite,
  RecoveredGroup,
  ReplicaRecord,
  SnapshotBase,
  SnapshotMark,
} from './entry.ts';
import {
  aligned,
  entryHeaderBytes,
  frameAlignBytes,
  frameHeaderBytes,
  headBytes,
  headGroupBytes,
  putHead,
  sealFrame,
  seedOf,
} from './frame.ts';
import { halvesOf, PendingFrame, record, writeBytes } from './frame-recorder.ts';
import type { Holder, LogContents } from './log-contents.ts';
import { openIdentity, WatermarkFile } from './log-identity.ts';
import { type Recovery, recover } from './recover-log.ts';
import { type Segment, SegmentPool, type SharedRoom } from './segments.ts';

/**
 * Size of a log segment in bytes. Large enough that a new one is rarely needed, small enough that
 * two spare segments do not matter.
 */
export const logSegmentBytes: number = 64 * 1_048_576;
/**
 * Minimum segment size that `open` accepts, in bytes. It has room for a head with 257 groups and a
 * few writes.
 */
const logSegmentBytesMin = 64 * 1_024;
/**
 * How long after a write the log records that it is on disk, in ms. Until then, damage to the last
 * frame looks like an unfinished write. Each record costs a sync.
 */
const logWatermarkMs = 1_000;
/** A sync that takes at least this long is reported, in ms. A healthy disk needs less than 20. */
const slowSyncMs = 50;
assert(logSegmentBytes >= 2 * frameBytesMax, 'a frame must fit into a segment');
assert(logSegmentBytesMin > groupMax * 88 * 2, 'a head must fit into the smallest segment');

export interface LogOptions {
  /** Used once, for the salt of a new log. */
  readonly random: Random;
  /** Size of new segments in bytes. In production: `logSegmentBytes`. */
  readonly segmentBytes: number;
  /**
   * The snapshots that the caller will load. Recovery returns the entries after them, and adds
   * their marks if the log does not contain them. A group without a snapshot starts at index 1.
   */
  readonly bases: ReadonlyMap<GroupId, SnapshotBase>;
  /**
   * Decides how the log and the snapshots share a full disk. Undefined if there are no snapshots.
   */
  readonly room?: SharedRoom;
  /** Called once when the log can no longer write to the disk. The process must exit. */
  readonly onFatal: (error: Error) => void;
  /** Receives warnings for the operator. Not used during `open`. */
  readonly onWarning?: (message: string) => void;
  /** Counts how long the sync of each frame takes. */
  readonly syncs?: Durations | undefined;
  /** Called after each sync that took `slowSyncMs` or longer. */
  readonly onSlowSync?: (tookMs: number) => void;
}

const allItsOwn: SharedRoom = {
  isSnapshots: () => false,
  lend: () => Promise.resolve(),
  giveBack: () => undefined,
};

export interface OpenedLog {
  readonly log: WriteAheadLog;
  /** Sorted by group. */
  readonly recovered: readonly RecoveredGroup[];
  /** Warnings for the operator. */
  readonly warnings: readonly string[];
}

/** The write-ahead log. All methods except `close` return at once. Call none after `close`. */
export class WriteAheadLog {
  /**
   * When the last frame was complete, by the monotonic clock in ms. 0 if there was none since the
   * start.
   */
  lastDurableMs = 0;
  readonly #disk: Disk;
  readonly #clock: Clock;
  readonly #options: LogOptions;
  readonly #salt: number;
  readonly #contents: LogContents;
  readonly #pool: SegmentPool;
  readonly #watermark: WatermarkFile;
  /** Maximum size of a write that fits into every frame, even into the first one of a segment. */
  readonly #writeBytesMax: number;
  #segment: Segment | undefined;
  #segmentBytes: number;
  /** Offset of the next frame. */
  #offset: number;
  #sequence: number;
  #previous: number;
  #durableSequence: number;
  /** Frames that are not written yet, in order. Records can still be added to the last one. */
  readonly #queue: PendingFrame[] = [];
  /** Size of all frames in `#queue` except the last, in bytes. */
  #closedBytes = 0;
  #writing: PendingFrame | undefined;
  #buffers: PendingFrame[] = [];
  /** The segments up to this number must be removed as soon as possible. */
  #retiredUpTo = 0;
  #state: 'open' | 'closing' | 'ended' = 'open';
  /** Runs while the watermark does not include the newest complete frame. */
  #watermarkTimer: (() => void) | undefined;
  #drained: (() => void) | undefined;

  private constructor(
    disk: Disk,
    clock: Clock,
    options: LogOptions,
    salt: number,
    found: Recovery,
    watermark: WatermarkFile,
  ) {
    this.#disk = disk;
    this.#clock = clock;
    this.#options = options;
    this.#salt = salt;
    this.#watermark = watermark;
    this.#contents = found.contents;
    this.#sequence = found.sequence;
    this.#previous = found.previous;
    this.#durableSequence = found.sequence;
    this.#writeBytesMax =
      Math.min(frameBytesMax, options.segmentBytes) -
      frameHeaderBytes -
      headBytesMax -
      frameAlignBytes;
    this.#segment = found.tail?.segment;
    this.#segmentBytes = this.#segment?.bytes ?? 0;
    this.#offset = found.tail?.offset ?? 0;
    this.#pool = new SegmentPool({
      disk,
      clock,
      segmentBytes: options.segmentBytes,
      next: found.nextSegment,
      spares: found.spares,
      room: options.room ?? allItsOwn,
      onFatal: (error) => this.#fail(error),
      // During the start, fail instead of waiting for disk space, so that the operator sees the
      // reason. To the other nodes, a waiting node would look as if it had failed.
      onStuck: (error) => {
        if (this.#failed !== undefined) this.#fail(error);
        else options.onWarning?.(`the log waits for free disk space: ${error.message}`);
      },
    });
  }

  /**
   * Recovers the log in the data folder, or creates one. When it resolves, all recovered records
   * are on disk. Rejects with LogDamaged, FormatError or DiskError.
   */
  static async open(disk: Disk, clock: Clock, options: LogOptions): Promise<OpenedLog> {
    assert(options.segmentBytes >= logSegmentBytesMin, 'the segment size is too small');
    const { segmentBytes, bases } = options;
    const { salt, watermark } = await openIdentity(disk, options);
    const found = await recover({ disk, salt, watermark, segmentBytes, bases });
    const watermarkFile = await WatermarkFile.open(disk, salt);
    const log = new WriteAheadLog(disk, clock, options, salt, found, watermarkFile);
    try {
      await log.#begin(found.groups);
    } catch (error) {
      await log.#release();
      throw error;
    }
    return { log, recovered: found.groups, warnings: found.warnings };
  }

  /**
   * Appends the writes of a turn. Calls `durable` when all of them are on disk, in the order of the
   * calls. Payloads are copied at once. Without writes, that is when the previous ones are on disk.
   */
  append(writes: readonly LogWrite[], durable: () => void): void {
    assert(this.#state !== 'closing', 'the log must be open');
    if (this.#state === 'ended') return;
    for (const write of writes) this.#add(write);
    const frame = this.#queue[this.#queue.length - 1] ?? this.#writing;
    if (frame === undefined) this.#clock.soon(durable);
    else frame.durable.push(durable);
    this.#pump();
  }

  /** Appends a single write. Resolves when it is on disk. */
  save(write: LogWrite): Promise<void> {
    return new Promise((resolve) => this.append([write], resolve));
  }

  /**
   * Appends the last entries of a group's log again, so that their old segments can be removed.
   * Without a hard state, the write is not divided: half a copy would replace the last entries and
   * lose the others. Resolves when the copy is on disk.
   */
  repeat(group: GroupId, entries: readonly Entry[]): Promise<void> {
    const last = present(entries.at(-1), 'the log must have an entry to append again');
    const { lastIndex, lastTerm } = this.#contents.of(group);
    // After a failure, the log ignores new entries, and so knows an earlier end.
    if (this.#state === 'open') {
      assert(last.index === lastIndex, 'the log must end at the same index');
      assert(last.term === lastTerm, 'the log must end with the same term');
    }
    return this.save({ group, entries });
  }

  /** Adds a write to a frame, or its halves if it is too large. */
  #add(write: LogWrite): void {
    const bytes = writeBytes(write);
    const halves = bytes > this.#writeBytesMax ? halvesOf(write) : [];
    for (const half of halves) this.#add(half);
    if (halves.length === 0) record(this.#frameFor(bytes), this.#contents, write);
  }

  /**
   * `reserve` if the disk is full and the log uses up its prepared segments. The caller must then
   * reject writes.
   */
  reserveState(): 'ok' | 'reserve' {
    return this.#pool.reserveState();
  }

  /**
   * Size of the appended records that are not being written yet, in bytes. On a slow or full disk
   * they fill the memory. The log itself never rejects records, so a follower checks this number
   * before it appends more. Cheap enough to call for each message.
   */
  pendingBytes(): number {
    return this.#closedBytes + (this.#queue.at(-1)?.length ?? 0);
  }

  /**
   * How many bytes can be appended before the log needs more disk space for a segment. Cheap, like
   * `pendingBytes`.
   */
  roomBytes(): number {
    // Queued frames may already need segments that still count as spares.
    const opened = this.#contents.newest - (this.#segment?.number ?? 0);
    const used = this.#offset + (this.#queue.at(-1)?.length ?? 0);
    const spares = this.#pool.spares.length - opened;
    return this.#segmentBytes - used + spares * this.#options.segmentBytes;
  }

  /**
   * Number of the newest frame that is on disk. Each start and each write increases it, and no
   * restart decreases it.
   */
  get durableFrame(): number {
    return this.#durableSequence;
  }

  /** Number of segments with entries. If it keeps growing, `holders` returns the groups that need them. */
  segmentCount(): number {
    return this.#contents.count;
  }

  /** The file that contains an entry of a group. The log folder if there is none. */
  fileOf(group: GroupId, index: LogIndex): string {
    return this.#contents.fileOf(group, index);
  }

  /** The groups that still need the oldest segment. Empty if it is the only segment. */
  holders(): readonly Holder[] {
    return this.#contents.holders();
  }

  /** The newest replica record of a group. Undefined if there is none. */
  replicaOf(group: GroupId): ReplicaRecord | undefined {
    return this.#contents.find(group)?.replica;
  }

  /** The newest snapshot mark of a group. Its index is 0 if there is none. */
  markOf(group: GroupId): SnapshotMark {
    return this.#contents.of(group).mark;
  }

  /** Whether the oldest segment must be removed, however short the log is. See `holders`. */
  get hasRetired(): boolean {
    return (this.#contents.oldest ?? Number.POSITIVE_INFINITY) <= this.#retiredUpTo;
  }

  /**
   * Continues in a segment after this one, and removes all up to it when no group needs them. Does
   * nothing on a full disk, because the log needs its spare segments for takes.
   */
  retire(segment: number): void {
    if (this.#state !== 'open' || this.reserveState() !== 'ok') return;
    this.#retiredUpTo = Math.max(this.#retiredUpTo, segment);
    while (this.#contents.newest <= segment) this.#frameFor(0, true);
    this.#pump();
    this.#reclaim();
  }

  /** Retires all segments with entries. */
  retireEntries(): void {
    const { newest, hasNewEntries } = this.#contents;
    this.retire(hasNewEntries ? newest : newest - 1);
  }

  /**
   * Reads the whole log, and yields the size of each read in bytes, or damage. The groups still have their
   * state in memory, so a damaged segment is retired: snapshots take its place.
   */
  async *scrub(): AsyncGenerator<number | LogDamaged> {
    const ofIdentity = await this.#watermark.scrub(this.#disk);
    if (ofIdentity !== undefined) yield ofIdentity;
    const last = this.#pool.spares.at(-1)?.number ?? this.#segment?.number ?? 0;
    for (let number = this.#contents.oldest ?? 1; number <= last; number += 1) {
      const end = this.#contents.endOf(number);
      const open = [this.#segment, ...this.#pool.spares].find((each) => each?.number === number);
      const bytes = Math.max(end, open?.bytes ?? 0);
      const expected = { number, end, bytes, seed: seedOf(this.#salt, number) };
      const damage = yield* checkSegment(this.#disk, expected);
      // The segment may have been removed meanwhile.
      if (damage === undefined || number < (this.#contents.oldest ?? 0)) continue;
      this.retire(number);
      yield damage;
    }
  }

  /** Waits until all records and the watermark are on disk, then closes the files. */
  async close(): Promise<void> {
    if (this.#state !== 'open') return;
    this.#state = 'closing';
    this.#pump();
    if (this.#writing !== undefined)
      await new Promise<void>((resolve) => (this.#drained = resolve));
    if (this.#isEnded()) return;
    await this.#writeWatermark(this.#durableSequence).catch((error: unknown) => this.#fail(error));
    await this.#release();
  }

  /** Closes the files. No frame may be waiting. */
  async #release(): Promise<void> {
    this.#watermarkTimer?.();
    await this.#pool.close();
    await this.#segment?.file.close();
    await this.#watermark.close();
  }

  #isEnded(): boolean {
    return this.#state === 'ended';
  }

  /**
   * Writes the first frame after a start, and then the watermark for it. The frame contains a mark
   * for each snapshot that the caller loads, unless that is already the newest mark. A group that
   * has lost its snapshots gets a mark at 0, because it needs its whole log until the next one.
   */
  async #begin(groups: readonly RecoveredGroup[]): Promise<void> {
    const { bases } = this.#options;
    this.#pool.start();
    this.#frameFor(0);
    for (const { group, base, hardState, replica } of groups) {
      if (replica?.state === 'removed') continue;
      const known = this.#contents.of(group);
      const mark = base === 0 ? { index: base, term: 0 as const } : bases.get(group);
      if (mark !== undefined && base !== known.mark.index) this.#add({ group, mark });
      const { term, commit } = known.hardState;
      if (hardState.term !== term || hardState.commit !== commit) this.#add({ group, hardState });
    }
    await new Promise<void>((resolve, reject) => {
      this.#failed = reject;
      this.append([], resolve);
    });
    await this.#writeWatermark(this.#durableSequence);
    this.#failed = undefined;
    // Only from here on, the marks that protect segments from removal are known and on disk.
    for (const { previousMark } of this.#contents.states())
      this.#contents.setFloor(previousMark.group, previousMark.index);
    // Remove segments that were no longer needed before the restart.
    this.#reclaim();
  }

  /** While `open` runs, this function receives failures instead of `onFatal`. */
  #failed: ((error: Error) => void) | undefined;

  /**
   * Returns a frame with room for this many bytes of records. If the last one has no room, starts
   * the next one, if necessary in a new segment. If records are larger than a segment (in tests),
   * the file grows.
   */
  #frameFor(bytes: number, opensSegment = false): PendingFrame {
    const last = this.#queue[this.#queue.length - 1];
    if (!opensSegment && last?.reserve(bytes) === true) return last;
    if (last !== undefined) {
      const { length } = last.close();
      this.#offset = last.offset + length;
      this.#closedBytes += length;
    }
    const frame = this.#buffers.pop() ?? new PendingFrame();
    const room = this.#segmentBytes - this.#offset;
    if (!opensSegment && room >= frameHeaderBytes + bytes + 8) {
      frame.reset(this.#offset, Math.min(frameBytesMax, room), false);
    } else this.#openSegment(frame);
    frame.limit = Math.max(frame.limit, aligned(frame.length + bytes));
    frame.reserve(bytes);
    this.#queue.push(frame);
    return frame;
  }

  /**
   * Makes a frame the first one of a new segment. Its head contains the state of all groups after
   * the records so far.
   */
  #openSegment(frame: PendingFrame): void {
    const number = this.#contents.newest + 1;
    this.#segmentBytes = this.#options.segmentBytes;
    this.#offset = 0;
    frame.reset(0, Math.min(frameBytesMax, this.#segmentBytes), true);
    const groups = this.#contents.states();
    frame.reserve(headBytes + groups.length * headGroupBytes);
    putHead(frame, number, groups);
    this.#contents.enter(number);
  }

  #pump(): void {
    if (this.#writing !== undefined || this.#state === 'ended') return;
    const frame = this.#queue.shift();
    if (frame === undefined) return;
    this.#writing = frame;
    const bytes = frame.close();
    // If the frame was still open, its end is only known now.
    if (this.#queue.length === 0) this.#offset = frame.offset + bytes.length;
    else this.#closedBytes -= bytes.length;
    this.#write(frame, bytes).catch((error: unknown) => this.#fail(error));
  }

  async #write(frame: PendingFrame, bytes: Uint8Array): Promise<void> {
    if (frame.opensSegment) {
      const full = this.#segment;
      this.#segment = await this.#pool.take();
      await full?.file.close();
    }
    const { number, file } = present(this.#segment, 'the log must have a segment');
    this.#sequence++;
    this.#previous = sealFrame(
      bytes,
      { sequence: this.#sequence, previous: this.#previous, durable: this.#durableSequence },
      seedOf(this.#salt, number),
    );
    const startMs = this.#clock.monotonicMs();
    if (file.writeThrough !== undefined) await file.writeThrough(frame.offset, bytes);
    else {
      await file.write(frame.offset, bytes);
      await file.sync();
    }
    const tookMs = this.#clock.monotonicMs() - startMs;
    this.#options.syncs?.add(tookMs);
    if (tookMs >= slowSyncMs) this.#options.onSlowSync?.(tookMs);
    // Add the new segment to the watermark. Otherwise a restart could not distinguish a lost
    // segment from one that was never used.
    if (frame.opensSegment) await this.#writeWatermark(this.#sequence);
    this.#contents.setEnd(number, frame.offset + bytes.length);
    this.#wrote(frame);
  }

  /** Writes the watermark for a complete frame of the current segment. */
  async #writeWatermark(sequence: number): Promise<void> {
    const { number: segment, bytes: segmentBytes } = present(
      this.#segment,
      'the log must have a segment',
    );
    await this.#watermark.write({ sequence, segment, segmentBytes });
  }

  #wrote(frame: PendingFrame): void {
    this.lastDurableMs = this.#clock.monotonicMs();
    this.#durableSequence = this.#sequence;
    this.#writing = undefined;
    // Start the next write first, so that the disk works while the callbacks run.
    this.#pump();
    this.#watermarkTimer ??= this.#clock.after(logWatermarkMs, () => {
      this.#watermarkTimer = undefined;
      if (this.#state !== 'open') return;
      this.#writeWatermark(this.#durableSequence).catch((error: unknown) => this.#fail(error));
    });
    const to = present(this.#segment, 'the log must have a segment').number;
    for (const [group, index] of frame.voids) this.#contents.void(group, index, { to });
    for (const [group, index] of frame.floors) this.#contents.setFloor(group, index);
    if (frame.floors.length + frame.voids.length > 0 || this.hasRetired) this.#reclaim();
    for (const durable of frame.durable) durable();
    const isUsual = frame.bytes.length <= 2 * frameBytesMax;
    if (isUsual && this.#buffers.length < 2) this.#buffers.push(frame);
    if (this.#writing === undefined) this.#drained?.();
  }

  /** Removes the oldest segments if none of their entries is needed any more. */
  #reclaim(): void {
    for (;;) {
      const { oldest } = this.#contents;
      // Keep the current segment and those that queued frames will use.
      if (oldest === undefined || oldest >= (this.#segment?.number ?? 0)) return;
      if (this.holders().length > 0) return;
      this.#contents.dropOldest();
      this.#pool.remove(oldest);
    }
  }

  #fail(cause: unknown): void {
    if (this.#state === 'ended') return;
    this.#state = 'ended';
    this.#watermarkTimer?.();
    const error = cause instanceof Error ? cause : new Error(String(cause));
    this.#drained?.();
    if (this.#failed !== undefined) this.#failed(error);
    else this.#options.onFatal(error);
  }
}

const headBytesMax = headBytes + (groupMax + 1) * headGroupBytes;

assert(
  frameBytesMax >= frameHeaderBytes + headBytesMax + entryHeaderBytes + logPayloadBytesMax + 8,
  'the largest entry must fit into the first frame',
);
assert(
  logSegmentBytesMin >= 2 * (frameHeaderBytes + headBytesMax),
  'the smallest segment must have room after its head',
);
