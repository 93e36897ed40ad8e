import { doneBytesDefault, identityOfValue, tagsOfRule } from '@tuplet/proto';
import type { SpaceId } from '../../base/ids.ts';
import type { TakeLimit } from '../../schema/gen/map.ts';
import { featureLevels } from '../../schema/levels.ts';
import type { LeaderContext } from './leader-context.ts';
import type { MapInfo } from './ports.ts';

/**
 * Logs the history limits of spaces, and during an upgrade their old take limits, when those in the cluster
 * map differ from the partition's (semantics 13.1). So all replicas, and the next leader, use the same limits.
 */
export class LimitUpdates {
  readonly #context: LeaderContext;
  #seen: MapInfo['quotas'] | undefined;
  #seenDoneBytesMax = Number.POSITIVE_INFINITY;
  #inFlight = 0;

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  /** Call it often, before writes. */
  refresh(): void {
    const { ports, state } = this.#context;
    const { quotas, timestampMs: mapTimestampMs } = ports.map;
    const doneBytesMax = ports.doneBytesMax();
    const isSeen = quotas === this.#seen && doneBytesMax === this.#seenDoneBytesMax;
    // Wait for entries in flight, because the map is compared with the applied limits.
    if (isSeen || this.#inFlight > 0) return;
    this.#seen = quotas;
    this.#seenDoneBytesMax = doneBytesMax;
    this.#refreshHistories(doneBytesMax);
    if (ports.map.level >= featureLevels.definitions) return;
    for (const space of new Set([...quotas.keys(), ...state.takeLimits.spaces()])) {
      const known = state.takeLimits.of(space);
      const takeLimits = quotas.get(space)?.takeLimits ?? [];
      // Most spaces with quotas have no take limits.
      if (known === undefined && takeLimits.length === 0) continue;
      const isOlder = known !== undefined && known.mapTimestampMs > mapTimestampMs;
      if (
        isOlder ||
        state.definitions.hasSpace(space) ||
        textOf(known?.takeLimits ?? []) === textOf(takeLimits)
      )
        continue;
      this.#inFlight += 1;
      this.#context.propose({ kind: 'limit', space, mapTimestampMs, takeLimits }, () => {
        this.#inFlight -= 1;
      });
    }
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
      this.#inFlight += 1;
      this.#context.propose({ kind: 'keep-done', space, mapTimestampMs, keepMs, bytesMax }, () => {
        this.#inFlight -= 1;
      });
    }
  }

  /** Whether a new tuple may have to wait for a take limit. */
  mayQueue(space: SpaceId, tuple: Uint8Array): boolean {
    return this.#inFlight > 0 || this.#context.state.takeLimits.groupOf(space, tuple) > 0;
  }
}

function textOf(limits: readonly TakeLimit[]): string {
  return JSON.stringify(
    limits.map(({ fields, atOnce, max, perMs, ...tags }) => [
      tagsOfRule(tags).map(identityOfValue),
      fields,
      atOnce,
      max,
      perMs,
    ]),
  );
}
