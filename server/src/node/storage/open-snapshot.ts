import type { Cancel, DiskFile } from '../../base/environment.ts';
import { SnapshotDamaged } from './damage.ts';

/** An open snapshot file, which can still be read after it was deleted, even several times. */
export class OpenSnapshot {
  /** Whether the snapshot has addresses of records. Their files also stay until it is closed. */
  readonly hasFiles: boolean;
  readonly #release: Cancel | undefined;
  readonly #file: DiskFile;
  readonly #read: () => AsyncGenerator<Uint8Array, unknown, undefined>;
  readonly #onDamage: (damage: SnapshotDamaged) => void;
  /** How many uses keep the file open: each reader, and the owner until `close`. */
  #uses = 1;

  constructor(
    file: DiskFile,
    read: () => AsyncGenerator<Uint8Array, unknown, undefined>,
    onDamage: (damage: SnapshotDamaged) => void,
    release: Cancel | undefined,
  ) {
    this.hasFiles = release !== undefined;
    this.#release = release;
    this.#file = file;
    this.#read = read;
    this.#onDamage = onDamage;
  }

  /**
   * Returns the chunks. Each is valid until the next one is requested. Iterate over them, because this
   * closes the file. Throws SnapshotDamaged or DiskError.
   */
  chunks(): AsyncGenerator<Uint8Array, void, undefined> {
    this.#uses += 1;
    return this.#chunks();
  }

  async *#chunks(): AsyncGenerator<Uint8Array, void, undefined> {
    try {
      yield* this.#read();
    } catch (error) {
      if (error instanceof SnapshotDamaged) this.#onDamage(error);
      throw error;
    } finally {
      await this.close();
    }
  }

  /** Closes the file when the last reader has ended. Call it once. */
  async close(): Promise<void> {
    this.#uses -= 1;
    if (this.#uses > 0) return;
    this.#release?.();
    await this.#file.close();
  }
}
