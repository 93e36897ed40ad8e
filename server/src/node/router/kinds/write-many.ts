/**
 * Writes many tuples, all or none. If they belong to several partitions, that is a transaction. Copies cannot be part
 * of one, so each partition writes its own.
 */

import { errorRow, limits } from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import { groupBy } from '../../../base/group-by.ts';
import type { PartitionId } from '../../../base/ids.ts';
import { holdersOfClaim } from '../../../core/cluster/lineage.ts';
import type { RequestedPart } from '../../../schema/gen/coordination.ts';
import type { Original } from '../../../schema/gen/log.ts';
import type { WrittenTuple } from '../../../schema/gen/results.ts';
import { describeRejection } from '../../../schema/rejections.ts';
import type { Call } from '../call.ts';
import { type Failure, identityReused, invalid, isFailure, rejectedBy } from '../failure.ts';
import type { Answer, WriteManyRequest } from '../request.ts';
import type { PlacedTuple, RoutedSpace } from '../routing.ts';
import { type ChangePlan, type Changing, type PartOutcome, plannedCall } from './change-call.ts';
import type { Part } from './mutation.ts';

const { messageBytesMax } = limits;

/** The copies of one partition. */
interface CopiesPart extends Part {
  /** Their positions in the request. */
  readonly positions: readonly number[];
  readonly space: RoutedSpace;
  /** The partition of each tuple of the request. */
  readonly partitions: readonly PartitionId[];
}

/** Creates the call, or returns why the request is invalid. */
export function writeManyCall(changing: Changing, request: WriteManyRequest): Call | Failure {
  if (request.tuples.some(({ original }) => original !== undefined))
    return plannedCall(changing, (space) => planCopies(request, space), answerOfCopies);
  const age = changing.ports.ageOfNow();
  return plannedCall(changing, (space) => planBatch(request, space, age), answerOfBatch);
}

/** If one tuple is invalid, the whole request is rejected. */
function placeAll({ tuples }: WriteManyRequest, space: RoutedSpace): PlacedTuple[] | Failure {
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

/** The partition of the first tuple decides. After a split it still has the result of an earlier attempt (Y3). */
function planBatch(
  request: WriteManyRequest,
  space: RoutedSpace,
  age: number,
): ChangePlan | Failure {
  const placed = placeAll(request, space);
  if (isFailure(placed)) return placed;
  const { id, layout, splits } = space;
  const { partition } = present(placed[0], 'a batch must have a tuple');
  const change = placed.every((each) => each.partition === partition)
    ? ({ kind: 'write', space: id, tuples: placed.map(({ tuple }) => tuple) } as const)
    : ({ kind: 'commit', space: id, age, parts: partsOfBatch(placed), isBatch: true } as const);
  return { parts: [{ partition, change, layout }], splits };
}

function partsOfBatch(placed: readonly PlacedTuple[]): RequestedPart[] {
  const groups = groupBy(placed.entries(), ([, { partition }]) => partition);
  return Array.from(groups, ([partition, its]) => ({
    partition,
    changes: its.map(([position, { tuple }]) => ({ position, action: { kind: 'write', tuple } })),
    reads: [],
  }));
}

function answerOfBatch([ended]: readonly PartOutcome[]): Answer {
  const { part, outcome } = present(ended, 'a batch must have a part');
  if (outcome.kind === 'written') return { kind: 'batch', ids: outcome.tuples.map(({ id }) => id) };
  if (outcome.kind === 'committed' && outcome.batch)
    return { kind: 'batch', ids: outcome.batch.ids };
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

function planCopies(
  request: WriteManyRequest,
  space: RoutedSpace,
): ChangePlan<CopiesPart> | Failure {
  const placed = placeAll(request, space);
  if (isFailure(placed)) return placed;
  const { id, layout, splits } = space;
  const partitions = placed.map(({ partition }) => partition);
  const groups = groupBy(placed.entries(), ([, { partition }]) => partition);
  const parts = Array.from(groups, ([partition, its]): CopiesPart => {
    const change = { kind: 'write', space: id, tuples: its.map(([, { tuple }]) => tuple) } as const;
    const positions = its.map(([position]) => position);
    return { partition, change, layout, positions, space, partitions };
  });
  return { parts, splits };
}

function answerOfCopies(ended: readonly PartOutcome<CopiesPart>[]): Answer {
  const ids = ended[0]?.part.partitions.map(() => 0) ?? [];
  const failures: Failure[] = [];
  for (const { part, outcome } of ended) {
    if (outcome.kind !== 'written') failures.push(failureOf({ part, outcome }));
    const written = outcome.kind === 'written' ? ownTuples(part, outcome.tuples) : [];
    for (const [at, position] of part.positions.entries()) ids[position] = written[at]?.id ?? 0;
  }
  const [copyError] = failures;
  if (copyError === undefined) return { kind: 'batch', ids };
  const open = failures.find(
    ({ reason }) => errorRow(reason).retryable || !errorRow(reason).definite,
  );
  if (open === undefined)
    return failures.length === ended.length ? copyError : { kind: 'batch', ids, copyError };
  // The client repeats the call, and each partition that has written its copies returns its first result.
  if (ended.length === 1) return open;
  const message = `some copies may have been written; repeat the call: ${open.message}`;
  return { reason: 'OUTCOME_UNKNOWN', message, retryMs: open.retryMs ?? 100 };
}

/** Y3: a stored result from before a split also has the tuples that now belong to other partitions. */
function ownTuples(part: CopiesPart, written: readonly WrittenTuple[]): readonly WrittenTuple[] {
  const [first] = written;
  if (first === undefined || written.length <= part.positions.length) return written;
  const holders = holdersOfClaim(part.space.splits, { tuple: first.id, revision: first.revision });
  const partitions = part.partitions.filter((partition) => holders.includes(partition));
  return written.filter((_, at) => partitions[at] === part.partition);
}
