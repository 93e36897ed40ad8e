/** A session with its operations, for snapshots and merges. It contains tuple ids, because rows differ between replicas. */
import type { Sequence, SessionId } from '../../../base/ids.ts';
import type { OperationRecord } from '../../../schema/gen/snapshot.ts';
import type { TupleStore } from '../store/tuple-store.ts';
import { closedOperation, type KnownSession } from './sessions.ts';

export interface SavedSession {
  readonly id: SessionId;
  readonly lowWatermark: Sequence;
  readonly dividedTake: Sequence | undefined;
  readonly closed: readonly Sequence[];
  readonly operations: readonly OperationRecord[];
}

/** A session as it is now. */
export function saveKnown(
  { tuples }: { readonly tuples: TupleStore },
  { id, lowWatermark, operations, dividedTake }: KnownSession,
): SavedSession {
  const closed: Sequence[] = [];
  const saved: OperationRecord[] = [];
  for (const sequence of operations.keys() as Sequence[]) {
    const { handed, change, digest } = operations.get(sequence) ?? closedOperation;
    if (handed.length === 0 && change === undefined) closed.push(sequence);
    else saved.push({ sequence, change, digest, handed: handed.map((row) => tuples.idOf(row)) });
  }
  return { id, lowWatermark, dividedTake: dividedTake || undefined, closed, operations: saved };
}
