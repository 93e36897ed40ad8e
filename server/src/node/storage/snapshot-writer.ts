import { assert } from '../../base/assert.ts';
import { type Disk, DiskError, type DiskFile } from '../../base/environment.ts';
import type { SnapshotMark } from './entry.ts';
import { removeIfThere, snapshotSyncBytes } from './segments.ts';
import {
  SnapshotEncoder,
  type SnapshotOrigin,
  type SnapshotSummary,
  snapshotPieceBytesMax,
} from './snapshot-file.ts';
import type { SpaceReserve } from './space-reserve.ts';

/** An incomplete snapshot has a file name with this ending. */
export const unfinishedSuffix = '.new';

interface SnapshotWriterOptions {
  readonly disk: Disk;
  readonly reserve: SpaceReserve;
  /** The file, its temporary name, and its folder. */
  readonly name: string;
  readonly unfinishedName: string;
  readonly folder: string;
  readonly mark: SnapshotMark;
  readonly origin: SnapshotOrigin;
  /** See `SnapshotStore.begin`. */
  readonly bytes: number;
  /** Called once when the file does not grow any more, at the latest when `ended` is called. */
  readonly sealed: () => void;
  /**
   * Called once when the file has its final name or was removed. `summary` is undefined if the
   * snapshot was stopped.
   */
  readonly ended: (summary: SnapshotSummary | undefined) => void;
}

/**
 * Writes a snapshot to a file, which gets its name when it is complete. Wait for each call before
 * the next one. Several writers can write snapshots with the same mark.
 */
export class SnapshotWriter {
  readonly #options: SnapshotWriterOptions;
  readonly #encoder: SnapshotEncoder;
  readonly #file: DiskFile;
  #offset = 0;
  #syncedOffset = 0;
  #state: 'open' | 'sealed' | 'ended' = 'open';
  #stateHash = 0n;

  private constructor(options: SnapshotWriterOptions, file: DiskFile) {
    this.#options = options;
    this.#encoder = new SnapshotEncoder();
    this.#file = file;
  }

  /** Called by `SnapshotStore.begin`. */
  static async begin(options: SnapshotWriterOptions): Promise<SnapshotWriter> {
    const { disk, reserve, mark, origin, unfinishedName } = options;
    const file = await withReserve(reserve, () => disk.create(unfinishedName));
    const writer = new SnapshotWriter(options, file);
    try {
      const { files = new Map() } = origin;
      await writer.#put(writer.#encoder.header(mark));
      await writer.#put(writer.#encoder.origin(origin));
      await writer.#put(writer.#encoder.files(files));
    } catch (error) {
      await file.close();
      if (isFull(error)) await removeIfThere(disk, unfinishedName);
      throw error;
    }
    return writer;
  }

  /**
   * Adds a chunk of any size. Wait until it resolves before you create the next chunk. Rejects with
   * DiskError. `full`: this snapshot was stopped, but nothing is lost. `io`: the process must exit.
   */
  async add(chunk: Uint8Array): Promise<void> {
    assert(this.#state === 'open', 'the snapshot must be open');
    await this.#orAbort(async () => {
      let from = 0;
      do {
        const piece = chunk.subarray(from, from + snapshotPieceBytesMax);
        from += piece.length;
        await this.#put(this.#encoder.piece(piece, from < chunk.length));
      } while (from < chunk.length);
    });
  }

  /**
   * Completes the file and makes sure that it is on disk. It still has its temporary name and can
   * be removed. Rejects like `add`. If the disk is full, this is detected here at the latest.
   */
  async seal(stateHash: bigint): Promise<void> {
    assert(this.#state === 'open', 'the snapshot must be open');
    await this.#orAbort(async () => {
      await this.#put(this.#encoder.footer(stateHash));
      await this.#file.sync();
    });
    await this.#file.close();
    this.#state = 'sealed';
    this.#stateHash = stateHash;
    this.#options.sealed();
  }

  /**
   * Gives a completed snapshot its final name. When it resolves, the mark can be appended. Rejects
   * like `add`.
   */
  async publish(): Promise<SnapshotSummary> {
    assert(this.#state === 'sealed', 'the snapshot must be sealed');
    const { disk, mark, origin, reserve, name, unfinishedName, folder, ended } = this.#options;
    await this.#orAbort(() => withReserve(reserve, () => disk.rename(unfinishedName, name)));
    this.#state = 'ended';
    let summary: SnapshotSummary | undefined;
    try {
      await withReserve(reserve, () => disk.syncFolder(folder));
      summary = { ...origin, mark, stateHash: this.#stateHash, bytes: this.#offset };
      return summary;
    } finally {
      ended(summary);
    }
  }

  async finish(stateHash: bigint): Promise<SnapshotSummary> {
    await this.seal(stateHash);
    return await this.publish();
  }

  /**
   * Stops the snapshot and removes its file. Does nothing after the snapshot has its final name.
   */
  async abort(): Promise<void> {
    const state = this.#state;
    if (state === 'ended') return;
    this.#state = 'ended';
    try {
      if (state === 'open') await this.#file.close();
      await removeIfThere(this.#options.disk, this.#options.unfinishedName);
    } finally {
      this.#options.ended(undefined);
    }
  }

  async #orAbort(run: () => Promise<void>): Promise<void> {
    try {
      await run();
    } catch (error) {
      if (isFull(error)) await this.abort();
      throw error;
    }
  }

  async #put(bytes: Uint8Array): Promise<void> {
    const end = this.#offset + bytes.length;
    const write = () => this.#file.write(this.#offset, bytes);
    await withReserve(this.#options.reserve, write, this.#options.bytes - end);
    this.#offset = end;
    if (this.#offset - this.#syncedOffset < snapshotSyncBytes) return;
    await this.#file.sync();
    this.#syncedOffset = this.#offset;
  }
}

function isFull(error: unknown): boolean {
  return error instanceof DiskError && error.kind === 'full';
}

/**
 * Runs a function. If the disk is full, frees some of the reserved space and tries again. Fails if
 * less than `restBytes` is reserved, because the snapshot will need as much.
 */
export async function withReserve<T>(
  reserve: SpaceReserve,
  run: () => Promise<T> | T,
  restBytes = 0,
): Promise<T> {
  for (;;) {
    try {
      return await run();
    } catch (error) {
      if (!isFull(error) || !(await reserve.release(restBytes))) throw error;
    }
  }
}
