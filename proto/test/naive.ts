import {
  type MatcherSpec,
  numberOf,
  type TemplateSpec,
  Timestamp,
  type Value,
} from '../src/index.ts';
import { compareValues } from './oracle.ts';

/**
 * Keys, H, slots and key hashes said a second time, from the words of proto/vectors/README.md, over
 * decoded values, with BigInt and arrays: what the vectors are checked by.
 */

const M32 = 0xffff_ffffn;

/** The key encoding of a value. */
export function naiveKey(value: Value): readonly number[] {
  if (value === null) return [0x10];
  if (typeof value === 'boolean') return [value ? 0x21 : 0x20];
  if (typeof value === 'string') return [0x50, ...escaped(Buffer.from(value, 'utf8'))];
  if (value instanceof Uint8Array) return [0x60, ...escaped(value)];
  if (value instanceof Timestamp) {
    return [0x40, ...big(BigInt(value.seconds) + 2n ** 63n, 8), ...big(BigInt(value.nanos), 4)];
  }
  if (Array.isArray(value))
    return [0x70, ...value.flatMap((each: Value) => [...naiveKey(each)]), 0];
  if (value instanceof Map) {
    const entries = [...(value as ReadonlyMap<string, Value>)].sort(([a], [b]) =>
      compareValues(a, b),
    );
    return [0x80, ...entries.flatMap(([key, each]) => [...naiveKey(key), ...naiveKey(each)]), 0];
  }
  const number = numberOf(value);
  return number === undefined ? [] : [0x30, ...numberKey(number)];
}

function escaped(bytes: Uint8Array): readonly number[] {
  return [...[...bytes].flatMap((byte) => (byte === 0 ? [0, 0xff] : [byte])), 0, 0];
}

function big(value: bigint, size: number): readonly number[] {
  return Array.from({ length: size }, (_, i) =>
    Number((value >> BigInt(8 * (size - 1 - i))) & 255n),
  );
}

function numberKey(value: number | bigint): readonly number[] {
  if (typeof value === 'number' && Number.isNaN(value)) return new Array<number>(10).fill(0);
  let floor = Number(value);
  if (typeof value === 'bigint') while (BigInt(floor) > value) floor = below(floor);
  const excess = typeof value === 'bigint' ? value - BigInt(floor) : 0n;
  return [...big(orderedBits(floor), 8), ...big(excess, 2)];
}

/** The next double below an integral one that is not 0. */
function below(value: number): number {
  const view = new DataView(new ArrayBuffer(8));
  view.setFloat64(0, value);
  view.setBigUint64(0, view.getBigUint64(0) + (value > 0 ? -1n : 1n));
  return view.getFloat64(0);
}

function orderedBits(value: number): bigint {
  const view = new DataView(new ArrayBuffer(8));
  view.setFloat64(0, value === 0 ? 0 : value);
  const bits = view.getBigUint64(0);
  return bits >> 63n === 1n ? ~bits & (2n ** 64n - 1n) : bits | (1n << 63n);
}

/** H: MurmurHash3_x86_128 with seed 0, its first two lanes. */
export function naiveHash(bytes: readonly number[]): bigint {
  const c = [0x239b961bn, 0xab0e9789n, 0x38b34ae5n, 0xa1e38b93n];
  const lane = (from: number): bigint =>
    [3, 2, 1, 0].reduce((sum, i) => (sum << 8n) | BigInt(bytes[from + i] ?? 0), 0n);
  const rotate = (x: bigint, by: bigint): bigint => ((x << by) | (x >> (32n - by))) & M32;
  const multiply = (x: bigint, y: bigint): bigint => (x * y) & M32;
  const pick = (list: readonly bigint[], i: number): bigint => list[i % 4] ?? 0n;
  const mix = (k: bigint, i: number): bigint =>
    multiply(rotate(multiply(k, pick(c, i)), pick([15n, 16n, 17n, 18n], i)), pick(c, i + 1));
  const h = [0n, 0n, 0n, 0n];
  const blocks = Math.floor(bytes.length / 16);
  for (let block = 0; block < blocks; block += 1) {
    for (let i = 0; i < 4; i += 1) {
      h[i] = pick(h, i) ^ mix(lane(block * 16 + i * 4), i);
      const sum = rotate(pick(h, i), pick([19n, 17n, 15n, 13n], i)) + pick(h, i + 1);
      h[i] = (sum * 5n + pick([0x561ccd1bn, 0x0bcaa747n, 0x96cd1c35n, 0x32ac3b17n], i)) & M32;
    }
  }
  for (let i = 0; i < 4; i += 1)
    h[i] = pick(h, i) ^ mix(lane(blocks * 16 + i * 4), i) ^ BigInt(bytes.length);
  const spread = (): void => {
    h[0] = h.reduce((sum, x) => (sum + x) & M32, 0n);
    for (let i = 1; i < 4; i += 1) h[i] = (pick(h, i) + pick(h, 0)) & M32;
  };
  spread();
  for (let i = 0; i < 4; i += 1) {
    let x = pick(h, i);
    x = multiply(x ^ (x >> 16n), 0x85ebca6bn);
    x = multiply(x ^ (x >> 13n), 0xc2b2ae35n);
    h[i] = x ^ (x >> 16n);
  }
  spread();
  return (pick(h, 1) << 32n) | pick(h, 0);
}

/** A space, in the words of the vectors. */
export interface NaiveSpace {
  readonly routingName: string;
  readonly spread: boolean;
}

/** The slot of a tag. */
export function naiveSlot({ routingName, spread }: NaiveSpace, tag: Value): number {
  const ofTag = naiveHash([...naiveKey(routingName), ...naiveKey(tag), 0, 0]);
  const block = naiveHash([...naiveKey(routingName), 0, 0]) % 64n;
  return Number(spread ? ofTag % 4_096n : 64n * block + (ofTag % 64n));
}

/** Where a template can match. */
export function naiveSlots(space: NaiveSpace, template: TemplateSpec): readonly number[] | 'all' {
  const slots = new Set<number>();
  for (const { matchers } of template) {
    const tags = named(matchers[0]);
    if (tags.length === 0) return 'all';
    for (const tag of tags) slots.add(naiveSlot(space, tag));
  }
  return [...slots].sort((a, b) => a - b);
}

/** The hash of a tuple's key, whose fields have these paths. */
export function naiveKeyHash(key: readonly string[], tuple: readonly Value[]): number {
  const encodings = key.map((path) => {
    const [field, ...names] = path.split('.');
    let value = tuple[Number(field)];
    for (const name of names) value = value instanceof Map ? value.get(name) : undefined;
    return value === undefined ? [0] : naiveKey(value);
  });
  const bits = (fields: number, mask: bigint): bigint =>
    naiveHash(encodings.slice(0, fields).flat()) & mask;
  return Number(bits(1, 0xfff0_0000n) | bits(2, 0x000f_f000n) | bits(key.length, 0x0000_0fffn));
}

function named(matcher: MatcherSpec | undefined): readonly Value[] {
  if (matcher?.kind === 'actual') return [matcher.value];
  return matcher?.kind === 'any-of' ? matcher.values : [];
}
