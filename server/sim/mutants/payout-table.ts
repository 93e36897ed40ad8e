/** Deliberate bugs that lose what a job holds, or change a job too much. See table.ts. */
import { life, one, partition } from './shop-table.ts';
import type { Mutant } from './table.ts';

const effects = `${partition}/jobs/apply-effects.js`;

export const payoutMutants: readonly Mutant[] = [
  one(
    'a debounced put drops the steps of a job',
    life,
    'return job.ending !== undefined || hasSteps(job);',
    'return job.ending !== undefined;',
  ),
  one(
    'a debounced job finishes its run with the new tuple',
    `${partition}/jobs/describe-tuples.js`,
    ', bytes: input }',
    ' }',
  ),
  one(
    'a lease removes a job with steps',
    `${partition}/jobs/job.js`,
    'job.rules.canEnd === true || hasSteps(job)',
    'job.rules.canEnd === true || (job.ending !== undefined && hasSteps(job))',
  ),
  one('a take gets a job with steps', life, 'options === undefined && hasSteps(job)', 'false'),
  one(
    'a put clears the delay of a job',
    effects,
    'else\n        reconsiderWait(state, row);',
    "else if (rows.state(row) === 'delayed')\n        tuples.setState(row, 'ready', timestampMs);\n    else\n        reconsiderWait(state, row);",
  ),
  one('a put clears the lease of a job', effects, " || kind === 'put') &&", ') &&'),
  one(
    'a transaction cancels a job that is already ending',
    `${partition}/transactions/plan.js`,
    '!isCancellable(currentJob(this.#state, row))',
    'false',
  ),
  one('a job that starts over keeps its idempotency key', life, 'rows.setWrittenAt(row, ', '(0, '),
];
