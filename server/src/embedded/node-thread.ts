/** The thread of an embedded node. `process.exit` ends only this thread, and frees the folder's lock. */
import { once } from 'node:events';
import { statSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { socketIn } from '@tuplet/proto';
import { DiskError } from '../base/environment.ts';
import { checkFolderFormat } from '../lifecycle/folder-format.ts';
import type { RunningNode } from '../lifecycle/node.ts';
import { hasNode } from '../lifecycle/process-folders.ts';
import { explainStart } from '../lifecycle/start-failure.ts';
import { checkFolder } from '../node/system/check-folder.ts';
import { HostDisk } from '../node/system/disk.ts';
import { isServed } from '../node/system/folder-socket.ts';
import { memoryBytesDefault } from '../node/system/memory-limit.ts';
import { replaced } from '../node/system/pinned-folder.ts';

export interface ThreadInput {
  /** An absolute path. */
  readonly folder: string;
  readonly memoryBytes: number;
  readonly ignoreLongOutage: boolean;
  /** How long to wait while another process has the folder, but does not serve it. */
  readonly waitMs: number;
}

/** The first message other than a warning is the result of the start. After `serving`, `failed` can follow. */
export type ThreadReport =
  | { readonly kind: 'serving' | 'not-needed' }
  | { readonly kind: 'failed' | 'warning'; readonly reason: string };

/** Size of a log segment in bytes: room for two of the largest entries. Small, because the log preallocates its files. */
const segmentBytes = 8_388_608;
const lockPollMs = 50;
const socketPollMs = 250;

const port = parentPort as MessagePort;
const { folder, memoryBytes, ignoreLongOutage, waitMs } = workerData as ThreadInput;

let isClosing = false;
const closing = once(port, 'message').then(() => {
  isClosing = true;
});

async function run(): Promise<void> {
  const node = await startUnlessServed();
  if (node === undefined) end({ kind: 'not-needed' });
  port.postMessage({ kind: 'serving' } satisfies ThreadReport);
  const socket = socketInode();
  const watching = setInterval(() => checkSocket(socket), socketPollMs);
  await closing;
  clearInterval(watching);
  await node.close();
  process.exit();
}

/** Without its socket, the node would keep the folder locked, but no program could connect. */
function checkSocket(inode: bigint | undefined): void {
  if (inode === undefined || socketInode() !== inode) fail(replaced(socketIn(folder)));
}

function socketInode(): bigint | undefined {
  return statSync(socketIn(folder), { bigint: true, throwIfNoEntry: false })?.ino;
}

/** Undefined if another process serves the folder, or the program has closed it meanwhile. */
async function startUnlessServed(): Promise<RunningNode | undefined> {
  const disk = await HostDisk.open(folder);
  // The lock is a file, which must not appear in a folder that is rejected.
  await checkFolder(folder);
  await checkFolderFormat(disk);
  const endMs = performance.now() + waitMs;
  while (!isClosing && !(await isServed(folder))) {
    try {
      return await start(disk);
    } catch (error) {
      if (!(error instanceof DiskError && error.kind === 'locked')) throw error;
      const reason = `${error.message}, but has not served it within ${waitMs} ms; if it is starting, raise connectTimeoutMs`;
      if (performance.now() >= endMs) end({ kind: 'failed', reason });
    }
    await pause(lockPollMs);
  }
  return undefined;
}

async function start(disk: HostDisk): Promise<RunningNode> {
  if (hasNode(folder))
    throw new Error(
      'it belongs to a cluster, or to a server with --processes; start `tuplet serve` for it',
    );
  // Only the process that gets the lock spends a second on loading the server.
  const unlock = await disk.lock();
  const { startNode } = await import('../lifecycle/node.ts').finally(unlock);
  return await startNode({
    dataDir: folder,
    isLocal: true,
    segmentBytes,
    memoryBytesMax: Math.min(memoryBytes, memoryBytesDefault()),
    ignoreLongOutage,
    onLongOutage: (text) => {
      const reason = `${folder}: ${text}, pass { ignoreLongOutage: true } to open`;
      port.postMessage({ kind: 'warning', reason } satisfies ThreadReport);
    },
    onFatal: fail,
  });
}

function fail(error: unknown): never {
  const { text } = explainStart(error, { dataDir: folder, listens: {} });
  end({ kind: 'failed', reason: text.replaceAll(' with --data', '') });
}

function end(report: ThreadReport): never {
  port.postMessage(report);
  process.exit();
}

run().catch(fail);
