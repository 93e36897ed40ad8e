/** Deliberate bugs in the features that the shop uses. See table.ts. */
import { type Mutant, tested } from './table.ts';

export const partition = 'server/dist/src/core/partition';
export const life: string = `${partition}/jobs/job-life.js`;
export const leader = 'server/dist/src/core/partition-leader';
const workers = 'server/dist/src/node/calls/workers';

/** Runs in the partition world, whose leaders change and send snapshots. */
export function one(name: string, file: string, find: string, replace: string): Mutant {
  return { name, world: 'partition', profile: 'shop', edits: [{ file, find, replace }] };
}

export const shopMutants: readonly Mutant[] = [
  one(
    'any take gets a cancelled job',
    life,
    'job.ending !== undefined && options?.canEnd !== true',
    'false',
  ),
  one(
    'a cancel does not end a delay',
    life,
    'if (tuples.rows.isDelayedOrWaiting(row))',
    'if (false)',
  ),
  one(
    'a cancel of a claimed job is lost',
    life,
    'beginEnding(state, row, cause, reason);',
    'if (!tuples.rows.isClaimed(row))\n        beginEnding(state, row, cause, reason);',
  ),
  one(
    'a job that was cancelled during its claim writes its results',
    `${partition}/transactions/plan.js`,
    'interruption(state, row, state.timestampMs) !== undefined',
    'false',
  ),
  one(
    'a job that a worker has only ended has the event of a completion',
    life,
    "state.eventLog.add('cancelled', state, row, endedAs(outcome));",
    "state.eventLog.add('completed', state, row);",
  ),
  one('a put with a delay ends a claim', life, '!rows.isClaimed(row) && !mustFinish(job)', 'true'),
  one('a completion removes a job that must start over', life, 'if (isDeleted)', 'if (true)'),
  one(
    'a named reader finishes one event too many',
    `${partition}/events/named-readers.js`,
    'advance(kept, reader, change.through)',
    'advance(kept, reader, change.through + 1)',
  ),
  one(
    'a snapshot lacks the newest event of named readers',
    `${partition}/events/named-readers.js`,
    'events: [...kept.events.values()] }',
    'events: [...kept.events.values()].slice(0, -1) }',
  ),
  one(
    'a history has a cancelled job as completed',
    life,
    'state.finished.add(row, outcome, ending?.reason);',
    "state.finished.add(row, 'completed');",
  ),
  one(
    'a failure removes the trace of a job',
    life,
    'attempts: withFailure(job, state.timestampMs, reason),',
    'attempts: withFailure(job, state.timestampMs, reason), origin: {},',
  ),
  one(
    'a copy loses its steps',
    `${partition}/jobs/copies.js`,
    'steps: steps.map(',
    'steps: [].map(',
  ),
  one(
    'a delay stays when the clock is set',
    `${partition}/grid/move-timers.js`,
    'isOlder(row) && hasFirstDelay(state, row)',
    'true',
  ),
  tested(
    'server/dist/test/contract/history.test.js',
    one(
      'removed jobs stay in a history',
      `${partition}/jobs/finished-jobs.js`,
      'this.#spaces.get(command.space)?.remove(command) === true',
      'true',
    ),
  ),
  one(
    'a new stream does not renew the sessions of its jobs',
    `${workers}/worker-sessions.js`,
    'this.renew();',
    '',
  ),
  one(
    'a job gets its receipt without a pong',
    `${workers}/worker.js`,
    'this.#jobs.add(assignments, this.#ping + 1);',
    'this.#jobs.add(assignments, undefined); this.#sessions.confirm(assignments);',
  ),
  one(
    'a new stream sends no receipts for its jobs',
    `${workers}/worker-sessions.js`,
    'claims.get(partition) ?? []',
    '[]',
  ),
  one(
    'a new stream does not return the jobs that never arrived',
    'server/dist/src/node/calls/router/sessions/proxy-session.js',
    'lowWatermark: lastSequence, partition }',
    'partition }',
  ),
  one('resumed jobs share one slot', `${workers}/worker.js`, 'job.batchId || job', '0'),
  one(
    'the takes of a lost stream stay open',
    `${workers}/job-claimer.js`,
    '...this.#standing])\n            take.cancel();',
    '...this.#standing]);',
  ),
];
