/** Removes tuples whose files are damaged on all replicas, without reading them (semantics 4.31). */

import type { Sequence, TupleId } from '../../../base/ids.ts';
import { serverReason } from '../../../schema/job-reasons.ts';
import { handedBytes } from '../sessions/sessions.ts';
import { noRow, type Row } from '../store/rows.ts';
import { placeholderOf } from '../store/stub.ts';
import { confirmTake, deleteTuple, forgetTake } from './job-life.ts';
import type { JobParts } from './job-parts.ts';

/** Events and histories show each tuple as deleted, with its small fields. Returns their number. */
export function removeLost(state: JobParts, ids: readonly TupleId[]): number {
  const { tuples, timestampMs } = state;
  const { rows } = tuples;
  let count = 0;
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
    count += 1;
    const bytes = placeholderOf(tuples.stub(row));
    tuples.replace(row, { revision: rows.revision(row), bytes, leaseEndMs: timestampMs });
    // Its worker has the contents, and can still complete the job. If it does not, the tuple expires.
    if (rows.isClaimed(row)) continue;
    deleteTuple(state, row, serverReason('damaged'));
  }
  return count;
}

/** Removes a tuple from the result of the take that got it. Returns false if there is none. */
function leaveTake({ sessions, tuples }: Pick<JobParts, 'sessions' | 'tuples'>, row: Row): boolean {
  const bytes = handedBytes(tuples.rows.size(row));
  for (const { id, operations } of sessions.allKnown())
    for (const sequence of operations.keys() as Sequence[])
      if (sessions.receive(id, sequence, row, bytes)) return true;
  return false;
}
