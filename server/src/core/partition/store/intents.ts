/** The prepared parts of transactions, and what they lock (protocol T3, T4). */
import { FieldOffsets, matchTuple, type Template } from '@tuplet/proto';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import { SetMap } from '../../../base/set-map.ts';
import type { AttemptId, ClaimKey, Intent } from '../../../schema/gen/log.ts';
import { noRow, type Row } from './rows.ts';
import type { TupleStore } from './tuple-store.ts';

/**
 * How much one entry compares with the templates of intents, in bytes. Beyond that, every tuple counts as a match,
 * so its change waits. Replicas must agree on this number and the next one.
 */
const comparedBytesMax = 4_194_304;
/** Each comparison counts as this many more bytes. */
const comparisonBytes = 16;
/** Approximate memory of an effect or a lock, in bytes. */
const itemBytes = 150;

const offsets = new FieldOffsets();

/** What a part of a transaction changes and has read. */
export type Footprint = Omit<Intent, 'attempt' | 'wait' | 'age'>;

/** The locks of one space. A change excludes other changes and reads, but reads share a lock. */
class SpaceLocks {
  readonly intents = new Set<Intent>();
  readonly changedTuples = new Map<TupleId, Intent>();
  readonly changedKeys = new Map<number, Intent>();
  readonly readTuples = new SetMap<TupleId, Intent>();
  readonly readKeys = new SetMap<number, Intent>();
  readonly withTemplates = new Set<Intent>();
}

export class Intents {
  /** For the leader. Called after the effects of the intent. */
  onEnded: ((intent: Intent) => void) | undefined;
  readonly #tuples: TupleStore;
  readonly #byName = new Map<string, Intent>();
  readonly #spaces = new Map<SpaceId, SpaceLocks>();
  #bytes = 0;
  #comparedBytesLeft = Number.POSITIVE_INFINITY;

  constructor(tuples: TupleStore) {
    this.#tuples = tuples;
  }

  get count(): number {
    return this.#byName.size;
  }

  /** Approximate memory, in bytes. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The oldest first. */
  all(): Intent[] {
    return [...this.#byName.values()];
  }

  inSpace(space: SpaceId): Intent[] {
    return [...(this.#spaces.get(space)?.intents ?? [])];
  }

  get(name: AttemptId | ClaimKey): Intent | undefined {
    return this.#byName.get(nameOf(name));
  }

  has(intent: Intent): boolean {
    return this.#spaces.get(intent.space)?.intents.has(intent) ?? false;
  }

  add(intent: Intent): void {
    const locks = this.#spaces.get(intent.space) ?? new SpaceLocks();
    this.#spaces.set(intent.space, locks);
    this.#byName.set(nameOf(intent.attempt ?? intent.wait), intent);
    this.#bytes += bytesOf(intent);
    locks.intents.add(intent);
    for (const { tuple } of intent.effects) if (tuple) locks.changedTuples.set(tuple, intent);
    for (const key of intent.changedKeys) locks.changedKeys.set(key, intent);
    for (const tuple of intent.readTuples) locks.readTuples.add(tuple, intent);
    for (const key of intent.readKeys) locks.readKeys.add(key, intent);
    if (intent.templates.length > 0) locks.withTemplates.add(intent);
  }

  delete(intent: Intent): void {
    const locks = this.#spaces.get(intent.space);
    if (!locks?.intents.delete(intent)) return;
    if (locks.intents.size === 0) this.#spaces.delete(intent.space);
    this.#byName.delete(nameOf(intent.attempt ?? intent.wait));
    this.#bytes -= bytesOf(intent);
    for (const { tuple } of intent.effects) if (tuple) locks.changedTuples.delete(tuple);
    for (const key of intent.changedKeys) locks.changedKeys.delete(key);
    for (const tuple of intent.readTuples) locks.readTuples.delete(tuple, intent);
    for (const key of intent.readKeys) locks.readKeys.delete(key, intent);
    locks.withTemplates.delete(intent);
  }

  beginEntry(): void {
    this.#comparedBytesLeft = comparedBytesMax;
  }

  endEntry(): void {
    this.#comparedBytesLeft = Number.POSITIVE_INFINITY;
  }

  /** The intent that will change a tuple, if any. */
  changerOf(row: Row): Intent | undefined {
    const { rows } = this.#tuples;
    if (this.count === 0 || row === noRow) return undefined;
    return this.#spaces.get(rows.space(row))?.changedTuples.get(this.#tuples.idOf(row));
  }

  /** The intent that will change the tuple with the key of this hash, if any. */
  changerOfKey(space: SpaceId, hash: number): Intent | undefined {
    return this.#spaces.get(space)?.changedKeys.get(hash);
  }

  /** The intents that will add, change or remove a match. */
  changersOf(space: SpaceId, template: Template | undefined): Intent[] {
    if (this.count === 0) return [];
    const intents = this.inSpace(space);
    return template ? intents.filter((intent) => this.changesMatch(intent, template)) : intents;
  }

  /** An intent that keeps a tuple from being changed or removed, if any. */
  protectorOf(row: Row): Intent | undefined {
    if (this.count === 0 || row === noRow) return undefined;
    const locks = this.#spaces.get(this.#tuples.rows.space(row));
    if (locks === undefined) return undefined;
    const tuple = this.#tuples.idOf(row);
    const locker = locks.changedTuples.get(tuple) ?? locks.readTuples.first(tuple);
    if (locker !== undefined) return locker;
    for (const intent of locks.withTemplates)
      if (intent.templates.some((template) => this.#matchesRow(template, row))) return intent;
    return undefined;
  }

  /** An intent that is in the way of a part, if any. */
  blockerOf(part: Footprint): Intent | undefined {
    const locks = this.#spaces.get(part.space);
    if (locks === undefined) return undefined;
    const { changedTuples, changedKeys, readTuples, readKeys } = locks;
    const locker =
      first(
        part.effects,
        ({ tuple }) => tuple && (changedTuples.get(tuple) ?? readTuples.first(tuple)),
      ) ??
      first(part.changedKeys, (key) => changedKeys.get(key) ?? readKeys.first(key)) ??
      first(part.readTuples, (tuple) => changedTuples.get(tuple)) ??
      first(part.readKeys, (key) => changedKeys.get(key));
    if (locker !== undefined) return locker;
    for (const intent of part.templates.length > 0 ? locks.intents : locks.withTemplates) {
      if (intent.templates.some((template) => this.changesMatch(part, template))) return intent;
      if (part.templates.some((template) => this.changesMatch(intent, template))) return intent;
    }
    return undefined;
  }

  /** Whether a tuple matches before or after one of the effects. */
  changesMatch({ effects }: Pick<Footprint, 'effects'>, template: Template): boolean {
    return effects.some(({ tuple, contents }) => {
      const row = tuple === undefined ? noRow : this.#tuples.rowOf(tuple);
      if (row !== noRow && this.#matchesRow(template, row)) return true;
      // A prepared tuple has its bytes in its row.
      if (contents === undefined || contents.bytes.length === 0) return false;
      const { bytes } = contents;
      return (
        !this.#canCompare(template, bytes.length) ||
        matchTuple(template, bytes, offsets.scan(bytes))
      );
    });
  }

  #matchesRow(template: Template, row: Row): boolean {
    const tuples = this.#tuples;
    return !this.#canCompare(template, tuples.rows.size(row)) || tuples.matches(row, template);
  }

  /** Counts whole tuples, because replicas differ in which ones they have in files. */
  #canCompare({ alternatives }: Template, size: number): boolean {
    this.#comparedBytesLeft -= alternatives.length * (comparisonBytes + size);
    return this.#comparedBytesLeft >= 0;
  }
}

/** Identifies an attempt or a wait. */
export function nameOf(name: AttemptId | ClaimKey | undefined): string {
  if (name === undefined) return '';
  return 'home' in name
    ? `${name.home}/${name.leadership}/${name.counter}`
    : `${name.tuple}@${name.revision}`;
}

function first<Item>(
  items: readonly Item[],
  find: (item: Item) => Intent | undefined,
): Intent | undefined {
  for (const item of items) {
    const intent = find(item);
    if (intent !== undefined) return intent;
  }
  return undefined;
}

function bytesOf({ effects, changedKeys, readTuples, readKeys, templates }: Intent): number {
  const items = 1 + effects.length + changedKeys.length + readTuples.length + readKeys.length;
  let bytes = items * itemBytes;
  for (const { contents, step } of effects)
    bytes += (contents?.bytes.length ?? 0) + (step?.result?.length ?? 0);
  for (const { start, end } of templates) bytes += itemBytes + end - start;
  return bytes;
}
