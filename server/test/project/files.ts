/** The files of the repository, for the tests that check its rules. */
import { readdirSync, readFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { repositoryRoot } from '../repository.ts';

const skipped = /^(node_modules|dist|build|gen|target|\.git|\.?venv|tuplet-data)$/;

/** Every file in a folder, except built, generated and installed ones. */
function files(folder: string): string[] {
  return readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    if (skipped.test(entry.name)) return [];
    const path = join(folder, entry.name);
    return entry.isDirectory() ? files(path) : [path];
  });
}

/** Paths from the top of the repository. */
export const all: readonly string[] = files(repositoryRoot).map((path) =>
  relative(repositoryRoot, path),
);
export const text = (path: string): string => readFileSync(join(repositoryRoot, path), 'utf8');
export const isTest = (path: string): boolean => path.endsWith('.test.ts');
