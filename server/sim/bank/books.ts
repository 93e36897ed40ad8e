/** The tuples of the space `bank`, and what its clients and the observer have seen of them. */
import { decodeTuple, encodeTemplate, limits, type MatcherSpec, type Value } from '@tuplet/proto';
import type { SpaceEvent } from '../../src/core/partition/events/event-codec.ts';
import type { StoredTuple } from '../../src/schema/gen/results.ts';
import { accountTags } from '../workload.ts';

/** Keys of each tag of accounts. */
export const accountKeys: readonly number[] = [0, 1, 2, 3];
/** The key of the accounts that only the trials use. */
export const deskKey = 100;
/** Of the two records with these tags and the same key, only one can exist. */
export const rivalTags: readonly string[] = ['left', 'right'];
/** Only one tuple with these tags can exist. It has a lease. */
export const leaveTags: readonly string[] = ['leave', 'trip'];
/** The amounts of the two records with these tags and the same key add up to `stockTotal`. */
export const stockTags: readonly string[] = ['stock', 'sold'];
export const stockTotal = 2;

/** The fields of each tuple, in this order. Padding can follow. */
export interface Fields {
  readonly tag: string;
  readonly key: number;
  readonly unique: string;
  /** A balance or a stock. In a hold or a ticket: the id of its seat. */
  readonly amount: number;
  /** Counts the changes of an account from 1. In a ticket: the id of its order or its coin. */
  readonly version: number;
}

export interface Item extends Fields {
  readonly id: number;
}

/** A version of an account or a rival. Version 0 is its absence. */
export type Version = Pick<Fields, 'tag' | 'key' | 'version'>;

/** A commit, a read outside a transaction, or a backup. */
export interface Entry {
  readonly name: string;
  readonly beganAt: number;
  /** Infinity if the outcome is unknown. */
  readonly endedAt: number;
  readonly outcome: 'done' | 'rejected' | 'unknown';
  readonly reads: readonly Version[];
  readonly writes: readonly Fields[];
}

/** All tuples at one instant. */
export interface Survey extends Pick<Entry, 'name' | 'beganAt' | 'endedAt'> {
  readonly items: readonly Item[];
}

export class BankBooks {
  readonly entries: Entry[] = [];
  readonly surveys: Survey[] = [];
  readonly events: (Item & Pick<SpaceEvent, 'kind'> & { readonly seenAt: number })[] = [];
  /** By the id of each seat, coin and order without a lease: when its write was acknowledged. */
  readonly supplied: Map<number, number> = new Map();
  /** The unique texts that a read has returned. */
  readonly seen: Set<string> = new Set();
  /** By a unique text: what to do when its tuple has its first event. */
  readonly onEvent: Map<string, () => void> = new Map();
  #now = 0;

  /** A number that grows with each call, so that it orders calls and answers. */
  now(): number {
    this.#now += 1;
    return this.#now;
  }

  committed({ kind, tuple }: SpaceEvent): void {
    const item = itemOf(tuple);
    this.events.push({ ...item, kind, seenAt: this.now() });
    this.onEvent.get(item.unique)?.();
    this.onEvent.delete(item.unique);
  }
}

export function itemOf({ id, bytes }: Pick<StoredTuple, 'id' | 'bytes'>): Item {
  const [tag, key, unique, amount, version] = decodeTuple(bytes, limits);
  return { id, tag, key, unique, amount, version } as Item;
}

/** Whether each change of this record reads it, and counts its version up. */
export function hasVersions({ tag, key }: Version): boolean {
  return rivalTags.includes(tag) || (accountTags.includes(tag) && key !== deskKey);
}

/** The version of each of these keys, given the tuples that a read has found. */
export function versionsOf(
  tag: string,
  keys: readonly number[],
  found: readonly Item[],
): Version[] {
  return keys.map((key) => found.find((each) => each.key === key) ?? { tag, key, version: 0 });
}

/** Matches the tuples that begin with these fields. Undefined matches anything, and a list each of its values. */
export function templateOf(...fields: readonly (Value | undefined)[]): Uint8Array {
  const matchers = fields.map((value): MatcherSpec => {
    if (value === undefined) return { kind: 'any' };
    return Array.isArray(value) ? { kind: 'any-of', values: value } : { kind: 'actual', value };
  });
  return encodeTemplate([{ matchers, rest: true }]);
}
