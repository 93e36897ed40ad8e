/**
 * The data folders of a server's processes. Process 1 uses the data folder itself, so that a server
 * with one process needs no conversion. The others use `process-2`, `process-3` and so on inside it.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { readdir, rename, rm, rmdir } from 'node:fs/promises';
import { basename, join } from 'node:path';
import type { PinnedFolder } from '../node/system/pinned-folder.ts';
import type { NodeIdentity } from './identity.ts';

/** The data folder of a process. Processes have the numbers from 1. */
export function folderOf(dataDir: string, process: number): string {
  return process === 1 ? dataDir : join(dataDir, `process-${process}`);
}

/** The processes that have a folder in this data folder, apart from the first. Sorted. */
export function otherProcessesIn(dataDir: string): readonly number[] {
  try {
    return readdirSync(dataDir)
      .map((name) => Number(/^process-([1-9]\d?)$/.exec(name)?.[1]))
      .filter((process) => process > 1)
      .sort((one, other) => one - other);
  } catch {
    // The start of process 1 explains what is wrong with the folder.
    return [];
  }
}

/** Whether a process has begun to bootstrap or join a cluster. */
export function hasNode(folder: string): boolean {
  return existsSync(join(folder, 'node.json'));
}

/** The contents of `node.json`. Empty if it is missing or damaged: its own node reports that. */
export function identityIn(folder: string): Partial<NodeIdentity & { readonly format: number }> {
  try {
    return JSON.parse(readFileSync(join(folder, 'node.json'), 'utf8')) ?? {};
  } catch {
    return {};
  }
}

/** Whether an additional process must still join. It then needs the names of process 1 and its machine. */
export function isNew(dataDir: string, process: number): boolean {
  return process > 1 && identityIn(folderOf(dataDir, process)).joined === undefined;
}

/** Whether the cluster has removed the node of a folder. It only removes nodes without replicas. */
export function wasRemoved(folder: string): boolean {
  return /^node \d+ was removed from the cluster$/.test(identityIn(folder).expelled ?? '');
}

/** Deletes the folder of an additional process. After a crash, it is either complete or missing. */
export async function deleteFolder(data: PinnedFolder, process: number): Promise<void> {
  const trash = `.process-${process}`;
  await rm(data.reach(trash), { recursive: true, force: true });
  await rename(folderOf(data.reach(), process), data.reach(trash));
  await rm(data.reach(trash), { recursive: true, force: true });
}

/** Deletes what a crash in `deleteFolder` has left, and the sockets of earlier starts. */
export async function deleteTrash(data: PinnedFolder, socketFolder: string): Promise<void> {
  for (const name of await readdir(data.reach()))
    if (/^\.(process-\d+|sockets-\w+)$/.test(name) && name !== basename(socketFolder))
      await rm(data.reach(name), { recursive: true, force: true });
}

/** Deletes the folder of a process that has never joined. Rejects if it has any data. */
export async function deleteUnusedFolder(data: PinnedFolder, process: number): Promise<void> {
  const folder = folderOf(data.reach(), process);
  for (const name of ['node.json', 'lock']) await rm(join(folder, name), { force: true });
  await rmdir(folder);
}
