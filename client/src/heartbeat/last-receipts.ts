/**
 * Sends the receipts that clients still owe when the program exits (protocol K2). Only synchronous code
 * runs then, so a new thread sends them while this one waits.
 */
import type { AcknowledgeRequest } from '@tuplet/proto/contract';
import { sharedMs } from '../grpc/clock.ts';
import type { Security } from '../grpc/tls-and-tokens.ts';
import { startThread } from './start-thread.ts';

/** The thread usually needs about 200 ms to start. */
const startMsMax = 2_000;
/** After that, the exit waits this many ms for the servers. */
const confirmMsMax = 1_500;

/** What one client owes, and how to reach its servers. */
export interface OwedReceipts {
  readonly security: Security;
  /** The best one first. */
  readonly addresses: readonly string[];
  readonly requests: readonly AcknowledgeRequest[];
}

/** The thread's input. It sets each shared number to 1 when that has happened. */
export interface LastReceiptsInput {
  readonly started: Int32Array;
  readonly clients: readonly { readonly owed: OwedReceipts; readonly confirmed: Int32Array }[];
}

interface ReceiptsHost {
  owedReceipts(): OwedReceipts;
  readonly onUnconfirmed: UnconfirmedListener | undefined;
}

const hosts = new Set<ReceiptsHost>();

/** Call it for each new client. Call the returned function when the client is closed. */
export function sendReceiptsAtExit(host: ReceiptsHost): () => void {
  // First, because another listener can end the process.
  if (hosts.size === 0) process.prependListener('exit', onExit);
  hosts.add(host);
  return () => {
    hosts.delete(host);
    if (hosts.size === 0) process.off('exit', onExit);
  };
}

function onExit(): void {
  const owing = [...hosts].flatMap((host) => {
    const owed = host.owedReceipts();
    return owed.requests.length > 0 ? { host, owed, confirmed: sharedFlag() } : [];
  });
  if (owing.length === 0) return;
  const clients = owing.map(({ owed, confirmed }) => ({ owed, confirmed }));
  const endMs = hasStarted({ started: sharedFlag(), clients }) ? sharedMs() + confirmMsMax : 0;
  for (const { host, owed, confirmed } of owing) {
    if (Atomics.wait(confirmed, 0, 0, endMs - sharedMs()) !== 'timed-out') continue;
    const receipts = owed.requests.flatMap((request) => request.receipts);
    host.onUnconfirmed?.(receipts.map(({ tupleId }) => tupleId));
  }
}

function hasStarted(workerData: LastReceiptsInput): boolean {
  try {
    // Modules that the program preloads would delay the start.
    startThread({ workerData, execArgv: [], env: { ...process.env, NODE_OPTIONS: '' } });
  } catch {
    // The program may have no permission to start threads. That must not change its exit code.
    return false;
  }
  return Atomics.wait(workerData.started, 0, 0, startMsMax) !== 'timed-out';
}

function sharedFlag(): Int32Array {
  return new Int32Array(new SharedArrayBuffer(4));
}

/** Receives the ids of tuples that the program has taken but that other clients may get as well. */
export type UnconfirmedListener = (tupleIds: readonly number[]) => void;
