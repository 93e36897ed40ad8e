/**
 * Applies a new definition (protocol G1). A new unique key or stricter fields need a check of all tuples with the
 * tag, which is too much work for one entry. So the leader first logs *preparations*, with which each replica checks a slice.
 * They change no replicated state: a replica that has missed them does the rest before the last entry.
 */

import { FieldOffsets } from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import type { DefineCommand, Definition } from '../../../schema/gen/log.ts';
import { noRow, type Row } from '../store/rows.ts';
import type { ContentObserver } from '../store/tuple-store.ts';
import { areEqual, hasKeyOf } from './definition.ts';
import type { GridParts } from './definition-table.ts';
import { isWidening, NamedFields } from './fields.ts';
import { SpaceTagMap } from './space-tag-map.ts';
import { UniqueKeys } from './unique-keys.ts';

type DefinedState = Pick<GridParts, 'definitions'>;

/** A tuple counts as this many bytes more than it has, so that a slice has at most 4,096 of them. */
const rowOverheadBytes = 256;

const offsets = new FieldOffsets();

/** A tuple that contradicts a definition: it lacks or repeats a unique key, or does not fit the fields. */
export interface Conflict {
  readonly kind: 'missing' | 'duplicate' | 'mismatch';
  readonly tuple: Uint8Array;
}

export type DefineOutcome =
  /** G1: how far this replica has got with its check. */
  | { readonly kind: 'prepared'; readonly isComplete: boolean }
  /** G1: a tuple contradicts the definition. Replicas can find different ones. */
  | { readonly kind: 'conflict'; readonly conflict: Conflict }
  | { readonly kind: 'done' };

/** The parts of a partition's state that a definition changes. */
export interface DefineParts extends GridParts {
  preparation: Preparation | undefined;
}

/** Checks the tuples against a definition that is not in force yet, and indexes its new unique key. */
export class Preparation implements ContentObserver {
  readonly space: SpaceId;
  readonly definition: Definition;
  /** Undefined unless the key becomes unique. */
  readonly keys: UniqueKeys | undefined;
  readonly #fields: NamedFields | undefined;
  readonly #state: GridParts;
  readonly #tags = new SpaceTagMap<true>();
  /** The tuples up to this id are checked. */
  #last = 0;
  /** Each conflict has one of its rows here. */
  readonly #suspects = new Set<Row>();

  constructor(state: GridParts, { space, definition }: DefineCommand) {
    this.#state = state;
    this.space = space;
    this.definition = definition;
    this.keys = needsIndex(state, space, definition)
      ? new UniqueKeys(state, definition)
      : undefined;
    this.#fields = definition.fields.length > 0 ? new NamedFields(definition) : undefined;
    this.#tags.setSpace(space, [true], () => definition.tags);
  }

  /** Checks more tuples. Returns whether it has all. */
  resume(): boolean {
    const { tuples, limits } = this.#state;
    let row = tuples.after(this.space, this.#last);
    for (
      let bytes = 0;
      row !== noRow && bytes < limits.batchBytesMax;
      row = tuples.rows.next(row)
    ) {
      bytes += rowOverheadBytes + tuples.rows.size(row);
      this.#last = tuples.idOf(row);
      this.added(row);
    }
    return row === noRow;
  }

  /** Undefined if the checked tuples have none. */
  conflict(): Conflict | undefined {
    for (const row of this.#suspects) {
      const kind = this.#fieldConflict(row) ?? this.keys?.conflict(row);
      if (kind !== undefined) return { kind, tuple: this.#state.tuples.kept(row).bytes };
      this.#suspects.delete(row);
    }
    return undefined;
  }

  added(row: Row): void {
    if (!this.#covers(row)) return;
    const mayRepeatKey = this.keys?.mayConflict(row, this.keys.index.add(row));
    if (mayRepeatKey || this.#fieldConflict(row) !== undefined) this.#suspects.add(row);
  }

  removed(row: Row): void {
    if (this.#covers(row)) this.keys?.index.remove(row);
    this.#suspects.delete(row);
  }

  /** Whether an intent changes or adds one of its tuples. */
  awaitsIntent(): boolean {
    const { tuples, intents } = this.#state;
    const effects = intents.inSpace(this.space).flatMap((intent) => intent.effects);
    return effects.some(({ tuple, contents }) => {
      const row = tuple && contents ? tuples.rowOf(tuple) : noRow;
      return row !== noRow && this.#hasTag(row);
    });
  }

  #fieldConflict(row: Row): 'mismatch' | undefined {
    if (this.#fields === undefined) return undefined;
    const bytes = this.#state.tuples.scanWith(row, this.#fields.compared, offsets);
    return this.#fields.fits(bytes, offsets) ? undefined : 'mismatch';
  }

  #hasTag(row: Row): boolean {
    return this.#tags.ofTuple(this.space, this.#state.tuples.scan(row, offsets), offsets) === true;
  }

  #covers(row: Row): boolean {
    const { tuples } = this.#state;
    if (tuples.rows.space(row) !== this.space || tuples.idOf(row) > this.#last) return false;
    return this.#hasTag(row);
  }
}

/** The index that a new definition can take over, because its tags already have this unique key. */
export function existingKeys(
  { definitions }: DefinedState,
  space: SpaceId,
  definition: Definition,
): UniqueKeys | undefined {
  const before = definitions.ofTag(space, definition.tags[0] ?? null);
  return before && hasKeyOf(before.definition, definition) ? before.keys : undefined;
}

export function needsIndex(state: DefinedState, space: SpaceId, definition: Definition): boolean {
  return definition.isUnique && existingKeys(state, space, definition) === undefined;
}

/** Whether present tuples can contradict a definition. */
export function needsCheck(state: DefinedState, space: SpaceId, definition: Definition): boolean {
  const present = state.definitions.ofTag(space, definition.tags[0] ?? null)?.definition.fields;
  return !isWidening(present ?? [], definition.fields) || needsIndex(state, space, definition);
}

/** Checks one more slice for the last entry of a definition. Returns whether none is left. */
export function prepareDefine(state: DefineParts, command: DefineCommand): boolean {
  const { space, definition, isPreparation } = command;
  if (isPreparation || state.dropped.has(space)) return true;
  return !needsCheck(state, space, definition) || preparationFor(state, command).resume();
}

/** G1 `DEFINE`. The leader has compared the versions, and logs one definition at a time. */
export function applyDefine(state: DefineParts, command: DefineCommand): DefineOutcome {
  const { space, definition, isPreparation } = command;
  let keys = definition.isUnique ? existingKeys(state, space, definition) : undefined;
  if (needsCheck(state, space, definition)) {
    const preparation = preparationFor(state, command);
    let isComplete: boolean;
    let conflict: Conflict | undefined;
    do {
      isComplete = preparation.resume();
      conflict = preparation.conflict();
    } while (!isPreparation && !isComplete && conflict === undefined);
    // A prepared change can still give its tuple other contents. The leader tries again.
    const isEarly = !isPreparation && preparation.awaitsIntent();
    if (isEarly) return { kind: 'prepared', isComplete: true };
    if (isPreparation && conflict === undefined) return { kind: 'prepared', isComplete };
    state.preparation = undefined;
    if (conflict !== undefined) return { kind: 'conflict', conflict };
    keys ??= preparation.keys;
    for (const [row, hash] of preparation.keys?.index.largeRows() ?? [])
      state.tuples.rows.setKeyHash(row, hash);
  }
  if (isPreparation) return { kind: 'prepared', isComplete: true };
  // An index that is taken over keeps its salt.
  state.definitions.set(space, { ...definition, salt: keys?.index.salt || undefined }, keys);
  return { kind: 'done' };
}

function preparationFor(state: DefineParts, command: DefineCommand): Preparation {
  const begun = state.preparation;
  const isSame =
    begun?.space === command.space && begun.definition.salt === command.definition.salt;
  if (isSame && areEqual(begun.definition, command.definition)) return begun;
  state.preparation = new Preparation(state, command);
  return state.preparation;
}
