/** The takes and reads that wait at a leader. */
import { NumberMap } from '@tuplet/proto';
import type { Charge } from '../../../base/call-memory.ts';
import type { CallId, RouterId, SpaceId, TupleId } from '../../../base/ids.ts';
import type { Query, Read, Take } from '../../../schema/gen/coordination.ts';
import type { SessionOperation } from '../../../schema/gen/log.ts';
import type { LeaderBasics } from '../context/leader-basics.ts';
import type { Link } from '../search/ranked-list.ts';
import type { SlicedSearch } from '../search/searches.ts';
import { type IndexEntry, placesBytes, type Waiting } from '../search/waiting-index.ts';
import { type Threshold, thresholdOf } from '../wait-queue/number-bounds.ts';
import type { Reservation } from '../wait-queue/reservations.ts';
import { type Lane, type Service, type Waiter, wholeTuples } from '../wait-queue/waiter-lane.ts';

/**
 * `waiting`: in the wait queue. `paused`: gets no tuples until it registers again, its search ends, or it can try
 * again after a failed hand-over. `offered`: tuples are reserved for it. `confirming`: it gets nothing, and learns this
 * when the leadership is confirmed. `gone`: removed.
 */
export type WaiterState = 'waiting' | 'paused' | 'offered' | 'confirming' | 'gone';

/** The states that can follow each state. A take that is told "nothing" can get no tuple any more. */
export const nextStates: Readonly<Record<WaiterState, readonly WaiterState[]>> = {
  waiting: ['waiting', 'paused', 'offered', 'confirming', 'gone'],
  paused: ['waiting', 'paused', 'offered', 'confirming', 'gone'],
  offered: ['paused', 'gone'],
  confirming: ['gone'],
  gone: [],
};

/** Memory of a waiting call without its template and its entries in indexes, in bytes. */
const waitingCallBytes = 1_024;

export const noTuples: readonly TupleId[] = [];

/** A take or read that waits at a leader. */
export class WaitingCall implements Waiting {
  /** The router and its number for the call. They change if a take was sent again. */
  router: RouterId;
  call: CallId;
  readonly query: Query;
  readonly priority: number = 0;
  readonly sinceMs: number;
  readonly serial: number;
  /** W2: whether the wait has ended. Only then can the answer be "nothing found". */
  isWaitEnded: boolean;
  /**
   * Number of new matches that must arrive before another search makes sense. Used if `min` is
   * above 1.
   */
  lacking = 0;
  /** The current search, if it needs more than one turn. */
  search: SlicedSearch | undefined = undefined;
  entry: IndexEntry | undefined = undefined;

  constructor(from: RouterId, { call, query, waitEnded }: Take | Read, context: LeaderBasics) {
    this.router = from;
    this.call = call;
    this.query = query;
    this.isWaitEnded = waitEnded;
    this.sinceMs = context.ports.timestampMs() - Math.floor(query.waitedMs ?? 0);
    this.serial = context.nextSerial();
  }

  /** The memory that it holds while the leader keeps it. */
  get charge(): Charge {
    const { space, template } = this.query;
    // Once its wait is over, a call stays only for a search or a lock.
    const use = this.isWaitEnded ? 'requests' : 'waits';
    return { space, use, bytes: waitingCallBytes + placesBytes(template), templates: [template] };
  }
}

/**
 * A take that waits at a leader (protocol W1), with its state and its offer. An operation has at
 * most one.
 */
export class WaitingTake extends WaitingCall implements Waiter {
  readonly service: Service;
  readonly demand: bigint = wholeTuples;
  readonly share: undefined = undefined;
  lane: Lane | undefined = undefined;
  link: Link<Waiter> | undefined = undefined;
  /** When it began, in monotonic ms. */
  readonly arrivalMs: number;
  readonly operation: SessionOperation;
  state: WaiterState = 'paused';
  /** Whether no other partition can have a match, so that tuples are handed over without an offer. */
  readonly isDirect: boolean;
  /** Whether its wait had already ended when it arrived. */
  readonly hadNoWait: boolean;
  /** Whether it will search again when the queues of its space are built. */
  isDue = false;
  /** C6: whether the router was told that it need not wait for an offer from this partition (PASS). */
  hasPassed = false;
  /** W2: whether the router was told that nothing matches here after the end of the wait (EMPTY). */
  isTold = false;
  /** Whether the take must end without a tuple. */
  isCancelled = false;
  /** Number of its latest offer, even if that has expired. 0 if there was none. */
  offer = 0;
  /** Set while that offer is open. */
  reservation: Reservation | undefined = undefined;
  /** When it has got that offer. */
  offeredMs = 0;
  /** The tuples of its offer. */
  tuples: readonly TupleId[] = noTuples;

  get space(): SpaceId {
    return this.query.space;
  }

  get threshold(): Threshold | undefined {
    return thresholdOf(this.query.template);
  }

  constructor(from: RouterId, take: Take, context: LeaderBasics, service: Service) {
    super(from, take, context);
    this.service = service;
    this.arrivalMs = Math.floor(context.nowMs - (take.query.waitedMs ?? 0));
    this.operation = take.operation;
    this.isDirect = take.direct;
    this.hadNoWait = take.waitEnded && !take.query.waitedMs;
  }
}

/** The takes of a partition, by operation and session. */
export class WaitingTakes {
  readonly #sessions = new NumberMap<NumberMap<WaitingTake>>();
  /**
   * An empty map for the next session. A take that finds a match at once is added and removed in
   * the same turn.
   */
  #spare: NumberMap<WaitingTake> | undefined;
  #count = 0;

  get count(): number {
    return this.#count;
  }

  get({
    session,
    sequence,
  }: Pick<SessionOperation, 'session' | 'sequence'>): WaitingTake | undefined {
    return this.#sessions.get(session)?.get(sequence);
  }

  add(waiter: WaitingTake): void {
    const { session, sequence } = waiter.operation;
    let ofSession = this.#sessions.get(session);
    if (ofSession === undefined) {
      ofSession = this.#spare ?? new NumberMap();
      this.#spare = undefined;
      this.#sessions.set(session, ofSession);
    }
    if (!ofSession.has(sequence)) this.#count += 1;
    ofSession.set(sequence, waiter);
  }

  /** Removes this waiter. Does nothing if another one has replaced it. */
  remove(waiter: WaitingTake): void {
    const { session, sequence } = waiter.operation;
    const ofSession = this.#sessions.get(session);
    if (ofSession?.get(sequence) !== waiter) return;
    ofSession.delete(sequence);
    this.#count -= 1;
    if (ofSession.size > 0) return;
    this.#sessions.delete(session);
    this.#spare = ofSession;
  }

  ofSession(session: number): readonly WaitingTake[] {
    return this.#sessions.get(session)?.values() ?? [];
  }

  *[Symbol.iterator](): IterableIterator<WaitingTake> {
    for (const ofSession of this.#sessions.values()) yield* ofSession.values();
  }
}
