/**
 * Recognizes receipts that need no second log entry. Clients repeat a receipt if its answer is slow, and the copies
 * would slow the partition down further.
 */
import type { Sequence, SessionId, TupleId } from '../../../base/ids.ts';
import type { Acknowledge } from '../../../schema/gen/coordination.ts';
import type { LeaderBasics } from '../context/leader-basics.ts';

/** A receipt whose entry is in flight. */
interface InFlight {
  readonly session: SessionId;
  readonly sequence: Sequence;
  /** Called when the entry is applied. The receipts of a message share this list. */
  readonly waiting: (() => void)[];
}

const lowWatermark = 1 as Sequence;

export class RepeatedReceipts {
  readonly #context: LeaderBasics;
  readonly #inFlight = new Map<TupleId, InFlight>();

  constructor(context: LeaderBasics) {
    this.#context = context;
  }

  /**
   * Returns true if the message has only receipts that are applied or in flight. It then calls `done` when all are
   * applied. A closed operation stays closed, so even a replaced leader can rely on that.
   */
  join({ session, receipts, returned }: Acknowledge, done: () => void): boolean {
    if (receipts.length === 0 || returned.length > 0) return false;
    const { sessions } = this.#context.state;
    const entries = new Set<InFlight['waiting']>();
    for (const { sequence, tuple } of receipts) {
      const first = this.#inFlight.get(tuple);
      if (first?.session === session && first.sequence === sequence) entries.add(first.waiting);
      else if (sessions.admit({ kind: 'session', session, sequence, lowWatermark }) !== 'closed')
        return false;
    }
    let left = entries.size;
    if (left === 0) done();
    for (const waiting of entries)
      waiting.push(() => {
        left -= 1;
        if (left === 0) done();
      });
    return true;
  }

  /** Records the receipts of a message that is being logged. Call the returned function when its entry is applied. */
  add({ session, receipts }: Acknowledge): () => void {
    const waiting: InFlight['waiting'] = [];
    for (const { sequence, tuple } of receipts)
      this.#inFlight.set(tuple, { session, sequence, waiting });
    return () => {
      for (const { tuple } of receipts) this.#inFlight.delete(tuple);
      for (const done of waiting) done();
    };
  }
}
