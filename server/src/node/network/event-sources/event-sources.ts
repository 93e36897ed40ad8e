/** How notify streams read the events of partitions, from a replica on this node or another one. */

import type { PartitionId, SpaceId } from '../../../base/ids.ts';
import type { NextRead, ReadPlace } from '../../../core/partition/notify-listing.ts';
import type { Listing } from '../../../schema/gen/coordination.ts';
import type { EventPlace } from '../../../schema/gen/results.ts';

/** The oldest and newest position from which an event log can be read. */
export interface EventsBounds {
  /**
   * The newest event. A new stream starts after it. Unless events were lost, no stream has seen a
   * later one.
   */
  readonly last: EventPlace;
  /** The newest event that was evicted. A stream can resume from this position or a later one. */
  readonly cut: EventPlace;
}

/** Reads one partition's event log for one stream. */
export interface EventReader {
  /**
   * Calls `answer` once, possibly before this returns. Passes undefined if no replica answered in
   * time.
   *
   * `last` is at least as new as in any answer that was given before this call. `after` is the last
   * event that the client received.
   */
  bounds(after: EventPlace | undefined, answer: (bounds: EventsBounds | undefined) => void): void;
  /**
   * Returns the events after a position: at most `eventsMax`, and about `bytesMax` bytes but at
   * least one event. Decode them with `decodeEvent` before the end of the turn.
   *
   * If there are no events yet, `wake` is called later. `compacted`: an event after the position
   * was evicted. `unavailable`: no replica could be read for too long.
   *
   * With `listing`, returns present tuples if there are no events, with the same limits.
   */
  read(
    after: ReadPlace,
    eventsMax: number,
    bytesMax: number,
    listing?: Listing,
  ): NextRead | 'unavailable';
  /** Stops reading. After this, `wake` and `answer` are not called. */
  close(): void;
}

/** The event logs of all partitions. */
export interface EventSources {
  /** Maximum size of each partition's event log, in bytes. */
  readonly eventBytesMax: number;
  /**
   * Starts to read an event log. `wake` is called when there may be new events, at most once per
   * turn.
   * `pageBytes` limits how much is buffered from another node; a single event may exceed it. `bounds`
   * includes each commit in `space` that was answered before.
   */
  open(partition: PartitionId, wake: () => void, pageBytes: number, space: SpaceId): EventReader;
  nowMs(): number;
}
