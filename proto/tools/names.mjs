/** Functions for generators: they load .proto files, convert names and comments, and write TypeScript. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import protobuf from 'protobufjs';

/** The folder of this package. */
export const home = join(dirname(fileURLToPath(import.meta.url)), '..');
const wellKnown = dirname(createRequire(import.meta.url).resolve('protobufjs/package.json'));

/** Loads .proto files, given by their paths in a folder. */
export function load(folder, files) {
  const root = new protobuf.Root();
  root.resolvePath = (_origin, path) => {
    if (path === 'google/protobuf/descriptor.proto') return join(wellKnown, path);
    return path.startsWith('google/protobuf/') ? path : resolve(folder, path);
  };
  root.loadSync(files, { alternateCommentMode: true, keepCase: true });
  return root.resolveAll();
}

/** Loads all .proto files of this package. */
export function loadContract() {
  const folders = ['tuplet/v1', 'google/rpc'];
  const files = folders.flatMap((folder) =>
    readdirSync(join(home, folder))
      .filter((name) => name.endsWith('.proto'))
      .sort()
      .map((name) => `${folder}/${name}`),
  );
  return load(home, files);
}

/** All messages, enums and services, including nested ones. */
export function* descend(namespace) {
  for (const item of namespace.nestedArray) {
    yield item;
    if (item.nestedArray) yield* descend(item);
  }
}

export const camel = (name) => name.replace(/_([a-z0-9])/g, (_, letter) => letter.toUpperCase());
export const pascal = (name) => camel(`_${name}`);
export const kebab = (name) => name.replaceAll('_', '-');

/** Converts a comment of a .proto file to a doc comment. */
export function doc(text, indent = '') {
  const lines = (text ?? '')
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '');
  if (lines.length === 0) return '';
  if (lines.length === 1) return `${indent}/** ${lines[0]} */\n`;
  return `${indent}/**\n${lines.map((line) => `${indent} * ${line}\n`).join('')}${indent} */\n`;
}

/** The formatter gets the text through stdin, because it ignores the folder of the generated files. */
function formatted(text) {
  const cwd = join(home, '..');
  const biome = join(cwd, 'node_modules/@biomejs/biome/bin/biome');
  const args = [biome, 'format', '--stdin-file-path=proto/src/generated.ts'];
  return execFileSync(process.execPath, args, { cwd, input: text, encoding: 'utf8' });
}

/** Formatting takes most of the time, so the last line of a file has a hash of what it was made from. */
export function writeSource(path, text) {
  const target = join(home, '..', path);
  const last = `// ${createHash('sha256').update(text).digest('hex')}\n`;
  if (existsSync(target) && readFileSync(target, 'utf8').endsWith(last)) return;
  mkdirSync(dirname(target), { recursive: true });
  writeFileSync(target, formatted(text) + last);
}
