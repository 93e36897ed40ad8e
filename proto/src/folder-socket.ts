/** Where a node accepts the clients that name its data folder instead of an address. */

/** The path of a Unix socket has at most 103 bytes on macOS, and 107 on Linux. Node.js would cut a longer one. */
const socketPathBytesMax = 103;
/** Only the owner can enter the folder `socket`, whatever the permissions of the data folder. */
const socketInFolder = '/socket/grpc';

/** Whether the location of a space is a folder instead of a URL. */
export function isFolder(location: string): boolean {
  return /^[./]/.test(location);
}

/** The path of the socket in a data folder. `folder` must be absolute. */
export function socketIn(folder: string): string {
  // For `+`, Next.js would try to copy each such file of a project into its build.
  return [folder, socketInFolder].join('');
}

/** Why a data folder cannot have a socket, and the fix. Undefined if it can. `folder` must be absolute. */
export function socketProblem(folder: string): string | undefined {
  if (!folder.startsWith('/'))
    return 'Windows has no Unix sockets for Node.js; use WSL 2, or a URL';
  const { length } = new TextEncoder().encode(folder);
  const bytesMax = socketPathBytesMax - socketInFolder.length;
  if (length <= bytesMax) return undefined;
  return `the path ${folder} has ${length} bytes, but its socket allows only ${bytesMax}; use a shorter path, or a symbolic link to the folder`;
}
