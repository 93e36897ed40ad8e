/**
 * Files for data that does not stay in memory, such as large tuples. A file belongs to one group, only
 * grows, and is removed as a whole. It is a sequence of records, each compressed if that pays:
 *
 * `CRC 4 · lane 4 · bytes of the contents 4 · encoding 1 (0 plain, 1 Brotli) · data`
 */
import { malformed, word } from '@tuplet/proto';
import { assert, present } from '../../base/assert.ts';
import { type Cancel, type Disk, DiskError } from '../../base/environment.ts';
import { addressOf, type FileAddress, placeAt } from '../../base/file-address.ts';
import type { GroupId } from '../../base/ids.ts';
import { logPayloadBytesMax } from '../../base/limits.ts';
import { compress, decompress } from '../system/brotli.ts';
import { checksum } from '../system/checksum.ts';
import { FileDamaged } from './damage.ts';
import { removeIfThere } from './segments.ts';

/**
 * A file gets no more records above this size, in bytes. A full disk must have room to copy most of a
 * file, and a terabyte should not need more than some 10,000 of them.
 */
const fileBytesDefault = 32 * 1_024 * 1_024;
/** Maximum size of the contents of a record, in bytes. */
const contentBytesMax = logPayloadBytesMax;
/**
 * Contents are stored compressed only if that leaves at most this share. Each replica must decompress
 * them, which takes 5 µs for a kilobyte.
 */
const compressedShareMax = 0.7;

/**
 * If the records of a file are read in order, as in a queue, this many bytes are read at once. A read
 * costs 20 µs even from the page cache.
 */
const readAheadBytes = 256 * 1_024;
/** For how many files this is done at the same time. */
const readAheadFiles = 32;

/** The folder of these files. */
export const filesFolder = 'files';
const headBytes = 13;
const laneAt = 4;
const sizeAt = 8;
const encodingAt = 12;
const brotli = 1;

/** The files that a snapshot needs: their numbers, and their minimum sizes in bytes. */
export type NamedFiles = ReadonlyMap<number, number>;

/** Returns a record. Each lane of a group has its own files. Tuples use lane 0. */
export function packRecord(lane: number, contents: Uint8Array): Uint8Array {
  assert(contents.length <= contentBytesMax, 'the contents of a record exceed their limit');
  const compressed = compress(contents);
  const isSmaller = compressed.length <= compressedShareMax * contents.length;
  const data = isSmaller ? compressed : contents;
  const record = Buffer.allocUnsafe(headBytes + data.length);
  record.writeUInt32LE(lane, laneAt);
  record.writeUInt32LE(contents.length, sizeAt);
  record[encodingAt] = isSmaller ? brotli : 0;
  record.set(data, headBytes);
  record.writeUInt32LE(checksum(record.subarray(laneAt), 0), 0);
  return record;
}

/** Whether a record is complete and has the right checksum. */
export function isIntact(record: Uint8Array): boolean {
  return record.length >= headBytes && word(record, 0) === checksum(record.subarray(laneAt), 0);
}

/** Returns the contents of an intact record, in memory of their own. Throws DecodeError. */
export function unpackRecord(record: Uint8Array): Uint8Array {
  const size = word(record, sizeAt);
  if (size > contentBytesMax || (record[encodingAt] ?? 0) > brotli)
    throw malformed('a record is too large, or has an unknown encoding');
  const stored = record.subarray(headBytes);
  const data = record[encodingAt] === brotli ? decompress(stored, size) : new Uint8Array(stored);
  if (data?.length !== size) throw malformed('a record does not have the size that it names');
  // The `slice` of a Buffer would not copy.
  return new Uint8Array(data.buffer, data.byteOffset, size);
}

/** A file on disk. */
export interface StoredFile {
  readonly number: number;
  readonly group: GroupId;
  /** Its durable size. */
  bytes: number;
  /** Set if a snapshot names the file, but the start did not find it. */
  readonly isMissing?: boolean;
}

export interface FileStoreOptions {
  /** Replaces `fileBytesDefault` in tests. */
  readonly fileBytes?: number;
}

/** The files of all groups of a node. */
export class FileStore {
  /** All files by number. */
  readonly all: Map<number, StoredFile> = new Map();
  /** The damage that was found and is not repaired yet, by group and file. Has no empty maps. */
  readonly damaged: Map<GroupId, Map<number, FileDamaged>> = new Map();
  readonly fileBytes: number;
  readonly #disk: Disk;
  readonly #holds = new Set<{ readonly files: Pick<NamedFiles, 'has'> }>();
  /** The last read of each recently used file. */
  readonly #reads = new Map<number, { readonly offset: number; readonly bytes: Uint8Array }>();
  #lastNumber = 0;
  #hasFolder = false;

  private constructor(disk: Disk, options: FileStoreOptions) {
    this.#disk = disk;
    this.fileBytes = options.fileBytes ?? fileBytesDefault;
  }

  /** Lists the files, without reading or changing them. Rejects with DiskError. */
  static async open(disk: Disk, options: FileStoreOptions = {}): Promise<FileStore> {
    const store = new FileStore(disk, options);
    for (const name of await disk.list(filesFolder)) {
      const [, group, digits] = /^(\d{3})-(\d{10})$/.exec(name) ?? [];
      if (group === undefined) continue;
      const number = Number(digits);
      const file = await disk.open(`${filesFolder}/${name}`);
      const bytes = await file.size().finally(() => file.close());
      store.all.set(number, { number, group: Number(group) as GroupId, bytes });
      store.#lastNumber = Math.max(store.#lastNumber, number);
    }
    return store;
  }

  /** These files with their present sizes, for a snapshot. */
  named(numbers: Iterable<number>): NamedFiles {
    return new Map([...numbers].map((number) => [number, this.all.get(number)?.bytes ?? 0]));
  }

  /** Call it at the start with the files of each snapshot. Notes those that are missing or too short. */
  expect(group: GroupId, files: NamedFiles): void {
    for (const [number, needed] of files) {
      const found = this.all.get(number);
      if (found !== undefined && found.bytes >= needed) continue;
      // No new file must get the number of a lost one.
      this.#lastNumber = Math.max(this.#lastNumber, number);
      const file = found ?? { number, group, bytes: 0, isMissing: true };
      this.all.set(number, file);
      const what = file.isMissing ? 'it is missing' : `it has ${file.bytes} of ${needed} bytes`;
      this.#note(number, new FileDamaged(what, { file: fileName(file), offset: file.bytes }));
    }
  }

  /** Keeps files from being removed, until the returned function is called. */
  hold(files: Pick<NamedFiles, 'has'>): Cancel {
    const hold = { files };
    this.#holds.add(hold);
    return () => void this.#holds.delete(hold);
  }

  isHeld(number: number): boolean {
    for (const { files } of this.#holds) if (files.has(number)) return true;
    return false;
  }

  /** Returns a record as it is on disk, or why it cannot be read. Blocks the process meanwhile. */
  peek(address: FileAddress): Uint8Array | FileDamaged {
    const { file, offset, length } = placeAt(address);
    const ahead = this.#readAhead(address);
    if (ahead !== undefined && this.#isAt(ahead, address)) return ahead;
    const name = this.#nameAt(address);
    try {
      const bytes = this.#disk.readNow(name, offset, length);
      if (this.#reads.size >= readAheadFiles) this.#reads.clear();
      this.#reads.set(file, { offset, bytes });
      return this.#checked(bytes, address);
    } catch (error) {
      return unreadable(error, name, offset);
    }
  }

  /** Returns a record that follows the previous one closely, unchecked. Otherwise undefined. */
  #readAhead(address: FileAddress): Uint8Array | undefined {
    const { file, offset, length } = placeAt(address);
    const last = this.#reads.get(file);
    const at = offset - (last?.offset ?? offset);
    if (last === undefined || at <= 0 || length > readAheadBytes) return undefined;
    if (at + length <= last.bytes.length) return last.bytes.subarray(at, at + length);
    if (at > last.bytes.length + 4 * length) return undefined;
    try {
      const bytes = this.#disk.readNow(this.#nameAt(address), offset, readAheadBytes);
      this.#reads.set(file, { offset, bytes });
      return bytes.subarray(0, length);
    } catch (error) {
      // The bad sector may be in a later record.
      if (error instanceof DiskError) return undefined;
      throw error;
    }
  }

  /** Like `peek`, but adds damage to `damaged`. */
  check(address: FileAddress): Uint8Array | FileDamaged {
    const record = this.peek(address);
    if (record instanceof FileDamaged) this.#note(placeAt(address).file, record);
    return record;
  }

  /** Like `check`, but throws FileDamaged. */
  record(address: FileAddress): Uint8Array {
    const record = this.check(address);
    if (record instanceof FileDamaged) throw record;
    return record;
  }

  /** Like `check`, but returns the contents of the record, or undefined. */
  read(address: FileAddress): Uint8Array | undefined {
    const record = this.check(address);
    return record instanceof FileDamaged ? undefined : unpackRecord(record);
  }

  /**
   * Reads records of a history without blocking: those of one file, together with all that is between them.
   * Resolves with the contents of each, or with why it cannot be read.
   */
  async load(addresses: readonly FileAddress[]): Promise<readonly (Uint8Array | string)[]> {
    const places = addresses.map((address) => placeAt(address));
    const start = Math.min(...places.map(({ offset }) => offset));
    const end = Math.max(...places.map(({ offset, length }) => offset + length));
    const [first] = addresses as [FileAddress];
    const name = this.#nameAt(first);
    const noted = (damage: FileDamaged): string => {
      this.#note(placeAt(first).file, damage);
      return damage.message;
    };
    let bytes: Uint8Array;
    try {
      const file = await this.#disk.open(name);
      bytes = await file.read(start, end - start).finally(() => file.close());
    } catch (error) {
      // The file may have been removed meanwhile, because its jobs were too old.
      const isRemoved = this.#nameAt(first) !== name;
      const text = isRemoved ? `${name} was removed` : noted(unreadable(error, name, start));
      return addresses.map(() => text);
    }
    return places.map(({ offset, length }, at) => {
      const found = bytes.subarray(offset - start, offset - start + length);
      const record = this.#checked(found, addresses[at] as FileAddress);
      return record instanceof FileDamaged ? noted(record) : unpackRecord(record);
    });
  }

  #note(number: number, damage: FileDamaged): void {
    const group = this.all.get(number)?.group;
    if (group === undefined) return;
    const files = this.damaged.get(group) ?? new Map<number, FileDamaged>();
    if (!files.has(number)) this.damaged.set(group, files.set(number, damage));
  }

  /** Removes files of a group from `damaged`, because nothing needs their damaged records any more. */
  repaired(group: GroupId, numbers: Iterable<number>): void {
    const files = this.damaged.get(group);
    for (const number of numbers) files?.delete(number);
    if (files?.size === 0) this.damaged.delete(group);
  }

  /** Creates an empty file. Rejects with DiskError. */
  async create(group: GroupId): Promise<StoredFile> {
    if (!this.#hasFolder) {
      await this.#disk.makeFolder(filesFolder);
      await this.#disk.syncFolder('');
    }
    this.#lastNumber += 1;
    const created = { number: this.#lastNumber, group, bytes: 0 };
    // If this fails, the folder may have been deleted.
    this.#hasFolder = false;
    await (await this.#disk.create(fileName(created))).close();
    this.#hasFolder = true;
    this.all.set(created.number, created);
    return created;
  }

  /**
   * Gives another group a file with the same records, and returns its number, which it first adds to `held`.
   * Rejects with DiskError.
   */
  async link(number: number, group: GroupId, held: Set<number>): Promise<number> {
    const original = present(this.all.get(number), 'a file with tuples must be known');
    this.#lastNumber += 1;
    const linked = { number: this.#lastNumber, group, bytes: original.bytes };
    held.add(linked.number);
    try {
      await this.#disk.link(fileName(original), fileName(linked));
      await this.#disk.syncFolder(filesFolder);
      this.all.set(linked.number, linked);
    } catch (error) {
      if (!(error instanceof DiskError && error.kind === 'missing')) throw error;
      // The group will repair its records.
      this.expect(group, new Map([[linked.number, linked.bytes]]));
    }
    return linked.number;
  }

  /** Adds bytes to a file, and makes them durable. Rejects with DiskError. */
  async append(to: StoredFile, bytes: Uint8Array): Promise<void> {
    const file = await this.#disk.open(fileName(to));
    try {
      await file.write(to.bytes, bytes);
      await file.sync();
    } catch (error) {
      // The part that fitted must not use up the room for the next attempt.
      if (error instanceof DiskError && error.kind === 'full') await file.truncate(to.bytes);
      throw error;
    } finally {
      await file.close();
    }
    if (to.bytes === 0) await this.#disk.syncFolder(filesFolder);
    to.bytes += bytes.length;
  }

  /** Removes a file that nothing needs. If a power failure brings it back, it is removed again. */
  async remove(file: StoredFile): Promise<void> {
    this.all.delete(file.number);
    this.#reads.delete(file.number);
    await removeIfThere(this.#disk, fileName(file));
  }

  #nameAt(address: FileAddress): string {
    const { file: number } = placeAt(address);
    const file = this.all.get(number);
    return file === undefined ? `${filesFolder}/*-${digitsOf(number)}` : fileName(file);
  }

  /** The checksum of the address also detects an intact record that belongs elsewhere. */
  #isAt(record: Uint8Array, address: FileAddress): boolean {
    return isIntact(record) && word(record, 0) === placeAt(address).checksum;
  }

  #checked(record: Uint8Array, address: FileAddress): Uint8Array | FileDamaged {
    if (this.#isAt(record, address)) return record;
    const { offset, length } = placeAt(address);
    const what = record.length < length ? 'it is too short' : 'a checksum is wrong';
    return new FileDamaged(what, { file: this.#nameAt(address), offset });
  }
}

/** Appends records to new files of a group, and holds these files. Wait for each call before the next. */
export class FileWriter {
  /** The files that are held. */
  readonly files: Set<number> = new Set();
  /** Ends the writer, and holds its files no longer. */
  readonly close: Cancel;
  readonly #store: FileStore;
  readonly #group: GroupId;
  /** The last file of each lane. */
  readonly #open = new Map<number, StoredFile>();

  constructor(store: FileStore, group: GroupId) {
    this.#store = store;
    this.#group = group;
    this.close = store.hold(this.files);
  }

  /** Resolves with the addresses of the records when they are durable. Rejects with DiskError. */
  async append(records: readonly Uint8Array[]): Promise<readonly FileAddress[]> {
    const addresses: FileAddress[] = [];
    while (addresses.length < records.length) {
      const lane = word(records[addresses.length] as Uint8Array, laneAt);
      const file = await this.#fileOf(lane);
      const first = addresses.length;
      let offset = file.bytes;
      for (const record of records.slice(first)) {
        if (word(record, laneAt) !== lane || offset >= this.#store.fileBytes) break;
        const { length } = record;
        addresses.push(addressOf({ file: file.number, offset, length, checksum: word(record, 0) }));
        offset += length;
      }
      // After an error, the end of the file is unknown.
      this.#open.delete(lane);
      await this.#store.append(file, Buffer.concat(records.slice(first, addresses.length)));
      if (offset < this.#store.fileBytes) this.#open.set(lane, file);
    }
    return addresses;
  }

  /** Holds only the unfinished files that pass `isKept`. Others get no more records. */
  keepOnly(isKept: (file: StoredFile) => boolean): void {
    this.files.clear();
    for (const [lane, file] of this.#open) {
      if (isKept(file)) this.files.add(file.number);
      else this.#open.delete(lane);
    }
  }

  async #fileOf(lane: number): Promise<StoredFile> {
    const file = this.#open.get(lane) ?? (await this.#store.create(this.#group));
    this.files.add(file.number);
    return file;
  }
}

/** Name of a file in the data folder. */
export function fileName({ group, number }: Pick<StoredFile, 'group' | 'number'>): string {
  return `${filesFolder}/${String(group).padStart(3, '0')}-${digitsOf(number)}`;
}

function digitsOf(number: number): string {
  return String(number).padStart(10, '0');
}

function unreadable(error: unknown, file: string, offset: number): FileDamaged {
  if (!(error instanceof DiskError)) throw error;
  return new FileDamaged(`it cannot be read: ${error.message}`, { file, offset });
}
