import type { TimestampMs } from '../../base/ids.ts';
import { limits } from '../../base/limits.ts';
import type { CreateSpaceCommand, DropMapSpaceCommand, MapResult } from '../../schema/gen/map.ts';

/**
 * How many results of changes to spaces the map stores, so that a resent change gets the same
 * answer. Each needs a few hundred bytes.
 */
const mapResultsMax = 1_024;

type SpaceCommand = CreateSpaceCommand | DropMapSpaceCommand;

/**
 * Stores the results of changes to spaces, so that a client can repeat a request whose answer was
 * lost. Without them, a repeated `create` would fail because the space exists, and a repeated
 * `drop` could delete a newer space with the same name. The results are replicated, so every leader
 * has them.
 */
export class MapResults {
  // Invariant: sorted by timestamp, the oldest first.
  readonly #results = new Map<string, MapResult>();

  constructor(results: readonly MapResult[] = []) {
    for (const result of results) this.#results.set(keyOf(result), result);
  }

  /** Returns the result of an earlier identical request. */
  of({ kind, name, requestId }: SpaceCommand): MapResult | undefined {
    if (requestId === undefined) return undefined;
    const done = kind === 'create-space' ? 'created' : 'dropped';
    return this.#results.get(keyOf({ kind: done, space: { name }, requestId }));
  }

  /** Stores only the oldest quotas. A result can outlive its space, and must then not prevent a lower level. */
  keep(result: MapResult): void {
    const { space } = result;
    const { tuplesMax = 0, bytesMax = 0, writeRateMax = 0 } = space.settings.quotas ?? {};
    const quotas = space.settings.quotas && { tuplesMax, bytesMax, writeRateMax };
    const settings = { ...space.settings, quotas };
    this.#results.set(keyOf(result), { ...result, space: { ...space, settings } });
    if (this.#results.size <= mapResultsMax) return;
    const [oldest] = this.#results.keys();
    if (oldest !== undefined) this.#results.delete(oldest);
  }

  /** Deletes results that have expired at this time. */
  forget(timestampMs: TimestampMs): void {
    for (const [key, result] of this.#results) {
      if (result.timestampMs + limits.requestResultMs > timestampMs) return;
      this.#results.delete(key);
    }
  }

  all(): readonly MapResult[] {
    return [...this.#results.values()];
  }
}

function keyOf(result: {
  readonly kind: MapResult['kind'];
  readonly space: { readonly name: string };
  readonly requestId: string;
}): string {
  return `${result.kind} ${result.space.name} ${result.requestId}`;
}
