/**
 * The next version, as long as there is none: a copy of this build that supports one level more, at
 * which each message between nodes and in their files has a new field, alternative or value.
 */
import { execFileSync } from 'node:child_process';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { levels } from '../src/schema/levels.ts';
import { linkModules, repositoryRoot } from '../test/repository.ts';

const sources = ['package.json', 'tsconfig.json', 'buf.yaml', 'proto', 'client', 'server'];
const levelsFile = 'server/src/schema/levels.ts';

/** Builds the next version in a folder, which takes some seconds. Returns its `server.js`. */
export function buildNextVersion(folder: string): string {
  for (const name of sources) {
    cpSync(join(repositoryRoot, name), join(folder, name), {
      recursive: true,
      filter: (path) => !['dist', 'node_modules', 'target'].includes(basename(path)),
    });
  }
  linkModules(folder);
  const run = (...command: string[]): void => {
    execFileSync(process.execPath, command, {
      cwd: folder,
      stdio: ['ignore', 'ignore', 'inherit'],
    });
  };
  run('server/proto/generate.mjs', '--next');
  const path = join(folder, levelsFile);
  const text = readFileSync(path, 'utf8');
  const next = text.replace(`levelMax: ${levels.levelMax} `, `levelMax: ${levels.levelMax + 1} `);
  if (next === text) throw new Error(`${levelsFile} does not contain the highest level`);
  writeFileSync(path, next);
  run(join(repositoryRoot, 'node_modules/typescript/bin/tsc'), '-b', 'server', '--noCheck');
  return join(folder, 'server/dist/torture/server.js');
}
