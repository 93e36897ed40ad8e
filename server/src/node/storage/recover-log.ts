/**
 * Recovers a log at the start: finds its end, removes unfinished writes there, and rejects a
 * damaged log. DESIGN.md, "Recovery", has the rules and the reasons.
 */
import { present } from '../../base/assert.ts';
import type { Disk } from '../../base/environment.ts';
import type { GroupId } from '../../base/ids.ts';
import { LogDamaged } from './damage.ts';
import type { RecoveredGroup, SnapshotBase } from './entry.ts';
import { type FoundFrame, frameAlignBytes, frameAt, seedOf } from './frame.ts';
import type { LogContents } from './log-contents.ts';
import { identityName, type Watermark } from './log-identity.ts';
import { type ReadAround, readAround } from './read-around-bad-sectors.ts';
import { Replay } from './replay.ts';
import { logFolder, removeIfThere, type Segment, segmentName, segmentNumber } from './segments.ts';

interface RecoveryOptions {
  readonly disk: Disk;
  readonly salt: number;
  /** Undefined if it cannot be read. */
  readonly watermark: Watermark | undefined;
  readonly segmentBytes: number;
  /** The snapshots that the caller will load. */
  readonly bases: ReadonlyMap<GroupId, SnapshotBase>;
}

/** A segment in memory. */
interface SegmentImage extends Omit<Segment, 'bytes'> {
  readonly bytes: Uint8Array;
  readonly view: DataView;
  readonly seed: number;
  readonly unreadable: ReadAround['unreadable'];
}

/** An unfinished write at the end of a segment. */
interface TornBytes {
  readonly file: string;
  /** Offsets in the file. */
  readonly from: number;
  readonly to: number;
}

interface LogTail {
  readonly segment: Segment;
  readonly offset: number;
}

/** A recovered log that can be continued. */
export interface Recovery {
  /** Undefined if no frame was ever written. */
  readonly tail: LogTail | undefined;
  readonly sequence: number;
  readonly previous: number;
  readonly contents: LogContents;
  readonly groups: readonly RecoveredGroup[];
  readonly spares: readonly Segment[];
  readonly nextSegment: number;
  /** Warnings for the operator. */
  readonly warnings: readonly string[];
}

/** Recovers a log. If it rejects with LogDamaged, it has changed nothing. */
export async function recover(options: RecoveryOptions): Promise<Recovery> {
  const { disk } = options;
  const walk = new FrameWalk(options, await segmentNumbers(disk));
  await walk.run();
  const groups = walk.replay.finish();
  const warnings = await trimTail(disk, walk.tornTail());
  await removeIfThere(disk, `${logFolder}/new`);
  return await walk.settle(groups, warnings);
}

/** Overwrites unfinished writes with zeros. Returns a warning for each. */
async function trimTail(disk: Disk, torn: readonly TornBytes[]): Promise<readonly string[]> {
  const warnings: string[] = [];
  for (const { file: name, from, to } of torn) {
    const file = await disk.open(name);
    await file.write(from, new Uint8Array(to - from));
    await file.sync();
    await file.close();
    warnings.push(
      `${to - from} bytes of an unfinished write were trimmed (${name}, offset ${from})`,
    );
  }
  return warnings;
}

/**
 * Reads a log without changing it. If it is damaged, returns the state before the damage, and the
 * error.
 */
export async function readLog(
  options: RecoveryOptions,
): Promise<{ readonly replay: Replay; readonly damage: LogDamaged | undefined }> {
  const numbers = await segmentNumbers(options.disk);
  const walk = new FrameWalk(options, numbers);
  try {
    await walk.run();
    return { replay: walk.replay, damage: undefined };
  } catch (error) {
    if (!(error instanceof LogDamaged)) throw error;
    // The first walk may have applied half of the damaged frame.
    const before = new FrameWalk(options, numbers, (error.place.sequence ?? 0) - 1);
    await before.run();
    return { replay: before.replay, damage: error };
  }
}

async function segmentNumbers(disk: Disk): Promise<readonly number[]> {
  const numbers = (await disk.list(logFolder)).map(segmentNumber);
  return numbers.filter((number) => number !== undefined);
}

/** Reads the frames of all segments in order. Has one segment in memory at a time. */
class FrameWalk {
  readonly replay: Replay;
  readonly #options: RecoveryOptions;
  readonly #numbers: readonly number[];
  /** The current position in `#numbers`. -1 before the first frame. */
  #at = -1;
  #tailOffset = 0;
  #sequence = 0;
  #previous = 0;
  /**
   * Offset of the last frame. It is written again before the log continues. Only one frame is
   * written at a time, so all earlier ones are on disk.
   */
  #lastFrom = 0;
  /** Segments with data after the last frame, in order. */
  readonly #torn: TornBytes[] = [];
  readonly #sizes: number[] = [];
  /** Memory of the previous segment, which the next one reuses. */
  #memory: Uint8Array = new Uint8Array(0);

  /** The last frame before the damage, if the log is known to be damaged. */
  readonly #until: number | undefined;

  constructor(options: RecoveryOptions, numbers: readonly number[], until?: number) {
    this.#options = options;
    this.#numbers = numbers;
    this.#until = until;
    this.replay = new Replay(options.bases);
  }

  /** Reads every segment. Throws LogDamaged, unless the log is known to be damaged. */
  async run(): Promise<void> {
    let ended = false;
    for (const [position, number] of this.#numbers.entries()) {
      const image = await this.#read(number);
      this.#sizes.push(image.bytes.length);
      const from = ended ? undefined : this.#follow(image, position);
      // The next segment was never used, or its first frame is incomplete. There are no valid frames
      // after this point.
      if (from === undefined) ended = true;
      if (this.#until === undefined) {
        this.#rejectUnreadable(image);
        this.#searchBehind(image, from ?? 0);
      }
      await image.file.close();
    }
    if (this.#until === undefined) this.#rejectLoss();
  }

  /** Returns the data after the last frame. */
  tornTail(): readonly TornBytes[] {
    return this.#torn;
  }

  /**
   * Opens the segments that are still used, and makes sure that the recovered frames are on disk.
   */
  async settle(groups: readonly RecoveredGroup[], warnings: readonly string[]): Promise<Recovery> {
    const { disk, segmentBytes, watermark } = this.#options;
    const spares: Segment[] = [];
    let tail: LogTail | undefined;
    for (const [position, number] of this.#numbers.entries()) {
      if (position < this.#at) continue;
      const file = await disk.open(segmentName(number));
      const bytes = present(this.#sizes[position], 'the segment must have been read');
      if (position === this.#at) {
        // If segments are small, a large frame may have extended the file.
        const made = watermark?.segment === number ? watermark.segmentBytes : bytes;
        tail = { segment: { number, file, bytes: made }, offset: this.#tailOffset };
        // Write the last frame again. After a failed sync it may exist only in memory, and no later
        // sync would write it.
        const last = await file.read(this.#lastFrom, this.#tailOffset - this.#lastFrom);
        await file.write(this.#lastFrom, last);
        await file.sync();
      } else if (bytes === segmentBytes && this.#isNext(position)) {
        spares.push({ number, file, bytes });
      } else {
        // This segment cannot be used: it was prepared with another size, or an earlier one is
        // missing. Remove the highest segment first, so that there is never a gap.
        await file.close();
        await this.#dropFrom(position);
        break;
      }
    }
    await disk.syncFolder(logFolder);
    const newest = spares[spares.length - 1] ?? tail?.segment;
    return {
      tail,
      sequence: this.#sequence,
      previous: this.#previous,
      contents: this.replay.contents,
      groups,
      spares,
      nextSegment: (newest?.number ?? 0) + 1,
      warnings,
    };
  }

  #isNext(position: number): boolean {
    const before = position === 0 ? 0 : this.#numbers[position - 1];
    return before !== undefined && this.#numbers[position] === before + 1;
  }

  async #dropFrom(position: number): Promise<void> {
    const { disk } = this.#options;
    for (const number of this.#numbers.slice(position).reverse()) {
      await disk.remove(segmentName(number));
      await disk.syncFolder(logFolder);
    }
  }

  async #read(number: number): Promise<SegmentImage> {
    const file = await this.#options.disk.open(segmentName(number));
    const { bytes, unreadable } = await readAround(file, 0, await file.size(), this.#memory);
    this.#memory = bytes;
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    const seed = seedOf(this.#options.salt, number);
    return { number, file, bytes, view, seed, unreadable };
  }

  /**
   * Reads the next frames in this segment. Returns the offset after them, or undefined if there are
   * none.
   */
  #follow(image: SegmentImage, position: number): number | undefined {
    let offset = 0;
    for (;;) {
      const frame = frameAt(image.bytes, image.view, offset, image.seed);
      if (frame === undefined || !this.#continues(frame, image, position, offset)) break;
      this.#take(frame, image, offset);
      offset = frame.end;
      this.#tailOffset = offset;
      this.#at = position;
    }
    return offset > 0 ? offset : undefined;
  }

  #continues(frame: FoundFrame, image: SegmentImage, position: number, offset: number): boolean {
    if (frame.sequence > (this.#until ?? Number.POSITIVE_INFINITY)) return false;
    if (offset === 0 && position === 0 && image.number > 1) return true;
    if (offset === 0 && !this.#isNext(position)) return false;
    return frame.sequence === this.#sequence + 1 && frame.previous === this.#previous;
  }

  #take(frame: FoundFrame, image: SegmentImage, offset: number): void {
    const place = placeIn(image, offset, frame.sequence);
    if (offset === 0) this.replay.enter(image.number);
    this.replay.take(image.bytes.subarray(frame.bodyFrom, frame.bodyTo), place);
    this.replay.contents.setEnd(image.number, frame.end);
    this.#sequence = frame.sequence;
    this.#previous = frame.crc;
    this.#lastFrom = offset;
  }

  /** Throws LogDamaged if a segment has unreadable bytes, because they may have been a frame. */
  #rejectUnreadable(image: SegmentImage): void {
    if (image.unreadable === undefined) return;
    const { offset, why } = image.unreadable;
    const place = placeIn(image, offset, this.#sequence + 1);
    throw new LogDamaged(`it cannot be read: ${why}`, place);
  }

  /**
   * Throws LogDamaged if the log ends before the watermark. So a missing end is detected even if
   * there are no later frames.
   */
  #rejectLoss(): void {
    const { watermark } = this.#options;
    if (watermark === undefined) {
      const place = { file: identityName, offset: 0, sequence: this.#sequence + 1 };
      throw new LogDamaged('its watermark cannot be read, so its end may be missing', place);
    }
    // The first start ended before anything was acknowledged.
    if (watermark.sequence === 0) return;
    const { sequence, segment, segmentBytes } = watermark;
    // A segment gets its name when it has its full size, so a crash cannot shorten it.
    const isWhole = (this.#sizes[this.#numbers.indexOf(segment)] ?? 0) >= segmentBytes;
    if (!isWhole || this.#sequence < sequence) throw this.#lossAtTail();
  }

  /** The error for a missing frame. It names the file that is missing or too short. */
  #lossAtTail(): LogDamaged {
    const { segment = 0, segmentBytes = 0 } = this.#options.watermark ?? {};
    const sequence = this.#sequence + 1;
    const tail = this.#numbers[Math.max(this.#at, 0)] ?? segment;
    // The expected size is that of the newest segment. Sizes differ only if a newer version has
    // changed them.
    const short = this.#sizes.findIndex(
      (bytes, position) => position >= this.#at && bytes < segmentBytes,
    );
    const next = this.#at < 0 ? tail : tail + 1;
    const missing = [next, segment].find(
      (each) => each <= segment && !this.#numbers.includes(each),
    );
    if (missing !== undefined) {
      const place = { file: segmentName(missing), offset: 0, sequence };
      return new LogDamaged('a segment is missing', place);
    }
    if (short >= 0) {
      const file = segmentName(this.#numbers[short] ?? tail);
      const place = { file, offset: short === this.#at ? this.#tailOffset : 0, sequence };
      const what = `a segment has ${this.#sizes[short]} bytes, expected ${segmentBytes}`;
      return new LogDamaged(what, place);
    }
    const place = { file: segmentName(tail), offset: this.#tailOffset, sequence };
    return new LogDamaged('a frame that was durable cannot be read', place);
  }

  /** Searches after the last frame for frames that prove damage, and for an unfinished write. */
  #searchBehind(image: SegmentImage, from: number): void {
    const { bytes } = image;
    let first = -1;
    let last = -1;
    for (let block = from; block < bytes.length; block += searchBytes) {
      const end = Math.min(block + searchBytes, bytes.length);
      if (isZero(bytes, block, end)) continue;
      for (let at = block; at < end; at += frameAlignBytes) {
        const next = at + frameAlignBytes;
        if (next <= bytes.length && image.view.getBigUint64(at) === 0n) continue;
        if (first < 0) first = at;
        last = Math.min(next, bytes.length);
        this.#judge(image, at);
      }
    }
    if (first >= 0) this.#torn.push({ file: segmentName(image.number), from: first, to: last });
  }

  #judge(image: SegmentImage, at: number): void {
    const frame = frameAt(image.bytes, image.view, at, image.seed);
    if (frame !== undefined && frame.durable > this.#sequence) throw this.#lossAtTail();
  }
}

const searchBytes = 64 * 1024;
const zeros = new Uint8Array(searchBytes);

/**
 * Compares up to `searchBytes` at a time. This is fast, which matters because a start checks all
 * prepared space.
 */
function isZero(bytes: Uint8Array, from: number, to: number): boolean {
  return Buffer.compare(bytes.subarray(from, to), zeros.subarray(0, to - from)) === 0;
}

function placeIn(image: SegmentImage, offset: number, sequence?: number): LogDamaged['place'] {
  const file = segmentName(image.number);
  return sequence === undefined ? { file, offset } : { file, offset, sequence };
}
