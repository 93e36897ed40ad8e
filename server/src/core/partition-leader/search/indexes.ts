/** Builds the indexes that searches ask for, keeps them up to date, and drops those that are not used. */
import { type FieldPath, matching, type Run } from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import type { Order } from '../../../schema/gen/coordination.ts';
import { namesTupleState } from '../../../schema/gen/results.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import { noRow, type Row } from '../../partition/store/rows.ts';
import { TupleIndex } from '../../partition/store/tuple-index.ts';
import { type RowObserver, totalOf } from '../../partition/store/tuple-store.ts';
import { rowBytes } from './comparison-budget.ts';

/** How many rows are added to an index in one step. This takes 0.3 ms, twice per turn and partition. */
const sliceRows = 500;
/** An index that no search has used for this long is dropped, in ms. */
const unusedMsMax = 600_000;
/** After this many ms without use, an index gives way to a new one. Otherwise they would drop each other. */
const idleMs = 10_000;
/** Approximate memory of an index for each tuple, in bytes. */
const entryBytes = 24;
/** A space can have this many indexes whatever its budget is: one for its tags, and one for an order. */
const spaceIndexesMin = 2;

/** What the indexes need to know about their node. */
export interface IndexHost {
  readonly nowMs: number;
  /** How much memory the indexes of a space can have, in bytes. 0 while the node is full. */
  indexBytesMax(space: SpaceId): number;
}

interface Kept {
  readonly space: SpaceId;
  readonly index: TupleIndex;
  /** The oldest row that is not in the index yet. `noRow` if all are. */
  next: Row;
  usedMs: number;
  /** Whether a call waits until it is complete. */
  isNeeded: boolean;
}

/** Such as `0, 2` or `0, sorted by 4.age descending`. */
export function indexName(fields: readonly FieldPath[], order: Order | undefined): string {
  let name = '';
  for (const { text } of fields) name += name === '' ? text : `, ${text}`;
  if (order === undefined) return name;
  return `${name && `${name}, `}sorted by ${order.field.text}${order.isDescending ? ' descending' : ''}`;
}

/** The indexes of the ready tuples of a partition, or those of all its tuples. */
export class Indexes implements RowObserver {
  readonly #state: PartitionState;
  readonly #host: IndexHost;
  readonly #isForReady: boolean;
  /** By space and name. */
  readonly #all = new Map<string, Kept>();
  /** Those that are not complete, the oldest first. */
  #builds: Kept[] = [];
  #misses: number;

  constructor(state: PartitionState, host: IndexHost, isForReady: boolean) {
    this.#state = state;
    this.#host = host;
    this.#isForReady = isForReady;
    this.#misses = state.files.misses;
  }

  get isBuilding(): boolean {
    return this.#builds.length > 0;
  }

  /** Number and total size of the complete indexes. */
  stats(): { readonly indexes: number; readonly bytes: number } {
    const complete = [...this.#all.values()].filter(({ next }) => next === noRow);
    return {
      indexes: complete.length,
      bytes: complete.reduce((sum, { index }) => sum + index.bytes, 0),
    };
  }

  /** Whether a space has so many tuples that an index saves more than it costs. */
  isWorthwhile(space: SpaceId): boolean {
    return this.#all.size > 0 || this.#count(space) >= this.#state.limits.tupleIndexRowsMin;
  }

  /** Whether a space has so few tuples with other tags that an index of the tag would save nothing. */
  isDominatedBy(space: SpaceId, tag: Run): boolean {
    const { tuples, limits } = this.#state;
    const own = tuples.tags.count(space, tag, this.#isForReady ? ['ready'] : namesTupleState);
    return own !== undefined && this.#count(space) - own < limits.tupleIndexRowsMin;
  }

  /** A complete index, or undefined. */
  get(space: SpaceId, fields: readonly FieldPath[], order?: Order): TupleIndex | undefined {
    return this.#use(this.#all.get(`${space}:${indexName(fields, order)}`));
  }

  /** The complete index by age that has most of these fields, and no others. */
  best(space: SpaceId, fields: readonly FieldPath[]): TupleIndex | undefined {
    let best: Kept | undefined;
    for (const kept of this.#all.values()) {
      const { index } = kept;
      if (kept.space !== space || kept.next !== noRow || index.order !== undefined) continue;
      const fits = index.fields.every((own) => fields.some(({ text }) => text === own.text));
      if (fits && index.fields.length > (best?.index.fields.length ?? 0)) best = kept;
    }
    return this.#use(best);
  }

  #use(kept: Kept | undefined): TupleIndex | undefined {
    if (kept === undefined) return undefined;
    kept.usedMs = this.#host.nowMs;
    if (kept.next !== noRow) return undefined;
    kept.isNeeded = false;
    // The placeholder of a damaged tuple may have been indexed. `tick` drops such indexes.
    return this.#misses === this.#state.files.misses ? kept.index : undefined;
  }

  /** Begins to build an index, if there is room. One that a call `needs` gets the room of one that none needs. */
  request(space: SpaceId, fields: readonly FieldPath[], order?: Order, isNeeded = false): void {
    const { tuples, limits } = this.#state;
    const name = `${space}:${indexName(fields, order)}`;
    if (this.#all.has(name) || (!isNeeded && this.#count(space) < limits.tupleIndexRowsMin)) return;
    if (!this.#makeRoom(space, isNeeded)) return;
    const index = new TupleIndex(tuples, fields, order);
    const kept = {
      space,
      index,
      next: this.oldest(space),
      usedMs: this.#host.nowMs,
      isNeeded,
    };
    this.#all.set(name, kept);
    this.#builds.push(kept);
    tuples.observers.add(this);
  }

  #makeRoom(space: SpaceId, isNeeded: boolean): boolean {
    const all = [...this.#all];
    const own = all.filter(([, kept]) => kept.space === space);
    const fitting = this.#host.indexBytesMax(space) / (this.#count(space) * entryBytes + 1);
    const isSpaceFull = own.length >= spaceIndexesMin && own.length + 1 > fitting;
    if (!isSpaceFull && all.length < this.#state.limits.tupleIndexesMax) return true;
    const idleSinceMs = this.#host.nowMs - idleMs;
    const [victim] = (isSpaceFull ? own : all)
      .filter(([, kept]) => kept.usedMs <= idleSinceMs || (isNeeded && !kept.isNeeded))
      .sort(([, one], [, other]) => one.usedMs - other.usedMs);
    if (victim !== undefined) this.#dropWhere((kept) => kept === victim[1]);
    return victim !== undefined;
  }

  /** Call it at each tick. */
  tick(): void {
    const { misses } = this.#state.files;
    const unusedSinceMs = misses === this.#misses ? this.#host.nowMs - unusedMsMax : Infinity;
    this.#misses = misses;
    if (this.#all.size > 0) this.#dropWhere(({ usedMs }) => usedMs <= unusedSinceMs);
  }

  #dropWhere(isMeant: (kept: Kept) => boolean): void {
    for (const [name, kept] of this.#all) if (isMeant(kept)) this.#all.delete(name);
    this.#builds = this.#builds.filter((kept) => !isMeant(kept));
  }

  /** Adds up to so many rows to the oldest incomplete index. Large ones count more. */
  build(rows: number = sliceRows): void {
    const [kept] = this.#builds;
    if (kept === undefined) return;
    const begin = matching.bytes;
    for (
      let count = 0;
      count + (matching.bytes - begin) / rowBytes < rows && kept.next !== noRow;
      count += 1
    ) {
      kept.index.add(kept.next);
      kept.next = this.after(kept.next);
    }
    if (kept.next === noRow) this.#builds.shift();
  }

  changed(row: Row): void {
    const { rows } = this.#state.tuples;
    if (this.#isForReady && !rows.isReady(row)) {
      this.#remove(row);
      return;
    }
    const space = rows.space(row);
    for (const { space: its, index, next } of this.#all.values())
      if (its === space && (next === noRow || rows.counter(row) < rows.counter(next)))
        index.add(row);
  }

  removed(row: Row): void {
    if (!this.#isForReady || this.#state.tuples.rows.isReady(row)) this.#remove(row);
  }

  #remove(row: Row): void {
    const space = this.#state.tuples.rows.space(row);
    for (const kept of this.#all.values()) {
      if (kept.next === row) kept.next = this.after(row);
      if (kept.space === space) kept.index.remove(row);
    }
  }

  /** The oldest row of a space that the indexes cover, or `noRow`. */
  oldest(space: SpaceId): Row {
    const { tuples } = this.#state;
    return this.#isForReady ? tuples.oldestReady(space) : tuples.oldest(space);
  }

  /** The next newer one. */
  after(row: Row): Row {
    const { tuples } = this.#state;
    return this.#isForReady ? tuples.nextReady(row) : tuples.rows.next(row);
  }

  #count(space: SpaceId): number {
    const counts = this.#state.tuples.counts(space);
    return this.#isForReady ? counts.ready : totalOf(counts);
  }
}
