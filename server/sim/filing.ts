/** Decides for a run which tuples go to files. The limits are tiny, so that ordinary tuples do. */
import { limits } from '../src/base/limits.ts';
import type { HostOptions } from '../src/node/groups/host-options.ts';
import { Prng } from '../test/prng.ts';

export interface Filing
  extends Pick<HostOptions, 'largeMemoryBytes' | 'fileBytes' | 'scrubPauseMs'> {
  readonly largeBytesMin: number;
  /** If set, spaces have a history with blocks of this size. */
  readonly doneBlockBytes?: number;
}

/** The limits of production, which no run reaches. */
export const noFiling: Filing = { largeBytesMin: limits.largeBytesMin };

export function filingOf(seed: number): Filing {
  const random = new Prng(seed, 'filing');
  if (random.chance(1, 2)) return noFiling;
  return {
    largeBytesMin: random.pick([1, 20]),
    largeMemoryBytes: random.pick([0, 300]),
    fileBytes: random.pick([200, 4_000]),
    scrubPauseMs: 1_000,
    ...(random.chance(1, 2) && { doneBlockBytes: random.pick([1, 400]) }),
  };
}
