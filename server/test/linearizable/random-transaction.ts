/** A transaction of random reads and changes, which notes what it has seen and done. */
import { type Transaction, type TupletError, t } from '@tuplet/client';
import type { Prng } from '../prng.ts';
import { absent, type Effect, type Fact, type Values } from './history.ts';
import {
  allKeys,
  isPermanent,
  keysByTag,
  plainKeys,
  plainTags,
  record,
  soldOut,
  tagOf,
  tags,
  valueIn,
  valuesIn,
} from './records.ts';

const readKinds = ['nothing', 'get', 'get', 'getMany', 'readMany', 'count', 'take'] as const;

/** One run of the function. */
interface Run {
  readonly tx: Transaction;
  readonly wrote: Values;
  readonly added: Values;
  /** By the template or the tuple of a guarded change. */
  readonly conditions: Map<unknown, { readonly ifMet: Fact; readonly ifFailed: Fact }>;
}

export class RandomTransaction {
  readonly #random: Prng;
  readonly #newValue: () => number;
  readonly #readKind: (typeof readKinds)[number];
  readonly #readKeys: readonly number[];
  readonly #changedKeys: readonly number[];
  /** The last run, if it has returned. No other run can have committed. */
  #last: (Run & { readonly reads: readonly Fact[] }) | undefined;

  constructor(random: Prng, newValue: () => number) {
    this.#random = random;
    this.#newValue = newValue;
    this.#readKind = random.pick(readKinds);
    const some = (keys: readonly number[], min: number): number[] => [
      ...new Set(Array.from({ length: random.between(min, 3) }, () => random.pick(keys))),
    ];
    // One in four stays in one tag, so that it often needs only one partition.
    const isLocal = random.chance(1, 4);
    const local = keysByTag[random.pick(plainTags)];
    const changeable = isLocal ? local : [...plainKeys, ...keysByTag.stock, ...keysByTag.stock];
    if (this.#readKind === 'take') this.#readKeys = some(isLocal ? local : plainKeys, 1);
    else if (this.#readKind === 'get') this.#readKeys = some(isLocal ? local : allKeys, 1);
    else this.#readKeys = isLocal ? local : keysByTag[random.pick(tags)];
    this.#changedKeys = some(changeable, this.#readKind === 'nothing' ? 1 : 0).filter(
      (key) => this.#readKind !== 'take' || !this.#readKeys.includes(key),
    );
  }

  async run(tx: Transaction): Promise<void> {
    this.#last = undefined;
    const run = { tx, wrote: {}, added: {}, conditions: new Map() };
    const reads = await this.#read(run);
    for (const key of this.#changedKeys)
      if (tagOf(key) === 'stock') this.#increment(run, key);
      else this.#change(run, key);
    this.#last = { ...run, reads };
  }

  /** The effect of a commit. Undefined if no commit was sent. */
  get effect(): Effect | undefined {
    if (this.#last === undefined) return undefined;
    const { reads, wrote, added, conditions } = this.#last;
    const met = [...conditions.values()].map(({ ifMet }) => ifMet);
    return { saw: [...reads, ...met], wrote, added };
  }

  /** What a failed condition proves: it was false while the reads were valid. Undefined for other errors. */
  effectOfVeto({ condition }: TupletError): Effect | undefined {
    const failed = this.#last?.conditions.get(condition)?.ifFailed;
    return failed && { saw: [...(this.#last?.reads ?? []), failed] };
  }

  async #read({ tx, wrote }: Run): Promise<Fact[]> {
    const keys = this.#readKeys;
    const tag = tagOf(keys[0] ?? 0);
    switch (this.#readKind) {
      case 'nothing':
        return [];
      case 'get':
        return [
          { values: valuesIn(keys, await Promise.all(keys.map((key) => tx.get(tagOf(key), key)))) },
        ];
      case 'getMany':
        return [{ values: valuesIn(keys, await tx.getMany(tag, keys)) }];
      case 'readMany':
        return [{ values: valuesIn(keys, await tx.readMany([tag, t.int, t.int])) }];
      case 'count':
        return [{ counted: keys, count: await tx.count([tag, t.int, t.int]) }];
      case 'take': {
        const values: Values = {};
        for (const key of keys) {
          values[key] = valueIn(await tx.takeIfExists([tagOf(key), key, t.int]));
          const value = isPermanent(key) || this.#random.chance(1, 2) ? this.#newValue() : absent;
          if (value !== absent) tx.write(record(key, value));
          wrote[key] = value;
        }
        return [{ values }];
      }
    }
  }

  #increment({ tx, added, conditions }: Run, key: number): void {
    const delta = this.#random.pick([-1, -1, -1, 2]);
    const template = ['stock', key, delta < 0 ? t.atLeast(soldOut + 1) : t.int] as const;
    tx.increment(template, 2, delta);
    added[key] = delta;
    const values = { [key]: soldOut };
    if (delta < 0) conditions.set(template, { ifMet: { others: values }, ifFailed: { values } });
  }

  #change({ tx, wrote, conditions }: Run, key: number): void {
    const how = this.#random.pick(
      isPermanent(key) ? ['put', 'put', 'rewrite'] : ['put', 'delete', 'delete', 'write'],
    );
    const value = how === 'delete' ? absent : this.#newValue();
    const tuple = record(key, value);
    if (how === 'put') tx.put(tuple);
    if (how === 'delete' || how === 'rewrite') tx.delete(tagOf(key), key);
    if (how === 'write' || how === 'rewrite') tx.write(tuple);
    const values = { [key]: absent };
    if (how === 'write') conditions.set(tuple, { ifMet: { values }, ifFailed: { others: values } });
    wrote[key] = value;
  }
}
