/** A system to measure: a server with durable writes, used through its usual client. */
export interface Target {
  /** Opens one client connection. */
  connect(): Promise<TargetClient>;
  /** Removes all data before a round. */
  clear(): Promise<void>;
  close(): Promise<void>;
}

/** One connection. Tuples (or their equivalents) have 100 bytes. */
export interface TargetClient {
  /** Adds one tuple, and resolves when it is durable. */
  write(): Promise<void>;
  /** Takes any of the tuples that `write` has added. */
  takeAny(): Promise<void>;
  /** Adds a tuple with a timestamp, for the client that waits in `receive`. */
  send(stamp: number): Promise<void>;
  /** Waits for a tuple of `send`, and returns its timestamp. */
  receive(): Promise<number>;
  close(): Promise<void>;
}

/** A queue with jobs of 100 bytes. */
export interface JobQueue {
  /** Empties the queue and adds `count` jobs. */
  fill(jobs: number): Promise<void>;
  /** Completes `count` jobs, 64 at a time. */
  work(jobs: number): Promise<void>;
  close(): Promise<void>;
}

/** The text that fills up tuples to 100 bytes. */
export const filler: string = 'x'.repeat(84);
