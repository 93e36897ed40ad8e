import { doneBytesDefault } from '@tuplet/proto';
import type { LeaderBasics } from '../context/leader-basics.ts';
import type { MapInfo } from '../context/ports.ts';

/**
 * Logs the history limits of spaces when those in the cluster
 * map differ from the partition's (semantics 13.1). So all replicas, and the next leader, use the same limits.
 */
export class HistoryLimits {
  readonly #context: LeaderBasics;
  #seen: MapInfo['quotas'] | undefined;
  #seenDoneBytesMax = Number.POSITIVE_INFINITY;

  constructor(context: LeaderBasics) {
    this.#context = context;
  }

  /** Call it often, before writes. */
  refresh(): void {
    const { ports } = this.#context;
    const { quotas } = ports.map;
    const doneBytesMax = ports.doneBytesMax();
    if (quotas === this.#seen && doneBytesMax === this.#seenDoneBytesMax) return;
    this.#seen = quotas;
    this.#seenDoneBytesMax = doneBytesMax;
    this.#refreshHistories(doneBytesMax);
  }

  /** `fittingBytes` lowers the limits of all histories while the disk is full (semantics 13.3). */
  #refreshHistories(fittingBytes: number): void {
    const { ports, state } = this.#context;
    const { quotas, timestampMs: mapTimestampMs } = ports.map;
    for (const space of new Set([...quotas.keys(), ...state.finished.spaces.keys()])) {
      const known = state.finished.spaces.get(space)?.options;
      const { keepDoneMs: keepMs = 0, doneBytesMax = doneBytesDefault } = quotas.get(space) ?? {};
      const bytesMax = Math.min(doneBytesMax, fittingBytes);
      if (known === undefined ? keepMs === 0 : known.mapTimestampMs > mapTimestampMs) continue;
      if (known?.keepMs === keepMs && known.bytesMax === bytesMax) continue;
      this.#context.apply({ kind: 'keep-done', space, mapTimestampMs, keepMs, bytesMax });
    }
  }
}
