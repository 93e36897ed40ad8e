/** Shows a notify stream only what is durable, although the state of a leader is ahead of its log (protocol L3). */

import type { LogIndex } from '../../base/ids.ts';
import type { Listing, TupleSlice } from '../../schema/gen/coordination.ts';
import type { EventPlace } from '../../schema/gen/results.ts';
import { type NextRead, type ReadPlace, readNext } from './notify-listing.ts';
import type { PartitionState } from './partition-state.ts';

/** Higher than the position of any event, and the maximum that a cursor can encode. */
export const positionMax = 0xffff_ffff;

/** The newest evicted event, or the end of the durable events if that is earlier. */
export function durableCut({ eventLog }: PartitionState, durable: LogIndex): EventPlace {
  const cut = eventLog.cutPlace;
  return cut.revision <= durable ? cut : { revision: durable, position: positionMax };
}

/**
 * Reads one partition for one stream. A busy leader is always ahead, so present tuples cannot wait for a moment when it
 * is not. Instead, a slice of them waits here, while the stream gets the events that came before it.
 */
export class DurableReader {
  #held:
    | { readonly state: PartitionState; readonly after: number; readonly slice: TupleSlice }
    | undefined;

  /** Whether a slice waits for its revision to become durable. */
  get holdsSlice(): boolean {
    return this.#held !== undefined;
  }

  /** Like `readNext`. Call it again when `durable` has grown. */
  read(
    state: PartitionState,
    durable: LogIndex,
    after: ReadPlace,
    listing: Listing | undefined,
    limits: readonly [number, number],
  ): NextRead {
    const held = this.#held;
    this.#held = undefined;
    const isValid =
      held?.state === state &&
      held.after === listing?.after &&
      after.revision <= held.slice.revision;
    if (listing === undefined || !isValid) {
      const next = readNext(state, after, listing, limits, durable);
      if (next.kind !== 'tuples' || next.revision <= durable) return next;
      this.#held = { state, after: listing?.after ?? 0, slice: next };
      return { kind: 'events', records: [] };
    }
    const { slice } = held;
    const until = Math.min(durable, slice.revision) as LogIndex;
    // With this minimum, it lists no more tuples.
    const onlyEvents = { ...listing, revisionMin: Number.MAX_SAFE_INTEGER as LogIndex };
    const next = readNext(state, after, onlyEvents, limits, until);
    if (next.kind !== 'events') return next;
    if (next.records.length === 0 && until === slice.revision && !state.isTainted) return slice;
    this.#held = held;
    return next;
  }
}
