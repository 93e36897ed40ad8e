import test from 'ava';
import type { PartitionId, Sequence, SessionId } from '../../../base/ids.ts';
import type { Wait } from '../../../schema/gen/log.ts';
import { beginWait, claimJob, handleTimeout, redriveWait } from '../jobs/job-life.ts';
import { Driver } from './testing-driver.ts';

test('a wait keeps its timeout if a split overtakes the call that begins it again [5.34, 6.17]', (t) => {
  const d = new Driver();
  const dueMs = d.timestampMs + 60_000;
  const row = d.state.tuples.rowOf(d.write('job'));
  const claimAndWait = (partitions: number[]): void => {
    const operation = { session: 1 as SessionId, sequence: 1 as Sequence };
    claimJob(d.state, row, operation, { failuresMax: 0, detached: true, timeoutMs: undefined });
    const wait: Wait = {
      kind: 'wait',
      name: 'parts',
      template: '',
      count: 2,
      timeoutMs: 60_000,
      partitions: partitions as PartitionId[],
      isSpread: true,
    };
    beginWait(d.state, row, wait);
  };
  claimAndWait([1, 2]);
  redriveWait(d.state, row);

  d.timestampMs += 50_000;
  d.write('sets the clock');
  // The router has not searched, so this wait is over at once.
  claimAndWait([]);
  handleTimeout(d.state, row);
  claimAndWait([1, 2, 3]);
  t.is<number, number>(d.state.tuples.rows.dueMs(row), dueMs);
});
