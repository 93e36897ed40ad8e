/**
 * Programs in the pages. A fenced block that names a file of the repository contains that file:
 *
 *     ```ts client/examples/lock.ts
 *
 * `npm run docs` copies the files into the pages, so that they show tested code. Readers without a
 * checkout can follow the pages, too: the commands run the saved code.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pagesWithCode } from '../test/code-blocks.ts';
import { repositoryRoot } from '../test/repository.ts';
import type { Page } from './pages.ts';

const program = /^```(\w+) (\S+\/\S+)\n[\s\S]*?^```$/gm;

/** The pages that show programs, with the present version of the programs. */
export function pagesWithPrograms(): Page[] {
  return pagesWithCode().flatMap((path) => {
    const text = readFileSync(join(repositoryRoot, path), 'utf8');
    if (text.search(program) === -1) return [];
    const copied = text.replaceAll(program, (_, language: string, file: string) => {
      const code = readFileSync(join(repositoryRoot, file), 'utf8').replaceAll(
        /node client\/dist\/examples\/([\w-]+)\.js/g,
        'npx -y tsx $1.mts',
      );
      return `\`\`\`${language} ${file}\n${code}\`\`\``;
    });
    return [{ path, text: copied }];
  });
}
