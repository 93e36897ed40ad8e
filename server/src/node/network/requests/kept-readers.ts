/**
 * Keeps the present tuples for a stream of another node from one request to the next, while it gets the events before
 * them. Otherwise each request would list them anew, and a busy leader would never have them durable.
 */

import type { Cancel, Clock } from '../../../base/environment.ts';
import type { PartitionId } from '../../../base/ids.ts';
import { encodeMessage } from '../../../base/wire-fields.ts';
import { DurableReader } from '../../../core/partition/durable-reader.ts';
import { toByteString } from '../../../schema/fields.ts';
import { type Listing, writeListing } from '../../../schema/gen/coordination.ts';

/** In ms. A stream that keeps up asks again at once. */
const keptMs = 2_000;

export class KeptReaders {
  readonly #clock: Clock;
  /** Requests name no stream, but equal listings can use the same tuples. */
  readonly #byListing = new Map<string, { reader: DurableReader; cancel: Cancel }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Removes and returns the reader of a listing, or else returns a new one. */
  take(partition: PartitionId, listing: Listing | undefined): DurableReader {
    const name = listing && this.#byListing.size > 0 ? nameOf(partition, listing) : '';
    const kept = this.#byListing.get(name);
    this.#byListing.delete(name);
    kept?.cancel();
    return kept?.reader ?? new DurableReader();
  }

  keep(partition: PartitionId, listing: Listing | undefined, reader: DurableReader): void {
    if (listing === undefined || !reader.holdsSlice) return;
    const name = nameOf(partition, listing);
    if (this.#byListing.has(name)) return;
    const cancel = this.#clock.after(keptMs, () => this.#byListing.delete(name));
    this.#byListing.set(name, { reader, cancel });
  }
}

function nameOf(partition: PartitionId, listing: Listing): string {
  return `${partition} ${toByteString(encodeMessage(writeListing, listing))}`;
}
