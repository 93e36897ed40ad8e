/** Completes templates while they are typed, and converts words to templates. The page uses it, too. */
import type { Known } from './api.ts';

/** Number of completions. A browser shows about as many. */
const shownMax = 20;

/** Returns texts that begin with `text`. */
export function completionsOf(text: string, { shapes, kinds }: Known): readonly string[] {
  const fields = fieldsIn(text);
  if (fields === undefined) return [];
  const [word = ''] = /[^\s]*$/.exec(fields.at(-1) ?? '') ?? [];
  const before = text.slice(0, text.length - word.length);
  const typed = /\?\w*$/.exec(text)?.[0];
  const [tag = ''] = fields;
  const at = fields.length - 1;
  const found = [
    ...(typed === undefined
      ? []
      : kinds.map((kind) => `${text.slice(0, text.length - typed.length)}?${kind}`)),
    ...shapes
      .filter((shape) => at < shape.length && (at === 0 || fits(tag.trim(), shape[0])))
      .flatMap((shape) => {
        const isLast = at === shape.length - 1;
        const next = `${before}${shape[at]}`;
        return isLast ? [next] : [`${next},...`, `${before}${shape.slice(at).join(',')}`];
      }),
  ];
  return [...new Set(found)]
    .filter((each) => each.startsWith(text) && each !== text)
    .slice(0, shownMax);
}

/** Whether a typed first field can match this tag. Matchers such as `*` and `a|b` are not compared. */
function fits(typed: string, tag: string | undefined): boolean {
  return typed === tag || /^[*?!^<>]|\|/.test(typed);
}

/** The fields of the last pattern. Undefined inside quotes. */
function fieldsIn(text: string): readonly string[] | undefined {
  const fields = [''];
  let depth = 0;
  for (const [part] of text.matchAll(/"(?:[^"\\]|\\.)*"|./gs)) {
    if (part === '"') return undefined;
    if ('[{'.includes(part)) depth += 1;
    if (']}'.includes(part)) depth -= 1;
    if (part === ';') fields.length = 0;
    if (part === ';' || (part === ',' && depth === 0)) fields.push('');
    else fields.push(`${fields.pop()}${part}`);
  }
  return fields;
}

/** Number of alternatives that a template can have. */
export const alternativesMax = 8;
/** Texts that need no quotes in a template, except keywords. */
const word = /^[a-z_][\w/-]*$/i;
const keyword = /^(true|false|null|NaN|Infinity)$/;

/** Whether a text is a template, and not a word or a number to look for. */
export function isTemplate(text: string): boolean {
  return text === '' || /^[*?<>^!@[{"]|[,;|]|\.\./.test(text);
}

/**
 * Converts a word or a number, such as `ann` or `4711`, to patterns that find it in any field, also
 * inside a record. A word also finds longer texts that begin with it. Anything else, such as an email
 * address, must be equal: otherwise, people would also cancel the jobs of similar addresses. Returns
 * templates unchanged.
 */
export function patternsFor(text: string, { shapes }: Known): readonly string[] {
  if (isTemplate(text)) return [text];
  const value = word.test(text) && !keyword.test(text) ? text : JSON.stringify(text);
  if (shapes.some(([tag]) => tag === value)) return [`${value},...`];
  /** Returns the matcher for a field of this kind, unless it cannot match. */
  const matcher = (kind: string): string | undefined => {
    if (kind === 'string') return value === text ? `^${value}` : value;
    return kind === 'int' && /^-?[1-9]\d*$|^0$/.test(text) ? text : undefined;
  };
  const found = shapes.flatMap((shape) =>
    shape.flatMap((field, at) => {
      const before = '*,'.repeat(at);
      // The first field of a shape is its tag.
      if (at === 0) return field.startsWith(text) ? [`^${value},...`] : [];
      const plain = matcher(field.slice(1));
      const inside = [...field.matchAll(/("(?:[^"\\]|\\.)*"|[^{}\s]+): \?(\w+)/g)].flatMap(
        ([, key, kind = '']) => (matcher(kind) === undefined ? [] : `{${key}: ${matcher(kind)}}`),
      );
      return [...(plain === undefined ? [] : [plain]), ...inside].map(
        (each) => `${before}${each},...`,
      );
    }),
  );
  return found.length === 0 ? [value] : [...new Set(found)];
}
