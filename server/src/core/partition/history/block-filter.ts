/**
 * Bloom filters that tell a search which blocks of a history it can skip. They are stored in files, so
 * the hashes here can never change.
 */
import {
  type CompiledMatcher,
  contentStart,
  encodeValue,
  hash32,
  lengthAt,
  Reader,
  StoredTag,
  varintSize,
  Writer,
  writeKey,
} from '@tuplet/proto';
import { readNested } from '../../../base/wire-fields.ts';
import type { HistoryQuery } from '../../../schema/gen/coordination.ts';
import { type JobOutcome, readFinishedJob } from '../../../schema/gen/results.ts';

/** With these two numbers, a search reads 0.8% of the blocks in vain. */
const bitsPerKey = 10;
const probes = 7;
/** Values with a longer key encoding are left out, in bytes. People search for ids and names. */
const keyBytesMax = 128;
/** A block with more keys gets no filter, so each search reads it. This many take about 10 ms. */
const keysMax = 2 ** 17;
/** A search checks at most this many conditions for each alternative of its template. */
const conditionsMax = 8;

/** A key is the hash of a value and its path. These paths have a special meaning. */
const anywhere = 1;
const idPath = 2;
const outcomePath = 3;
const tuplePath = 4;
/** The step of a path into any element of a list. */
const intoList = -1;

/** The first byte of the key encodings of lists, and of records, is at least this. */
const listKeyTag = 0x70;

/** A block can contain a match if its filter has one of these keys. */
type Condition = readonly number[];

const keyWriter = new Writer(512);
const keys = new Int32Array(keysMax);
const outcomeKeys = new Map<JobOutcome, number>();

/** Returns the filter for the encoded jobs of a block. */
export function filterOf(jobs: Uint8Array): Uint8Array {
  let count = 0;
  const add = (key: number): void => {
    if (count < keysMax) keys[count] = key;
    count += 1;
  };
  for (const reader = new Reader(jobs); reader.position < reader.end;) {
    const { tuple, outcome } = readNested(reader, readFinishedJob);
    add(idKey(tuple.id));
    add(outcomeKey(outcome));
    someValue(tuple.bytes, (bytes, start, end, path) => {
      const hash = hashOf(bytes, start, end);
      if (hash === undefined) return false;
      add(mixed(path, hash));
      add(mixed(anywhere, hash));
      return count > keysMax;
    });
    if (count > keysMax) return Uint8Array.of(0xff);
  }
  const distinct = keys
    .subarray(0, count)
    .sort()
    .filter((key, at, all) => at === 0 || key !== all[at - 1]);
  const filter = new Uint8Array(8 + Math.ceil((distinct.length * bitsPerKey) / 8));
  for (const key of distinct) {
    for (let probe = 0; probe < probes; probe += 1) {
      const bit = bitOf(filter, key, probe);
      filter[bit >>> 3] = (filter[bit >>> 3] as number) | (1 << (bit & 7));
    }
  }
  return filter;
}

/**
 * Returns a function that tells whether a block with a filter can contain a match. Undefined if filters
 * do not help this query.
 */
export function filterTestOf(query: HistoryQuery): ((filter: Uint8Array) => boolean) | undefined {
  const common: Condition[] = [];
  if (query.tuple > 0) common.push([idKey(query.tuple)]);
  if (query.outcomes.length > 0) common.push(query.outcomes.map(outcomeKey));
  const hashes = query.values.map((value) => {
    const bytes = encodeValue(value);
    return hashOf(bytes, 0, bytes.length);
  });
  addAnyOf(common, anywhere, hashes);
  const alternatives = (query.template?.alternatives ?? [{ matchers: [] }]).map(({ matchers }) => {
    const conditions: Condition[] = [];
    for (const [at, matcher] of matchers.entries())
      addConditions(conditions, matcher, mixed(tuplePath, at));
    return [...common, ...conditions.slice(-conditionsMax)];
  });
  if (alternatives.some((conditions) => conditions.length === 0)) return undefined;
  return (filter) =>
    alternatives.some((conditions) =>
      conditions.every((condition) => condition.some((key) => has(filter, key))),
    );
}

function addConditions(conditions: Condition[], matcher: CompiledMatcher, path: number): void {
  switch (matcher.kind) {
    case 'actual':
      visit(matcher.bytes, matcher.start, matcher.end, path, (bytes, start, end, its) => {
        addAnyOf(conditions, its, [hashOf(bytes, start, end)]);
        return conditions.length > 8 * conditionsMax;
      });
      return;
    case 'any-of': {
      const isKept = (key: Uint8Array): boolean =>
        key.length <= keyBytesMax && (key[0] as number) < listKeyTag;
      const hashes = matcher.keys.map((key) => (isKept(key) ? hash32(key) : undefined));
      addAnyOf(conditions, path, hashes);
      return;
    }
    case 'list':
    case 'contains':
      for (const element of (matcher.kind === 'list' ? matcher.pattern : matcher).matchers)
        addConditions(conditions, element, mixed(path, intoList));
      return;
    case 'record':
      for (const { key, matcher: inner } of matcher.entries)
        addConditions(conditions, inner, mixed(path, hash32(key.bytes, key.start, key.end)));
      return;
    default:
    // The others accept too many values, or an empty list.
  }
}

/** A value that filters leave out can be in any block. */
function addAnyOf(
  conditions: Condition[],
  path: number,
  hashes: readonly (number | undefined)[],
): void {
  if (hashes.length > 0 && hashes.every((hash) => hash !== undefined))
    conditions.push(hashes.map((hash) => mixed(path, hash)));
}

/** Gets a stored value that is neither a list nor a record. Returns true to end the walk. */
type Visitor = (bytes: Uint8Array, start: number, end: number, path: number) => boolean;

/** Whether the visitor returns true for a value in a canonical tuple, however deep it is. */
export function someValue(tuple: Uint8Array, visitor: Visitor): boolean {
  for (let at = 0, field = 0; at < tuple.length; field += 1) {
    const start = afterLength(tuple, at);
    at = start + lengthAt(tuple, at + 1);
    if (visit(tuple, start, at, mixed(tuplePath, field), visitor)) return true;
  }
  return false;
}

/** `limits.valueDepthMax` bounds the recursion. */
function visit(
  bytes: Uint8Array,
  start: number,
  end: number,
  path: number,
  visitor: Visitor,
): boolean {
  const tag = bytes[start];
  if (tag !== StoredTag.LIST && tag !== StoredTag.RECORD) return visitor(bytes, start, end, path);
  for (let at = contentStart(bytes, start); at < end;) {
    let value = afterLength(bytes, at);
    at = value + lengthAt(bytes, at + 1);
    let step = intoList;
    if (tag === StoredTag.RECORD) {
      const key = afterLength(bytes, value);
      const keyEnd = key + lengthAt(bytes, value + 1);
      step = hash32(bytes, key, keyEnd);
      value = afterLength(bytes, keyEnd);
    }
    if (visit(bytes, value, at, mixed(path, step), visitor)) return true;
  }
  return false;
}

/** The position after a tag and a length. */
function afterLength(bytes: Uint8Array, at: number): number {
  return at + 1 + varintSize(lengthAt(bytes, at + 1));
}

/** Equal values, such as 17 and 17.0, have the same hash. Undefined for a long value. */
function hashOf(bytes: Uint8Array, start: number, end: number): number | undefined {
  if (end - start > 2 * keyBytesMax) return undefined;
  keyWriter.reset();
  writeKey(keyWriter, bytes, start, end);
  const size = keyWriter.position;
  return size > keyBytesMax ? undefined : hash32(keyWriter.bytes, 0, size);
}

function idKey(id: number): number {
  return mixed(mixed(idPath, Math.floor(id / 2 ** 32)), id % 2 ** 32);
}

function outcomeKey(outcome: JobOutcome): number {
  const key = outcomeKeys.get(outcome) ?? mixed(outcomePath, hash32(encodeValue(outcome)));
  outcomeKeys.set(outcome, key);
  return key;
}

/** Combines two hashes, with the final step of MurmurHash3. */
function mixed(a: number, b: number): number {
  let hash = Math.imul(a, 0x9e37_79b1 | 0) ^ b;
  hash = Math.imul(hash ^ (hash >>> 16), 0x85eb_ca6b | 0);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2_ae35 | 0);
  return hash ^ (hash >>> 16);
}

function bitOf(filter: Uint8Array, key: number, probe: number): number {
  return (mixed(probe, key) >>> 1) % (filter.length * 8);
}

function has(filter: Uint8Array, key: number): boolean {
  for (let probe = 0; probe < probes; probe += 1) {
    const bit = bitOf(filter, key, probe);
    if (((filter[bit >>> 3] as number) & (1 << (bit & 7))) === 0) return false;
  }
  return true;
}
