/** Shows a value in an error message. */
import { numberOf, type Value } from './value.ts';

/** Longer texts are cut. */
const charactersMax = 100;

/** Such as `"ann"`, `42` or `["berlin", 7]`. Servers store some of these messages, so the form must stay. */
export function valueText(value: Value): string {
  const text = wholeText(value);
  return text.length <= charactersMax
    ? text
    : `${[...text.slice(0, 2 * charactersMax)].slice(0, charactersMax).join('')}…`;
}

function wholeText(value: Value): string {
  if (typeof value === 'string') return JSON.stringify(value.slice(0, 2 * charactersMax));
  if (Array.isArray(value)) return `[${value.slice(0, charactersMax).map(valueText).join(', ')}]`;
  if (value instanceof Uint8Array) return `(${value.length} bytes)`;
  if (value instanceof Map) return '{…}';
  const number = numberOf(value);
  if (number !== undefined) return String(number);
  return value === null || typeof value === 'boolean' ? String(value) : '(a timestamp)';
}
