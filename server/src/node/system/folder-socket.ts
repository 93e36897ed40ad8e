/** The Unix socket in a data folder, at which the folder's owner can reach its node. */
import { once } from 'node:events';
import { chmod, lstat, mkdir, rm } from 'node:fs/promises';
import { connect, type Server } from 'node:net';
import { dirname } from 'node:path';
import { socketIn, socketProblem } from '@tuplet/proto';
import { fileMode } from './make-folders.ts';

/** Replaces the socket of an earlier process, so the caller must have the folder's lock. `folder` must be absolute. */
export async function listenInFolder(
  server: Server,
  folder: string,
  backlog: number,
): Promise<void> {
  const problem = socketProblem(folder);
  if (problem !== undefined) throw new Error(problem);
  const path = socketIn(folder);
  await mkdir(dirname(path), { recursive: true, mode: 0o700 });
  // A copy of the folder can have lost its permissions.
  await chmod(dirname(path), 0o700);
  await rm(path, { force: true });
  await once(server.listen({ path, backlog }), 'listening');
  await chmod(path, fileMode);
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
