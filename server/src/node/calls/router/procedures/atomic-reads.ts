/** Reads and counts the tuples of several partitions at one instant (protocol T8). */
import { isFailure } from '../../../../schema/failure.ts';
import type { Answer, CountRequest, GetRequest, ReadRequest } from '../requests/request.ts';
import { type OwnTransaction, readsOf } from './own-transaction.ts';
import { type Calls, isConflict, perform } from './procedure.ts';

/** Repeats a search until nothing has changed its answer. With `isWanted`, other answers are not validated. */
export function* atomically(
  own: OwnTransaction,
  request: GetRequest | ReadRequest | CountRequest,
  isWanted: (answer: Answer) => boolean = () => true,
): Calls {
  for (let beganMs = own.nowMs; ; own.conflict()) {
    const transaction = { ...own.attempt(), lastAttemptMs: Math.round(own.nowMs - beganMs) };
    beganMs = own.nowMs;
    const answer = yield* perform({ ...request, space: own.space, transaction });
    if (isConflict(answer)) continue;
    if (isFailure(answer) || answer.kind === 'cancelled' || !isWanted(answer)) return answer;
    const verdict = yield* perform(own.validate(readsOf(answer)));
    if (verdict.kind === 'committed') return withoutReads(answer);
    if (!isConflict(verdict)) return verdict;
  }
}

/** One partition reads its keys at one instant by itself, unless intents keep preventing that. */
export function* getInOnePartition(own: OwnTransaction, request: GetRequest): Calls {
  const answer = yield* perform({ ...request, space: own.space, failsOnConflict: true });
  return isConflict(answer) ? yield* atomically(own, request) : answer;
}

/**
 * Waits until at least `min` tuples match, or the wait ends. Returns an answer only if the call must end with it. Each
 * change repeats the search, and a count is much smaller than the tuples. Call it only after a search has found too
 * few, because it would count a whole backlog.
 */
function* untilEnough(
  own: OwnTransaction,
  {
    template,
    states,
    failed = false,
    min,
  }: Pick<ReadRequest, 'template' | 'states' | 'failed' | 'min'>,
): Calls<Answer | undefined> {
  const search = { kind: 'count', space: own.space, template, states, failed } as const;
  while (min > 1 && own.waitMs > 0) {
    const answer = yield* perform({ ...search, transaction: own.attempt() });
    if (answer.kind === 'counted' && answer.count >= min) {
      own.forget(readsOf(answer));
      break;
    }
    const end = answer.kind === 'counted' ? yield* perform(own.watch(readsOf(answer))) : answer;
    if (end.kind !== 'committed' && !isConflict(end)) return end;
  }
  return undefined;
}

/** A read of several tuples, or with an order. It can wait. */
export function* readAcross(own: OwnTransaction, request: ReadRequest): Calls {
  const isEnough = (answer: Answer): boolean =>
    answer.kind !== 'found' || answer.tuples.length >= request.min;
  const search = { ...request, min: 1, waitMs: 0 };
  // Semantics 3.27: the tuple that has ended the wait counts, even if it was taken at once.
  let woken: Answer | undefined;
  for (let isFirst = true; ; isFirst = false) {
    const ended = isFirst ? undefined : yield* untilEnough(own, request);
    if (ended !== undefined) return ended;
    const isLast = own.waitMs === 0 || woken !== undefined;
    const answer = yield* atomically(own, search, (each) => isLast || isEnough(each));
    if (isEnough(answer)) return answer;
    if (isLast) return woken ?? { kind: 'nothing' };
    if (request.min > 1) {
      const end = yield* perform(own.watch(readsOf(answer)));
      if (end.kind !== 'committed' && !isConflict(end)) return end;
    } else {
      own.forget(readsOf(answer));
      const waitMs = Math.max(1, own.waitMs);
      const end = yield* perform({ ...search, space: own.space, max: 1, order: undefined, waitMs });
      if (end.kind !== 'found') return end;
      // For a sorted read, another partition may have had an earlier match.
      if (request.order === undefined) woken = end;
    }
  }
}

function withoutReads(answer: Answer): Answer {
  if (!('reads' in answer)) return answer;
  const { reads: _, ...plain } = answer;
  return plain;
}
