/** The indexes of a partition's leader. Its spaces share only the time for building and updating them. */
import type { SpaceId } from '../../../base/ids.ts';
import type { TupleState } from '../../../schema/gen/results.ts';
import type { FieldMask } from '../../partition/store/field-mask.ts';
import type { Row } from '../../partition/store/rows.ts';
import type { RowObserver } from '../../partition/store/tuple-store.ts';
import { type LiveIndex, updateBytes } from './live-index.ts';
import { type IndexHost, type RowChange, SpaceIndexes } from './space-indexes.ts';

/** How many small rows are added to indexes in one step. This can happen twice per turn and partition. */
const sliceRows = 500;
/** How often the spaces review their indexes, in ms. */
const reviewMs = 1_000;
/** After a full node has dropped an index, indexes get no additional memory for this many ms. They would refill it. */
const afterFullMs = 600_000;

export class Indexes implements RowObserver {
  /** The indexes that may be incomplete. They take turns, so that a large one does not delay the others. */
  readonly builds: Set<LiveIndex> = new Set();
  readonly #host: IndexHost;
  readonly #spaces = new Map<SpaceId, SpaceIndexes>();
  #misses: number;
  #reviewedMs: number;
  #fullMs = Number.NEGATIVE_INFINITY;
  /** The command that last changed an index, and the work of its updates (see `ComparisonMeter`). */
  #entry = 0;
  #upkeepBytes = 0;

  constructor(host: IndexHost) {
    this.#host = host;
    this.#misses = host.state.files.misses;
    this.#reviewedMs = host.nowMs;
  }

  /** Whether the node has memory for additional indexes. */
  get canGrow(): boolean {
    return this.#host.ports.full() !== 'memory' && this.#host.nowMs >= this.#fullMs + afterFullMs;
  }

  /** The number of complete indexes, and the memory of all. */
  stats(): { readonly indexes: number; readonly indexBytes: number } {
    const all = [...this.#spaces.values()].flatMap(({ built }) => built);
    return {
      indexes: all.filter(({ live }) => live?.isComplete).length,
      indexBytes: all.reduce((sum, { live }) => sum + (live?.index.bytes ?? 0), 0),
    };
  }

  /** The indexes of a space. Valid until the next tick. */
  of(space: SpaceId): SpaceIndexes {
    this.#dropDamaged();
    let own = this.#spaces.get(space);
    if (own === undefined) {
      own = new SpaceIndexes(space, this.#host, this);
      this.#spaces.set(space, own);
      this.#host.state.tuples.observers.add(this);
    }
    return own;
  }

  /** Drops all indexes if the placeholder of a damaged tuple may have been indexed. */
  #dropDamaged(): void {
    const { misses } = this.#host.state.files;
    if (misses === this.#misses) return;
    this.#misses = misses;
    this.#spaces.clear();
    this.builds.clear();
  }

  /** Call it at each tick. */
  tick(): void {
    this.#dropDamaged();
    const { nowMs, ports } = this.#host;
    if (nowMs < this.#reviewedMs + reviewMs) return;
    for (const [space, own] of this.#spaces) {
      const { length } = own.built;
      const isFull = ports.full() === 'memory';
      own.review(nowMs - this.#reviewedMs, isFull);
      if (isFull && own.built.length < length) this.#fullMs = nowMs;
      if (own.isEmpty) this.#spaces.delete(space);
    }
    this.#reviewedMs = nowMs;
  }

  /** Adds a slice of rows to the incomplete indexes. */
  build(): void {
    const end = this.#host.state.tuples.comparisons.bytes + sliceRows * updateBytes;
    for (const live of this.builds) {
      if (this.#host.state.tuples.comparisons.bytes >= end) return;
      live.build(end);
      this.builds.delete(live);
      if (!live.isComplete) this.builds.add(live);
    }
  }

  changed(row: Row, from?: TupleState, edited?: FieldMask): void {
    this.#update(row, { isRemoved: false, from, edited });
  }

  removed(row: Row, edited?: FieldMask): void {
    this.#update(row, { isRemoved: true, from: undefined, edited });
  }

  #update(row: Row, change: RowChange): void {
    const { tuples, revision, limits, dropped } = this.#host.state;
    const space = tuples.rows.space(row);
    const own = this.#spaces.get(space);
    if (own === undefined) return;
    // A dropped space has forgotten its tags, so its indexes could not tell which rows are theirs.
    if (dropped.has(space)) {
      own.dropAll();
      return;
    }
    if (this.#entry !== revision) this.#upkeepBytes = 0;
    this.#entry = revision;
    const { bytes } = this.#host.state.tuples.comparisons;
    own.update(row, change, bytes + limits.indexUpkeepBytesMax - this.#upkeepBytes);
    const upkeepBytes = this.#host.state.tuples.comparisons.bytes - bytes;
    this.#upkeepBytes += upkeepBytes;
    // Upkeep has its own limit, and must not use up that for comparing the tuple with waiting calls.
    this.#host.state.tuples.comparisons.refund(upkeepBytes);
  }
}
