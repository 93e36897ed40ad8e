/**
 * The disk of a node. The page keeps a copy of what was synced, so a kill is like a power failure:
 * the next process finds nothing else.
 */
import type { DiskFile } from '../../../../server/src/base/environment.ts';
import { MemoryDisk } from '../../../../server/src/node/system/memory-disk.ts';
import type { DiskChange, FileChange, Files } from '../messages.ts';
import { onMessage, tellPage } from './page.ts';

export class KeptDisk extends MemoryDisk {
  readonly #names = new Map<DiskFile, string>();
  /** Wait for the page, the oldest first. */
  readonly #stores: (() => void)[] = [];

  static async from(files: Files): Promise<KeptDisk> {
    const disk = new KeptDisk();
    onMessage(({ kind }) => {
      if (kind === 'stored') disk.#stores.shift()?.();
    });
    for (const [name, changes] of files) await disk.#load(name, changes);
    return disk;
  }

  override async create(name: string): Promise<DiskFile> {
    const file = await this.#load(name, []);
    await file.sync();
    return file;
  }

  override async rename(name: string, to: string): Promise<void> {
    await super.rename(name, to);
    this.#forget(to);
    this.#names.set(await this.open(to), to);
    await this.#store({ kind: 'rename', name, to });
  }

  override async remove(name: string): Promise<void> {
    await super.remove(name);
    this.#forget(name);
    await this.#store({ kind: 'remove', name });
  }

  #forget(name: string): void {
    for (const [file, its] of this.#names) if (its === name) this.#names.delete(file);
  }

  async #load(name: string, changes: readonly FileChange[]): Promise<DiskFile> {
    const file = await super.create(name);
    for (const change of changes) {
      if (change.kind === 'truncate') await file.truncate(change.size);
      else {
        const { offset, bytes } = change;
        await file.write(offset, typeof bytes === 'number' ? new Uint8Array(bytes) : bytes);
      }
    }
    this.#names.set(file, name);
    this.#record(file);
    return file;
  }

  /** Lets each `sync` of a file send its changes to the page. */
  #record(file: DiskFile): void {
    const unsynced: FileChange[] = [];
    const write = file.write.bind(file);
    const truncate = file.truncate.bind(file);
    file.write = (offset, bytes) => {
      const copy = isZero(bytes) ? bytes.length : new Uint8Array(bytes);
      unsynced.push({ kind: 'write', offset, bytes: copy });
      return write(offset, bytes);
    };
    file.truncate = (size) => {
      unsynced.push({ kind: 'truncate', size });
      return truncate(size);
    };
    file.sync = async () => {
      const name = this.#names.get(file);
      const changes = unsynced.splice(0);
      if (name !== undefined) await this.#store({ kind: 'append', name, changes });
    };
  }

  #store(change: DiskChange): Promise<void> {
    tellPage({ kind: 'store', change });
    return new Promise((resolve) => this.#stores.push(resolve));
  }
}

/** A node prepares megabytes of zeros, and `every` would need much longer for them. */
function isZero(bytes: Uint8Array): boolean {
  for (let at = 0; at < bytes.length; at += 1) if (bytes[at] !== 0) return false;
  return true;
}
