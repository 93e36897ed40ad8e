/** Random and extreme values, templates and texts, and mutations of valid messages. */
import {
  encodeTemplate,
  encodeTuple,
  encodeValue,
  Float,
  Kind,
  type MatcherSpec,
  Timestamp,
  type Value,
} from '@tuplet/proto';
import type { Prng } from '../prng.ts';

export const spaces = ['default', 'a', 'b'] as const;
const tags = ['job', 'state', 'a', 1, 'tuplet/schedule', 'tuplet/pump'] as const;
const numbers = [
  ...[0, 1, 2, 63, 64, 255, 999, 1_000, 1_001, 4_096, 65_536, 2 ** 31 - 1, 2 ** 31, 2 ** 32 - 1],
  ...[2 ** 32, 3_155_760_000_000, 2 ** 53 - 1, -1, -(2 ** 53 - 1)],
];
const floats = [0.5, 1_000.5, 14_062.5, 1e300, Number.NaN, Infinity, -Infinity, 5e-324];
export const zones: readonly string[] = [
  'Europe/Berlin',
  'Australia/Lord_Howe',
  'Nowhere',
  '\u0000',
];
/** A size of a text, a list or bytes: mostly small, and seldom as large as a tuple can be. */
function size(random: Prng): number {
  if (random.chance(1, 300)) return 1_040_000;
  return random.pick([
    0,
    1,
    1,
    2,
    3,
    5,
    10,
    20,
    random.chance(1, 20) ? 20_000 : random.pick([300, 1_100]),
  ]);
}

/** Valid cron expressions, broken ones, ones without a date, and very long ones. */
function cron(random: Prng): string {
  const field = (): string =>
    Array.from({ length: random.chance(1, 20) ? size(random) : 1 + random.below(3) }, () =>
      random.pick(['*', '0', '*/7', '5-9', '30', '2', '31', '1-59/2', 'mon', 'FEB', '7', 'L', '?']),
    ).join(',');
  if (random.chance(1, 4))
    return `0-59${',0-59'.repeat(random.pick([30, 2_000, 190_000]))} * * * *`;
  if (random.chance(1, 3)) return random.pick(['* * * * *', '0 0 30 2 *', '0 0 29 2 *', '@hourly']);
  return Array.from({ length: random.chance(1, 10) ? size(random) : 5 }, field).join(' ');
}

/** Times that have once ended nodes or stopped their event loops, and others that are hard to compute. */
export const hardTimes: readonly Value[] = [
  3_600_000 / 256,
  `0-59${',0-59'.repeat(190_000)} * * * *`,
  '0 0 30 2 *',
  '* * * * *'.padEnd(1_000_000),
  Number.NaN,
  Number.MAX_SAFE_INTEGER,
  1e300,
];

/** The time of a schedule: valid, hard, extreme, or of any other kind. */
export function when(random: Prng): Value {
  return random.pick([
    () => 1_000 + random.below(3_000),
    () => random.pick(hardTimes),
    () => random.pick(floats),
    () => random.pick(numbers),
    () => cron(random),
    () => value(random),
  ])();
}

export function value(random: Prng, depth = 0): Value {
  const more = (): Value => value(random, depth + 1);
  const length = depth > 2 ? random.below(3) : Math.min(random.below(20), size(random));
  return random.pick<() => Value>([
    () => random.pick(numbers),
    () => random.pick(floats),
    () => random.pick(tags),
    () => random.pick([null, true, false]),
    () => random.pick(['', 'x', 'ä', '\u0000', '😀']).repeat(size(random) / (depth + 1)),
    () => new Uint8Array(size(random) / (depth + 1)),
    () => new Float(random.pick(numbers)),
    () => new Timestamp(random.pick([0, 1_800_000_000, 9_223_372_036, -9_223_372_036]), 500_000),
    () => Array.from({ length }, more),
    () => new Map(Array.from({ length }, (_, at) => [`k${at}`, more()])),
  ])();
}

/** The fields of a schedule, of which any can be wrong. */
export function schedule(random: Prng): Value[] {
  const name = `s${random.below(50)}`;
  const tuple = ['tick', random.below(5)];
  const all: Value[] = [
    'tuplet/schedule',
    name,
    1 + random.below(3),
    when(random),
    'UTC',
    tuple,
    null,
  ];
  if (random.chance(1, 3)) all[4] = random.pick(zones);
  if (random.chance(1, 4)) all[random.below(all.length)] = value(random);
  return all;
}

/** The fields of a tuple: often a schedule. */
function fields(random: Prng): Value[] {
  if (random.chance(1, 3)) return schedule(random);
  return [random.pick(tags), ...Array.from({ length: random.below(4) }, () => value(random))];
}

function matcher(random: Prng, depth = 0): MatcherSpec {
  const more = (): MatcherSpec => matcher(random, depth + 1);
  const plain = [
    (): MatcherSpec => ({ kind: 'any' }),
    (): MatcherSpec => ({
      kind: 'formal',
      formal: random.pick([Kind.INT, Kind.STRING, Kind.LIST]),
    }),
    (): MatcherSpec => ({ kind: 'actual', value: value(random, 2) }),
    (): MatcherSpec => ({ kind: 'prefix', prefix: 'x'.repeat(size(random) % 1_000) }),
    (): MatcherSpec => ({ kind: 'range', lower: { value: random.pick(numbers) } }),
    (): MatcherSpec => ({
      kind: 'any-of',
      values: Array.from({ length: 1 + random.below(256) }, (_, at) => `y${at}`),
    }),
  ];
  if (depth > 8 || random.chance(1, 2)) return random.pick(plain)();
  return random.pick([
    (): MatcherSpec => ({ kind: 'negation', matcher: more() }),
    (): MatcherSpec => ({ kind: 'list-of', matcher: more() }),
    (): MatcherSpec => ({ kind: 'list', pattern: { matchers: [more(), more()], rest: true } }),
    (): MatcherSpec => ({ kind: 'record', entries: new Map([['k0', more()]]) }),
  ])();
}

export function templateBytes(random: Prng): Uint8Array {
  const count = random.chance(1, 5) ? 8 : 1;
  return encodeTemplate(
    Array.from({ length: count }, () => ({
      matchers: [
        random.chance(4, 5)
          ? ({ kind: 'actual', value: random.pick(tags) } as const)
          : matcher(random),
        ...Array.from({ length: random.below(3) }, () => matcher(random)),
      ],
      rest: random.chance(3, 4),
    })),
  );
}

export function tupleBytes(random: Prng): Uint8Array {
  return encodeTuple(fields(random));
}

export function tagBytes(random: Prng): Uint8Array {
  return encodeValue(random.chance(4, 5) ? random.pick(tags) : value(random));
}

export function number(random: Prng): number {
  return random.chance(1, 2) ? random.below(10) : Math.abs(random.pick(numbers));
}

/** A valid duration, or an extreme one. */
export function duration(random: Prng): { seconds: number; nanos: number } | null {
  if (random.chance(1, 2)) return null;
  if (random.chance(3, 4)) return { seconds: random.below(5), nanos: random.below(1_000_000_000) };
  return { seconds: random.pick(numbers), nanos: random.pick([0, 1, -1, 999_999_999]) };
}

/** Returns a copy in which one part is changed: a number, a flag, a text, a byte or the length of a list. */
export function mutated<Message>(message: Message, random: Prng): Message {
  const change = (part: unknown): unknown => {
    if (part instanceof Uint8Array) {
      const bytes = part.slice(0, random.chance(1, 4) ? random.below(part.length + 1) : undefined);
      if (bytes.length > 0) bytes[random.below(bytes.length)] = random.below(256);
      return bytes;
    }
    if (typeof part === 'number') return number(random);
    if (typeof part === 'boolean') return !part;
    if (typeof part === 'string') return random.pick([part, '']) + 'x'.repeat(size(random));
    if (typeof part !== 'object' || part === null) return part;
    if (Array.isArray(part) && (part.length === 0 || random.chance(1, 3)))
      return part.flatMap((each) => Array.from({ length: size(random) % 1_001 }, () => each));
    const keys = Object.keys(part);
    if (keys.length === 0) return part;
    const key = random.pick(keys) as keyof typeof part;
    const copy = Array.isArray(part) ? [...part] : { ...part };
    return Object.assign(copy, { [key]: key === 'kind' ? part[key] : change(part[key]) });
  };
  return change(message) as Message;
}
