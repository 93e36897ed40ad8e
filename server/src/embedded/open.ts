/** `open`: one way to reach a space, whether it is in a folder or in a cluster. */
import { resolve } from 'node:path';
import { inspect } from 'node:util';
import { type Client, type ConnectOptions, connect, type Space, TupletError } from '@tuplet/client';
import { isFolder, socketIn, socketProblem } from '@tuplet/proto';
import { EmbeddedNode } from './embedded-node.ts';
import type { ThreadInput } from './node-thread.ts';

/** Options of `open`. */
export interface OpenOptions extends Omit<ConnectOptions, 'allowExitOnIdle'> {
  /**
   * While this process serves a folder, it rejects writes with MEMORY_FULL above this use of memory, in bytes. At least
   * 200,000,000. The program's own memory does not count. Default: 512,000,000. A URL ignores it.
   */
  readonly memoryBytes?: number;
  /**
   * By default, leases and delays keep running while a folder is closed. With true, an outage of more than 4 days does
   * not count, so a system clock that is far ahead expires nothing. A URL ignores it.
   */
  readonly ignoreLongOutage?: boolean;
}

/** The space `default`, with its client. */
export type OpenSpace = Space &
  AsyncDisposable & {
    /** For other spaces, and for administration. */
    readonly client: Client;
    /** Closes the client like `Client.close`, and frees the folder. A program can also end without it. */
    close(): Promise<void>;
  };

const embeddedBytesDefault = 512_000_000;
/** An empty node needs half of this. */
const memoryBytesMin = 200_000_000;

/**
 * Opens the space `default` in a folder or in a cluster.
 *
 * ```ts
 * const space = await open('./data'); // or 'tuplet://10.0.0.1,10.0.0.2'
 * await space.write(['job', 1]);
 * ```
 *
 * The path of a folder begins with `.` or `/`. The folder is created if it is missing. The first process that opens it runs
 * a node in a thread, and the others connect to that node. When that process ends, one of the others takes over.
 *
 * The space keeps the program running only while it has open calls, claims, workers or notifications.
 *
 * Rejects with TupletError: INVALID_ARGUMENT for an invalid location or option, and CONNECTION_LOST if the folder cannot be
 * used, or if no server answers within `connectTimeoutMs`.
 */
export async function open(
  location: string,
  { memoryBytes = embeddedBytesDefault, ignoreLongOutage = false, ...options }: OpenOptions = {},
): Promise<OpenSpace> {
  if (typeof location !== 'string')
    throw invalid(`pass a folder such as './data', or a URL, got ${inspect(location)}`);
  if (!Number.isSafeInteger(memoryBytes) || memoryBytes < memoryBytesMin)
    throw invalid(`memoryBytes must be at least ${memoryBytesMin}, got ${inspect(memoryBytes)}`);
  if (typeof ignoreLongOutage !== 'boolean')
    throw invalid(`ignoreLongOutage must be true or false, got ${inspect(ignoreLongOutage)}`);
  // The program can change its working folder later.
  const folder = isFolder(location) ? resolve(location) : undefined;
  const problem = folder && socketProblem(folder);
  if (problem !== undefined) throw invalid(problem);

  const node =
    folder === undefined ? undefined : embed({ folder, memoryBytes, ignoreLongOutage }, options);
  try {
    await node?.ensure();
    let connected: Client | undefined;
    const close = async (): Promise<void> => {
      await connected?.close();
      await node?.close();
    };
    // The process that serves the folder can also end while this client connects, or closes.
    void node?.standBy(() => {
      const state = connected?.status().state;
      if (state === 'closed') void close();
      return state === 'connected';
    });
    const client = await connect(folder ?? location, { ...options, allowExitOnIdle: true });
    connected = client;
    node?.attach(client);
    return Object.assign(client.space('default'), {
      client,
      close,
      [Symbol.asyncDispose]: close,
    });
  } catch (error) {
    await node?.close();
    throw TupletError.from(error).during('open');
  }
}

function embed(input: Omit<ThreadInput, 'waitMs'>, options: ConnectOptions): EmbeddedNode {
  const { connectTimeoutMs: waitMs = 10_000, onStatus } = options;
  return new EmbeddedNode({ ...input, waitMs }, (reason) => {
    if (onStatus === undefined) process.emitWarning(reason, 'TupletWarning');
    else onStatus({ state: 'connecting', address: socketIn(input.folder), reason });
  });
}

function invalid(message: string): TupletError {
  const kind = { reason: 'REQUEST_INVALID', code: 'INVALID_ARGUMENT' } as const;
  return new TupletError({ ...kind, definite: true, retryable: false, message }).during('open');
}
