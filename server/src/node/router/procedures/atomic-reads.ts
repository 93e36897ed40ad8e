/** Reads and counts the tuples of several partitions at one instant (protocol T8). */
import { isFailure } from '../failure.ts';
import { isConflict, type Steps, step } from '../kinds/procedure.ts';
import type { Answer, CountRequest, GetRequest, ReadRequest } from '../request.ts';
import { type OwnTransaction, readsOf } from './own-transaction.ts';

/** Repeats a search until nothing has changed its answer. With `isWanted`, other answers are not validated. */
export function* atomically(
  own: OwnTransaction,
  request: GetRequest | ReadRequest | CountRequest,
  isWanted: (answer: Answer) => boolean = () => true,
): Steps {
  for (; ; own.conflict()) {
    const answer = yield* step({ ...request, space: own.space, transaction: own.attempt() });
    if (isConflict(answer)) continue;
    if (isFailure(answer) || answer.kind === 'cancelled' || !isWanted(answer)) return answer;
    const verdict = yield* step(own.validate(readsOf(answer)));
    if (verdict.kind === 'committed') return withoutReads(answer);
    if (!isConflict(verdict)) return verdict;
  }
}

/** One partition reads its keys at one instant by itself, unless intents keep preventing that. */
export function* getInOnePartition(own: OwnTransaction, request: GetRequest): Steps {
  const answer = yield* step({ ...request, space: own.space, isPlain: true });
  return isConflict(answer) ? yield* atomically(own, request) : answer;
}

/** A read of several tuples, or with an order. It can wait. */
export function* readAcross(own: OwnTransaction, request: ReadRequest): Steps {
  const isEnough = (answer: Answer): boolean =>
    answer.kind !== 'found' || answer.tuples.length >= request.min;
  const search = { ...request, min: 1, waitMs: 0 };
  // Semantics 3.27: the tuple that has ended the wait counts, even if it was taken at once.
  let woken: Answer | undefined;
  for (;;) {
    const isLast = own.waitMs === 0 || woken !== undefined;
    const answer = yield* atomically(own, search, (each) => isLast || isEnough(each));
    if (isEnough(answer)) return answer;
    if (isLast) return woken ?? { kind: 'nothing' };
    if (request.min > 1) {
      const end = yield* step(own.watch(readsOf(answer)));
      if (end.kind !== 'committed' && !isConflict(end)) return end;
    } else {
      own.forget(readsOf(answer));
      const waitMs = Math.max(1, own.waitMs);
      woken = yield* step({ ...search, space: own.space, max: 1, order: undefined, waitMs });
      if (woken.kind !== 'found') return woken;
    }
  }
}

function withoutReads(answer: Answer): Answer {
  if (!('reads' in answer)) return answer;
  const { reads: _, ...plain } = answer;
  return plain;
}
