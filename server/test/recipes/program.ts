/** Finds the programs of the documentation, and makes functions of them. */
import { readFileSync } from 'node:fs';
import { SourceMap } from 'node:module';
import { join } from 'node:path';
import { transform } from 'esbuild';
import { type CodeBlock, codeBlocks } from '../code-blocks.ts';
import { repositoryRoot } from '../repository.ts';

/** A program of a page. */
export interface Program {
  /** An async function in JavaScript, which gets the functions and globals of `ProgramRun`. */
  readonly code: string;
  /** The line of the page for a position in the code, such as `12:3`. */
  readonly lineOf: (position: string) => number;
}

/** Returns all blocks of a page in docs/guides that are complete programs. */
export function programsOf(page: string): CodeBlock[] {
  const path = `docs/guides/${page}.md`;
  const blocks = codeBlocks(path, readFileSync(join(repositoryRoot, path), 'utf8'));
  return blocks.filter(({ language, tags }) => language === 'ts' && tags.length > 0);
}

/** The tag of the block that shows `client/examples/NAME.ts`, or of one that is run as it is. */
export function tagOf(name: string | undefined): string {
  return name === undefined ? 'run' : `client/examples/${name}.ts`;
}

/** Finds a program in a page. `name`: see `tagOf`. */
export async function programOf(page: string, name?: string): Promise<Program> {
  const block = programsOf(page).find(({ tags }) => tags.includes(tagOf(name)));
  if (block === undefined) throw new Error(`docs/guides/${page}.md has no program ${name}`);
  const body = block.code.replaceAll(
    /^import \{([^}]*)\} from ('[^']*');/gm,
    (_, names: string, from: string) =>
      `const {${names.replaceAll(/type \w+,?/g, '').replaceAll(' as ', ': ')}} = require(${from});`,
  );
  const { code, map } = await transform(
    `(async (require, console, fetch, process) => {${body}\n})`,
    { loader: 'ts', target: 'node26', sourcemap: true },
  );
  const lines = new SourceMap(JSON.parse(map));
  const lineOf = (position: string): number => {
    const [row = 1, column = 1] = position.split(':').map(Number);
    const entry = lines.findEntry(row - 1, column - 1);
    return block.line + 1 + ('originalLine' in entry ? entry.originalLine : 0);
  };
  return { code, lineOf };
}
