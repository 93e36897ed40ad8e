import { Fifo, NumberMap } from '@tuplet/proto';
import type { TupletError } from '../error.ts';
import type { Operation } from './operation.ts';
import type { Session } from './session.ts';

/**
 * Maximum number of open operations in a lane, and of sequence numbers that a session can use
 * above its low watermark. Equal to the server's limit for a session (semantics 4.17). Four full
 * lanes reach the server's limit of 16,384 calls per connection. Further operations wait or use
 * another session. If they can wait for a tuple, they use another connection (`pool.ts`).
 */
export const openPerLaneMax = 4_096;

/**
 * The open operations of one type: reads or changes, each with or without waiting. Each lane has
 * its own limit, so that 4,096 waiting takes cannot delay a write. The two lanes for changes have
 * separate sessions, so that a waiting take does not hold back the low watermark of the writes.
 */
export class Lane {
  /** Whether its operations need a session. */
  readonly mutates: boolean;
  /**
   * Operations that were not yet sent in the current session, in order. The queue skips cancelled
   * ones.
   */
  readonly queue: Fifo<Operation> = new Fifo();
  /** New operations whose space is being looked up, by number. */
  readonly unplaced: NumberMap<Operation> = new NumberMap();
  /** Operations that must be resent, in this order. */
  readonly due: Fifo<Operation> = new Fifo();
  /** Operations that were sent and have no result, by number. */
  readonly open: NumberMap<Operation> = new NumberMap();
  /** Number of operations that were sent without a session. */
  aloneCount = 0;
  /** The session for new operations. */
  session: Session | undefined;
  /** Whether an OpenSession call has no answer yet. */
  opening = false;
  /** When the next OpenSession can be sent. */
  openAtMs = 0;
  /** Number of failed OpenSession calls in a row. */
  openFailures = 0;
  /** Why the last OpenSession failed. Undefined if it succeeded. */
  openError: TupletError | undefined;
  /** Number of sessions in a row that have ended within their first lease. */
  shortSessions = 0;

  constructor(mutates: boolean) {
    this.mutates = mutates;
  }

  /** Returns all operations without a result, as a new array. */
  operations(): Operation[] {
    const queued = this.queue.items().filter(({ stage }) => stage === 'queued');
    return [...queued, ...this.unplaced.values(), ...this.open.values()];
  }

  /** Number of operations without a result. Includes cancelled ones that are still in the queue. */
  get size(): number {
    return this.queue.size + this.unplaced.size + this.open.size;
  }

  /** Whether another operation can be sent. */
  hasRoom(): boolean {
    return this.open.size < openPerLaneMax;
  }

  /** Whether there are operations to send, if there is a session. */
  wantsToSend(): boolean {
    return this.due.size > 0 || (this.queue.size > 0 && this.hasRoom());
  }
}
