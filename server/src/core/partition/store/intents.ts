/** The prepared parts of transactions, and what they lock (protocol T3, T4). */
import type { Template } from '@tuplet/proto';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import { SetMap } from '../../../base/set-map.ts';
import type { AttemptId, Intent } from '../../../schema/gen/log.ts';
import { LockBudget } from './comparison-meter.ts';
import { LockMatcher } from './lock-matcher.ts';
import { noRow, type Row } from './rows.ts';
import type { TupleStore } from './tuple-store.ts';

/** Approximate memory of an effect or a lock, in bytes. */
const itemBytes = 150;

/** What a part of a transaction changes and has read. */
export type Footprint = Omit<Intent, 'attempt' | 'age'>;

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
  onEnded: ((intent: Intent, hasCommitted: boolean) => void) | undefined;
  /** The tuples whose leases or claims an intent has prolonged, and their new ends. Only the leader uses it; snapshots omit it. */
  readonly overdue: Map<TupleId, number> = new Map();
  readonly #tuples: TupleStore;
  readonly #byName = new Map<string, Intent>();
  readonly #spaces = new Map<SpaceId, SpaceLocks>();
  #bytes = 0;
  #entryBudget: LockBudget | undefined;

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

  get(attempt: AttemptId): Intent | undefined {
    return this.#byName.get(nameOf(attempt));
  }

  has(intent: Intent): boolean {
    return this.#spaces.get(intent.space)?.intents.has(intent) ?? false;
  }

  add(intent: Intent): void {
    const locks = this.#spaces.get(intent.space) ?? new SpaceLocks();
    this.#spaces.set(intent.space, locks);
    this.#byName.set(nameOf(intent.attempt), intent);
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
    this.#byName.delete(nameOf(intent.attempt));
    this.#bytes -= bytesOf(intent);
    for (const { tuple } of intent.effects) if (tuple) locks.changedTuples.delete(tuple);
    for (const key of intent.changedKeys) locks.changedKeys.delete(key);
    for (const tuple of intent.readTuples) locks.readTuples.delete(tuple, intent);
    for (const key of intent.readKeys) locks.readKeys.delete(key, intent);
    locks.withTemplates.delete(intent);
  }

  beginEntry(): void {
    this.#entryBudget = new LockBudget();
  }

  endEntry(): void {
    this.#entryBudget = undefined;
  }

  #matcher(): LockMatcher {
    return new LockMatcher(this.#tuples, this.#entryBudget);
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
    if (template === undefined) return intents;
    const matcher = this.#matcher();
    return intents.filter(({ effects }) => matcher.matchesEffects([template], effects));
  }

  /** An intent that keeps a tuple from being changed or removed, if any. */
  protectorOf(row: Row): Intent | undefined {
    if (this.count === 0 || row === noRow) return undefined;
    const locks = this.#spaces.get(this.#tuples.rows.space(row));
    if (locks === undefined) return undefined;
    const tuple = this.#tuples.idOf(row);
    const locker = locks.changedTuples.get(tuple) ?? locks.readTuples.first(tuple);
    if (locker !== undefined) return locker;
    const matcher = this.#matcher();
    for (const intent of locks.withTemplates)
      if (matcher.matchesRow(intent.templates, row)) return intent;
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
    const matcher = this.#matcher();
    for (const intent of part.templates.length > 0 ? locks.intents : locks.withTemplates) {
      if (matcher.matchesEffects(intent.templates, part.effects)) return intent;
      if (matcher.matchesEffects(part.templates, intent.effects)) return intent;
    }
    return undefined;
  }

  /**
   * An overdue tuple that a part relies on, or `noRow`. The part must wait, or overlapping parts could keep the tuple
   * from expiring.
   */
  overdueIn({ space, effects, readTuples, templates }: Footprint): Row {
    if (this.overdue.size === 0) return noRow;
    const named = new Set([...effects.map(({ tuple }) => tuple), ...readTuples]);
    const matcher = this.#matcher();
    const { rows } = this.#tuples;
    for (const [tuple, endMs] of this.overdue) {
      const row = this.#tuples.rowOf(tuple);
      if (row === noRow || rows.space(row) !== space) continue;
      if ((rows.isHeld(row) ? rows.dueMs(row) : rows.leaseEndMs(row)) !== endMs) continue;
      if (named.has(tuple) || matcher.matchesRow(templates, row)) return row;
    }
    return noRow;
  }

  /** Whether an intent of the space locks a template. */
  hasTemplates(space: SpaceId): boolean {
    return (this.#spaces.get(space)?.withTemplates.size ?? 0) > 0;
  }
}

/** Identifies an attempt. */
export function nameOf(attempt: AttemptId | undefined): string {
  return attempt === undefined ? '' : `${attempt.home}/${attempt.leadership}/${attempt.counter}`;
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
  for (const { memoryBytes } of templates) bytes += memoryBytes;
  return bytes;
}
