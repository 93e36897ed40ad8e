/** Decides for a run which tuples go to files. The limits are tiny, so that ordinary tuples do. */
import { limits } from '../src/base/limits.ts';
import type { HostOptions } from '../src/node/replicas/ports/host-options.ts';
import { Prng } from '../test/prng.ts';

export interface Spilling
  extends Pick<HostOptions, 'largeMemoryBytes' | 'fileBytes' | 'scrubPauseMs'> {
  readonly largeBytesMin: number;
  /** If set, spaces have a history with blocks of this size. */
  readonly doneBlockBytes?: number;
}

/** The limits of production, which no run reaches. */
export const noSpilling: Spilling = { largeBytesMin: limits.largeBytesMin };

export function spillingOf(seed: number): Spilling {
  const random = new Prng(seed, 'spilling');
  if (random.chance(1, 2)) return noSpilling;
  return {
    largeBytesMin: random.pick([1, 20]),
    largeMemoryBytes: random.pick([0, 300]),
    fileBytes: random.pick([200, 4_000]),
    scrubPauseMs: 1_000,
    ...(random.chance(1, 2) && { doneBlockBytes: random.pick([1, 400]) }),
  };
}
