/** Counts the work of a server from inside. See `WorkCounts`. */
import { readdirSync, readFileSync } from 'node:fs';
import { Session } from 'node:inspector/promises';
import { GCProfiler, getHeapStatistics } from 'node:v8';
import type { FunctionCalls, WorkCounts } from './messages.ts';

/** The parts of the server's classes that are wrapped. See turn-loop.ts, log.ts and peer-links.ts. */
interface TurnLoop {
  readonly stats: { readonly turns: number; readonly entries: number; readonly bytes: number };
  startTicks(): void;
}
interface WriteAheadLog {
  readonly durableFrame: number;
  append(...args: unknown[]): void;
}
interface PeerLinks {
  send(...args: unknown[]): boolean;
}

const server = new URL('../../../../server/dist/src/', import.meta.url);
let loop: TurnLoop | undefined;
let log: WriteAheadLog | undefined;
let peerMessages = 0;

async function prototypeIn<Instance>(file: string, name: string): Promise<Instance> {
  return (await import(new URL(file, server).href))[name].prototype;
}

const loops = await prototypeIn<TurnLoop>('node/replicas/turn-loop/turn-loop.js', 'TurnLoop');
const { startTicks } = loops;
loops.startTicks = function (this: TurnLoop): void {
  loop = this;
  startTicks.call(this);
};

const logs = await prototypeIn<WriteAheadLog>('node/storage/write-ahead-log.js', 'WriteAheadLog');
const { append } = logs;
logs.append = function (this: WriteAheadLog, ...args): void {
  log = this;
  append.apply(this, args);
};

const links = await prototypeIn<PeerLinks>('node/network/connections/peer-links.js', 'PeerLinks');
const { send } = links;
links.send = function (this: PeerLinks, ...args): boolean {
  peerMessages += 1;
  return send.apply(this, args);
};

/** Returns totals since an arbitrary time. Subtract two of them. */
export function countWork(): WorkCounts {
  if (loop === undefined || log === undefined) throw new Error('the node has not started');
  const { turns, entries, bytes } = loop.stats;
  return {
    entries,
    entryBytes: bytes,
    diskWrites: log.durableFrame,
    peerMessages,
    turns,
    wakeUps: wakeUps(),
    allocatedBytes: allocatedBytes(),
  };
}

/** A thread gives up its core voluntarily each time that it sleeps. */
function wakeUps(): number {
  let count = 0;
  for (const thread of readdirSync('/proc/self/task')) {
    const status = readFileSync(`/proc/self/task/${thread}/status`, 'utf8');
    count += Number(/^voluntary_ctxt_switches:\s+(\d+)/m.exec(status)?.[1]);
  }
  return count;
}

let collections: GCProfiler | undefined;
let freedBytes = 0;

/** Each allocated byte is still in use, or a garbage collection has freed it. */
function allocatedBytes(): number {
  for (const { beforeGC, afterGC } of collections?.stop().statistics ?? [])
    freedBytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
  collections = new GCProfiler();
  collections.start();
  return freedBytes + getHeapStatistics().used_heap_size;
}

let coverage: Session | undefined;

/** Returns the calls since the last time. From the first time on, V8 no longer optimizes the server. */
export async function countFunctionCalls(): Promise<FunctionCalls> {
  if (coverage === undefined) {
    coverage = new Session();
    coverage.connect();
    await coverage.post('Profiler.enable');
    await coverage.post('Profiler.startPreciseCoverage', { callCount: true });
  }
  const calls = { ownCalls: 0, libraryCalls: 0 };
  for (const { url, functions } of (await coverage.post('Profiler.takePreciseCoverage')).result) {
    if (url.includes('/bench/')) continue;
    const kind = /^node:|\/node_modules\//.test(url) ? 'libraryCalls' : 'ownCalls';
    for (const { ranges } of functions) calls[kind] += ranges[0]?.count ?? 0;
  }
  return calls;
}
