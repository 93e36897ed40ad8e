/** The Unix socket in a data folder, at which the folder's owner can reach its node. */
import { once } from 'node:events';
import { chmod, lstat, mkdir, rm } from 'node:fs/promises';
import { connect, type Server } from 'node:net';
import { dirname } from 'node:path';
import { socketIn, socketProblem } from '@tuplet/proto';
import { fileMode } from './make-folders.ts';
import type { PinnedFolder } from './pinned-folder.ts';

/** Replaces the socket of an earlier process, so the caller must have the folder's lock. */
export async function listenInFolder(
  server: Server,
  folder: PinnedFolder,
  backlog: number,
): Promise<void> {
  const problem = socketProblem(folder.path);
  if (problem !== undefined) throw new Error(problem);
  // Node.js removes this path when the server closes. By then, the user's path can lead to the socket of another node.
  const path = socketIn(folder.reach());
  try {
    await mkdir(dirname(path), { mode: 0o700 }).catch((error) => {
      if (error.code !== 'EEXIST') throw error;
    });
    // A copy of the folder can have lost its permissions.
    await chmod(dirname(path), 0o700);
    await rm(path, { force: true });
    await once(server.listen({ path, backlog }), 'listening');
    await chmod(path, fileMode);
  } catch (error) {
    if (error instanceof Error) error.message = folder.shown(error.message);
    throw error;
  }
}

/** Whether a process accepts connections at the socket of a folder. */
export async function isServed(folder: string): Promise<boolean> {
  const socket = connect(socketIn(folder));
  try {
    await once(socket, 'connect');
    return true;
  } catch {
    return false;
  } finally {
    socket.destroy();
  }
}

/** The id of the user that has served a folder. Undefined if it was never served, or cannot be read. */
export async function socketOwner(folder: string): Promise<number | undefined> {
  return (await lstat(dirname(socketIn(folder))).catch(() => undefined))?.uid;
}
