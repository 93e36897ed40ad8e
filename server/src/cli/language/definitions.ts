/** Parses, prints, compares and changes the definitions of tags. */
import type {
  Definition as AnyDefinition,
  CallOptions,
  Space,
  TagDefinition,
  Writable,
} from '@tuplet/client';
import type { Field } from '@tuplet/client/internal';
import { fieldNamePattern, parseFieldPath, parseRate as rateOf, rateText } from '@tuplet/proto';
import { InvalidArgumentError } from 'commander';
import { formatTuple, formatValue } from './format.ts';
import { typeText } from './named-fields.ts';
import { quoted } from './shell-quote.ts';
import { valueToJson } from './value-json.ts';

/** A definition whose fields are a list, as servers return them. */
export type Definition = Omit<AnyDefinition, 'fields'> & Pick<TagDefinition, 'fields'>;

const namedPath = new RegExp(String.raw`^${fieldNamePattern}(\.[^.]+)*$`, 'u');

/** Parses a field such as `price`, `1` or `4.email`. */
export function parseField(text: string): Field {
  const path = parseFieldPath(text);
  if (path !== undefined) return path.text.includes('.') ? path.text : path.field;
  if (namedPath.test(text)) return text;
  throw new InvalidArgumentError('A field looks like price or 1, or 4.email inside a record.');
}

/** Parses a rate. Returns it as servers write it, so that `5/1000ms` is no change from `5/s`. */
export function parseRate(text: string): string {
  const rate = rateOf(text);
  if (rate !== undefined) return rateText(rate);
  throw new InvalidArgumentError('A rate looks like 5/s, 1/250ms or 1000/d.');
}

/** Replaces the position at the start of a field by its name, if it has one. */
export function nameOf({ fields = [] }: Definition, field: Field): string {
  return String(field).replace(
    /^\d+/,
    (position) => fields[Number(position) - 1]?.name ?? position,
  );
}

/** The options of `tuplet define` that make a definition. Equal definitions have equal texts. Empty: a plain tag. */
export function optionsText(definition: Definition): string {
  const { key = [], unique, ordered, fair, weights = {}, priority, concurrency, rate } = definition;
  const shares = Object.entries(weights).filter(([, weight]) => weight !== 1);
  const { fields = [] } = definition;
  return [
    fields.length > 0 &&
      `--fields ${quoted(fields.map((each) => `${each.name}:${typeText(each)}`).join())}`,
    [key].flat().length > 0 && `--key ${[key].flat().map((field) => nameOf(definition, field))}`,
    unique && '--unique',
    ordered && '--ordered',
    fair && '--fair',
    ...shares.map(([name, weight]) => `--weight ${quoted(name)}=${weight}`).sort(),
    priority !== undefined && `--priority ${nameOf(definition, priority)}`,
    concurrency?.total && `--concurrency ${concurrency.total}`,
    concurrency?.perKey && `--concurrency-per-key ${concurrency.perKey}`,
    rate?.total && `--rate ${rate.total}`,
    rate?.perKey && `--rate-per-key ${rate.perKey}`,
    definition.overtake === false ? '--no-overtake' : definition.split === false && '--no-split',
  ]
    .filter(Boolean)
    .join(' ');
}

/** Such as `mail,sms --rate 5/s`. */
export function definitionText(definition: TagDefinition): string {
  return `${formatTuple(definition.tags)} ${optionsText(definition) || '(no options)'}`;
}

export function definitionJson({ tags, ...options }: TagDefinition): object {
  return { tags: tags.map(valueToJson), ...options };
}

/** Whether a definition only remembers its version. */
export function isPlain(definition: Definition): boolean {
  return optionsText(definition) === '';
}

/** Whether a definition can keep ready jobs from idle workers. */
export function holdsBack({ ordered = false, concurrency, rate }: Definition): boolean {
  return ordered || (concurrency ?? rate) !== undefined;
}

/** The definitions that have one of these tags. */
export function definitionsWith<Each extends Pick<TagDefinition, 'tags'>>(
  all: readonly Each[],
  tags: readonly Writable[],
): readonly Each[] {
  const names = new Set(tags.map(formatValue));
  return all.filter((each) => each.tags.some((tag) => names.has(formatValue(tag))));
}

/** The same text for the same tags in any order. */
export function tagsText(tags: readonly Writable[]): string {
  return tags.map(formatValue).sort().join();
}

/** Whether some tags have this definition, apart from its version. `present`: those that they have. */
export function isInForce(
  present: readonly TagDefinition[],
  tags: readonly Writable[],
  definition: Definition,
): boolean {
  if (isPlain(definition)) return present.every(isPlain);
  const text = optionsText(definition);
  return present.some(
    (each) => tagsText(each.tags) === tagsText(tags) && optionsText(each) === text,
  );
}

/**
 * Gives some tags a definition, with the next version if it differs. Its own `version` is the minimum. `all`: the
 * definitions of the space.
 */
export async function redefine(
  space: Space,
  all: readonly TagDefinition[],
  {
    tags,
    version: versionMin = 0,
    ...definition
  }: Definition & { readonly tags: readonly Writable[] },
  options?: CallOptions,
): Promise<void> {
  const present = definitionsWith(all, tags);
  const before = Math.max(0, ...present.map((each) => each.version));
  if (isInForce(present, tags, definition) && before >= versionMin) return;
  await space.define(
    tags as readonly string[],
    { ...definition, version: Math.max(before + 1, versionMin) },
    options,
  );
}
