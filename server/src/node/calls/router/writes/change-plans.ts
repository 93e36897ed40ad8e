/** Checks the requests that change tuples without a transaction, and creates their calls. */

import { errorRow } from '@tuplet/proto';
import { present } from '../../../../base/assert.ts';
import type { CallId, PartitionId } from '../../../../base/ids.ts';
import { rootOf } from '../../../../core/cluster/lineage.ts';
import {
  claimLost,
  type Failure,
  identityReused,
  isFailure,
  partlyDone,
  rejectedBy,
} from '../../../../schema/failure.ts';
import { toByteString } from '../../../../schema/fields.ts';
import type { Change } from '../../../../schema/gen/coordination.ts';
import type { Operation, SettledClaim, Settlement } from '../../../../schema/gen/log.ts';
import type { Result } from '../../../../schema/gen/results.ts';
import { describeRejection, rejected } from '../../../../schema/rejections.ts';
import type { Call, CallPorts } from '../requests/call.ts';
import type {
  Answer,
  CancelRequest,
  RenewRequest,
  RequestedWait,
  SettleItem,
  SettleRequest,
  WriteRequest,
} from '../requests/request.ts';
import { partitionsOf, targetsOf } from '../routing/queue-places.ts';
import type { RoutedSpace, SpaceDirectory } from '../routing/routing.ts';
import { type ChangePlan, type PartOutcome, plannedCall } from './change-call.ts';
import { writeCall } from './write-call.ts';

type ChangeRequest = CancelRequest | RenewRequest | SettleRequest;

/** What a call changes, and the operation that makes it repeatable. */
interface Asked {
  readonly request: ChangeRequest | WriteRequest;
  readonly space: RoutedSpace;
  readonly operation: Operation | undefined;
}

/** Creates the call for a change, or returns why the request is invalid. */
export function changeCall(
  { ports, spaces }: { readonly ports: CallPorts; readonly spaces: SpaceDirectory },
  number: CallId,
  { request, space, operation }: Asked,
): Call | Failure {
  const making = { ports, spaces, number, space, operation };
  if (request.kind === 'write') return writeCall(making, request);
  return plannedCall(
    making,
    (routed) => planOf(request, routed),
    (outcomes) => answerOfAll(request, outcomes),
  );
}

/** The plan for a change that is the same in each of its partitions. */
function planFor(
  { layout }: RoutedSpace,
  partitions: readonly PartitionId[],
  change: Change,
): ChangePlan {
  return partitions.map((partition) => ({ partition, change, layout }));
}

function planOf(request: ChangeRequest, space: RoutedSpace): ChangePlan | Failure {
  return request.kind === 'settle' ? settle(request, space) : cancelOrRenew(request, space);
}

function cancelOrRenew(
  request: CancelRequest | RenewRequest,
  space: RoutedSpace,
): ChangePlan | Failure {
  const { kind, tuple } = request;
  const holders = space.holdersOfTuple(tuple, 'tuple_id');
  if (isFailure(holders)) return holders;
  if (kind === 'renew')
    return planFor(space, holders, { kind, space: space.id, tuple, leaseMs: request.leaseMs });
  const { reason, deletes } = request;
  return planFor(space, holders, { kind, space: space.id, tuple, reason, deletes });
}

/** Y5: each partition that can have one of the claims gets the whole request. Usually there is one. */
function settle(request: SettleRequest, space: RoutedSpace): ChangePlan | Failure {
  const { items } = request;
  const partitions = new Set<PartitionId>();
  const claims: SettledClaim[] = [];
  for (const item of items) {
    const holders = space.holdersOfClaim(item, 'claim.tuple_id');
    if (isFailure(holders)) return holders;
    for (const holder of holders) partitions.add(holder);
    const { tuple, revision, outcome } = item;
    const settlement = outcome.kind === 'wait' ? waitOf(outcome, space) : outcome;
    if (settlement.kind === undefined) return settlement;
    claims.push({ tuple, revision, settlement });
  }
  return planFor(space, [...partitions], { kind: 'settle', space: space.id, claims });
}

/** A1: a wait goes to the initial partitions, because these never merge. They forward it. */
function waitOf(requested: RequestedWait, space: RoutedSpace): Settlement | Failure {
  const { kind, name, timeoutMs, untilMs, template, count, place, worker } = requested;
  const need =
    place?.need ?? (template && { template: toByteString(template), count, takes: true });
  const kept = place?.kept;
  const targets = targetsOf(space, { need, kept }, place ? 'wait_for.place' : 'wait_for.template');
  if (isFailure(targets)) return targets;
  const reads = space.atHeirs(requested.reads ?? []);
  const asked = [...partitionsOf(targets), ...reads.map(({ partition }) => partition)];
  const partitions = [...new Set(asked.map((each) => rootOf(space.lineage.splits, each)))];
  const slotLists = targets.map((target) => space.slotsOf(target.template));
  const isEverywhere = reads.length > 0 || slotLists.includes(undefined);
  const slots = isEverywhere ? undefined : [...new Set(slotLists.flatMap((each) => each ?? []))];
  const layout = reads.length > 0 ? space.layout : undefined;
  return (
    space.rejectionOfReads(reads, 'wait_for.checks') ?? {
      kind,
      name,
      timeoutMs,
      untilMs,
      need,
      kept,
      reads,
      partitions,
      slots,
      layout,
      worker,
    }
  );
}

/** The results that each change can have. */
const resultsOf: Readonly<Record<ChangeRequest['kind'], readonly Result['kind'][]>> = {
  cancel: ['cancelled'],
  renew: ['renewed'],
  settle: ['settled', 'unchanged'],
};

/** Y5: of the partitions that can have a tuple, the one that has it decides the answer. */
function answerOfAll(request: ChangeRequest, outcomes: readonly PartOutcome[]): Answer {
  const answers = outcomes.map(({ part, outcome }) =>
    isFailure(outcome) ? outcome : answerOf(request.kind, outcome, part.partition),
  );
  const failures = answers.filter(isFailure);
  // Report doubt if any partition may have acted.
  const failure = failures.find(({ reason }) => !errorRow(reason).definite) ?? failures[0];
  if (request.kind !== 'settle') {
    const found = answers.find((answer) => 'found' in answer && answer.found);
    return found ?? failure ?? present(answers[0], 'a change must have a part');
  }
  const { items, many } = request;
  const settled = answers
    .filter((answer) => answer.kind === 'settled')
    .reduce(bothSettled, undefined);
  if (settled === undefined || (failure !== undefined && settled.lost.length === items.length))
    return present(failure, 'a part must be settled or have failed');
  if (failure !== undefined && settled.lost.length > 0)
    return errorRow(failure.reason).retryable ? partlyDone(failure) : { ...settled, failure };
  return many
    ? settled
    : answerForOne(settled, present(items[0], 'there must be a claim').outcome.kind);
}

type Settled = Extract<Answer, { readonly kind: 'settled' }>;

function bothSettled(one: Settled | undefined, other: Settled): Settled {
  if (one === undefined) return other;
  const lost = one.lost.filter((position) => other.lost.includes(position));
  return {
    ...one,
    lost,
    stopped: [...new Set([...(one.stopped ?? []), ...(other.stopped ?? [])])],
  };
}

/**
 * Converts the result of a change into an answer. If the result is of another kind, the client has
 * used the same identity for two operations.
 */
function answerOf(kind: ChangeRequest['kind'], result: Result, partition: PartitionId): Answer {
  if (result.kind === 'unchanged' && result.rejection !== undefined)
    return rejectedBy({ partition, ...describeRejection(result.rejection) });
  if (!resultsOf[kind].includes(result.kind)) return identityReused;
  switch (result.kind) {
    case 'cancelled':
      return { kind: 'removed', found: result.found };
    case 'written':
    case 'unchanged':
    case 'handed':
      return identityReused;
    default:
      return result;
  }
}

/** A request for one claim fails unless its outcome has taken effect. */
function answerForOne(answer: Settled, outcome: SettleItem['outcome']['kind']): Answer {
  const isLost = answer.lost.length > 0;
  if (answer.stopped?.length && (isLost || outcome === 'begin')) return jobEnding;
  return isLost ? claimLost : answer;
}

const jobEnding: Failure = describeRejection(rejected('job-ending'));
