/** Lets a test check that a command has left a folder untouched. */
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';

/** The names, times and contents. The times of folders also show a file that was created and removed. */
export function describeFiles(folder: string): unknown {
  return ['', ...readdirSync(folder, { recursive: true, encoding: 'utf8' })].map((name) => {
    const stats = statSync(join(folder, name));
    return [name, stats.mtimeMs, stats.isFile() && readFileSync(join(folder, name), 'latin1')];
  });
}
