/** Counts the work of a leader, and remembers which tuples some of it was for. */
import { FieldOffsets, fieldPaths, matching } from '@tuplet/proto';
import type { Slot, SpaceId } from '../../../base/ids.ts';
import type { Defined } from '../../partition/grid/definitions.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import type { Row } from '../../partition/store/rows.ts';
import { work } from '../search/comparison-budget.ts';

type Parts = Pick<PartitionState, 'tuples' | 'definitions'>;

/** So many samples find a share of the work to within about 2%. */
export const samplesMax = 512;
/** One of this many tuples is sampled. A prime, so that the samples meet all steps of a job. */
const sampleEvery = 37;
/** Samples keep at most this many bytes of a tag. */
const tagBytesMax = 256;

const offsets = new FieldOffsets();

/** A tuple, as far as a split depends on it. */
export interface Sample {
  readonly space: SpaceId;
  readonly slot: Slot;
  /** The stored encoding of its tag. Undefined if that is long. */
  readonly tag: Uint8Array | undefined;
  readonly defined: Defined | undefined;
  /** The hash of its key. 0 if it has none. */
  readonly hash: number;
  /** For how much work, or how many bytes, it stands. */
  readonly weight: number;
}

export function sampleOf({ tuples, definitions }: Parts, row: Row, weight = 1): Sample {
  const defined = definitions.ofRow(row);
  const paths = [...fieldPaths.slice(0, 1), ...(defined?.definition.key ?? [])];
  const bytes = tuples.scanWith(row, paths, offsets);
  const [start, end] = [offsets.start(0), offsets.end(0)];
  return {
    space: tuples.rows.space(row),
    slot: tuples.rows.slot(row),
    tag: end - start > tagBytesMax ? undefined : bytes.slice(start, end),
    defined,
    hash: defined?.keyed.hashTuple(bytes, offsets) ?? 0,
    weight,
  };
}

export class LoadSample {
  /** How many tuples were changed or read. */
  work = 0;
  /** The newest samples, in no particular order. */
  readonly samples: Sample[] = [];
  readonly #state: Parts;
  readonly #clockMs: () => number;
  #sampled = 0;

  constructor(state: Parts, clockMs: () => number) {
    this.#state = state;
    this.#clockMs = clockMs;
  }

  /** Call it for each tuple that is changed or read. */
  count(row: Row): void {
    this.work += 1;
    this.#state.tuples.tags.countWork(row, this.#clockMs());
    if (this.work % sampleEvery !== 0) return;
    // One entry can change thousands of tuples whose keys are in files.
    if (matching.bytes >= work.comparedEnd && this.#state.tuples.canSpill(row)) return;
    this.samples[this.#sampled % samplesMax] = sampleOf(this.#state, row);
    this.#sampled += 1;
  }
}
