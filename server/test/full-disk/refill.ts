/** Fills the disk of a real server with tuples, takes all of them, and measures what the server keeps. */
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { type Client, TupletError, t } from '@tuplet/client';
import type { ServerProcess } from '../process/server-process.ts';
import type { SmallDisk } from './small-disk.ts';

/** Concurrent writes and takes. */
const lanes = 4;
/** Bytes of one write: below the limit of a request. */
const writeBytes = 2_000_000;

/** The server's use of disk and memory. */
export interface Footprint {
  readonly diskBytes: number;
  /** Resident memory, as reported by the system. */
  readonly memoryBytes: number;
}

/** The result of one cycle. */
export interface Refill {
  readonly tuples: number;
  /** Milliseconds from the last take to the first accepted write. */
  readonly rejectedMs: number;
}

export function footprintOf(server: ServerProcess, disk: SmallDisk): Footprint {
  return { diskBytes: disk.usedBytes, memoryBytes: memoryOf(server) };
}

/** Resident memory of a server, in bytes. */
export function memoryOf(server: ServerProcess): number {
  const status = readFileSync(`/proc/${server.pid}/status`, 'utf8');
  return Number(/VmRSS:\s+(\d+)/.exec(status)?.[1]) * 1024;
}

/** Runs one cycle with tuples of one size. */
export async function refill(client: Client, tupleBytes: number): Promise<Refill> {
  await inLanes(() => write(client, tupleBytes));
  let tuples = 0;
  await inLanes(async () => {
    const taken = await client
      .space('default')
      .takeMany([t.int, t.bytes], { limit: 1_000, waitMs: 0 });
    tuples += taken.length;
    return taken.length > 0;
  });
  const startMs = performance.now();
  while (!(await write(client, 1))) await pause(20);
  return { tuples, rejectedMs: performance.now() - startMs };
}

/** Repeats a step until it resolves to false. */
async function inLanes(step: () => Promise<boolean>): Promise<void> {
  const lane = async (): Promise<void> => {
    while (await step());
  };
  await Promise.all(Array.from({ length: lanes }, lane));
}

/** Writes some tuples; resolves to false if the disk is full. */
async function write(client: Client, tupleBytes: number): Promise<boolean> {
  const count = tupleBytes === 1 ? 1 : Math.min(1_000, Math.floor(writeBytes / tupleBytes));
  // The server would compress zeros.
  const tuples = Array.from({ length: count }, (_, at) => [at, randomBytes(tupleBytes)]);
  try {
    await client.space('default').writeMany(tuples);
    return true;
  } catch (error) {
    if (error instanceof TupletError && error.code === 'RESOURCE_EXHAUSTED') return false;
    throw error;
  }
}
