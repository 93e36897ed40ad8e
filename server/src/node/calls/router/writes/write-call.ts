/** Routes a write to its partition, or commits it as a transaction if it spans partitions or has copies. */

import { limits } from '@tuplet/proto';
import { present } from '../../../../base/assert.ts';
import {
  type Failure,
  identityReused,
  invalid,
  isFailure,
  rejectedBy,
} from '../../../../schema/failure.ts';
import type { RequestedPart } from '../../../../schema/gen/coordination.ts';
import type { Original } from '../../../../schema/gen/log.ts';
import { describeRejection } from '../../../../schema/rejections.ts';
import type { Call } from '../requests/call.ts';
import type { Answer, WriteRequest } from '../requests/request.ts';
import type { PlacedTuple, RoutedSpace } from '../routing/routing.ts';
import { type ChangePlan, type Changing, type PartOutcome, plannedCall } from './change-call.ts';

const { messageBytesMax } = limits;

/** Creates the call, or returns why the request is invalid. */
export function writeCall(changing: Changing, request: WriteRequest): Call | Failure {
  if (request.isShared)
    return plannedCall(changing, (space) => planShared(request, space), answerOfShared);
  const age = changing.ports.ageOfNow();
  return plannedCall(changing, (space) => planBatch(request, space, age), answerOfBatch);
}

/** If one tuple is invalid, the whole request is rejected. */
function placeAll({ tuples }: WriteRequest, space: RoutedSpace): PlacedTuple[] | Failure {
  const all: PlacedTuple[] = [];
  let bytes = 0;
  for (const [position, requested] of tuples.entries()) {
    const placed = space.place(requested, `items[${position}].tuple`);
    if (isFailure(placed)) return placed;
    all.push(placed);
    bytes +=
      placed.tuple.bytes.length + (requested.original ? originalBytes(requested.original) : 0);
  }
  // The canonical form can be larger than the request, because it contains empty keys that the
  // request omits.
  if (bytes <= messageBytesMax) return all;
  const message = `the encoded tuples have ${bytes} bytes, limit ${messageBytesMax}`;
  return invalid('REQUEST_TOO_LARGE', 'items', message, messageBytesMax);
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

/**
 * Sends the batch to the partition of its first tuple. Even after a split, that partition has the result of any earlier
 * attempt, so a retry is deduplicated (Y3).
 */
function planBatch(request: WriteRequest, space: RoutedSpace, age: number): ChangePlan | Failure {
  const placed = placeAll(request, space);
  if (isFailure(placed)) return placed;
  const { id, layout } = space;
  const { partition } = present(placed[0], 'a batch must have a tuple');
  const change = placed.every((each) => each.partition === partition && !each.tuple.original)
    ? ({ kind: 'write', space: id, tuples: placed.map(({ tuple }) => tuple) } as const)
    : ({ kind: 'commit', space: id, age, parts: partsOfBatch(placed), isBatch: true } as const);
  return [{ partition, change, layout }];
}

/**
 * K4: like `planBatch`, but never a transaction. If other partitions own some of the tuples, the first one declines. It
 * must still be asked, because an earlier attempt may have been written before a split.
 */
function planShared(request: WriteRequest, space: RoutedSpace): ChangePlan | Failure {
  const placed = placeAll(request, space);
  if (isFailure(placed)) return placed;
  const { partition } = present(placed[0], 'a batch must have a tuple');
  const tuples = placed.filter((each) => each.partition === partition).map(({ tuple }) => tuple);
  const change = { kind: 'write', space: space.id, tuples, sharedCount: placed.length } as const;
  return [{ partition, change, layout: space.layout }];
}

function answerOfShared([ended]: readonly PartOutcome[]): Answer {
  const { outcome } = present(ended, 'a batch must have a part');
  if (isFailure(outcome)) return outcome;
  if (outcome.kind === 'unchanged') return { kind: 'shared', tuples: [] };
  return outcome.kind === 'written' ? { kind: 'shared', tuples: outcome.tuples } : identityReused;
}

function partsOfBatch(placed: readonly PlacedTuple[]): RequestedPart[] {
  const groups = Map.groupBy(placed.entries(), ([, { partition }]) => partition);
  return Array.from(groups, ([partition, its]) => ({
    partition,
    changes: its.map(([position, { tuple }]) => ({ position, action: { kind: 'write', tuple } })),
    reads: [],
  }));
}

function answerOfBatch([ended]: readonly PartOutcome[]): Answer {
  const { part, outcome } = present(ended, 'a batch must have a part');
  if (outcome.kind === 'written') {
    const { tuples } = outcome;
    const single = tuples.length === 1 ? tuples[0] : undefined;
    return { kind: 'written', ids: tuples.map(({ id }) => id), single };
  }
  if (outcome.kind === 'committed' && outcome.batch)
    return { kind: 'written', ids: outcome.batch.ids };
  return failureOf({ part, outcome });
}

function failureOf({ part, outcome }: PartOutcome): Failure {
  if (isFailure(outcome)) return outcome;
  // A result of another kind means that the same identity was already used for another operation.
  if (outcome.kind !== 'unchanged' || outcome.rejection === undefined) return identityReused;
  const { cause, values } = outcome.rejection;
  const isBatch = part.change.kind === 'commit' && cause === 'key-exists';
  const rejection = describeRejection({ cause: isBatch ? 'batch-key-exists' : cause, values });
  return rejectedBy({ partition: part.partition, ...rejection });
}
