/** Converts a tag and a key to a template, which also finds finished jobs and keys that are not unique. */
import { type Pattern, type Space, t, type Writable } from '@tuplet/client';
import type { TemplateField } from '@tuplet/client/internal';
import { definitionsWith, nameOf } from '../language/definitions.ts';
import { formatValue } from '../language/format.ts';
import { UsageError } from '../terminal/exit.ts';

/** A value, and the steps that lead to it: a position in the tuple, and then keys of records. */
interface KeyPart {
  readonly path: readonly string[];
  readonly value: TemplateField;
}

/**
 * The template for the tuples with a key. A key of several fields is a list. If the tag has no key, the values
 * stand for the fields after the tag.
 */
export async function keyTemplate(space: Space, tag: Writable, key: Writable): Promise<Pattern> {
  const values: readonly Writable[] = Array.isArray(key) ? key : [key];
  const [definition] = definitionsWith(await space.definitions(), [tag]);
  if (definition?.key === undefined) return [tag, ...values.map((each) => asKind(each)), t.rest];
  const fields = [definition.key].flat();
  if (fields.length > 1 && values.length !== fields.length)
    throw new UsageError(
      `the key of ${formatValue(tag)} has the fields ${fields.map((each) => nameOf(definition, each))}: pass ${fields.length} values, separated by commas`,
    );
  const matchers = matchersFor(
    fields.map((field, at) => ({
      path: String(field).split('.'),
      value: asKind(
        fields.length === 1 ? key : (values[at] as Writable),
        definition.fields?.[Number(field) - 1]?.kind,
      ),
    })),
  );
  const length = Math.max(...Object.keys(matchers).map(Number)) + 1;
  const byPosition = Array.from({ length }, (_, at) => (at in matchers ? matchers[at] : t.any));
  return [tag, ...(byPosition.slice(1) as TemplateField[]), t.rest];
}

/** The shell has removed any quotes, so `17` can also be a string. */
function asKind(value: Writable, kind = 'any'): TemplateField {
  if (typeof value !== 'number') return value;
  if (kind === 'string') return String(value);
  return kind === 'any' ? t.oneOf(value, String(value)) : value;
}

/** A matcher for each first step of the paths. */
function matchersFor(all: readonly KeyPart[]): Record<string, TemplateField> {
  const matchers = all.map(({ path: [first, ...others], value }) => {
    if (others.length === 0) return [first, value];
    const inside = all
      .filter(({ path }) => path[0] === first)
      .map((each) => ({ ...each, path: each.path.slice(1) }));
    return [first, t.record(matchersFor(inside) as never)];
  });
  return Object.fromEntries(matchers);
}
