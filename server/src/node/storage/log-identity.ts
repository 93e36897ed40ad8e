/**
 * Reads and writes `log/identity`, which shows at the next start whether the end of the log is lost. It
 * contains the data format and the log's salt, which are written once before anything else, and the
 * watermark, which says how much of the log was on disk.
 */
import type { Disk, DiskFile, Random } from '../../base/environment.ts';
import { checkFormat, dataFormat } from '../../base/format-error.ts';
import { checksum } from '../system/checksum.ts';
import { LogDamaged } from './damage.ts';
import { getInteger, putInteger } from './frame.ts';
import { readAround } from './read-around-bad-sectors.ts';
import { hasSegments, logFolder, removeIfThere } from './segments.ts';

/** Name of the file in the data folder. */
export const identityName: string = `${logFolder}/identity`;
const newIdentityName = `${identityName}.new`;
const identityBytes = 32;
/** `TLOG`. */
const identityMagic = 0x474f4c54;

/**
 * The watermark has its own page. It is overwritten often, and a half-written page must not damage
 * the identity.
 */
const watermarkOffset = 4096;
const watermarkBytes = 32;
/** Always write the whole page. An unreadable page can only be repaired that way. */
const watermarkPageBytes = 4096;

/**
 * How much of the log is certainly on disk. Before the log acknowledges writes to a new segment, it
 * saves a watermark that names this segment.
 */
export interface Watermark {
  /** Every frame up to this number was on disk. 0 if no frame was ever acknowledged. */
  readonly sequence: number;
  /** The segment with the newest frames. */
  readonly segment: number;
  /** Minimum size of that segment's file. */
  readonly segmentBytes: number;
}

interface LogIdentity {
  readonly format: number;
  readonly salt: number;
  /** Undefined if it cannot be read. */
  readonly watermark: Watermark | undefined;
}

const unused: Watermark = { sequence: 0, segment: 0, segmentBytes: 0 };

/**
 * Reads the identity. Returns undefined if the folder never had a log. Rejects with LogDamaged or
 * FormatError.
 */
export async function readIdentity(disk: Disk): Promise<LogIdentity | undefined> {
  if (!(await hasIdentity(disk))) return undefined;
  const file = await disk.open(identityName);
  const { bytes } = await readAround(file, 0, watermarkOffset + watermarkBytes);
  await file.close();
  const damaged = (what: string): LogDamaged =>
    new LogDamaged(what, { file: identityName, offset: 0 });
  if (bytes.length < identityBytes)
    throw damaged(`its identity has ${bytes.length} bytes, expected ${identityBytes} at least`);
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const crc = checksum(bytes.subarray(0, identityBytes - 4), 0);
  if (view.getUint32(identityBytes - 4, true) !== crc) throw damaged('its identity is unreadable');
  if (view.getUint32(0, true) !== identityMagic)
    throw damaged('its identity file has other content');
  const [format, salt] = [view.getUint32(4, true), view.getUint32(8, true)];
  checkFormat('log', format, identityName);
  return { format, salt, watermark: decodeWatermark(bytes.subarray(watermarkOffset), salt) };
}

export async function hasIdentity(disk: Disk): Promise<boolean> {
  return (await disk.list(logFolder)).includes('identity');
}

/**
 * Reads the identity of the log, or creates a log. When it resolves, the log folder and the
 * identity are on disk. Rejects with LogDamaged, FormatError or DiskError.
 */
export async function openIdentity(
  disk: Disk,
  { random }: { readonly random: Random },
): Promise<LogIdentity> {
  const known = await readIdentity(disk);
  if (known !== undefined) {
    // The version that has written the log cannot read what this one adds, and must refuse the folder from now on.
    if (known.format < dataFormat) await writeIdentity(disk, known.salt, known.watermark);
    // The first start may have ended before the name of the file was on disk.
    await disk.syncFolder(logFolder);
    return known;
  }
  // If there are segments but no identity, the identity was lost. This is not a new log.
  if (await hasSegments(disk))
    throw new LogDamaged('it has segments but no identity', { file: logFolder, offset: 0 });
  const identity = { format: dataFormat, salt: random.uint32(), watermark: unused };
  await writeIdentity(disk, identity.salt, unused);
  return identity;
}

async function writeIdentity(
  disk: Disk,
  salt: number,
  watermark: Watermark | undefined,
): Promise<void> {
  await disk.makeFolder(logFolder);
  await disk.syncFolder('');
  const bytes = new Uint8Array(watermarkOffset + watermarkPageBytes);
  const view = new DataView(bytes.buffer);
  view.setUint32(0, identityMagic, true);
  view.setUint32(4, dataFormat, true);
  view.setUint32(8, salt, true);
  view.setUint32(identityBytes - 4, checksum(bytes.subarray(0, identityBytes - 4), 0), true);
  if (watermark !== undefined) bytes.set(encodeWatermark(watermark, salt), watermarkOffset);
  await removeIfThere(disk, newIdentityName);
  const file: DiskFile = await disk.create(newIdentityName);
  await file.write(0, bytes);
  await file.sync();
  await file.close();
  await disk.rename(newIdentityName, identityName);
  await disk.syncFolder(logFolder);
}

/**
 * Writes the watermark of an open log. The file stays open, because a node with too many open files
 * must still be able to continue its log.
 */
export class WatermarkFile {
  #file: DiskFile;
  /** The last one that was written. */
  #watermark = unused;
  readonly #salt: number;
  /** The newest write. Each write waits for the previous one. */
  #writing: Promise<void> = Promise.resolve();

  private constructor(file: DiskFile, salt: number) {
    this.#file = file;
    this.#salt = salt;
  }

  static async open(disk: Disk, salt: number): Promise<WatermarkFile> {
    return new WatermarkFile(await disk.open(identityName), salt);
  }

  /**
   * Writes the watermark. Only one sector changes, so a power failure leaves the old or the new
   * value. When it resolves, the watermark is on disk. After a failure, all later writes fail as
   * well.
   */
  write(watermark: Watermark): Promise<void> {
    const bytes = encodeWatermark(watermark, this.#salt);
    this.#watermark = watermark;
    this.#writing = this.#writing.then(async () => {
      await this.#file.write(watermarkOffset, bytes);
      await this.#file.sync();
    });
    return this.#writing;
  }

  /**
   * Reads the file, and writes it again if it is damaged or missing. Resolves with that damage. Rejects
   * with DiskError.
   */
  async scrub(disk: Disk): Promise<LogDamaged | undefined> {
    const damage = await this.#damageOn(disk);
    if (damage === undefined) return undefined;
    const watermark = this.#watermark;
    this.#writing = this.#writing.then(async () => {
      await writeIdentity(disk, this.#salt, watermark);
      await this.#file.close();
      this.#file = await disk.open(identityName);
    });
    await this.#writing;
    return damage;
  }

  async #damageOn(disk: Disk): Promise<LogDamaged | undefined> {
    try {
      const found = await readIdentity(disk);
      if (found?.watermark !== undefined) return undefined;
      const what = found ? 'its watermark cannot be read' : 'its identity is missing';
      return new LogDamaged(what, { file: identityName, offset: 0 });
    } catch (error) {
      if (error instanceof LogDamaged) return error;
      throw error;
    }
  }

  /** Waits for the last write. Errors go to the caller of `write`. */
  async close(): Promise<void> {
    await this.#writing.catch(() => undefined);
    await this.#file.close();
  }
}

function encodeWatermark({ sequence, segment, segmentBytes }: Watermark, salt: number): Uint8Array {
  const bytes = new Uint8Array(watermarkPageBytes);
  const view = new DataView(bytes.buffer);
  putInteger(view, 0, sequence);
  putInteger(view, 8, segment);
  putInteger(view, 16, segmentBytes);
  view.setUint32(watermarkBytes - 4, checksum(bytes.subarray(0, watermarkBytes - 4), salt), true);
  return bytes;
}

function decodeWatermark(bytes: Uint8Array, salt: number): Watermark | undefined {
  if (bytes.length < watermarkBytes) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const crc = checksum(bytes.subarray(0, watermarkBytes - 4), salt);
  if (view.getUint32(watermarkBytes - 4, true) !== crc) return undefined;
  return {
    sequence: getInteger(view, 0),
    segment: getInteger(view, 8),
    segmentBytes: getInteger(view, 16),
  };
}
