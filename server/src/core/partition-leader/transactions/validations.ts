/** Confirms the reads of a transaction without changes, or lets it wait (protocol T7). */
import { flatMap } from '../../../base/flat-map.ts';
import type { RouterId, SpaceId, TupleId } from '../../../base/ids.ts';
import type { Validate } from '../../../schema/gen/coordination.ts';
import { describeRejection } from '../../../schema/rejections.ts';
import type { Footprint } from '../../partition/store/intents.ts';
import { lockedTooLong } from '../context/admission.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import type { OpenRead } from '../context/open-transaction-reads.ts';
import { awaitIntents } from '../context/park-call.ts';
import { atOnce } from '../gate/gate.ts';
import { type CallWaiters, retryOf, runAgain } from '../waiting-transactions/call-waiters.ts';
import type { WaitingTransactions } from '../waiting-transactions/waiting-transactions.ts';

export class Validations {
  readonly #context: LeaderContext;
  readonly #waiters: WaitingTransactions;
  readonly #calls: CallWaiters;

  constructor(context: LeaderContext, waiters: WaitingTransactions, calls: CallWaiters) {
    this.#context = context;
    this.#waiters = waiters;
    this.#calls = calls;
  }

  receive(from: RouterId, received: Validate): void {
    const message = this.#withOwnReads(received);
    this.#context.parked.unpark(retryOf(message.space, message.age));
    const isUnchanged = this.#calls.isUnchanged(from, message.call);
    if (isUnchanged !== undefined && !message.waits) this.#endWait(from, message, isUnchanged);
    else if (message.waits) this.#calls.enter(from, message);
    else if (message.keepsReservations) this.#keepReservations(from, message);
    else this.#validate(from, message);
  }

  /** Q8: a change that has come in time counts, even if its waiters were not woken yet. */
  #endWait(from: RouterId, { call }: Validate, isUnchanged: boolean): void {
    this.#calls.cancel(from, call);
    if (!isUnchanged) this.#context.answer(from, call, runAgain);
    else this.#context.answerConfirmed(from, call, { kind: 'done' });
  }

  /** A validation ends its reads, so a user that guessed checks could abort every transaction of the space. */
  #withOwnReads(message: Validate): Validate {
    const { space, readOnlyUser } = message;
    if (readOnlyUser === undefined) return message;
    const { openReads } = this.#context;
    const reads = message.reads.map((id) => {
      const read = openReads.get(space, id);
      // No read has the counter 0.
      return read && read.readOnlyUser !== readOnlyUser ? { ...id, counter: 0 } : id;
    });
    return { ...message, reads };
  }

  /**
   * An intent that would change a read may already have committed, so the call waits for it. T10: the call wounds at
   * most one intent, or two writers could take turns forever. Its next run has reservations, which block them.
   */
  #validate(from: RouterId, message: Validate, hasWounded = false): void {
    const { state, openReads, conflicts } = this.#context;
    const { call, space, age } = message;
    const reads = openReads.allOf(space, message.reads);
    const intent =
      reads && state.intents.count > 0
        ? state.intents.blockerOf(footprintOfReads(space, reads))
        : undefined;
    const wounds = intent !== undefined && age < intent.age;
    if (intent !== undefined && !(wounds && hasWounded)) {
      const giveUp = (): void => this.#context.answer(from, call, lockedTooLong);
      const again = (): void => this.#validate(from, message, hasWounded || wounds);
      awaitIntents(this.#context, [intent], age, again, giveUp);
      return;
    }
    openReads.closeAll(space, message.reads);
    if (reads !== undefined && intent === undefined) {
      this.#waiters.committed(space, message.place, []);
      // The reads have passed the gate, and nothing has changed them since.
      this.#context.answerConfirmed(from, call, { kind: 'done' }, atOnce);
    } else if (message.isProcedure) this.#context.answer(from, call, runAgain);
    else
      this.#context.answer(from, call, {
        kind: 'rejected',
        ...describeRejection(conflicts.count(space, message.reads)),
      });
  }

  /**
   * T12: gives these reservations the oldest age, so that they block older transactions too. This cannot deadlock, because
   * their transaction has already reserved all its tuples and waits for no other.
   */
  #keepReservations(from: RouterId, { call, space, reads: ids }: Validate): void {
    const { openReads, reservations } = this.#context;
    const kept = openReads.allOf(space, ids)?.map(({ reservation }) => reservation);
    const areOpen = kept?.every((each) => reservations.has(each));
    for (const each of (areOpen && kept) || []) if (each !== undefined) each.age = 0;
    this.#context.answer(from, call, areOpen ? { kind: 'done' } : runAgain);
  }
}

/** Uses the hashes that the reads already have, because a transaction can read very many keys. */
function footprintOfReads(space: SpaceId, reads: readonly OpenRead[]): Footprint {
  const readTuples: TupleId[] = [];
  const readKeys: number[] = [];
  for (const { set } of reads) {
    readTuples.push(...set.tuples);
    readKeys.push(...set.absentHashes);
  }
  const templates = [...new Set(flatMap(reads, ({ set }) => set.templates))];
  return { space, effects: [], changedKeys: [], readTuples, readKeys, templates };
}
