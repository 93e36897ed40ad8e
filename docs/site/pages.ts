/**
 * Copies the pages of the checkout to dist/pages, where VitePress reads them. It starts with the
 * home page and the guides, and follows the links. Linked folders and source files become pages, too.
 */
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname, extname, join, relative } from 'node:path';
import { conformance } from '../../server/dist/docgen/conformance.js';
import { filesPage } from '../../server/dist/docgen/files-page.js';
import { numbersPage } from '../../server/dist/docgen/numbers-page.js';
import { exampleId } from './playground/build.mjs';

const checkout = join(import.meta.dirname, '../..');
const out = join(import.meta.dirname, 'dist', 'pages');
/** Created by TypeDoc. */
const api = join(import.meta.dirname, 'dist', 'api');

const homePage = 'docs/site/home.md';
/** The picture of shared links. */
export const sharedPicture = 'docs/guides/console-overview.png';

/** Tables that are generated from the code. They are too large for git, so only the site has them. */
const tables = new Map([
  ['docs/development/conformance.md', conformance().page],
  ['docs/development/files.md', filesPage()],
  ['docs/development/numbers.md', numbersPage()],
]);

/** The paths of all guides and reference pages, in the order of the documentation's index. */
export function guides(): string[] {
  const index = pageText('docs/README.md');
  const positionOf = (path: string): number => index.indexOf(`](${relative('docs', path)}`);
  const paths = ['docs/guides', 'docs/reference'].flatMap((folder) =>
    readdirSync(join(checkout, folder))
      .filter((name) => extname(name) === '.md')
      .map((name) => `${folder}/${name}`),
  );
  return paths.sort((one, other) => positionOf(one) - positionOf(other));
}

/** The heading in the index of the documentation below which it first links to a page. */
export function sectionOf(path: string): string | undefined {
  const sections = pageText('docs/README.md').split(/^#+ /m);
  return sections.find((text) => text.includes(`](${relative('docs', path)}`))?.split('\n')[0];
}

/** Writes all pages, and returns their titles by path, such as `docs/start.md`. */
export function copyPages(): ReadonlyMap<string, string> {
  rmSync(out, { recursive: true, force: true });
  copyReference();
  const titles = new Map<string, string>();
  copyFile(sharedPicture, 'public');
  const paths = new Set([homePage, ...guides(), ...tables.keys()]);
  // A loop over a set also visits the elements that are added meanwhile.
  for (const path of paths) {
    const text = withLinks(pageText(path), (target) => {
      const linked = pathOf(join(dirname(path), target));
      if (extname(linked) === '.json') copyFile(linked, 'public');
      else if (['.png', '.svg'].includes(extname(linked))) copyFile(linked);
      else paths.add(linked);
      const link = relative(dirname(siteName(path)), siteName(linked));
      return link.startsWith('.') ? link : `./${link}`;
    });
    titles.set(path, /^# (.+)$/m.exec(text)?.[1] ?? path);
    const file = join(out, siteName(path));
    mkdirSync(dirname(file), { recursive: true });
    if (path === homePage) writeFileSync(file, home(text));
    else writeFileSync(file, path === 'docs/start.md' ? withPlayground(text) : text);
  }
  return titles;
}

const referenceTitle = '# SDK reference\n';
const referenceStart =
  '\nAll types and functions. [TypeScript SDK](../client/index.md) explains how to use them.\n';

/** Copies the SDK reference without the parts that repeat a signature. */
function copyReference(): void {
  // Types of results stay if they have links.
  const repetition = /^#+ (Type Parameters\n\n(\|.*\n)+|Returns\n\n[^[\n]+\n)/gm;
  for (const name of readdirSync(api, { recursive: true, encoding: 'utf8' })) {
    if (extname(name) !== '.md') continue;
    const file = join(out, 'api', name);
    mkdirSync(dirname(file), { recursive: true });
    const text = readFileSync(join(api, name), 'utf8').replace(repetition, '');
    writeFileSync(file, text.replace(referenceTitle, `$&${referenceStart}`));
  }
}

/** Copies a picture next to its page, or a file that readers download to `public`. */
function copyFile(path: string, folder = ''): void {
  cpSync(join(checkout, path), join(out, folder, path));
}

/** The path of the page that shows a file or folder. */
function pathOf(path: string): string {
  if (['.md', '.json', '.png', '.svg'].includes(extname(path))) return path;
  if (!statSync(join(checkout, path)).isDirectory()) return `${path}.md`;
  return join(path, 'README.md');
}

/** The site's name for a page. */
export function siteName(path: string): string {
  if (path === homePage) return 'index.md';
  if (path === 'README.md') return 'overview.md';
  return path.replace(/README\.md$/, 'index.md');
}

/** The Markdown of a page, which may stand for a folder or a source file. */
function pageText(path: string): string {
  const table = tables.get(path);
  if (table !== undefined) return table;
  const file = join(checkout, path);
  if (statSync(file, { throwIfNoEntry: false }) !== undefined) return readFileSync(file, 'utf8');
  if (path.endsWith('README.md')) return folderPage(dirname(path));
  const source = path.slice(0, -'.md'.length);
  const code = readFileSync(join(checkout, source), 'utf8');
  return `# ${source}\n\n\`\`\`\`${extname(source).slice(1)}\n${code}\`\`\`\`\n`;
}

function folderPage(folder: string): string {
  const links = readdirSync(join(checkout, folder))
    .filter((name) => name !== 'dist')
    .sort()
    .map((name) => `- [${titleOf(join(folder, name))}](${name})`);
  return [`# ${folder}`, '', ...links, ''].join('\n');
}

function titleOf(path: string): string {
  const title = path.endsWith('.md') && /^# (.+)$/m.exec(pageText(path));
  return title ? (title[1] ?? path) : path;
}

/** Replaces the relative links outside of code. */
function withLinks(text: string, change: (target: string) => string): string {
  return text.replace(
    /^(`{3,})[\s\S]*?^\1$|(?<=\]\()(?![a-z]+:)[^)#\s]+/gm,
    (found, fence?: string) => (fence === undefined ? change(found) : found),
  );
}

/** The home page shows the first example of the README, which the tests run. */
function home(text: string): string {
  const [example] = /^```ts run\n[\s\S]*?^```$/m.exec(pageText('README.md')) ?? [];
  if (example === undefined) throw new Error('the home page needs a `ts run` block in README.md');
  const title = /^# (.+)$/m.exec(text)?.[1];
  const head = `---\nlayout: home\ntitle: 'Tuplet: ${title}'\ntitleTemplate: false\n---\n`;
  return `${head}<main>\n${text.replace(/<!--.*-->/, () => example)}</main>\n`;
}

/** Adds a link to the playground below each program. */
function withPlayground(text: string): string {
  let id = '';
  return text.replace(/^#+ (.+)$|^```(.*)\n[\s\S]*?^```$/gm, (part, heading, info) => {
    if (heading !== undefined) id = exampleId(heading);
    if (info !== 'ts run') return part;
    return `${part}\n\n<p class="try"><a href="../playground.html#${id}" target="_self">Run it in the playground</a></p>`;
  });
}

/** Longer descriptions are cut by search engines and chats. */
const descriptionLengthMax = 200;

/** The first paragraph of a page of the site, as plain text. */
export function descriptionOf(name: string): string | undefined {
  const file = join(out, name);
  if (!existsSync(file)) return undefined;
  const prose = readFileSync(file, 'utf8').replace(/^(`{3,})[\s\S]*?^\1$/gm, '');
  const text = prose
    .split(/\n{2,}/)
    .find((paragraph) => /^[\w`[*]/.test(paragraph))
    ?.replace(/\[([^\]]*)\]\([^)]*\)/g, '$1')
    .replace(/[`*]/g, '')
    .replace(/\s+/g, ' ');
  if (text === undefined || text.length <= descriptionLengthMax) return text?.trim();
  return text.slice(0, descriptionLengthMax).replace(/ \S*$/, '…');
}
