import type { Disk, DiskFile } from '../../src/base/environment.ts';
import { MemoryDisk } from '../../src/node/system/memory-disk.ts';

/** A disk in memory that can become slow. */
export class SlowDisk extends MemoryDisk {
  /** How long a sync takes. */
  syncMs = 0;

  override async open(...args: Parameters<Disk['open']>): Promise<DiskFile> {
    return this.#slowed(await super.open(...args));
  }

  override async create(...args: Parameters<Disk['create']>): Promise<DiskFile> {
    return this.#slowed(await super.create(...args));
  }

  #slowed(file: DiskFile): DiskFile {
    const sync = file.sync.bind(file);
    file.sync = async () => {
      if (this.syncMs > 0) await new Promise((resolve) => setTimeout(resolve, this.syncMs));
      await sync();
    };
    return file;
  }
}
