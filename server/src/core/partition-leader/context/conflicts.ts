/** Remembers which records have invalidated reads, to explain conflicts to clients and operators. */
import type { SpaceId } from '../../../base/ids.ts';
import type { ReadId, StoredRejection } from '../../../schema/gen/log.ts';
import { rejected } from '../../../schema/rejections.ts';
import { recordText } from '../../partition/grid/key-checks.ts';
import type { Row } from '../../partition/store/rows.ts';
import { placeholderOf } from '../../partition/store/stub.ts';
import type { LeaderBasics } from './leader-basics.ts';

/** The causes of this many invalidated reads are kept. Their commits usually follow within milliseconds. */
const causesMax = 4_096;
/** Number of records that are counted for each space. */
const recordsMax = 32;
/** Maximum length of the name of a record. */
const nameLengthMax = 100;
/** The counts of records are halved after this time, in ms, so that they show the present. */
const halfLifeMs = 60_000;

/** The conflicts of a space in one partition, since its leader began. */
export interface SpaceConflicts {
  total: number;
  /** Recent conflicts by tag and key. Approximate, as in the algorithm Space-Saving (Metwally 2005). */
  readonly byRecord: Map<string, number>;
}

export class Conflicts {
  readonly #context: LeaderBasics;
  /** By the counter of the read. */
  readonly #causes = new Map<number, { readonly space: SpaceId; readonly name: string }>();
  readonly #spaces = new Map<SpaceId, SpaceConflicts>();
  #halvedAtMs = 0;

  constructor(context: LeaderBasics) {
    this.#context = context;
  }

  of(space: SpaceId): SpaceConflicts | undefined {
    this.#decay();
    return this.#spaces.get(space);
  }

  /** A change of this tuple has invalidated a read. */
  blame(counter: number, row: Row): void {
    const { state } = this.#context;
    const { tuples } = state;
    // The stub has the small fields, so this reads no file.
    const bytes = tuples.canSpill(row) ? placeholderOf(tuples.stub(row)) : tuples.bytesOf(row);
    const space = tuples.rows.space(row);
    const name = [...recordText(state, space, bytes)].slice(0, nameLengthMax).join('');
    this.#causes.set(counter, { space, name });
    if (this.#causes.size > causesMax) this.#causes.delete(this.#causes.keys().next().value ?? 0);
  }

  /** Counts that one of these reads is no longer valid, and returns the rejection for their transaction. */
  count(space: SpaceId, reads: readonly ReadId[]): StoredRejection {
    this.#decay();
    const own = reads.filter(({ leadership }) => leadership === this.#context.leadership);
    // A client can guess the check of a read in another space.
    const name = own
      .map(({ counter }) => this.#causes.get(counter))
      .find((cause) => cause?.space === space)?.name;
    const conflicts = this.#spaces.get(space) ?? { total: 0, byRecord: new Map() };
    this.#spaces.set(space, conflicts);
    conflicts.total += 1;
    if (name !== undefined) countRecord(conflicts.byRecord, name);
    return name === undefined ? rejected('conflict') : rejected('conflict', name);
  }

  /** An idle leader has no ticks, so this runs whenever the counts are used. */
  #decay(): void {
    const { nowMs } = this.#context;
    if (nowMs < this.#halvedAtMs + halfLifeMs) return;
    const factor = 2 ** Math.floor((nowMs - this.#halvedAtMs) / halfLifeMs);
    this.#halvedAtMs = nowMs;
    for (const { byRecord } of this.#spaces.values())
      for (const [name, count] of byRecord) {
        if (count < factor) byRecord.delete(name);
        else byRecord.set(name, Math.floor(count / factor));
      }
  }
}

/** A new record takes the place and the count of the rarest one. */
function countRecord(counts: Map<string, number>, name: string): void {
  let count = counts.get(name) ?? 0;
  if (count === 0 && counts.size === recordsMax) {
    const [rarest, least] = [...counts].reduce((one, other) => (other[1] < one[1] ? other : one));
    counts.delete(rarest);
    count = least;
  }
  counts.set(name, count + 1);
}
