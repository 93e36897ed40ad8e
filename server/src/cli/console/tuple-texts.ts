/** Tuples and templates as texts for the pages. */
import { type Template, t, type Writable } from '@tuplet/client';
import { formatValue } from '../language/format.ts';
import type { Tuple } from '../language/output.ts';
import { parseTemplate } from '../language/parse.ts';

/** Maximum length of a field or a reason in a list, in characters. */
export const listedLength = 160;
/** Longer fields are not repeated in the template of a tuple. */
const exactLengthMax = 100;

/** Parses a template. An empty one matches all tuples. */
export function parseSearch(text: string): Template {
  return text === '' ? [t.rest] : parseTemplate(text);
}

/** The fields as they are typed. `lengthMax` is that of each, in characters. */
export function fieldTexts(tuple: Tuple, lengthMax: number = listedLength): readonly string[] {
  return (tuple as readonly Writable[]).map((value) => cut(formatValue(value), lengthMax));
}

export function cut(text: string, lengthMax: number): string {
  return text.length > lengthMax ? `${text.slice(0, lengthMax)}…` : text;
}

/** A template that finds a tuple again. It can also match others. */
export function templateOf(tuple: Tuple): string {
  return (tuple as readonly Writable[]).map(matcherOf).join(',');
}

/** A matcher for a value. It is short, so that it fits into the address of a page. */
function matcherOf(value: Writable): string {
  const text = formatValue(value);
  if (text.length <= exactLengthMax) return text;
  // The last character could be one half of a pair.
  if (typeof value === 'string')
    return `^${formatValue([...value.slice(0, exactLengthMax)].slice(0, -1).join(''))}`;
  if (value instanceof Uint8Array) return `^${formatValue(value.subarray(0, exactLengthMax))}`;
  return Array.isArray(value) ? '?list' : '?record';
}
