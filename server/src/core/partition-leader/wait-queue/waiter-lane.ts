/** What the wait queue knows of its waiters. */
import type { Template } from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import type { Query } from '../../../schema/gen/coordination.ts';
import type { Row } from '../../partition/store/rows.ts';
import type { Queue } from '../search/job-queues/queue.ts';
import { type Link, type Ranked, RankedList } from '../search/ranked-list.ts';
import type { IndexEntry, Waiting } from '../search/waiting-index.ts';
import type { FairShare } from './fair-shares.ts';
import { boundedSide, type Threshold } from './number-bounds.ts';

/**
 * What a tuple means to a waiter that it matches. `fits`: it can be served. `busy`: it will be, when the tuple is
 * released. `lacks`: it needs more. `none`: it has no use for the tuple.
 */
export type Fit = 'fits' | 'busy' | 'lacks' | 'none';

/** Serves one kind of waiter. A waiter that gets its tuples must leave the queue. */
export interface Service<W extends Waiter = Waiter> {
  judge(waiter: W, row: Row): Fit;
  /** It is the turn of this waiter, and the row fits. To give it other tuples, first ask `serveEarlier`. */
  serve(waiter: W, row: Row): void;
  /** It may have missed a match, and must search. */
  search(waiter: W): void;
}

/**
 * What a waiter uses up: whole tuples, or some numbers of a record, each in one direction. Waiters compete if their
 * demands share a bit, so one that refills a record never stands behind one that empties it.
 */
export type Demand = bigint;

export const wholeTuples: Demand = 1n;

function demandAt(field: number, side: 'lower' | 'upper'): Demand {
  return (side === 'lower' ? 2n : 4n) << BigInt(2 * field);
}

/** A reader may use up every number that its template bounds on one side. */
export function demandOf({ alternatives }: Template): Demand {
  let demand = 0n;
  for (const { matchers } of alternatives)
    for (const [field, matcher] of matchers.entries()) {
      const side = boundedSide(matcher);
      if (side !== undefined) demand |= demandAt(field, side);
    }
  return demand;
}

/** An increment uses up its field if it moves the field towards a bound. The limits of `t.int` do not count as bounds. */
export function demandOfIncrement(
  { alternatives }: Template,
  field: number,
  delta: number,
): Demand {
  const side = delta < 0 ? 'lower' : 'upper';
  const isBounded = alternatives.some(({ matchers }) => {
    const matcher = matchers[field];
    const bound = matcher?.kind === 'number-range' ? Math.abs(Number(matcher[side])) : Infinity;
    return bound !== Infinity && bound !== Number.MAX_SAFE_INTEGER;
  });
  return isBounded ? demandAt(field, side) : 0n;
}

export interface Waiter extends Ranked {
  readonly space: SpaceId;
  /** It is asked about the tuples that match this template. It needs `min` of them at once. */
  readonly query: Query;
  readonly demand: Demand;
  readonly threshold: Threshold | undefined;
  /** Undefined unless its definition is fair. */
  readonly share: FairShare | undefined;
  readonly service: Service;
  /** Set while it is in the queue. */
  lane: Lane | undefined;
  link: Link<Waiter> | undefined;
}

/** Waiters that want the same. If the first one cannot be served, none can, so only that one costs time. */
export class Lane extends RankedList<Waiter> implements Waiting {
  /** Undefined if no other waiter can join. */
  readonly key: string | undefined;
  readonly space: SpaceId;
  readonly needsSeveral: boolean;
  readonly demand: Demand;
  readonly threshold: Threshold | undefined;
  readonly share: FairShare | undefined;
  readonly kind: string;
  /** The turn of its share when the index has last placed it. */
  turn: number | undefined;
  entry: IndexEntry | undefined = undefined;
  /** How many more matches must arrive before another search can succeed. */
  lacking = 0;
  /** The queues of jobs that can hold its matches back. */
  queues: readonly Queue[] | undefined = undefined;
  /** Q6: the tuples that later waiters must leave to its first one, and since when, in monotonic ms. */
  blocked: Set<TupleId> | undefined = undefined;
  blocksSinceMs: number | undefined = undefined;

  constructor(key: string | undefined, { space, query, demand, threshold, share }: Waiter) {
    super();
    this.key = key;
    this.space = space;
    this.needsSeveral = query.min > 1;
    this.demand = demand;
    this.threshold = threshold;
    this.share = share;
    this.kind = `${demand} ${threshold?.kind} ${share?.rivals.name}`;
    this.turn = share?.turn;
  }

  get least(): number | bigint | undefined {
    return this.threshold?.least;
  }

  get rivals(): object | undefined {
    return this.share?.rivals;
  }

  get head(): Waiter {
    return present(this.first, 'a lane must have a waiter').item;
  }

  get query(): Query {
    return this.head.query;
  }

  get priority(): number {
    return this.head.priority;
  }

  get sinceMs(): number {
    return this.head.sinceMs;
  }

  get serial(): number {
    return this.head.serial;
  }
}
