/** Remembers which tuples a leader has recently worked on, and which of them commit together. A split follows that. */

import { FieldOffsets, fieldPaths, type Meter } from '@tuplet/proto';
import { flatMap } from '../../../base/flat-map.ts';
import type { Slot, SpaceId } from '../../../base/ids.ts';
import { tagBytesMax } from '../../../base/limits.ts';
import type { NewTuple } from '../../../schema/gen/log.ts';
import type { Defined } from '../../partition/grid/definition-table.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import type { Footprint } from '../../partition/store/intents.ts';
import { noRow, type Row } from '../../partition/store/rows.ts';
import type { Draft } from '../../partition/transactions/plan.ts';

type SampledState = Pick<PartitionState, 'tuples' | 'definitions'>;

/** So many samples find a share of the work to within about 2%. */
export const samplesMax = 512;
/** One of this many tuples is sampled, and one of this many commits. Primes, so that they meet all steps of a job. */
const sampleEvery = { tuple: 37, commit: 17 };
const commitsMax = 256;
/** A sampled commit keeps at most this many of the tuples that it changes, and as many that it reads. */
const commitTuplesMax = 16;

const offsets = new FieldOffsets();

/** A tuple, as far as a split depends on it. */
export interface Sample {
  readonly space: SpaceId;
  readonly slot: Slot;
  /** The stored encoding of its tag. Undefined if that is too long for a cut. */
  readonly tag: Uint8Array | undefined;
  readonly defined: Defined | undefined;
  /** The hash of its key. 0 if it has none. */
  readonly hash: number;
  /** For how much work, or how many bytes, it stands. */
  readonly weight: number;
}

/** Tuples that must commit together. */
export interface SampledCommit {
  readonly tuples: readonly Sample[];
  /** How many such commits there are for each tuple that the leader changes or reads. */
  readonly rate: number;
}

export function sampleOf({ tuples, definitions }: SampledState, row: Row, weight = 1): Sample {
  const defined = definitions.ofRow(row);
  const paths = [...fieldPaths.slice(0, 1), ...(defined?.definition.key ?? [])];
  const bytes = tuples.scanWith(row, paths, offsets);
  const [space, slot] = [tuples.rows.space(row), tuples.rows.slot(row)];
  return sampleOfScanned(bytes, { space, slot, defined, weight }, tuples.comparisons);
}

function sampleOfNew(
  { definitions }: SampledState,
  space: SpaceId,
  { slot, bytes }: NewTuple,
  meter: Meter,
): Sample {
  const defined = definitions.ofTuple(space, bytes);
  offsets.scan(bytes);
  return sampleOfScanned(bytes, { space, slot, defined, weight: 1 }, meter);
}

function sampleOfScanned(
  bytes: Uint8Array,
  { space, slot, defined, weight }: Omit<Sample, 'tag' | 'hash'>,
  meter: Meter,
): Sample {
  const [start, end] = [offsets.start(0), offsets.end(0)];
  const tag = end - start > tagBytesMax ? undefined : bytes.slice(start, end);
  return {
    space,
    slot,
    tag,
    defined,
    hash: defined?.keyed.hashTuple(bytes, offsets, meter) ?? 0,
    weight,
  };
}

export class LoadSample {
  /** The newest samples, in no particular order. */
  readonly samples: Sample[] = [];
  /** The newest commits. `at` is `#tupleCount` at that time, and `count` the number for which one stands. */
  readonly #commits: { tuples: readonly Sample[]; at: number; count: number }[] = [];
  readonly #state: SampledState;
  readonly #clockMs: () => number;
  #tupleCount = 0;
  #commitCount = 0;

  constructor(state: SampledState, clockMs: () => number) {
    this.#state = state;
    this.#clockMs = clockMs;
  }

  /** The commits in the time of `samples`. */
  get commits(): readonly SampledCommit[] {
    const samplesAt = this.#tupleCount - samplesMax * sampleEvery.tuple;
    const oldestAt = this.#commits.length < commitsMax ? 0 : (this.#commits[0]?.at ?? 0);
    const sinceAt = Math.max(0, samplesAt, oldestAt);
    const span = Math.max(1, this.#tupleCount - sinceAt);
    return this.#commits
      .filter(({ at }) => at >= sinceAt)
      .map(({ tuples, count }) => ({ tuples, rate: count / span }));
  }

  /** Call it for each tuple that is changed or read. */
  count(row: Row): void {
    this.#tupleCount += 1;
    this.#state.tuples.tags.countWork(row, this.#clockMs());
    if (this.#tupleCount % sampleEvery.tuple !== 0) return;
    // One entry can change thousands of tuples whose keys are in files.
    if (this.#state.tuples.comparisons.isSpent && this.#state.tuples.canSpill(row)) return;
    const sample = sampleOf(this.#state, row);
    if (this.samples.length < samplesMax) this.samples.push(sample);
    else this.samples[(this.#tupleCount / sampleEvery.tuple) % samplesMax] = sample;
  }

  /** Call it for each part of a transaction that is logged. */
  countCommit(drafts: readonly Draft[], { space, readTuples }: Footprint): void {
    this.#commitCount += 1;
    if (this.#commitCount % sampleEvery.commit !== 0) return;
    const { tuples: store } = this.#state;
    const ofRow = (row: Row): Sample | [] =>
      row === noRow || store.canSpill(row) ? [] : sampleOf(this.#state, row);
    const { changed, jobs } = draftsOfLastJob(drafts);
    const tuples = [
      ...flatMap(changed.slice(0, commitTuplesMax), ({ row, contents }) =>
        row === noRow && contents
          ? sampleOfNew(this.#state, space, contents, this.#state.tuples.comparisons)
          : ofRow(row),
      ),
      ...flatMap(readTuples.slice(0, commitTuplesMax), (id) => ofRow(store.rowOf(id))),
    ];
    if (tuples.length < 2) return;
    this.#commits.push({ tuples, at: this.#tupleCount, count: jobs * sampleEvery.commit });
    if (this.#commits.length > commitsMax) this.#commits.shift();
  }
}

/** X5: a node can join the completions of several jobs in one commit. A split need not keep them together, so only the last job counts. */
function draftsOfLastJob(drafts: readonly Draft[]): { changed: readonly Draft[]; jobs: number } {
  const claims = drafts.filter(({ completes }) => completes);
  if (claims.length < 2) return { changed: drafts, jobs: 1 };
  const first = claims.reduce((last, { position }) => Math.max(last, position), 0);
  return { changed: drafts.filter(({ position }) => position >= first), jobs: claims.length };
}
