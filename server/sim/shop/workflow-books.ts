/** What the clients of the space `pipelines` asked and got, and what the partitions committed. */

import { decodeTuple, limits } from '@tuplet/proto';
import type { SpaceEvent } from '../../src/core/partition/events/event-codec.ts';
import type { JobChange } from '../../src/schema/gen/log.ts';
import type { StoredTuple } from '../../src/schema/gen/results.ts';

/** The deadline of the workers that have one, in ms. */
export const deadlineMs = 2_500;

/** The fields of each tuple, in this order. The key decides the partition. */
export interface Fields {
  /** Workers prefer `rush` to `flow`. These jobs wait for tuples with the tag `signal`. */
  readonly tag: 'flow' | 'rush' | 'signal';
  readonly key: number;
  /** The tenant of a job, or the topic of a signal. */
  readonly owner: number;
  /** Unique in the run. */
  readonly number: number;
}

/** The tuples of one owner. Without a key, they can be in any partition. */
export interface Selection {
  readonly key: number | undefined;
  readonly owner: number;
}

export interface AskedWait {
  readonly name: string;
  /** Undefined for a sleep. */
  readonly signals: Selection | undefined;
  readonly count: number;
  readonly timeoutMs: number | undefined;
}

export interface WorkflowClaim {
  readonly askedAt: number;
  readonly tuple: StoredTuple;
  readonly prefersRush: boolean;
  readonly hasDeadline: boolean;
  /** What the worker has tried to end the claim with. */
  wait?: AskedWait;
  result?: Fields;
  batchMax?: number;
  /** Whether the server has confirmed that end. */
  isSettled?: boolean;
}

/** A take with priorities that got no job. */
export interface EmptyTake {
  readonly key: number;
  readonly askedAt: number;
  readonly endedAt: number;
}

export interface AskedSweep extends Selection {
  readonly kind: JobChange['kind'];
  readonly askedAt: number;
  /** Undefined if the call has failed. */
  answeredAt?: number;
}

export interface WorkflowEvent extends SpaceEvent, Fields {
  /** When the observer saw it. */
  readonly seenAt: number;
}

export class WorkflowBooks {
  /** By the number of their tuple. */
  readonly events: Map<number, WorkflowEvent[]> = new Map();
  readonly claims: WorkflowClaim[] = [];
  readonly emptyTakes: EmptyTake[] = [];
  readonly sweeps: AskedSweep[] = [];
  #now = 0;

  /** A number that grows with each call, so that it orders calls, answers and events. */
  now(): number {
    this.#now += 1;
    return this.#now;
  }

  committed(event: SpaceEvent): void {
    const fields = decodeFields(event.tuple.bytes);
    const earlier = this.events.get(fields.number) ?? [];
    this.events.set(fields.number, [...earlier, { ...event, ...fields, seenAt: this.now() }]);
  }

  eventsOf({ bytes }: StoredTuple): readonly WorkflowEvent[] {
    return this.events.get(decodeFields(bytes).number) ?? [];
  }

  /** The claims of a tuple whose answers have arrived, the oldest first. */
  claimsOf({ id }: StoredTuple): WorkflowClaim[] {
    const claims = this.claims.filter(({ tuple }) => tuple.id === id);
    return claims.sort((a, b) => a.tuple.revision - b.tuple.revision);
  }

  /** The claim with this token. Undefined if its answer was lost. */
  claimOf(claimed: StoredTuple): WorkflowClaim | undefined {
    return this.claimsOf(claimed).find(({ tuple }) => tuple.revision === claimed.revision);
  }
}

export function decodeFields(bytes: Uint8Array): Fields {
  const [tag, key, owner, number] = decodeTuple(bytes, limits);
  return { tag, key, owner, number } as Fields;
}

export function isSelected({ key, owner }: Selection, fields: Fields): boolean {
  return fields.owner === owner && fields.key === (key ?? fields.key);
}
