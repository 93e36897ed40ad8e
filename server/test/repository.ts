import { mkdirSync, readdirSync, symlinkSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** The repository's root; tests run from server/dist/test. */
export const repositoryRoot: string = join(
  dirname(fileURLToPath(import.meta.url)),
  '..',
  '..',
  '..',
);

/** Lets a copy of the repository's `proto` and `client` use the same packages as the original. */
export function linkModules(folder: string): void {
  const original = join(repositoryRoot, 'node_modules');
  const modules = join(folder, 'node_modules');
  mkdirSync(join(modules, '@tuplet'), { recursive: true });
  for (const name of readdirSync(original)) {
    if (name !== '@tuplet' && name !== 'tuplet')
      symlinkSync(join(original, name), join(modules, name));
  }
  for (const path of ['proto', 'client', 'client/postgres'])
    symlinkSync(join(folder, path), join(modules, '@tuplet', basename(path)));
}
