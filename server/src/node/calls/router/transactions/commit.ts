/** Sends a commit to its home, or confirms the reads of a transaction without changes (protocol T3, T7). */

import { decodeValue } from '@tuplet/proto';
import { present } from '../../../../base/assert.ts';
import type { PartitionId, TupleId } from '../../../../base/ids.ts';
import { type Failure, identityReused, isFailure, rejectedBy } from '../../../../schema/failure.ts';
import { toByteString } from '../../../../schema/fields.ts';
import type { EarlierIncrement } from '../../../../schema/gen/log.ts';
import { describeRejection } from '../../../../schema/rejections.ts';
import { endReads } from '../reads/transaction-read.ts';
import type { Call } from '../requests/call.ts';
import {
  type Answer,
  type CommitRequest,
  commitOf,
  type Request,
  type RequestedTransaction,
} from '../requests/request.ts';
import { leaveUnused, nextPlace, partitionsOf, targetsOf } from '../routing/queue-places.ts';
import type { RoutedSpace } from '../routing/routing.ts';
import { partsOf } from '../routing/transaction-parts.ts';
import type { OwnTakePorts } from '../takes/sessionless-take.ts';
import {
  type ChangePlan,
  type Changing,
  type PartOutcome,
  plannedCall,
} from '../writes/change-call.ts';
import { ValidateCall } from './validate-call.ts';

interface Committing extends Changing {
  readonly ports: OwnTakePorts;
}

/** Creates the call for a commit, or returns why the request is invalid. */
export function commitCall(committing: Committing, request: CommitRequest): Call | Failure {
  const { ports } = committing;
  const { transaction } = request;
  const { age = ports.ageOfNow(), changes } = transaction;
  if (changes.length === 0) return validateCall(committing, request, age);
  let last: PartOutcome | undefined;
  const answer = (_: number, first: Answer): void => conclude(committing, request, first, last);
  return plannedCall(
    { ...committing, ports: { ...ports, answer } },
    (routed) => planOf(routed, transaction, age),
    ([outcome]) => {
      last = outcome;
      return answerOf(committing, present(outcome, 'a commit must have a part'), transaction);
    },
  );
}

function validateCall(
  { ports, number, space }: Committing,
  { transaction, waitMs, keepsReservations }: CommitRequest,
  age: number,
): Call | Failure {
  const { place, readOnlyUser } = transaction;
  const waits = waitMs > 0;
  const targets = place && waits ? targetsOf(space, place, 'transaction.place') : [];
  const rejection = space.rejectionOfReads(transaction.reads, 'transaction.checks');
  if (isFailure(targets) || rejection !== undefined) return rejection ?? (targets as Failure);
  const reads = space.atHeirs(transaction.reads);
  const asked = {
    space: space.id,
    age,
    reads,
    waits,
    isProcedure: transaction.procedure !== undefined,
    keepsReservations,
    readOnlyUser,
    place,
    spansPartitions:
      (place && place.need.count > 1 && targets[0]?.partitions.length !== 1) || undefined,
  };
  if (place === undefined || waits)
    return new ValidateCall(ports, number, asked, partitionsOf(targets));
  const answer = (_: number, outcome: Answer): void => {
    if (!isFailure(outcome)) leaveUnused(ports, number, space, place, reads);
    ports.answer(number, outcome);
  };
  return new ValidateCall({ ...ports, answer }, number, asked, []);
}

/** Only the home gets the commit. It asks the other partitions. */
function planOf(
  space: RoutedSpace,
  transaction: RequestedTransaction,
  age: number,
): ChangePlan | Failure {
  const parts = partsOf(space, transaction);
  if (isFailure(parts)) return parts;
  const { id, layout } = space;
  const { partition } = present(parts[0], 'a change must have a partition');
  const { place, leftMs } = transaction;
  return [{ partition, change: { kind: 'commit', space: id, age, parts, place, leftMs }, layout }];
}

function answerOf(
  { ports, number, space }: Committing,
  { part, outcome }: PartOutcome,
  { changes, reads, place: last }: RequestedTransaction,
): Answer {
  if (isFailure(outcome)) return outcome;
  if (outcome.kind === 'committed') {
    if (changes.length > 1 || reads.length > 0) return { kind: 'committed' };
    // An encoded result leaves out a flag that is false.
    return changes[0]?.kind === 'delete' ? { ...outcome, found: outcome.found === true } : outcome;
  }
  if (outcome.kind !== 'unchanged' || outcome.rejection === undefined) return identityReused;
  const { position } = outcome.rejection;
  const failure = rejectedBy({
    partition: part.partition,
    ...describeRejection(outcome.rejection),
  });
  if (position === undefined) return failure;
  const change = changes[position];
  const named = { ...failure, field: fieldOf(position) };
  if (failure.reason !== 'MUST_WAIT' || change?.kind !== 'increment') return named;
  const [nowMs = 0, isStrict, ...targets] = outcome.rejection.values.map(Number);
  const { field, delta } = change;
  const followsOthers =
    changes.slice(0, position).some((each) => each.kind === 'increment' && each.willWait) ||
    undefined;
  const earlier = earlierOf(changes, targets);
  const amount = { field, delta: decodeValue(delta), earlier, followsOthers };
  const template = toByteString(change.template);
  const need = { template, count: 1, takes: false, amount, isStrict: isStrict === 1 || undefined };
  return { ...named, place: nextPlace(ports, number, space, last, { need, nowMs }) };
}

/** `targets` has the position of each increment, followed by the id of its record. */
function earlierOf(
  changes: RequestedTransaction['changes'],
  targets: readonly number[],
): EarlierIncrement[] {
  const earlier: EarlierIncrement[] = [];
  for (let at = 0; at < targets.length; at += 2) {
    const [change, tuple] = [changes[targets[at] ?? -1], targets[at + 1] as TupleId];
    if (change?.kind === 'increment')
      earlier.push({ tuple, field: change.field, delta: decodeValue(change.delta) });
  }
  return earlier;
}

/** Frees the reads of a commit that was decided, and answers. */
function conclude(
  committing: Committing,
  request: CommitRequest,
  answer: Answer,
  last: PartOutcome | undefined,
): void {
  const { ports, number, space } = committing;
  const { reads, place } = request.transaction;
  const isDecided = last !== undefined && !isFailure(last.outcome);
  const isVeto = isDecided && isFailure(answer);
  // The wait needs its reads, and runs the transaction again if they have changed.
  if (isVeto && answer.reason === 'MUST_WAIT') {
    ports.answer(number, answer);
    return;
  }
  // T6: only a stored veto may become CONFLICT. After TUPLE_BUSY, another copy of the request can still commit.
  if (isVeto && answer.reason !== 'CONFLICT') {
    confirmVeto(committing, request.transaction, answer);
    return;
  }
  const home: PartitionId | undefined = isFailure(answer) ? undefined : last?.part.partition;
  if (isDecided)
    endReads(
      ports,
      number,
      space.id,
      reads.filter(({ partition }) => partition !== home),
    );
  // A job needs no such message, because this commit ends its wait (A1).
  if (!isFailure(answer) && place?.isJob === false && last?.part.change.kind === 'commit')
    leaveUnused(ports, number, space, place, last.part.change.parts);
  // X5: a resent completion conflicts with its own first attempt. Check the claim before reporting CONFLICT, or the
  // client would rerun a transaction that has already committed.
  if (isVeto) confirmVeto(committing, { ...request.transaction, reads: [] }, answer);
  else ports.answer(number, answer);
}

/**
 * T7: applications act on errors such as CONDITION_FAILED, so report the veto only if the transaction's first claim and
 * all its reads are still valid. Otherwise report the lost claim or the conflict.
 */
function confirmVeto(
  { ports, spaces, number, space }: Committing,
  transaction: RequestedTransaction,
  veto: Failure,
): void {
  const ref = spaces.refTo(space.id);
  const questions: { readonly request: Request; readonly field?: string }[] = [];
  const position = transaction.changes.findIndex(({ kind }) => kind === 'claim');
  const first = transaction.changes[position];
  if (first?.kind === 'claim' && !first.isWait && veto.field !== fieldOf(position))
    questions.push({
      request: { kind: 'watch-claim', space: ref, ...first.claim, waitMs: 0 },
      field: fieldOf(position),
    });
  if (transaction.reads.length > 0)
    questions.push({ request: commitOf(ref, { ...transaction, changes: [] }) });
  const askFrom = (at: number): void => {
    const { request, field } = questions[at] ?? {};
    if (request === undefined) ports.answer(number, veto);
    else
      ports.begin(number, request, (answer) => {
        if (!isFailure(answer)) askFrom(at + 1);
        else
          ports.answer(number, field === undefined ? answer : { ...asClaimError(answer), field });
      });
  };
  askFrom(0);
}

/** A commit reports a deleted tuple as CLAIM_LOST. Only WatchClaim gives the exact reason. */
function asClaimError(failure: Failure): Failure {
  return failure.reason === 'TUPLE_DELETED' ? { ...failure, reason: 'CLAIM_LOST' } : failure;
}

/** How an error names a change. */
export function fieldOf(position: number): string {
  return `transaction.changes[${position}]`;
}
