/** The types of `tuplet/testing`. They are published, so they must not refer to those of the server's libraries. */
import type { Client, ConnectOptions } from '@tuplet/client';
import type { MemoryDisk } from '../node/system/memory-disk.ts';

/** Options of a test node. With the defaults, a test shows what a large cluster does. */
export interface TestNodeOptions {
  /** Number of partitions, 1 to 256. Default: 16. */
  readonly partitions?: number;
  /** Whether `define` spreads a tag with a key over several partitions, as load would. Default: true. */
  readonly spreadsKeys?: boolean;
  /** Disk of an earlier test node that was closed. The new node starts with its data. */
  readonly disk?: MemoryDisk;
}

/** A node that runs inside the test process. */
export interface TestNode extends AsyncDisposable {
  /** Address for clients: `127.0.0.1:port`. */
  readonly address: string;
  /** The same address for `connect`: `tuplet://127.0.0.1:port`. */
  readonly url: string;
  /** The node's data. Pass it to another `startTestNode` after `close` to test a restart. */
  readonly disk: MemoryDisk;
  /**
   * Connects a client to the node. Its session outlasts every `advance`, unlike that of a client that
   * you connect yourself.
   */
  connect(options?: Omit<ConnectOptions, 'sessionLeaseMs'>): Promise<Client>;
  /**
   * Moves the node's clock forward, from one deadline to the next. Leases, waits and expiry follow this
   * clock; gRPC deadlines follow the caller's real clock. If a worker claims a job meanwhile, the clock
   * waits up to a real second for its end. Resolves once everything that fell due is done.
   */
  advance(ms: number): Promise<void>;
  /** Closes the clients of `connect` and shuts the node down. */
  close(): Promise<void>;
}
