/** Decides whether an increment must read its record first, so that the sum fits the field's schema (semantics 7.19). */
import { Float, type MatcherSpec } from '@tuplet/proto';

/** The parts of Zod's and Valibot's schemas that list their checks. JSON Schema would omit a `refine`. */
interface Parts {
  readonly _zod?: { readonly def: Parts };
  readonly type?: string;
  readonly check?: string;
  readonly checks?: readonly Parts[];
  readonly pipe?: readonly Parts[];
  readonly innerType?: Parts;
  readonly wrapped?: Parts;
}

const rangeParts: ReadonlySet<string | undefined> = new Set([
  ...['number', 'bigint', 'optional', 'nullable', 'nullish', 'default'],
  ...['number_format', 'greater_than', 'less_than'],
  ...['integer', 'safe_integer', 'finite', 'min_value', 'max_value', 'gt_value', 'lt_value'],
]);

/** Millions of such increments fit between 0 and the largest safe integer. */
const smallDeltaMax = 2 ** 32;

/** Whether a schema is known to accept each number between two that it accepts. */
export function isRange(schema: object): boolean {
  const parts: Parts = (schema as Parts)._zod?.def ?? schema;
  const { type, check = type, checks = [], pipe = [], innerType, wrapped } = parts;
  const inner = [...checks, ...pipe, innerType ?? wrapped ?? []].flat();
  return rangeParts.has(check) && inner.every(isRange);
}

/** Adds like the server, and returns the sum as a read would. */
export function sumOf(value: number | bigint, delta: number | bigint): number | bigint {
  const isInt = (each: number | bigint): boolean =>
    typeof each === 'bigint' || Number.isSafeInteger(each);
  if (!isInt(value) || !isInt(delta)) return Number(value) + Number(delta);
  const sum = BigInt(value) + BigInt(delta);
  return Number.isSafeInteger(Number(sum)) ? Number(sum) : sum;
}

/** The sum that lies farthest in the direction of `delta`, for a value that fits the template's matcher. */
export function farthestSum(
  matcher: MatcherSpec | undefined,
  delta: number | bigint,
): number | bigint | undefined {
  const end = matcher?.kind === 'range' ? matcher[delta > 0 ? 'upper' : 'lower'] : undefined;
  const bound = numberOf(matcher?.kind === 'actual' ? matcher.value : end?.value);
  if (bound !== undefined) return sumOf(bound, delta);
  const isSmall = Math.abs(Number(delta)) <= smallDeltaMax;
  return isSmall ? (delta > 0 ? Number.MAX_SAFE_INTEGER : Number.MIN_SAFE_INTEGER) : undefined;
}

export function numberOf(value: unknown): number | bigint | undefined {
  if (value instanceof Float) return value.value;
  return typeof value === 'number' || typeof value === 'bigint' ? value : undefined;
}
