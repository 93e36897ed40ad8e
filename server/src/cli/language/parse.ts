/**
 * Parses tuples and templates as they are written on the command line:
 *
 *   job,42,"two words",2.5,true,null,0x00ff,@2026-01-31T12:00:00Z,[1,[2]],{k: v}
 *   job,?int,*,>=2,1..5,^pre,a|b,!done,[*,...],[]?int,contains[a,b],{k: ?string},...
 *
 * Bare words are strings. A template may have several patterns, separated by `;`.
 */
import { type Pattern, type Template, t, type Writable } from '@tuplet/client';
import { parsePattern } from './matcher.ts';
import { Scanner } from './scanner.ts';
import { parseValue } from './value.ts';

export { LanguageError } from './scanner.ts';

type Combine = (...patterns: readonly Pattern[]) => Template;
/** `t.union` and `t.prefer` with simpler types, because the patterns are only known at run time. */
const unionOf: Combine = t.union;
const preferOf: Combine = t.prefer;

/** Parses the fields of one tuple. Throws LanguageError. */
export function parseTuple(text: string): readonly Writable[] {
  const scanner = new Scanner(text);
  const fields: Writable[] = [];
  do fields.push(parseValue(scanner));
  while (scanner.accept(','));
  scanner.end();
  return fields;
}

/**
 * Parses a template of one or more patterns. With `prefersFirst`, takes prefer matches of earlier
 * patterns. Throws LanguageError.
 */
export function parseTemplate(text: string, prefersFirst = false): Template {
  const scanner = new Scanner(text);
  const patterns: Pattern[] = [];
  do patterns.push(parsePattern(scanner, '', 0));
  while (scanner.accept(';'));
  scanner.end();
  return combine(patterns, prefersFirst);
}

/** The template with these alternatives. */
export function combine(patterns: readonly Pattern[], prefersFirst: boolean): Template {
  const [only] = patterns;
  if (patterns.length === 1 && only !== undefined) return only;
  return (prefersFirst ? preferOf : unionOf)(...patterns);
}
