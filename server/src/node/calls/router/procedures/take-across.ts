/** Takes several tuples from several partitions, so that the caller gets all or none (protocol T12). */

import { errorRow } from '@tuplet/proto';
import { untakenStates } from '../../../../core/partition/store/rows.ts';
import { minTooLarge } from '../../../../core/partition-leader/context/admission.ts';
import { handedInPart, isFailure } from '../../../../schema/failure.ts';
import type { ReadId } from '../../../../schema/gen/log.ts';
import type { StoredTuple } from '../../../../schema/gen/results.ts';
import type { Answer, TakeRequest } from '../requests/request.ts';
import { type OwnTransaction, readsOf } from './own-transaction.ts';
import { type Calls, isConflict, perform } from './procedure.ts';

/** A transaction chooses and reserves the tuples. Then each partition hands its own over, as for any take. */
export function* takeAcross(own: OwnTransaction, request: TakeRequest): Calls {
  const { template, max, min, order, claim } = request;
  const search = { space: own.space, template, max, min, waitMs: 0, order, takes: true, claim };
  const beganMs = own.nowMs - (request.waitedMs ?? 0);
  yield* acknowledge(request);
  for (;;) {
    // The last search must not pass over a match that an earlier waiter may still leave.
    const willWait = own.waitMs > 0;
    const transaction = { ...own.attempt(), handsOver: true } as const;
    const read = { kind: 'read', ...search, states: untakenStates, willWait, transaction } as const;
    const chosen = yield* perform(read);
    if (chosen.kind !== 'found') {
      if (!isConflict(chosen)) return chosen;
    } else if (chosen.place !== undefined) {
      // The call may have waited in one partition until that split, and its search for a locked tuple.
      const waitedMs = own.place ? 0 : Math.floor(own.nowMs - beganMs);
      own.place = { ...chosen.place, sinceMs: chosen.place.sinceMs - waitedMs };
      const end = yield* perform(own.watch([]));
      if (!isConflict(end)) return end;
      continue;
    } else if (chosen.tuples.length >= min) {
      // Its reads have reserved the tuples. The reservation of its place would keep them from the hand-over.
      own.leave();
      const answer = yield* handOver(own, request, chosen.tuples, readsOf(chosen));
      if (answer !== undefined && !isConflict(answer)) return answer;
    } else if (chosen.isCut) {
      own.forget(readsOf(chosen));
      own.leave();
      const { reason, message } = minTooLarge(min, chosen.tuples.length);
      return { reason, message };
    } else {
      const end = yield* perform(own.validate(readsOf(chosen)));
      if (!isConflict(end)) return end.kind === 'committed' ? { kind: 'nothing' } : end;
    }
    own.conflict();
  }
}

/** K2: the tuple of the receipt can hold back matches. The client repeats the receipt, so a failure does not matter. */
function* acknowledge({ operation, receipt }: TakeRequest): Calls<void> {
  if (receipt === undefined || operation?.kind !== 'session') return;
  const { session, lowWatermark } = operation;
  yield* perform({ kind: 'acknowledge', session, lowWatermark, receipts: [receipt], returned: [] });
}

/** Undefined if no tuple was handed over, because the reservations had ended. */
function* handOver(
  own: OwnTransaction,
  request: TakeRequest,
  chosen: readonly StoredTuple[],
  reads: readonly ReadId[],
): Calls<Answer | undefined> {
  const takes = reads.filter(({ taken }) => taken > 0);
  const { min } = request;
  own.forget(reads.filter(({ taken }) => taken === 0));
  if (min > 1 && takes.length > 1) {
    const kept = yield* perform({ ...own.validate(takes), keepsReservations: true });
    if (kept.kind !== 'committed') {
      own.forget(takes);
      return kept;
    }
  }
  const answers = yield takes.map((read) => ({
    ...request,
    space: own.space,
    partition: read.partition,
    reservedBy: read,
    receipt: undefined,
    max: read.taken,
    min: min > 1 ? read.taken : 1,
    waitMs: 0,
  }));
  const tuples = answers.flatMap((answer) => (answer.kind === 'found' ? answer.tuples : []));
  const failures = answers.filter(isFailure);
  const isInDoubt = failures.some(({ reason }) => !errorRow(reason).definite);
  if (!isInDoubt && tuples.length === 0) return answers.find(({ kind }) => kind !== 'nothing');
  if (failures.length > 0 || tuples.length < min) return handedInPart;
  const places = new Map(chosen.map(({ id }, place) => [id, place]));
  const placeOf = ({ id }: StoredTuple): number => places.get(id) ?? chosen.length;
  tuples.sort((one, other) => placeOf(one) - placeOf(other));
  return { kind: 'found', tuples, delivery: undefined };
}
