/**
 * A disk in memory, for nodes that run inside a test (`tuplet/testing`). It keeps its data as long
 * as the object exists and never fails. The simulator has its own disk, which can fail, in `sim/`.
 */
import { type Cancel, type Disk, DiskError, type DiskFile } from '../../base/environment.ts';

/** A disk in memory. A closed node can be opened again with the same disk. */
export class MemoryDisk implements Disk {
  readonly #files: Map<string, MemoryFile> = new Map();
  #locked = false;

  async open(name: string): Promise<DiskFile> {
    return this.#file(name);
  }

  async create(name: string): Promise<DiskFile> {
    if (this.#files.has(name)) throw new DiskError('denied', `the file exists: ${name}`);
    const file = new MemoryFile();
    this.#files.set(name, file);
    return file;
  }

  readNow(name: string, offset: number, size: number): Uint8Array {
    return this.#file(name).readNow(offset, size);
  }

  async rename(from: string, to: string): Promise<void> {
    const file = this.#file(from);
    this.#files.delete(from);
    this.#files.set(to, file);
  }

  async link(from: string, to: string): Promise<void> {
    const bytes = this.readNow(from, 0, Number.POSITIVE_INFINITY);
    const copy = await this.create(to);
    await copy.write(0, bytes);
    await copy.sync();
  }

  async remove(name: string): Promise<void> {
    this.#file(name);
    this.#files.delete(name);
  }

  async list(folder: string): Promise<readonly string[]> {
    const prefix = folder === '' ? '' : `${folder}/`;
    const names = [...this.#files.keys()].filter((name) => name.startsWith(prefix));
    const leaves = names.map((name) => name.slice(prefix.length));
    return leaves.filter((leaf) => !leaf.includes('/')).sort();
  }

  async makeFolder(): Promise<void> {
    // Folders exist as soon as they contain a file.
  }

  async syncFolder(): Promise<void> {
    // Nothing to do: the data does not outlive the process.
  }

  async lock(): Promise<Cancel> {
    if (this.#locked) throw new DiskError('locked', 'another node has this disk');
    this.#locked = true;
    return () => {
      this.#locked = false;
    };
  }

  #file(name: string): MemoryFile {
    const file = this.#files.get(name);
    if (file === undefined) throw new DiskError('missing', `no such file: ${name}`);
    return file;
  }
}

const chunkBytes = 65_536;
const zeros = Buffer.alloc(chunkBytes);

/**
 * A file made of chunks. Chunks that contain only zeros, as in prepared log segments, use no
 * memory.
 */
class MemoryFile implements DiskFile {
  readonly #chunks: Map<number, Uint8Array> = new Map();
  #size = 0;

  async write(offset: number, bytes: Uint8Array): Promise<void> {
    for (let done = 0; done < bytes.length;) {
      const at = offset + done;
      const within = at % chunkBytes;
      const part = bytes.subarray(done, done + chunkBytes - within);
      this.#writeChunk((at - within) / chunkBytes, within, part);
      done += part.length;
    }
    this.#size = Math.max(this.#size, offset + bytes.length);
  }

  async read(offset: number, size: number, scratch?: Uint8Array): Promise<Uint8Array> {
    return this.readNow(offset, size, scratch);
  }

  readNow(offset: number, size: number, scratch?: Uint8Array): Uint8Array {
    const end = Math.max(offset, Math.min(this.#size, offset + size));
    const fits = scratch !== undefined && scratch.length >= end - offset;
    const bytes = fits ? scratch.subarray(0, end - offset).fill(0) : new Uint8Array(end - offset);
    for (let at = offset; at < end;) {
      const within = at % chunkBytes;
      const length = Math.min(end - at, chunkBytes - within);
      const chunk = this.#chunks.get((at - within) / chunkBytes);
      if (chunk !== undefined) bytes.set(chunk.subarray(within, within + length), at - offset);
      at += length;
    }
    return bytes;
  }

  async sync(): Promise<void> {
    // Nothing to do: the data is only in memory.
  }

  async size(): Promise<number> {
    return this.#size;
  }

  async truncate(size: number): Promise<void> {
    // Clear the rest of the chunk, because it must read as zeros if the file grows again.
    for (const [index, chunk] of this.#chunks) {
      if (index * chunkBytes >= size) this.#chunks.delete(index);
      else if ((index + 1) * chunkBytes > size) chunk.fill(0, size - index * chunkBytes);
    }
    this.#size = size;
  }

  async close(): Promise<void> {
    // Nothing to release.
  }

  #writeChunk(index: number, within: number, bytes: Uint8Array): void {
    let chunk = this.#chunks.get(index);
    if (chunk === undefined) {
      if (zeros.compare(bytes, 0, bytes.length, 0, bytes.length) === 0) return;
      chunk = new Uint8Array(chunkBytes);
      this.#chunks.set(index, chunk);
    }
    chunk.set(bytes, within);
  }
}
