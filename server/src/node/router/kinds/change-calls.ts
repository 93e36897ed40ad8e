/**
 * Checks requests that change tuples, such as writes and completed claims, and creates their calls.
 */

import {
  canonicalValue,
  decodeValue,
  FieldOffsets,
  isProblem,
  limits,
  manyMax,
  matchTuple,
  numberOf,
} from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import { type CallId, type PartitionId, partitionOf, type TupleId } from '../../../base/ids.ts';
import { logTupleOverheadBytes } from '../../../base/limits.ts';
import { numberBytesMax } from '../../../core/partition/increment.ts';
import { toByteString } from '../../../schema/fields.ts';
import type { Change } from '../../../schema/gen/coordination.ts';
import type {
  NewTuple,
  Operation,
  Original,
  SettledClaim,
  Settlement,
} from '../../../schema/gen/log.ts';
import type { Result } from '../../../schema/gen/results.ts';
import type { Call, CallPorts } from '../call.ts';
import { type Failure, identityReused, invalid, isFailure, rejectedBy } from '../failure.ts';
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
import { type PlacedTuple, type RoutedSpace, rejectedArgument, type Target } from '../routing.ts';
import { placeKeys } from './definition-calls.ts';
import { MutationCall } from './mutation.ts';
import { SplitWriteCall } from './split-write.ts';

const { messageBytesMax } = limits;
/** More results need the level `jobLife`. */
const fewResultsMax = 100;
const noPartitions: readonly PartitionId[] = [];
const completedAlone = {
  settlement: { kind: 'complete', tuples: [], outboxMessages: [], hasMany: undefined },
  bytes: 0,
} as const;
const offsets = new FieldOffsets();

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

/** A valid change and its partition. */
interface Plan {
  readonly partition: PartitionId;
  readonly change: Change;
}

/** What a call changes, and the operation that makes it repeatable. */
interface Asked<Request> {
  readonly request: Request;
  readonly space: RoutedSpace;
  readonly operation: Operation | undefined;
}

/** Creates the call for a change in one partition, or returns why the request is invalid. */
export function changeCall(
  ports: CallPorts,
  number: CallId,
  { request, space, operation }: Asked<ChangeRequest>,
): Call | Failure {
  const plan = planOf(request, space);
  if (isFailure(plan)) return plan;
  const { kind } = request;
  const oneOutcome =
    kind === 'settle' && !request.many ? request.items[0]?.outcome.kind : undefined;
  return new MutationCall(ports, number, {
    partition: plan.partition,
    change: plan.change,
    operation,
    settled: (outcome) => {
      const answer: Answer = isFailure(outcome) ? outcome : answerOf(kind, outcome, plan.partition);
      ports.answer(number, oneOutcome === undefined ? answer : answerForOne(answer, oneOutcome));
    },
  });
}

/**
 * Creates the call that writes several tuples. If one tuple is invalid, the whole request is
 * rejected.
 */
export function writeManyCall(
  ports: CallPorts,
  number: CallId,
  { request, space, operation }: Asked<WriteManyRequest>,
): Call | Failure {
  const tuples: PlacedTuple[] = [];
  let bytes = 0;
  for (const [position, requested] of request.tuples.entries()) {
    const placed = space.place(requested, `items[${position}].tuple`);
    if (isFailure(placed)) return placed;
    tuples.push(placed);
    bytes +=
      placed.tuple.bytes.length + (requested.original ? originalBytes(requested.original) : 0);
  }
  // The canonical form can be larger than the request, because it contains empty keys that the
  // request omits.
  if (bytes > messageBytesMax) {
    const message = `the encoded tuples have ${bytes} bytes, limit ${messageBytesMax}`;
    return invalid('REQUEST_TOO_LARGE', 'items', message, messageBytesMax);
  }
  return new SplitWriteCall(ports, number, { operation, space: space.id, tuples });
}

/** Size of the reasons and steps of a copy, in bytes. */
function originalBytes({ reasons, steps }: Original): number {
  let bytes = Buffer.byteLength(reasons.join(''));
  for (const { name, result, tuples = [] } of steps) {
    bytes += Buffer.byteLength(name) + (result?.length ?? 0);
    for (const tuple of tuples) bytes += tuple.length;
  }
  return bytes;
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
      return {
        partition,
        change: { kind: 'put', space: space.id, tuple, revision: request.revision },
      };
    }
    case 'delete': {
      const placed = placeKeys(space, request);
      if (isFailure(placed)) return placed;
      const key = present(placed.keys[0], 'a delete must have a key');
      return {
        partition: placed.partition,
        change: { kind: 'delete', space: space.id, key, revision: request.revision },
      };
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
  if (request.replaces === undefined) return { partition, change };
  const replaces = templateBeside(tuple, request.replaces, space, 'replaces');
  if (isFailure(replaces)) return replaces;
  const { template } = replaces;
  if (matchTuple(template, tuple.bytes, offsets.scan(tuple.bytes)))
    return { partition, change: { ...change, replaces: template, delayMsMax: request.delayMsMax } };
  const message =
    'the template must match the new tuple, so that the next write can replace it; use a wildcard for each field that changes';
  return invalid('REQUEST_INVALID', 'replaces', message);
}

/** Compiles a template that must be pinned to the slot of a new tuple. */
function templateBeside(
  { slot }: NewTuple,
  template: Uint8Array,
  space: RoutedSpace,
  field: string,
): Target | Failure {
  // Copy the template, because the partition may decide later.
  const target = space.target(template.slice(), field);
  if (isFailure(target) || target.slot === slot) return target;
  const message = 'the template must start with the same value as the tuple';
  return invalid('NOT_PINNED', field, message);
}

function writeIfAbsent(request: WriteIfAbsentRequest, space: RoutedSpace): Plan | Failure {
  const placed = space.place(request.tuple, 'tuple');
  if (isFailure(placed)) return placed;
  const { partition, tuple } = placed;
  const absent = templateBeside(tuple, request.absent, space, 'absent');
  if (isFailure(absent)) return absent;
  const { template } = absent;
  const change: Change = { kind: 'write-if-absent', space: space.id, tuple, absent: template };
  return { partition, change };
}

/** The new tuple must have the same slot as the old one. */
function replace({ bytes, target, leaseMs }: ReplaceRequest, space: RoutedSpace): Plan | Failure {
  const placed = space.place({ bytes, leaseMs: undefined }, 'tuple');
  if (isFailure(placed)) return placed;
  const { partition, tuple } = placed;
  const old = replaceTarget(target, space);
  if (isFailure(old)) return old;
  // If the tuple is named by its id, the leader checks the slot.
  const isSame = 'template' in old ? old.slot === tuple.slot : partitionOf(old.tuple) === partition;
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
    group: tuple.group,
  };
  return { partition, change };
}

function replaceTarget(
  target: ReplaceRequest['target'],
  space: RoutedSpace,
): Target | Failure | Exclude<ReplaceRequest['target'], Uint8Array> {
  if (target instanceof Uint8Array) return pinnedTarget(space, target);
  const { kind, tuple } = target;
  return space.canHave(tuple) ? target : noSuchId(`${kind}.tuple_id`, tuple);
}

function increment(request: IncrementRequest, space: RoutedSpace): Plan | Failure {
  const { field } = request;
  const target = pinnedTarget(space, request.template);
  if (isFailure(target)) return target;
  if (space.routesBy(target, field)) {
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
  return { partition, change };
}

function cancelOrRenew(request: CancelRequest | RenewRequest, space: RoutedSpace): Plan | Failure {
  const { kind, tuple } = request;
  if (!space.canHave(tuple)) return noSuchId('tuple_id', tuple);
  const partition = partitionOf(tuple);
  if (kind === 'cancel') {
    const { reason, stop } = request;
    const why = { ...(reason !== undefined && { reason }), ...(stop !== undefined && { stop }) };
    const copy = request.isCopy && { isCopy: true };
    return { partition, change: { kind, space: space.id, tuple, ...why, ...copy } };
  }
  const { leaseMs } = request;
  return { partition, change: { kind, space: space.id, tuple, leaseMs } };
}

/**
 * All claims must be in one partition, which applies the request. It sends results for other
 * partitions to them afterwards.
 */
function settle({ items, many }: SettleRequest, space: RoutedSpace): Plan | Failure {
  const partition = partitionOf(items[0]?.tuple ?? (0 as TupleId));
  const claims: SettledClaim[] = [];
  let bytes = 0;
  for (const [position, item] of items.entries()) {
    const { tuple, revision, outcome, joined, returned } = item;
    const field = many ? `items[${position}].` : '';
    if (!space.canHave(tuple)) return noSuchId(`${field}claim.tuple_id`, tuple);
    for (const [list, claimed] of (joined ?? returned) ? Object.entries({ joined, returned }) : [])
      for (const [at, other] of claimed?.claims.entries() ?? [])
        if (!space.canHave(other.tuple))
          return noSuchId(`${field}${list}[${at}].tuple_id`, other.tuple);
    if (partitionOf(tuple) !== partition) {
      const message = `all claims must be in the same partition, got ${partition} and ${partitionOf(tuple)}`;
      return invalid('REQUEST_INVALID', `${field}claim.tuple_id`, message);
    }
    const checked = settlementOf(outcome, { partition, space, field });
    if (isFailure(checked)) return checked;
    bytes += checked.bytes;
    claims.push({ tuple, revision, settlement: checked.settlement, joined, returned });
  }
  const results = items.flatMap(({ outcome }) =>
    outcome.kind === 'complete' ? outcome.results : [],
  );
  // An entry has room for the other fields of only this many tuples.
  for (const { trace = '' } of results.slice(manyMax))
    bytes += logTupleOverheadBytes + trace.length;
  if (bytes > messageBytesMax) {
    const message = `the encoded results and reasons have ${bytes} bytes, limit ${messageBytesMax}`;
    const field = many ? 'items' : 'complete.results';
    return invalid('REQUEST_TOO_LARGE', field, message, messageBytesMax);
  }
  const change: Change = { kind: 'settle', space: space.id, claims };
  return { partition, change };
}

/** Checks how a claim ends. `bytes` is the size of its results and reasons. */
function settlementOf(
  outcome: SettleItem['outcome'],
  at: { readonly partition: PartitionId; readonly space: RoutedSpace; readonly field: string },
): { readonly settlement: Settlement; readonly bytes: number } | Failure {
  const { partition, space, field } = at;
  if (outcome.kind === 'fail')
    return { settlement: outcome, bytes: Buffer.byteLength(outcome.reason) };
  if (outcome.kind === 'step' && outcome.result !== undefined) {
    const result = canonicalValue(outcome.result);
    if (isProblem(result)) return rejectedArgument(result, `${field}step.result`);
    return { settlement: { ...outcome, result }, bytes: result.length };
  }
  if (outcome.kind === 'wait') return waitOf(outcome, space, `${field}wait.template`);
  if (outcome.kind !== 'complete') return { settlement: outcome, bytes: 0 };
  if (outcome.results.length === 0) return completedAlone;
  const hasMany = outcome.results.length > fewResultsMax || undefined;
  const tuples: NewTuple[] = [];
  const parts = new Map([[partition, tuples]]);
  let bytes = 0;
  for (const [position, requested] of outcome.results.entries()) {
    const placed = space.place(requested, `${field}complete.results[${position}].tuple`);
    if (isFailure(placed)) return placed;
    bytes += placed.tuple.bytes.length;
    const part = parts.get(placed.partition);
    if (part === undefined) parts.set(placed.partition, [placed.tuple]);
    else part.push(placed.tuple);
  }
  parts.delete(partition);
  const outboxMessages = [...parts].map(([to, outboxMessage]) => ({
    partition: to,
    tuples: outboxMessage,
  }));
  return { settlement: { kind: 'complete', tuples, outboxMessages, hasMany }, bytes };
}

function waitOf(
  { kind, name, timeoutMs, template, count }: RequestedWait,
  space: RoutedSpace,
  field: string,
): { readonly settlement: Settlement; readonly bytes: number } | Failure {
  const target = template && space.target(template, field);
  if (target && isFailure(target)) return target;
  if (target && count > 1 && target.slot === undefined) return notPinned(count, field);
  // The job keeps this object. With a spread, V8 would give each one a hidden class of 260 bytes.
  const settlement = {
    kind,
    name,
    timeoutMs,
    template: template ? toByteString(template) : '',
    count,
    partitions: target?.partitions ?? noPartitions,
  };
  return { settlement, bytes: settlement.template.length };
}

/** Several tuples can be counted or taken at once only in one partition. */
export function notPinned(count: number, field: string): Failure {
  const message = `to wait for ${count} tuples, the first field of the template must be a plain value`;
  return invalid('NOT_PINNED', field, message);
}

export function noSuchId(field: string, tuple: TupleId): Failure {
  return invalid('REQUEST_INVALID', field, `no tuple can have the id ${tuple}`);
}

function pinnedTarget(space: RoutedSpace, template: Uint8Array): Target | Failure {
  // Copy the template, because the partition may decide later.
  const target = space.target(template.slice(), 'template');
  if (isFailure(target) || target.slot !== undefined) return target;
  const message = 'the first field of the template must be a plain value';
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

/**
 * Converts the result of a change into an answer. If the result is of another kind, the client has
 * used the same identity for two operations.
 */
function answerOf(kind: ChangeRequest['kind'], result: Result, partition: PartitionId): Answer {
  if (!resultsOf[kind].includes(result.kind)) return identityReused;
  switch (result.kind) {
    case 'written':
      return { kind: 'written', tuple: result.tuples[0] };
    case 'replaced':
      return { kind: 'replaced', change: result };
    case 'cancelled':
      return { kind: 'removed', found: result.found };
    case 'unchanged':
      if (result.rejection !== undefined) return rejectedBy({ partition, ...result.rejection });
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
function answerForOne(answer: Answer, outcome: SettleItem['outcome']['kind']): Answer {
  if (answer.kind !== 'settled') return answer;
  const isLost = answer.lost.length > 0;
  if (answer.stopped?.length && (isLost || outcome === 'begin')) return jobStopped;
  return isLost ? claimLost : answer;
}

const jobStopped: Failure = {
  reason: 'TUPLE_STOPPED',
  message: 'the job was stopped or has missed its deadline, so its work must not go on',
};

const claimLost: Failure = {
  reason: 'CLAIM_LOST',
  message:
    'the claim has ended: it was already settled, its tuple was cancelled, it timed out, or its session ended',
};
