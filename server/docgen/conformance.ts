/**
 * The conformance table: the tests for each sentence of docs/reference/semantics.md. A sentence has
 * an anchor (`- **3.12** …`). A test names the anchors of its sentences in its title, as `[3.12]`
 * or `[3.12, 4.1]`.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { repositoryRoot } from '../test/repository.ts';
import { cell } from './markdown.ts';

export interface Conformance {
  /** The page docs/development/conformance.md. */
  readonly page: string;
  /** Anchors without a test. */
  readonly unshown: readonly string[];
  /** Titles with an anchor that the page does not have. */
  readonly unknown: readonly string[];
  /** Tests of server/test/contract without an anchor. */
  readonly bare: readonly string[];
}

interface Title {
  readonly file: string;
  readonly title: string;
  readonly anchors: readonly string[];
}

const sources = [
  'proto/src',
  'client/src',
  'client/test',
  'server/src',
  'server/sim',
  'server/test',
];

/**
 * Compares the page's anchors with those in the titles of the tests, in this repository or another.
 */
export function conformance(root: string = repositoryRoot): Conformance {
  const anchors = sentences(root);
  const titles = sources.flatMap((folder) => titlesBelow(root, folder));
  const unshown: string[] = [];
  const rows = [...anchors].map(([anchor, sentence]) => {
    const shown = titles.filter((title) => title.anchors.includes(anchor));
    if (shown.length === 0) unshown.push(anchor);
    const tests = shown.map(({ file, title }) => `${cell(title)} (\`${file}\`)`).join('<br>');
    return `| ${anchor} | ${cell(sentence)} | ${tests} |`;
  });
  return {
    page: [...head(anchors.size), ...rows, ''].join('\n'),
    unshown,
    unknown: titles.flatMap(({ title, anchors: own }) =>
      own.filter((anchor) => !anchors.has(anchor)).map((anchor) => `${anchor}: ${title}`),
    ),
    bare: titles
      .filter(
        ({ file, anchors: own }) => file.startsWith('server/test/contract/') && own.length === 0,
      )
      .map(({ file, title }) => `${file}: ${title}`),
  };
}

function head(count: number): string[] {
  return [
    '# Conformance',
    '',
    `The ${count} sentences of [the semantics](../reference/semantics.md) and the tests that show them. This page is generated with the site.`,
    '',
    '| anchor | sentence | shown by |',
    '| --- | --- | --- |',
  ];
}

function sentences(root: string): Map<string, string> {
  const page = readFileSync(join(root, 'docs/reference/semantics.md'), 'utf8');
  return new Map(
    [...page.matchAll(/^- \*\*(\d+\.\d+)\*\* (.*)$/gm)].map(([, anchor = '', text = '']) => [
      anchor,
      // The table is in another folder than the semantics.
      text.replaceAll(/\]\((?=[a-z-]+\.md)/g, '](../reference/'),
    ]),
  );
}

function titlesBelow(root: string, folder: string): Title[] {
  let names: string[];
  try {
    names = readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' });
  } catch {
    return [];
  }
  return names
    .filter((name) => name.endsWith('.test.ts'))
    .sort()
    .flatMap((name) => titlesOf(root, join(root, folder, name)));
}

function titlesOf(root: string, path: string): Title[] {
  const calls = readFileSync(path, 'utf8').matchAll(
    /\b(?:test(?:\.serial|InLayouts|WithSeats)?\(|testWith\(\s*\w+,)\s*(['"`])((?:\\.|(?!\1).)*)\1/g,
  );
  return [...calls].map(([, , title = '']) => ({
    file: relative(root, path),
    title: title.replaceAll("\\'", "'"),
    anchors: [...title.matchAll(/\[((?:\d+\.\d+(?:, )?)+)\]/g)].flatMap(([, list = '']) =>
      list.split(', '),
    ),
  }));
}
