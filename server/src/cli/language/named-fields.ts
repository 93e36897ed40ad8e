/**
 * Parses tuples, templates and fields that use names, with the definitions of their space:
 *
 *   seat,id:1,price:30,state:free
 *   seat,price:<50,state:free|held
 */
import { type Pattern, type TagDefinition, type Template, t, type Writable } from '@tuplet/client';
import { type Field, type FieldDefinition, templateBytes } from '@tuplet/client/internal';
import { fieldNamePattern, kindNames, mostSimilar, positionalPath } from '@tuplet/proto';
import { UsageError } from '../terminal/exit.ts';
import { formatValue } from './format.ts';
import { formatTemplate } from './format-template.ts';
import { parseMatcher, parsePattern } from './matcher.ts';
import { combine, parseTemplate, parseTuple } from './parse.ts';
import { Scanner } from './scanner.ts';
import { parseValue } from './value.ts';

/** A space. */
interface Definitions {
  definitions(): Promise<readonly TagDefinition[]>;
}

/** A tag and a first name, such as `seat,id:`. */
const namedStart = new RegExp(
  String.raw`\s*("(?:[^"\\]|\\.)*"|[^,;"[{]+),\s*${fieldNamePattern}\s*:`,
  'uy',
);

/** A tag and a first name with the wrong sign, such as `seat,id=`. */
const equalsStart = new RegExp(String.raw`^\s*([\w/-]+),\s*(${fieldNamePattern})=`, 'u');

/** A word or a quoted text, and at most a comma. */
const loneTag = /^([\p{L}\p{N}_/-]+(?:\.[\p{L}\p{N}_/-]+)*|"(?:[^"\\]|\\.)*")(,?)$/u;

/** A tag alone means all its tuples: `order` is `order,...`. `order,` is the tuple with only that field. */
export function expandTag(text: string): string {
  const [, tag, comma] = loneTag.exec(text) ?? [];
  if (tag === undefined) return text;
  return comma ? tag : `${tag},...`;
}

/** For commands that remove all matches. In `tuplet delete user $id`, an empty variable leaves a tag alone. */
export function rejectLoneTag(text: string): void {
  if (loneTag.test(text) && !text.endsWith(','))
    throw new UsageError(
      `this command needs more than a tag: pass '${text},...' for all tuples with this tag, or '${text},' for those with no other field`,
    );
}

/** Like `parseTuple`. A nullable field that is not named becomes null. */
export async function tupleIn(space: Definitions, text: string): Promise<readonly Writable[]> {
  const scanner = new Scanner(text);
  await rejectEqualsSign(space, text);
  if (!seesNames(scanner)) return parseTuple(text);
  const { tag, fields, given } = parseNamed(scanner, await space.definitions(), parseValue);
  scanner.end();
  const missing = fields.find(({ name, nullable }) => !nullable && !given.has(name));
  if (missing !== undefined) scanner.fail(`field ${missing.name} is missing`);
  return [tag, ...fields.map(({ name }) => given.get(name) ?? null)];
}

/** Like `parseTemplate`, but see `expandTag`. A field that is not named can have any value. */
export async function templateIn(
  space: Definitions,
  typed: string,
  prefersFirst = false,
): Promise<Template> {
  const text = expandTag(typed);
  await rejectEqualsSign(space, text);
  if (!text.includes(':')) return parseTemplate(text, prefersFirst);
  const scanner = new Scanner(text);
  const patterns: Pattern[] = [];
  do
    patterns.push(
      seesNames(scanner)
        ? namedPattern(scanner, await space.definitions())
        : parsePattern(scanner, '', 0),
    );
  while (scanner.accept(';'));
  scanner.end();
  return combine(patterns, prefersFirst);
}

/** The same template without names. */
export async function positionalText(space: Definitions, text: string): Promise<string> {
  const usesNames = text.split(';').some((pattern) => seesNames(new Scanner(pattern)));
  return usesNames ? formatTemplate(templateBytes(await templateIn(space, text))) : text;
}

/** The named fields of the tag that all alternatives of a template have, with its definition. */
export async function namedDefinitionOf(
  space: Definitions,
  template: Template,
): Promise<(TagDefinition & Required<Pick<TagDefinition, 'fields'>>) | undefined> {
  const patterns = 'patterns' in template ? template.patterns : [template];
  const [tag, ...others] = new Set(patterns.map(([first]) => first));
  if (others.length > 0 || (typeof tag !== 'string' && typeof tag !== 'number')) return undefined;
  const { fields, ...definition } = definitionOf(await space.definitions(), tag) ?? {};
  return fields && { ...(definition as TagDefinition), fields };
}

/** Replaces the name at the start of a field by its position in the tuples of a template. */
export async function positionIn(
  space: Definitions,
  template: Template,
  field: Field,
): Promise<Field> {
  if (/^\d/.test(String(field))) return field;
  const names = (await namedDefinitionOf(space, template))?.fields.map(({ name }) => name);
  if (names === undefined)
    throw new UsageError(
      `the name ${field} needs a template with one tag that has named fields; pass a position such as 2`,
    );
  const path = positionalPath(names, String(field));
  if (path === undefined) throw new UsageError(unknownName(String(field), names));
  return path;
}

/** `seat,state=free` would be valid, with the string "state=free". */
async function rejectEqualsSign(space: Definitions, text: string): Promise<void> {
  const [, tag, name] = equalsStart.exec(text) ?? [];
  if (tag === undefined) return;
  if (definitionOf(await space.definitions(), tag)?.fields?.some((each) => each.name === name))
    throw new UsageError(`write ${name}: instead of ${name}=, or put the string in double quotes`);
}

function namedPattern(scanner: Scanner, definitions: readonly TagDefinition[]): Pattern {
  const { tag, fields, given } = parseNamed(scanner, definitions, (its) => parseMatcher(its, 0));
  const used = fields.slice(0, fields.findLastIndex(({ name }) => given.has(name)) + 1);
  return [
    tag,
    ...used.map(({ name }) => (given.has(name) ? (given.get(name) ?? null) : t.any)),
    t.pad,
  ];
}

function parseNamed<Item>(
  scanner: Scanner,
  definitions: readonly TagDefinition[],
  parseItem: (scanner: Scanner) => Item,
): { tag: Writable; fields: readonly FieldDefinition[]; given: ReadonlyMap<string, Item> } {
  const tag = parseValue(scanner);
  const fields = definitionOf(definitions, tag)?.fields;
  if (fields === undefined)
    scanner.fail(
      `tag ${formatValue(tag)} has no named fields; define them with --fields, or put a string that contains : in double quotes`,
    );
  const names = fields.map(({ name }) => name);
  const given = new Map<string, Item>();
  while (scanner.accept(',') && !scanner.accept('...')) {
    const { text: name, position } = scanner.atom();
    if (!scanner.accept(':')) scanner.fail('expected name:value, as for the first field', position);
    if (!names.includes(name)) scanner.fail(unknownName(name, names), position);
    if (given.has(name)) scanner.fail(`field ${name} is named twice`, position);
    given.set(name, parseItem(scanner));
  }
  return { tag, fields, given };
}

function seesNames({ text, position }: Scanner): boolean {
  namedStart.lastIndex = position;
  return namedStart.test(text);
}

function definitionOf(all: readonly TagDefinition[], tag: Writable): TagDefinition | undefined {
  return all.find(({ tags }) => tags.some((each) => formatValue(each) === formatValue(tag)));
}

function unknownName(name: string, names: readonly string[]): string {
  const similar = mostSimilar(name, names);
  return `no field is called ${name}; ${similar ? `did you mean ${similar}?` : `use ${names.join(', ')}`}`;
}

/** Parses `id:int,state:free|sold,note:string|null`. Throws LanguageError. */
export function parseFields(text: string): readonly FieldDefinition[] {
  const scanner = new Scanner(text);
  const fields: FieldDefinition[] = [];
  do {
    const { text: name } = scanner.atom();
    scanner.expect(':');
    fields.push({ name, ...parseType(scanner) });
  } while (scanner.accept(','));
  scanner.end();
  return fields;
}

function parseType(scanner: Scanner): Omit<FieldDefinition, 'name'> {
  const atoms = [scanner.atom()];
  while (scanner.accept('|')) atoms.push(scanner.atom());
  const types = atoms.filter(({ text, quoted }) => quoted || text !== 'null');
  const nullable = types.length < atoms.length && { nullable: true };
  if (types.length > 1 || types[0]?.quoted)
    return { kind: 'string', ...nullable, values: types.map(({ text }) => text) };
  const kind = kindNames.find((name) => name === types[0]?.text);
  if (kind !== undefined) return { kind, ...nullable };
  const known = kindNames.filter((name) => name !== 'null').join(', ');
  return scanner.fail(`expected one of ${known}, or values such as free|sold`, atoms[0]?.position);
}

/** The type of a field as `parseFields` reads it. */
export function typeText({ kind, nullable, values = [] }: FieldDefinition): string {
  const format = values.length === 1 ? JSON.stringify : formatValue;
  const types = values.length === 0 ? [kind] : values.toSorted().map((value) => format(value));
  return [...types, ...(nullable ? ['null'] : [])].join('|');
}
