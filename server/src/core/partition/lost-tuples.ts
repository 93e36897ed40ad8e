/** Removes tuples whose files are damaged on all replicas, without reading them (semantics 4.31). */
import type { Sequence, TupleId } from '../../base/ids.ts';
import { cancelJob, confirmTake, forgetTake } from './jobs/job-life.ts';
import type { PartitionState } from './partition-state.ts';
import { handedBytes } from './sessions.ts';
import { noRow, type Row } from './tuples/rows.ts';
import { placeholderOf } from './tuples/stub.ts';

/** Events and histories show each tuple as cancelled, with its small fields. */
export function removeLost(state: PartitionState, ids: readonly TupleId[]): void {
  const { tuples, timestampMs } = state;
  const { rows } = tuples;
  for (const id of ids) {
    const row = tuples.rowOf(id);
    if (row === noRow) continue;
    if (rows.state(row) === 'handed') {
      // A tuple that belongs to no take is about to return. A later entry removes it.
      if (!leaveTake(state, row)) continue;
      tuples.setState(row, 'ready', timestampMs);
    } else if (rows.isClaimed(row)) {
      forgetTake(state, row);
      confirmTake(state, row);
    }
    state.lostTuples += 1;
    const bytes = placeholderOf(tuples.stub(row));
    tuples.replace(row, { revision: rows.revision(row), bytes, leaseEndMs: timestampMs });
    // Its worker has the contents, and can still complete the job. If it does not, the tuple expires.
    if (rows.isClaimed(row)) continue;
    cancelJob(state, row, 'its file was damaged, and no replica had a copy');
  }
}

/** Removes a tuple from the result of the take that got it. Returns false if there is none. */
function leaveTake({ sessions, tuples }: PartitionState, row: Row): boolean {
  const bytes = handedBytes(tuples.rows.size(row));
  for (const { id, operations } of sessions.allKnown())
    for (const sequence of operations.keys() as Sequence[])
      if (sessions.receive(id, sequence, row, bytes)) return true;
  return false;
}
