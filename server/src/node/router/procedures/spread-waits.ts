/** Lets a job wait for several tuples that are in several partitions (protocol A5). */
import { manyMax } from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';
import { jobReasons } from '../../../core/partition/jobs/reasons.ts';
import { untakenStates } from '../../../core/partition/store/rows.ts';
import { toByteString } from '../../../schema/fields.ts';
import type { ReadId, Step } from '../../../schema/gen/log.ts';
import { type Failure, isFailure } from '../failure.ts';
import { type Calls, isConflict, perform } from '../kinds/procedure.ts';
import {
  commitOf,
  type RequestedChange,
  type RequestedWait,
  type SettleItem,
  type SettleRequest,
} from '../request.ts';
import type { RoutedSpace } from '../routing.ts';
import { type OwnTransaction, readsOf } from './own-transaction.ts';

type TupleWait = RequestedWait & { readonly template: Uint8Array };

const tooLargeReasons = new Set(['TUPLE_TOO_LARGE', 'REQUEST_TOO_LARGE']);
/** The claim has ended, was stopped or has the step already. Settling it then does the right thing. */
const claimReasons = new Set(['CLAIM_LOST', 'TUPLE_STOPPED', 'STEP_CHANGED']);

/** What the takes of a transaction have found. */
interface Matches {
  readonly tuples: readonly Uint8Array[];
  readonly takes: readonly RequestedChange[];
  readonly reads: readonly ReadId[];
  /** Whether they do not fit into one answer. */
  readonly isCut: boolean;
}

/** Whether no single partition can decide when a wait has enough matches. */
export function needsTransaction(
  space: RoutedSpace,
  outcome: SettleItem['outcome'],
): outcome is TupleWait {
  if (outcome.kind !== 'wait' || outcome.count <= 1 || outcome.isSpread) return false;
  const target = outcome.template && space.target(outcome.template, 'wait_for.template');
  return target !== undefined && !isFailure(target) && target.partitions.length > 1;
}

/** Tries to take the matches of each such wait, and then settles all claims. */
export function* settleSpreadWaits(
  own: OwnTransaction,
  space: RoutedSpace,
  request: SettleRequest,
): Calls {
  const items: SettleItem[] = [];
  for (const item of request.items) {
    const outcome = needsTransaction(space, item.outcome)
      ? yield* tryWait(own, item, item.outcome)
      : item.outcome;
    if (outcome.kind === undefined) return outcome;
    items.push({ ...item, outcome });
  }
  return yield* perform({ ...request, space: own.space, items });
}

/** Stores the matches as the step of the wait, if there are enough. Returns how the claim must end. */
function* tryWait(
  own: OwnTransaction,
  { tuple, revision }: SettleItem,
  wait: TupleWait,
): Calls<SettleItem['outcome'] | Failure> {
  const { name, count } = wait;
  const reason = jobReasons.matchesTooLarge(name);
  const tooLarge = { kind: 'fail', reason, retryMs: 0, isFinal: true } as const;
  for (; ; own.conflict()) {
    const matches = yield* takeMatches(own, wait);
    if ('reason' in matches && isConflict(matches)) continue;
    if ('reason' in matches) return matches;
    const { tuples, takes, reads, isCut } = matches;
    if (tuples.length < count && !isCut) return { ...wait, isSpread: true, reads };
    if (isCut) {
      own.forget(reads);
      return tooLarge;
    }
    const stored = { template: toByteString(wait.template), count };
    const result: Step = { kind: 'step', name, result: undefined, tuples, wait: stored };
    const claim = { kind: 'claim', claim: { tuple, revision }, step: result } as const;
    const answer = yield* perform(commitOf(own.space, own.attempt([claim, ...takes])));
    if (isConflict(answer)) continue;
    if (isFailure(answer) && tooLargeReasons.has(answer.reason)) return tooLarge;
    if (isFailure(answer) && !claimReasons.has(answer.reason)) return answer;
    return { ...wait, isSpread: true, reads: [] };
  }
}

function* takeMatches(
  own: OwnTransaction,
  { template, count }: TupleWait,
): Calls<Matches | Failure> {
  const matches = {
    tuples: [] as Uint8Array[],
    takes: [] as RequestedChange[],
    reads: [] as ReadId[],
  };
  const search = { space: own.space, template, min: 1, waitMs: 0, states: untakenStates };
  for (;;) {
    const max = Math.min(manyMax, count - matches.tuples.length);
    const transaction = own.attempt([...matches.takes]);
    const answer = yield* perform({ kind: 'read', ...search, max, takes: true, transaction });
    if (isFailure(answer)) {
      own.forget(matches.reads);
      return answer;
    }
    assert(answer.kind === 'found', 'the read of a transaction must answer with its matches');
    matches.tuples.push(...answer.tuples.map(({ bytes }) => bytes));
    matches.takes.push({ kind: 'take', reads: readsOf(answer) });
    matches.reads.push(...readsOf(answer));
    if (answer.tuples.length < max || matches.tuples.length === count)
      return { ...matches, isCut: answer.isCut === true };
  }
}
