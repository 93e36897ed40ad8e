import { readdirSync, statSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { errorRows, GrpcCode } from '@tuplet/proto';
import test from 'ava';
import { repositoryRoot } from '../repository.ts';
import { all, isTest, text } from './files.ts';

/** The lines of these files that match a pattern, as `file:line: text`. */
function hits(paths: readonly string[], pattern: RegExp): string[] {
  return paths.flatMap((path) =>
    text(path)
      .split('\n')
      .flatMap((line, index) =>
        pattern.test(line) ? [`${path}:${index + 1}: ${line.trim()}`] : [],
      ),
  );
}

const core = all.filter((path) =>
  /^(server\/src\/(base|core)|proto\/src|client\/src\/engine)\/.*\.ts$/.test(path),
);

test('the core has no promises, no randomness and no clock of its own', (t) => {
  const pure = core.filter((path) => !isTest(path) && path !== 'server/src/base/environment.ts');
  const code = (line: RegExp): string[] =>
    hits(pure, line).filter((hit) => !/: (\*|\/\/|\/\*\*)/.test(hit));
  t.deepEqual(code(/\b(async|await|Promise)\b/), []);
  t.deepEqual(
    code(/Math\.random|Date\.now|new Date\(\)|performance\.now|setTimeout|setInterval/),
    [],
  );
  t.true(pure.length > 0);
});

test('no two exported classes have the same name', (t) => {
  const places = new Map<string, string[]>();
  for (const path of all.filter((file) => /\.tsx?$/.test(file)))
    for (const [, name = ''] of text(path).matchAll(/^export (?:abstract )?class (\w+)/gm))
      places.set(name, [...(places.get(name) ?? []), path]);
  t.true(places.has('PartitionState'));
  t.deepEqual(
    [...places].filter(([, paths]) => paths.length > 1),
    [],
  );
});

test('all output of the command line is escaped, so that data cannot control the terminal', (t) => {
  // The page of the console runs in a browser.
  const program = all.filter(
    (path) => /^server\/src\/(?!cli\/console\/page\/)/.test(path) && !isTest(path),
  );
  // A backtick begins the text of a program for users, which can print directly.
  const direct = hits(program, /(?<!`)\b(std(out|err)\.write|console\.)/);
  t.deepEqual(
    direct.filter((hit) => !hit.startsWith('server/src/cli/terminal/terminal.ts:')),
    [],
  );
});

test('no code has unfinished parts', (t) => {
  const code = all.filter(
    (path) => /\.(ts|proto|mjs)$/.test(path) && !path.endsWith('tidy.test.ts'),
  );
  t.deepEqual(hits(code, /\b(TODO|FIXME|XXX|HACK)\b/), []);
});

test('no object is spread only to keep its properties on one line', (t) => {
  const sources = all.filter(
    (path) => /\.tsx?$/.test(path) && !isTest(path) && !/\/test\//.test(path),
  );
  t.deepEqual(hits(sources, /\.\.\.\{ (?!\[)/), []);
});

test('every test runs: none is focused, skipped without a reason, or expected to fail', (t) => {
  t.deepEqual(hits(all.filter(isTest), /\btest\.(only|failing|todo|skip)\b/), []);
});

test('every reason in errors.json is used exactly where its row says', (t) => {
  const sources = (folder: RegExp): string =>
    all
      .filter((path) => folder.test(path) && path.endsWith('.ts') && !isTest(path))
      .map(text)
      .join('\n');
  const server = sources(/^(server|proto)\/src\//);
  const client = sources(/^client\/src\//);
  const wrong = Object.entries(errorRows).filter(([reason, { by }]) => {
    if (by === 'server') return !server.includes(`'${reason}'`);
    if (by === 'client' && !client.includes(`'${reason}'`)) return true;
    // Some reasons are also names of gRPC codes, which occur everywhere.
    return server.includes(`'${reason}'`) && !(reason in GrpcCode);
  });
  t.deepEqual(
    wrong.map(([reason]) => reason),
    [],
  );
});

test('a number that only one file of the product uses is not exported', (t) => {
  const sources = all
    .filter((path) => /^(server|client|proto)\/src\/.*\.ts$/.test(path))
    .filter((path) => !isTest(path) && !/\/test\//.test(path))
    .map(text);
  const numbers = sources.flatMap((source) => [
    ...source.matchAll(/^export const (\w+)(?:: number)? = [-\d(\w][^;'{[]*;$/gm),
  ]);
  const names = numbers.map(([, name = '']) => name);
  t.true(names.includes('manyMax'));
  const usersOf = (name: string): number =>
    sources.filter((source) => new RegExp(`\\b${name}\\b`).test(source)).length;
  t.deepEqual(
    names.filter((name) => usersOf(name) < 2),
    [],
  );
});

const pages = all.filter((path) => path.endsWith('.md'));

test('each page has one title', (t) => {
  for (const page of pages) {
    const outsideCode = text(page).replace(/```[\s\S]*?```/g, '');
    t.is((outsideCode.match(/^# /gm) ?? []).length, 1, page);
  }
});

test('no link between pages is dead', (t) => {
  for (const page of pages) {
    for (const [, target = '', anchor] of text(page).matchAll(/\]\(([^)#\s]*)(?:#([^)\s]*))?\)/g)) {
      if (/^[a-z]+:/.test(target)) continue;
      const path = target === '' ? page : join(dirname(page), target);
      t.notThrows(() => statSync(join(repositoryRoot, path)), `${page} links to ${target}`);
      if (anchor !== undefined && path.endsWith('.md'))
        t.true(anchorsOf(path).has(anchor), `${page} links to ${target}#${anchor}`);
    }
  }
});

/** The anchors that GitHub creates for the headings of a page. */
function anchorsOf(page: string): Set<string> {
  const outsideCode = text(page).replace(/```[\s\S]*?```/g, '');
  const headings = [...outsideCode.matchAll(/^#+ (.+)$/gm)].map(([, heading = '']) => heading);
  return new Set(
    headings.map((heading) =>
      heading
        .toLowerCase()
        .replace(/[^\p{L}\p{N}\s_-]/gu, '')
        .replaceAll(' ', '-'),
    ),
  );
}

test('every reference to the semantics or the protocol points to an existing rule', (t) => {
  const semantics = text('docs/reference/semantics.md');
  const protocol = text('docs/reference/protocol.md');
  const brokenReferences = (path: string): string[] => {
    const wrong: string[] = [];
    const source = text(path).replace(/\n\s*(\*|\/\/)?\s*/g, ' ');
    for (const [citation, section, rule] of source.matchAll(
      /\bsemantics (?:§(\d+)|(\d+\.\d+))/gi,
    )) {
      const target = rule === undefined ? `\n## ${section}. ` : `**${rule}**`;
      if (!semantics.includes(target)) wrong.push(`${path}: ${citation}`);
    }
    for (const [citation, rule] of source.matchAll(/\bprotocol\)? \(?([A-Z]\d+)\b/gi)) {
      if (!protocol.includes(`**${rule}**`)) wrong.push(`${path}: ${citation}`);
    }
    return wrong;
  };
  const cited = all.filter((path) => /\.(ts|md|proto|mjs)$/.test(path));
  t.deepEqual(cited.flatMap(brokenReferences), []);
  t.deepEqual(hits(cited, /\b(SPEC|PROTOCOL|ARCHITECTURE) ?(§|[A-Z]?\d)/), []);
});

test('every compiled file has a source', (t) => {
  for (const workspace of ['proto', 'client', 'server', 'bench']) {
    const built = join(repositoryRoot, workspace, 'dist');
    // The bundle for the package has its own names.
    const isCompiled = (file: string): boolean =>
      file.endsWith('.js') && !file.startsWith(join(built, 'bundle'));
    for (const path of filesIn(built).filter(isCompiled)) {
      const source = join(repositoryRoot, workspace, relative(built, path).replace(/\.js$/, '.ts'));
      t.notThrows(() => statSync(source), `${path} was built from a file that is gone`);
    }
  }
});

function filesIn(folder: string): string[] {
  try {
    return readdirSync(folder, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => join(entry.parentPath, entry.name));
  } catch {
    return [];
  }
}
