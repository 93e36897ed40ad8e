/** Divides a write of many tuples among their partitions. Each partition writes all of its tuples or none, and each tuple has its own outcome. */

import { limits } from '@tuplet/proto';
import type { PartitionId } from '../../../base/ids.ts';
import { holdersOfClaim } from '../../../core/cluster/lineage.ts';
import type { NewTuple, Original } from '../../../schema/gen/log.ts';
import type { WrittenTuple } from '../../../schema/gen/results.ts';
import { describeRejection } from '../../../schema/rejections.ts';
import { type Failure, identityReused, invalid, isFailure, rejectedBy } from '../failure.ts';
import type { Answer, WriteManyRequest } from '../request.ts';
import type { RoutedSpace } from '../routing.ts';
import type { ChangePlan, PartOutcome } from './change-call.ts';
import type { Part } from './mutation.ts';

const { messageBytesMax } = limits;

/** The tuples of one partition. */
export interface WritePart extends Part {
  /** Their positions in the request. */
  readonly positions: readonly number[];
  readonly space: RoutedSpace;
  /** The partition of each tuple of the request. */
  readonly partitions: readonly PartitionId[];
}

/** If one tuple is invalid, the whole request is rejected. */
export function planWriteMany(
  request: WriteManyRequest,
  space: RoutedSpace,
): ChangePlan<WritePart> | Failure {
  const byPartition = new Map<PartitionId, { positions: number[]; tuples: NewTuple[] }>();
  const partitions: PartitionId[] = [];
  let bytes = 0;
  for (const [position, requested] of request.tuples.entries()) {
    const placed = space.place(requested, `items[${position}].tuple`);
    if (isFailure(placed)) return placed;
    const its = byPartition.get(placed.partition) ?? { positions: [], tuples: [] };
    byPartition.set(placed.partition, its);
    its.positions.push(position);
    its.tuples.push(placed.tuple);
    partitions.push(placed.partition);
    bytes +=
      placed.tuple.bytes.length + (requested.original ? originalBytes(requested.original) : 0);
  }
  // The canonical form can be larger than the request, because it contains empty keys that the
  // request omits.
  if (bytes > messageBytesMax) {
    const message = `the encoded tuples have ${bytes} bytes, limit ${messageBytesMax}`;
    return invalid('REQUEST_TOO_LARGE', 'items', message, messageBytesMax);
  }
  const { id, layout, splits } = space;
  const parts = Array.from(byPartition, ([partition, { positions, tuples }]): WritePart => {
    const change = { kind: 'write', space: id, tuples } as const;
    return { partition, change, layout, positions, space, partitions };
  });
  return { parts, splits };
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

export function answerWriteMany(ended: readonly PartOutcome<WritePart>[]): Answer {
  const outcomes: (WrittenTuple | Failure)[] = [];
  for (const { part, outcome } of ended) {
    const rejection = outcome.kind === 'unchanged' ? outcome.rejection : undefined;
    const rejected =
      rejection && rejectedBy({ partition: part.partition, ...describeRejection(rejection) });
    // A result of another kind means that the same identity was already used for another operation.
    const missing = isFailure(outcome) ? outcome : (rejected ?? identityReused);
    const written = outcome.kind === 'written' ? ownTuples(part, outcome.tuples) : [];
    for (const [at, position] of part.positions.entries())
      outcomes[position] = written[at] ?? missing;
  }
  return { kind: 'outcomes', outcomes };
}

/** Y3: a stored result from before a split also has the tuples that now belong to other partitions. */
function ownTuples(part: WritePart, written: readonly WrittenTuple[]): readonly WrittenTuple[] {
  const [first] = written;
  if (first === undefined || written.length <= part.positions.length) return written;
  const holders = holdersOfClaim(part.space.splits, { tuple: first.id, revision: first.revision });
  const partitions = part.partitions.filter((partition) => holders.includes(partition));
  return written.filter((_, at) => partitions[at] === part.partition);
}
