/** The records of the store. Each is a tuple `[tag, key, value]`. Its key is its number in the history. */
import { absent, type Values } from './history.ts';

export const keysByTag = {
  ann: [0, 1, 2, 3, 4, 5],
  bob: [6, 7, 8, 9, 10, 11],
  cyd: [12, 13, 14, 15, 16, 17],
  stock: [18, 19, 20],
  job: [21, 22, 23, 24],
} as const;
export type Tag = keyof typeof keysByTag;
export const tags = Object.keys(keysByTag) as Tag[];

/** Their values are unique: each is written only once. */
export const plainTags = ['ann', 'bob', 'cyd'] as const;
export const plainKeys: readonly number[] = plainTags.flatMap((tag) => keysByTag[tag]);
export const allKeys: readonly number[] = tags.flatMap((tag) => keysByTag[tag]);

/** The value of a stock that cannot be lowered. */
export const soldOut = 1;

export function tagOf(key: number): Tag {
  return tags.find((tag) => keysByTag[tag].some((each) => each === key)) ?? 'job';
}

/** Whether a record exists from the start, and is only ever changed. */
export function isPermanent(key: number): boolean {
  return tagOf(key) === 'stock' || (tagOf(key) !== 'job' && key % 3 !== 0);
}

export function record(key: number, value: number): [Tag, number, number] {
  return [tagOf(key), key, value];
}

export function valueIn(tuple: readonly unknown[] | undefined): number {
  return tuple === undefined ? absent : Number(tuple[2]);
}

/** The value of each key, according to an answer that has all their records. */
export function valuesIn(
  keys: readonly number[],
  tuples: readonly (readonly unknown[] | undefined)[],
): Values {
  const values = Object.fromEntries(keys.map((key) => [key, absent]));
  for (const tuple of tuples) {
    if (tuple === undefined) continue;
    if (values[Number(tuple[1])] !== absent)
      throw new Error(`an answer for the keys ${keys} has an extra record: ${tuple}`);
    values[Number(tuple[1])] = valueIn(tuple);
  }
  return values;
}
