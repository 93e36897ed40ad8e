/** What the clients of the shop asked and got, and what the partitions committed. The checkers read it. */

import { decodeTuple, limits } from '@tuplet/proto';
import type { PartitionId, TupleId } from '../../src/base/ids.ts';
import type { SpaceEvent } from '../../src/core/partition/events/event-codec.ts';
import type { Original } from '../../src/schema/gen/log.ts';
import type { StoredTuple } from '../../src/schema/gen/results.ts';

/** A committed event. */
export interface ShopEvent extends SpaceEvent {
  readonly partition: PartitionId;
  readonly tag: string;
  readonly key: number;
  /** When the observer saw it, on the clock of `Books.now`. */
  readonly seenAt: number;
}

export interface Written {
  readonly askedAt: number;
  readonly bytes: Uint8Array;
  readonly trace: string | undefined;
  /** Set for a copy. */
  readonly original: Original | undefined;
}

export interface Claimed {
  readonly askedAt: number;
  readonly canEnd: boolean;
  readonly tuple: StoredTuple;
}

export class Books {
  /** Of all partitions, as the observer saw them. So those of one key are in order, even if it moves. */
  readonly events: ShopEvent[] = [];
  /** By the unique text of the tuple, whatever the outcome was. */
  readonly writes: Map<string, Written> = new Map();
  /** By the unique text of a job: the delay with which it was written, in ms. */
  readonly delays: Map<string, number> = new Map();
  readonly claims: Claimed[] = [];
  /** Jobs that a client has tried to cancel, and when the first cancel was confirmed: Infinity if none was. */
  readonly cancels: Map<TupleId, number> = new Map();
  /** By the unique text of a result: the claim that has tried to write it. */
  readonly results: Map<string, StoredTuple> = new Map();
  /** The ends of jobs whose removal from the history was confirmed. See `endText`. */
  readonly removed: Set<string> = new Set();
  #now = 0;

  /** A number that grows with each call, so that it orders calls, answers and events. */
  now(): number {
    this.#now += 1;
    return this.#now;
  }

  committed(partition: PartitionId, event: SpaceEvent): void {
    this.events.push({ ...event, partition, ...fieldsOf(event.tuple), seenAt: this.now() });
  }

  /** Undefined if the tuple is no copy. */
  originalOf(tuple: StoredTuple): Original | undefined {
    return this.writes.get(fieldsOf(tuple).unique)?.original;
  }

  /** The claim with this token. Undefined if its answer was lost. */
  claimOf({ id, revision }: StoredTuple): Claimed | undefined {
    return this.claims.find(({ tuple }) => tuple.id === id && tuple.revision === revision);
  }

  /** When a cancel of the job was confirmed. Infinity if none was. */
  cancelledAt(id: TupleId): number {
    return this.cancels.get(id) ?? Number.POSITIVE_INFINITY;
  }
}

export function fieldsOf({ bytes }: Pick<StoredTuple, 'bytes'>): {
  tag: string;
  key: number;
  unique: string;
} {
  const [tag, key, unique] = decodeTuple(bytes, limits);
  return { tag: String(tag), key: Number(key), unique: String(unique) };
}

/** Such an event shows the state that the tuple had. */
export function isRemoval({ kind }: SpaceEvent): boolean {
  return ['taken', 'completed', 'cancelled', 'deleted', 'expired'].includes(kind);
}
