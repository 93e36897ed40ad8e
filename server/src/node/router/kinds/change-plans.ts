/**
 * Checks requests that change tuples, such as writes and completed claims, and creates their calls.
 */

import {
  canonicalValue,
  decodeValue,
  FieldOffsets,
  isProblem,
  matchTuple,
  numberOf,
} from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import { type CallId, type PartitionId, partitionOf, type TupleId } from '../../../base/ids.ts';
import { rootOf } from '../../../core/cluster/lineage.ts';
import { numberBytesMax } from '../../../core/partition/grid/increment.ts';
import { toByteString } from '../../../schema/fields.ts';
import type { Change } from '../../../schema/gen/coordination.ts';
import type { NewTuple, Operation, SettledClaim, Settlement } from '../../../schema/gen/log.ts';
import type { Result } from '../../../schema/gen/results.ts';
import { describeRejection } from '../../../schema/rejections.ts';
import type { Call, CallPorts } from '../call.ts';
import {
  claimLost,
  type Failure,
  identityReused,
  invalid,
  isFailure,
  rejectedBy,
} from '../failure.ts';
import type {
  Answer,
  CancelRequest,
  DeleteRequest,
  IncrementRequest,
  PutRequest,
  RenewRequest,
  ReplaceRequest,
  RequestedWait,
  SettleItem,
  SettleRequest,
  WriteIfAbsentRequest,
  WriteManyRequest,
  WriteRequest,
} from '../request.ts';
import {
  type PlacedTuple,
  type RoutedSpace,
  rejectedArgument,
  type SpaceDirectory,
  type Target,
} from '../routing.ts';
import { ChangeCall, type PartOutcome, type Plan, type Planner } from './change-call.ts';
import { canonicalKeys } from './definition-calls.ts';
import type { Part } from './mutation.ts';
import { answerWriteMany, planWriteMany } from './write-many.ts';

const noPartitions: readonly PartitionId[] = [];
const completedAlone: Settlement = { kind: 'complete', tuples: [], outboxMessages: [] };
const offsets = new FieldOffsets();
const keyAdvice = '; if the tag has split, the template must also have a plain value for its key';

type ChangeRequest =
  | WriteRequest
  | WriteIfAbsentRequest
  | PutRequest
  | DeleteRequest
  | ReplaceRequest
  | IncrementRequest
  | CancelRequest
  | RenewRequest
  | SettleRequest;

/** What a call changes, and the operation that makes it repeatable. */
interface Asked {
  readonly request: ChangeRequest | WriteManyRequest;
  readonly space: RoutedSpace;
  readonly operation: Operation | undefined;
}

/** Creates the call for a change, or returns why the request is invalid. */
export function changeCall(
  { ports, spaces }: { readonly ports: CallPorts; readonly spaces: SpaceDirectory },
  number: CallId,
  { request, space, operation }: Asked,
): Call | Failure {
  const call = <Its extends Part>(
    planIn: (routed: RoutedSpace) => Plan<Its> | Failure,
    answer: Planner<Its>['answer'],
  ): Call | Failure => {
    const first = planIn(space);
    if (isFailure(first)) return first;
    const plan = (): Plan<Its> | Failure => {
      const present = spaces.resolve(spaces.refTo(space.id));
      return isFailure(present) ? present : planIn(present);
    };
    return new ChangeCall(ports, number, operation, first.parts, { plan, answer });
  };
  if (request.kind === 'write-many')
    return call((routed) => planWriteMany(request, routed), answerWriteMany);
  return call(
    (routed) => planOf(request, routed),
    (outcomes) => answerOfAll(request, outcomes),
  );
}

/** The plan for a change that is the same in each of its partitions. */
function planFor(
  { layout, splits }: RoutedSpace,
  partitions: readonly PartitionId[],
  change: Change,
): Plan {
  return { parts: partitions.map((partition) => ({ partition, change, layout })), splits };
}

function planOf(request: ChangeRequest, space: RoutedSpace): Plan | Failure {
  switch (request.kind) {
    case 'write':
      return write(request, space);
    case 'write-if-absent':
      return writeIfAbsent(request, space);
    case 'put': {
      const placed = space.place(request.tuple, 'tuple');
      if (isFailure(placed)) return placed;
      const { partition, tuple } = placed;
      const { revision } = request;
      return planFor(space, [partition], { kind: 'put', space: space.id, tuple, revision });
    }
    case 'delete': {
      const placed = canonicalKeys(space, request);
      if (isFailure(placed)) return placed;
      const key = present(placed[0], 'a delete must have a key');
      const change = { kind: 'delete', space: space.id, key, revision: request.revision } as const;
      return planFor(space, [space.partitionOfKey(key)], change);
    }
    case 'replace':
      return replace(request, space);
    case 'increment':
      return increment(request, space);
    case 'settle':
      return settle(request, space);
    default:
      return cancelOrRenew(request, space);
  }
}

function write(request: WriteRequest, space: RoutedSpace): Plan | Failure {
  const placed = space.place(request.tuple, 'tuple');
  if (isFailure(placed)) return placed;
  const { partition, tuple } = placed;
  const change = { kind: 'write', space: space.id, tuples: [tuple] } as const;
  if (request.replaces === undefined) return planFor(space, [partition], change);
  const replaces = templateBeside(placed, request.replaces, space, 'replaces');
  if (isFailure(replaces)) return replaces;
  const { template } = replaces;
  if (matchTuple(template, tuple.bytes, offsets.scan(tuple.bytes)))
    return planFor(space, [partition], {
      ...change,
      replaces: template,
      delayMsMax: request.delayMsMax,
    });
  const message =
    'the template must match the new tuple, so that the next write can replace it; use a wildcard for each field that changes';
  return invalid('REQUEST_INVALID', 'replaces', message);
}

/** Compiles a template that must be pinned to the place of a new tuple. */
function templateBeside(
  placed: PlacedTuple,
  template: Uint8Array,
  space: RoutedSpace,
  field: string,
): Target | Failure {
  // Copy the template, because the partition may decide later.
  const target = space.target(template.slice(), field);
  if (isFailure(target) || isBeside(target, placed)) return target;
  const message = `the template must start with the same value as the tuple${keyAdvice}`;
  return invalid('NOT_PINNED', field, message);
}

function isBeside({ slot, partitions }: Target, { tuple, partition }: PlacedTuple): boolean {
  return slot === tuple.slot && partitions[0] === partition;
}

function writeIfAbsent(request: WriteIfAbsentRequest, space: RoutedSpace): Plan | Failure {
  const placed = space.place(request.tuple, 'tuple');
  if (isFailure(placed)) return placed;
  const { partition, tuple } = placed;
  const absent = templateBeside(placed, request.absent, space, 'absent');
  if (isFailure(absent)) return absent;
  const { template } = absent;
  const change: Change = { kind: 'write-if-absent', space: space.id, tuple, absent: template };
  return planFor(space, [partition], change);
}

/** The new tuple must have the same slot as the old one. */
function replace({ bytes, target, leaseMs }: ReplaceRequest, space: RoutedSpace): Plan | Failure {
  const placed = space.place({ bytes, leaseMs: undefined }, 'tuple');
  if (isFailure(placed)) return placed;
  const { partition, tuple } = placed;
  const old = target instanceof Uint8Array ? pinnedTarget(space, target) : target;
  if (isFailure(old)) return old;
  const holders =
    'template' in old ? noPartitions : space.holdersOfTuple(old.tuple, `${old.kind}.tuple_id`);
  if (isFailure(holders)) return holders;
  // If the tuple is named by its id, the leader checks the slot.
  const isSame = 'template' in old ? isBeside(old, placed) : holders.includes(partition);
  if (!isSame) {
    const message =
      'the new tuple has another tag or key than the old one; take the old tuple and write the new one';
    return invalid('ROUTE_CHANGES', 'tuple', message);
  }
  const change: Change = {
    kind: 'replace',
    space: space.id,
    target: 'template' in old ? { kind: 'template', template: old.template } : old,
    slot: tuple.slot,
    bytes: tuple.bytes,
    leaseMs,
  };
  return planFor(space, [partition], change);
}

function increment(request: IncrementRequest, space: RoutedSpace): Plan | Failure {
  const { field } = request;
  const target = pinnedTarget(space, request.template);
  if (isFailure(target)) return target;
  if (field === 0 && !space.record.settings.together) {
    const message = `field ${field} routes the tuple and cannot change; take the tuple and write a new one`;
    return invalid('ROUTE_CHANGES', 'field', message);
  }
  const delta = canonicalValue(request.delta);
  if (isProblem(delta)) return rejectedArgument(delta, 'delta');
  if (delta.length > numberBytesMax || numberOf(decodeValue(delta)) === undefined)
    return invalid('FIELD_NOT_NUMERIC', 'delta', 'delta must be an int or a float');
  const partition = present(target.partitions[0], 'a pinned template must have a partition');
  const { template } = target;
  const by = delta.slice();
  const change: Change = { kind: 'increment', space: space.id, template, field, delta: by };
  return planFor(space, [partition], change);
}

function cancelOrRenew(request: CancelRequest | RenewRequest, space: RoutedSpace): Plan | Failure {
  const { kind, tuple } = request;
  const holders = space.holdersOfTuple(tuple, 'tuple_id');
  if (isFailure(holders)) return holders;
  if (kind === 'renew')
    return planFor(space, holders, { kind, space: space.id, tuple, leaseMs: request.leaseMs });
  const { reason, stop } = request;
  const why = { ...(reason !== undefined && { reason }), ...(stop !== undefined && { stop }) };
  return planFor(space, holders, { kind, space: space.id, tuple, ...why });
}

/** Y5: each partition that can have one of the claims gets the whole request. Usually there is one. */
function settle(request: SettleRequest, space: RoutedSpace): Plan | Failure {
  const { items, many } = request;
  const { layout, splits } = space;
  const partitions = new Set<PartitionId>();
  const root = rootOf(splits, partitionOf(items[0]?.tuple ?? (0 as TupleId)));
  for (const [position, item] of items.entries()) {
    const field = many ? `items[${position}].claim.tuple_id` : 'claim.tuple_id';
    const holders = space.holdersOfClaim(item, field);
    if (isFailure(holders)) return holders;
    if (rootOf(splits, partitionOf(item.tuple)) !== root) {
      const message = `all claims must be in the same partition, got ${root} and ${partitionOf(item.tuple)}`;
      return invalid('REQUEST_INVALID', field, message);
    }
    for (const holder of holders) partitions.add(holder);
  }
  const parts: Part[] = [];
  for (const partition of partitions) {
    const change = settleIn(request, space, partition);
    if (isFailure(change)) return change;
    parts.push({ partition, change, layout });
  }
  return { parts, splits };
}

/** The partition applies the request, and then sends the results for other partitions to them. */
function settleIn(
  { items, many }: SettleRequest,
  space: RoutedSpace,
  partition: PartitionId,
): Change | Failure {
  const claims: SettledClaim[] = [];
  for (const [position, item] of items.entries()) {
    const { tuple, revision, outcome, joined, returned } = item;
    const field = many ? `items[${position}].` : '';
    const others = joinedHolders(item, space, field);
    if (isFailure(others)) return others;
    const settlement = settlementOf(outcome, { partition, others, space, field });
    if (settlement.kind === undefined) return settlement;
    claims.push({ tuple, revision, settlement, joined, returned });
  }
  return { kind: 'settle', space: space.id, claims };
}

/** The partitions that can have a joined claim, or why one of the named claims is invalid. */
function joinedHolders(
  { joined, returned }: SettleItem,
  space: RoutedSpace,
  field: string,
): readonly PartitionId[] | Failure {
  if ((joined ?? returned) === undefined) return noPartitions;
  const all: PartitionId[] = [];
  for (const [list, claimed] of Object.entries({ joined, returned }))
    for (const [at, claim] of claimed?.claims.entries() ?? []) {
      const holders = space.holdersOfClaim(claim, `${field}${list}[${at}].tuple_id`);
      if (isFailure(holders)) return holders;
      if (claimed === joined) all.push(...holders);
    }
  return all;
}

/** Checks how a claim ends. */
function settlementOf(
  outcome: SettleItem['outcome'],
  at: {
    readonly partition: PartitionId;
    /** The partitions that can have a joined claim. */
    readonly others: readonly PartitionId[];
    readonly space: RoutedSpace;
    readonly field: string;
  },
): Settlement | Failure {
  const { partition, space, field } = at;
  const { layout } = space;
  // Y6: only the router knows where the joined claims are after a split.
  const others = layout === undefined ? noPartitions : at.others;
  if (outcome.kind === 'wait') return waitOf(outcome, space, `${field}wait.template`);
  if (outcome.kind !== 'complete') return outcome;
  if (outcome.results.length + others.length === 0) return completedAlone;
  const tuples: NewTuple[] = [];
  const parts = new Map(others.map((other): [PartitionId, NewTuple[]] => [other, []]));
  parts.set(partition, tuples);
  for (const [position, requested] of outcome.results.entries()) {
    const placed = space.place(requested, `${field}complete.results[${position}].tuple`);
    if (isFailure(placed)) return placed;
    const part = parts.get(placed.partition);
    if (part === undefined) parts.set(placed.partition, [placed.tuple]);
    else part.push(placed.tuple);
  }
  parts.delete(partition);
  const outboxMessages = [...parts].map(([to, outboxMessage]) => ({
    partition: to,
    tuples: outboxMessage,
  }));
  return { kind: 'complete', tuples, outboxMessages, layout };
}

function waitOf(
  { kind, name, timeoutMs, untilMs, template, count }: RequestedWait,
  space: RoutedSpace,
  field: string,
): Settlement | Failure {
  const target = template && space.target(template, field);
  if (target && isFailure(target)) return target;
  if (target && count > 1 && target.slot === undefined) return notPinned(count, field);
  // The job keeps this object. With a spread, V8 would give each one a hidden class of 260 bytes.
  return {
    kind,
    name,
    timeoutMs,
    untilMs,
    template: template ? toByteString(template) : '',
    count,
    partitions: target?.partitions ?? noPartitions,
    layout: target && space.layout,
  };
}

/** Several tuples can be counted or taken at once only in one partition. */
export function notPinned(count: number, field: string): Failure {
  const message = `to wait for ${count} tuples, the first field of the template must be a plain value${keyAdvice}`;
  return invalid('NOT_PINNED', field, message);
}

function pinnedTarget(space: RoutedSpace, template: Uint8Array): Target | Failure {
  // Copy the template, because the partition may decide later.
  const target = space.target(template.slice(), 'template');
  if (isFailure(target) || target.slot !== undefined) return target;
  const message = `the first field of the template must be a plain value${keyAdvice}`;
  return invalid('NOT_PINNED', 'template', message);
}

/** The results that each change can have. */
const resultsOf: Readonly<Record<ChangeRequest['kind'], readonly Result['kind'][]>> = {
  write: ['written', 'unchanged'],
  put: ['written', 'unchanged'],
  delete: ['cancelled', 'unchanged'],
  'write-if-absent': ['written', 'unchanged'],
  replace: ['replaced', 'unchanged'],
  increment: ['replaced', 'unchanged'],
  cancel: ['cancelled'],
  renew: ['renewed'],
  settle: ['settled', 'unchanged'],
};

/** Y5: of the partitions that can have a tuple, the one that has it decides the answer. */
function answerOfAll(request: ChangeRequest, outcomes: readonly PartOutcome[]): Answer {
  const answers = outcomes.map(({ part, outcome }) =>
    isFailure(outcome) ? outcome : answerOf(request.kind, outcome, part.partition),
  );
  const failure = answers.find(isFailure);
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
  if (failure !== undefined && settled.lost.length > 0) return inDoubtAfter(failure);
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

function inDoubtAfter({ message }: Failure): Failure {
  return { reason: 'OUTCOME_UNKNOWN', message: `only some claims were settled: ${message}` };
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
    case 'written':
      return { kind: 'written', tuple: result.tuples[0] };
    case 'replaced':
      return { kind: 'replaced', change: result };
    case 'cancelled':
      return { kind: 'removed', found: result.found };
    case 'unchanged':
      if (kind === 'write-if-absent') return { kind: 'written', tuple: undefined };
      return kind === 'replace' || kind === 'increment'
        ? { kind: 'replaced', change: undefined }
        : identityReused;
    case 'handed':
      return identityReused;
    default:
      return result;
  }
}

/** A request for one claim fails unless its outcome has taken effect. */
function answerForOne(answer: Settled, outcome: SettleItem['outcome']['kind']): Answer {
  const isLost = answer.lost.length > 0;
  if (answer.stopped?.length && (isLost || outcome === 'begin')) return jobStopped;
  return isLost ? claimLost : answer;
}

const jobStopped: Failure = {
  reason: 'TUPLE_STOPPED',
  message: 'the job was stopped or has missed its deadline, so its work must not go on',
};
