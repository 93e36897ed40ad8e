import { readFileSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { installedRequire } from './installation.ts';

/** The version of this package and the commit of its source, if known: `1.0.0+8c55528a`. */
export const version: string = readVersion();

function readVersion(): string {
  const file = pathToFileURL(installedRequire().resolve('tuplet/package.json'));
  const about = JSON.parse(readFileSync(file, 'utf8')) as {
    readonly version: string;
    /** Only in published packages. */
    readonly commit?: string;
  };
  const commit = about.commit ?? commitOf(new URL('../.git/', file));
  return commit === undefined ? about.version : `${about.version}+${commit.slice(0, 8)}`;
}

/** The commit of a checkout. Undefined if there is none, or if git has packed its name. */
function commitOf(git: URL): string | undefined {
  try {
    const head = readFileSync(new URL('HEAD', git), 'utf8').trim();
    const [, name] = /^ref: (.+)$/.exec(head) ?? [];
    return name === undefined ? head : readFileSync(new URL(name, git), 'utf8').trim();
  } catch {
    return undefined;
  }
}
