import type { FileHandle } from 'node:fs/promises';

/** Closes a file at the end of `await using`. With Yarn's Plug'n'Play, a handle cannot do that itself. */
export function closing(file: FileHandle): AsyncDisposable {
  return { [Symbol.asyncDispose]: () => file.close() };
}
