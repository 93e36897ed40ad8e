import { type CompiledPattern, FieldOffsets, hashOfPattern, type Template } from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import { namesTupleState, type TupleState } from '../../../schema/gen/results.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import { noRow, type Row } from '../../partition/tuples/rows.ts';
import { type RowObserver, totalOf } from '../../partition/tuples/tuple-store.ts';
import { lookupOf, TupleIndex } from './tuple-index.ts';
import { Walk } from './walk.ts';

/**
 * How many rows are added to an unfinished index in one step. This takes 0.2 ms, and can happen
 * twice per turn in each of 16 partitions.
 */
const tupleIndexSliceRows = 500;
/**
 * Before each search, an unfinished index grows by the number of rows that the last search has
 * checked, divided by this. Adding a row costs about five times as much as checking one. So
 * building the index takes less time than searching, and it is complete after eight searches.
 */
const tupleIndexPaceRows = 8;

/** One chain of an index, and its next row. `noRow` at its end. */
export interface Chain {
  readonly index: TupleIndex;
  readonly hash: number;
  row: Row;
}

interface Build {
  readonly name: string;
  readonly index: TupleIndex;
  /** The oldest row that is not in the index yet. `noRow` if all are. */
  next: Row;
}

/**
 * Finds the tuples that match a template, the oldest first, and decides for which fields to build
 * an index. Uses hash indexes, which are built when they are first needed. Until then, it reads all
 * tuples by age.
 */
export class TupleMatcher implements RowObserver {
  readonly #state: PartitionState;
  /** The states of the tuples that it finds. */
  readonly states: readonly TupleState[];
  readonly #isForReady: boolean;
  readonly #offsets = new FieldOffsets();
  readonly #indexes = new Map<string, TupleIndex>();
  readonly #builds: Build[] = [];
  /** The most recent walk. */
  #latest: Walk | undefined;
  #uses = 0;
  #known: { readonly template: Template; readonly rows: readonly Row[] } | undefined;

  constructor(state: PartitionState, finds: 'ready' | 'all') {
    this.#state = state;
    this.#isForReady = finds === 'ready';
    this.states = this.#isForReady ? ['ready'] : namesTupleState;
  }

  /**
   * Returns the matching tuples of a space one by one, the oldest first, including expired ones.
   */
  walk(space: SpaceId, template: Template): Walk {
    const { tuples } = this.#state;
    if (this.#known?.template === template) {
      const known = this.#known.rows.values();
      return new Walk(tuples, undefined, () => known.next().value ?? noRow);
    }
    // Continue to build indexes, in proportion to the rows that were scanned. Otherwise all calls
    // to a new leader would scan everything. This cannot wait until the end of the turn, because
    // one turn can start several walks.
    this.build(Math.floor((this.#latest?.looked ?? 0) / tupleIndexPaceRows));
    const chains = this.chains(space, template);
    const advance = chains === undefined ? this.#byAge(space) : () => this.#nextOf(chains);
    this.#latest = new Walk(tuples, template, advance, chains?.[0]?.index.fields);
    return this.#latest;
  }

  /**
   * Decides a call whose search has just ended. While `decide` runs, walks with this template return
   * these rows instead of searching again.
   */
  withKnown(template: Template, rows: readonly Row[], decide: () => void): void {
    this.#known = { template, rows };
    decide();
    this.#known = undefined;
  }

  /** Whether an index is being built. */
  get isBuilding(): boolean {
    return this.#builds.length > 0;
  }

  /** Number and total size of the indexes. */
  stats(): { readonly indexes: number; readonly bytes: number } {
    let bytes = 0;
    for (const index of this.#indexes.values()) bytes += index.bytes;
    return { indexes: this.#indexes.size, bytes };
  }

  changed(row: Row): void {
    const { tuples } = this.#state;
    if (this.#isForReady && !tuples.rows.isReady(row)) {
      this.removed(row);
      return;
    }
    for (const index of this.#indexes.values()) this.#insert(index, row);
    for (const { index, next } of this.#builds) {
      const isPassed = next === noRow || tuples.idOf(row) < tuples.idOf(next);
      if (isPassed) this.#insert(index, row);
    }
  }

  removed(row: Row): void {
    for (const index of this.#indexes.values()) index.remove(row);
    for (const build of this.#builds) {
      if (build.next === row) build.next = this.#after(row);
      build.index.remove(row);
    }
  }

  #insert(index: TupleIndex, row: Row): void {
    const { tuples } = this.#state;
    if (tuples.rows.space(row) !== index.space || index.has(row)) return;
    index.insert(row, tuples.scan(row, this.#offsets), this.#offsets);
  }

  /** Continues to build indexes. */
  build(budgetRows: number = tupleIndexSliceRows): void {
    const [build] = this.#builds;
    if (build === undefined) return;
    for (let rows = 0; rows < budgetRows && build.next !== noRow; rows += 1) {
      const row = build.next;
      build.next = this.#after(row);
      this.#insert(build.index, row);
    }
    if (build.next !== noRow) return;
    this.#builds.shift();
    this.#indexes.set(build.name, build.index);
  }

  #after(row: Row): Row {
    const { tuples } = this.#state;
    return this.#isForReady ? tuples.nextReady(row) : tuples.rows.next(row);
  }

  #oldest(space: SpaceId): Row {
    const { tuples } = this.#state;
    return this.#isForReady ? tuples.oldestReady(space) : tuples.oldest(space);
  }

  #byAge(space: SpaceId): () => Row {
    let next = this.#oldest(space);
    return () => {
      const row = next;
      if (row !== noRow) next = this.#after(row);
      return row;
    };
  }

  /**
   * Returns the oldest next row of all chains. If a row is in several chains, moves past it in each
   * of them.
   */
  #nextOf(chains: readonly Chain[]): Row {
    const { tuples } = this.#state;
    let oldest = noRow;
    for (const { row } of chains)
      if (row !== noRow && (oldest === noRow || tuples.idOf(row) < tuples.idOf(oldest)))
        oldest = row;
    if (oldest === noRow) return noRow;
    for (const chain of chains) if (chain.row === oldest) chain.row = chain.index.after(oldest);
    return oldest;
  }

  /** The chains with all matches. Undefined if there is no index for this template yet. */
  chains(space: SpaceId, template: Template): readonly Chain[] | undefined {
    if (this.#indexes.size === 0 && !this.#isWorthwhile(space)) return undefined;
    const { alternatives } = template;
    const chains: Chain[] = [];
    for (let i = 0; i < alternatives.length; i += 1) {
      const lookup = lookupOf(alternatives[i] as CompiledPattern);
      if (lookup === undefined) return undefined;
      const index = this.#indexFor(space, lookup.fields);
      if (index === undefined) return undefined;
      const { fields } = index;
      const hashes =
        fields.length === lookup.fields.length
          ? lookup.hashes
          : [hashOfPattern(alternatives[i] as CompiledPattern, fields)];
      for (const hash of hashes) chains.push({ index, hash, row: index.first(hash) });
      for (const hash of index.stubHashes(alternatives[i] as CompiledPattern))
        chains.push({ index, hash, row: index.first(hash) });
    }
    return chains;
  }

  /** The index for these fields. If there is none yet, the best index for some of them. */
  #indexFor(space: SpaceId, fields: readonly number[]): TupleIndex | undefined {
    this.#uses += 1;
    const name = nameOf(space, fields);
    let index = this.#indexes.get(name);
    if (index === undefined || index.isCrowded) this.#begin(name, space, fields);
    index ??= this.#partOf(space, fields);
    if (index !== undefined) index.lastUse = this.#uses;
    return index;
  }

  #partOf(space: SpaceId, fields: readonly number[]): TupleIndex | undefined {
    let best: TupleIndex | undefined;
    for (const index of this.#indexes.values()) {
      if (index.space !== space || !index.fields.every((field) => fields.includes(field))) continue;
      if (best === undefined || index.fields.length > best.fields.length) best = index;
    }
    return best;
  }

  #begin(name: string, space: SpaceId, fields: readonly number[]): void {
    if (this.#builds.some((build) => build.name === name)) return;
    if (!this.#isWorthwhile(space) || !this.#makeRoom(name)) return;
    this.#state.tuples.observers.add(this);
    const index = new TupleIndex(this.#state.tuples, space, fields, this.#countOf(space));
    this.#builds.push({ name, index, next: this.#oldest(space) });
  }

  #countOf(space: SpaceId): number {
    const counts = this.#state.tuples.counts(space);
    return this.#isForReady ? counts.ready : totalOf(counts);
  }

  /** With few tuples in a space, an index costs more than it saves. */
  #isWorthwhile(space: SpaceId): boolean {
    return this.#countOf(space) >= this.#state.limits.tupleIndexRowsMin;
  }

  /**
   * Drops the least recently used index, but none while another is being built. Otherwise templates
   * with many different shapes would drop each other's indexes all the time.
   */
  #makeRoom(name: string): boolean {
    const count = this.#indexes.size + this.#builds.length;
    if (count < this.#state.limits.tupleIndexesMax || this.#indexes.has(name)) return true;
    if (this.isBuilding) return false;
    let oldest: string | undefined;
    let lastUse = Number.POSITIVE_INFINITY;
    for (const [each, index] of this.#indexes) {
      if (index.lastUse >= lastUse) continue;
      oldest = each;
      lastUse = index.lastUse;
    }
    return oldest !== undefined && this.#indexes.delete(oldest);
  }
}

function nameOf(space: SpaceId, fields: readonly number[]): string {
  return `${space}:${fields.join()}`;
}
