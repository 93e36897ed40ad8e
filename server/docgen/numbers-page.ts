/** The page docs/development/numbers.md: all limits, times and sizes in the code, with their comments. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { repositoryRoot } from '../test/repository.ts';
import { folderOf, folders, sources } from './files-page.ts';
import { cell, row, tableHead } from './markdown.ts';

const head = `# Numbers in the code

The limits, times and sizes in the code, and the files where you can change them. Search this page for the words of
your change. The order of the folders is that of [Source files](files.md). Names of times end in
\`Ms\` (milliseconds). This page is generated from the code.
`;

/** The names of numbers that can be changed, unlike offsets or masks. */
const name =
  '\\w+(?:Ms|Bytes|Count|Default|Factor|Length|Max|Min|Rows|Share|Shown|Ticks|Times|PerLease)(?:Max|Min|Default|Kept)?';
/** A constant with a comment, or a member of an object such as `limits`. */
const numbers = new RegExp(
  `/\\*\\*((?:(?!\\*/).)*)\\*/\\n *(?:(?:export )?const (${name})(?:: number)? =|(${name}):) (-?\\(?\\d[\\w *+/().]*)[,;]\\n`,
  'gs',
);

/** Writes the page. */
export function numbersPage(): string {
  const found = sources().map((path) => ({ path, rows: numbersIn(path) }));
  const sections = Object.keys(folders).flatMap((folder) => {
    const rows = found.filter(({ path }) => folderOf(path) === folder).flatMap((each) => each.rows);
    if (rows.length === 0) return [];
    return [`## ${folder}`, '', ...tableHead('name', 'value', 'meaning', 'file'), ...rows, ''];
  });
  return [head, ...sections].join('\n');
}

function numbersIn(path: string): string[] {
  const text = readFileSync(join(repositoryRoot, path), 'utf8');
  return [...text.matchAll(numbers)].map(([, comment = '', constant, member, value = '']) => {
    const said = comment
      .replace(/^ *\* ?/gm, '')
      .replace(/\s+/g, ' ')
      .trim();
    const name = constant ?? member ?? '';
    return row(`\`${name}\``, readable(name, value.trim()), cell(said), `\`${path}\``);
  });
}

/** Adds the words that people use for a long time, such as `5 minutes`. */
function readable(name: string, value: string): string {
  const ms = Number(value.replaceAll('_', ''));
  if (!name.includes('Ms') || !(ms >= 60_000)) return value;
  const units = { day: 86_400_000, hour: 3_600_000, minute: 60_000 };
  const unit = Object.entries(units).find(([, length]) => ms % length === 0);
  if (unit === undefined) return value;
  const count = ms / unit[1];
  return `${value} (${count} ${unit[0]}${count === 1 ? '' : 's'})`;
}
