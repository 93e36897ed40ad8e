/** The data folders of released versions, which every later version must read. */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { brotliCompressSync, brotliDecompressSync } from 'node:zlib';
import { repositoryRoot } from '../repository.ts';

/** Has a folder for each version, with its `data`, and the `contents.txt` that clients see in it. */
export const releasedFolder: string = join(repositoryRoot, 'server/test/upgrade/released');

/** A server creates these files again. */
const unsaved = new Set(['lock', 'snapshots/reserve']);

/** Saves a data folder. Its files are compressed, because the log is mostly zeros. */
export function pack(from: string, to: string): void {
  for (const path of filesIn(from))
    if (!unsaved.has(path))
      write(join(to, `${path}.br`), brotliCompressSync(readFileSync(join(from, path))));
}

export function unpack(from: string, to: string): void {
  for (const path of filesIn(from))
    write(
      join(to, path.replace(/\.br$/, '')),
      brotliDecompressSync(readFileSync(join(from, path))),
    );
}

function filesIn(folder: string): string[] {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => join(parentPath, name).slice(folder.length + 1));
}

function write(path: string, bytes: Uint8Array): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, bytes);
}
