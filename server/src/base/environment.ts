/**
 * Interfaces to the outside world: clock, random numbers and disk. `node/system` has the real
 * implementations, `sim/` the simulated ones.
 */

/** Cancels the request that returned this function. Additional calls have no effect. */
export type Cancel = () => void;

/** Time. The shell reads it and passes it to the core as numbers. */
export interface Clock {
  /** Monotonic time in ms, with a fraction. Only differences have a meaning. */
  monotonicMs(): number;
  /** Unix time in ms, from the operating system. Can jump, but not for less than a minute. */
  wallMs(): number;
  /** Calls `run` once after `delayMs` of monotonic time. Can be 0. */
  after(delayMs: number, run: () => void): Cancel;
  /** Calls `run` at the end of the turn, after all events that are already queued. */
  soon(run: () => void): void;
}

/** Random numbers. The simulator uses a seed. */
export interface Random {
  /** A random integer from 0 to 2^32-1. */
  uint32(): number;
}

/**
 * Why a disk operation failed. `full`: there may be room again later. `io`: the process must exit.
 * `missing`: there is no such file. `denied`: no permission. `locked`: another process uses the
 * folder.
 */
export type DiskErrorKind = 'full' | 'io' | 'missing' | 'denied' | 'locked';

export class DiskError extends Error {
  override readonly name = 'DiskError';
  readonly kind: DiskErrorKind;
  constructor(kind: DiskErrorKind, message: string, options?: ErrorOptions) {
    super(message, options);
    this.kind = kind;
  }
}

/**
 * An open file. Several operations can run at the same time. Do not change a buffer before its
 * operation is complete.
 */
export interface DiskFile {
  /**
   * Writes all of `bytes` at `offset`. The data is safe only after `sync`. Returns undefined if the
   * write is already complete.
   */
  write(offset: number, bytes: Uint8Array): Promise<void> | undefined;
  /**
   * Writes all of `bytes` at `offset`, and resolves when they are on disk. Missing if the disk
   * cannot do that in one step: then use `write` and `sync`.
   */
  writeThrough?(offset: number, bytes: Uint8Array): Promise<void>;
  /**
   * Reserves disk space for `size` bytes of zeros at `offset`, without writing them. If this is missing
   * or returns false, write the zeros.
   */
  allocate?(offset: number, size: number): Promise<boolean>;
  /**
   * Reads up to `size` bytes from `offset`. Returns fewer only at the end of the file. The result
   * can use `scratch` if that is large enough, because allocating memory costs as much as reading.
   */
  read(offset: number, size: number, scratch?: Uint8Array): Promise<Uint8Array>;
  /**
   * Calls fdatasync. When it resolves, all writes that were complete before the call are on disk.
   */
  sync(): Promise<void>;
  /** Size of the file in bytes. */
  size(): Promise<number>;
  /** Cuts the file to `size` bytes. */
  truncate(size: number): Promise<void>;
  close(): Promise<void>;
}

/**
 * The data folder of a node. File names contain at most one folder (`snapshots/…`). All methods
 * reject with DiskError.
 */
export interface Disk {
  /** Opens an existing file for reading and writing. Rejects with `missing` if there is none. */
  open(name: string): Promise<DiskFile>;
  /**
   * Creates an empty file, which must not exist yet. After a crash it may be missing, unless
   * `syncFolder` was called.
   */
  create(name: string): Promise<DiskFile>;
  /**
   * Reads up to `size` bytes of a file from `offset`, and blocks the process meanwhile. Throws
   * DiskError.
   */
  readNow(name: string, offset: number, size: number): Uint8Array;
  /** Renames a file atomically, and replaces an existing one. Safe after `syncFolder`. */
  rename(from: string, to: string): Promise<void>;
  /**
   * Gives a file a second name, which must not exist yet. Later changes may or may not appear under both. Safe
   * after `syncFolder`.
   */
  link(from: string, to: string): Promise<void>;
  remove(name: string): Promise<void>;
  /**
   * Lists the files in a folder, sorted by name. `''` is the data folder itself. A missing folder
   * counts as empty.
   */
  list(folder: string): Promise<readonly string[]>;
  makeFolder(folder: string): Promise<void>;
  /**
   * Calls fsync for a folder. When it resolves, files that were created, renamed or removed in it
   * stay so after a crash.
   */
  syncFolder(folder: string): Promise<void>;
  /** Locks the folder for this process. Rejects with `locked` if another process has locked it. */
  lock(): Promise<Cancel>;
}
