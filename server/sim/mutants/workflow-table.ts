/** Deliberate bugs in waits, sweeps, deadlines, priorities and batches. See table.ts. */
import { leader, life, one } from './shop-table.ts';
import { type Mutant, tested } from './table.ts';

const sweeps = `${leader}/jobs/sweeps.js`;

export const workflowMutants: readonly Mutant[] = [
  one(
    'a new wait does not search the tuples',
    `${leader}/waiting-transactions/turns.js`,
    'lane?.head === waiter)\n',
    'false)\n',
  ),
  one(
    'a wait that times out stores no step',
    life,
    'wait && isWaiting(state, row) && (ending?.hasBegun ?? true)',
    'false',
  ),
  one(
    'a sweep ignores the matches that appear while it lasts',
    sweeps,
    'state.tuples.observers.add(this);',
    '',
  ),
  one(
    'a sweep of several partitions has only one round',
    'server/dist/src/node/calls/router/writes/change-matching-jobs.js',
    'this.#plan.partitions.length === 1',
    'true',
  ),
  tested(
    'server/dist/src/core/partition-leader/jobs/test/sweeps.test.js',
    one(
      'a sweep does not wait for its outbox',
      sweeps,
      'whenAllDelivered(answer)',
      'whenDelivered([], answer)',
    ),
  ),
  tested(
    'server/dist/test/contract/job-end.test.js',
    one('a late job can be completed', life, 'deadlineOf(state, row) <= nowMs', 'false'),
  ),
  one(
    'a take ignores the order of its alternatives',
    'proto/dist/src/template.js',
    'prefersFirst && alternatives.length > 1',
    'false',
  ),
  one(
    'a release does not store the size of batches',
    life,
    'if (batchMax !== undefined)',
    'if (false)',
  ),
];
