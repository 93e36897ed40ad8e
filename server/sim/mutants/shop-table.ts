/** Deliberate bugs in the features that the shop uses. See table.ts. */
import type { Mutant } from './table.ts';

const partition = 'server/dist/src/core/partition';
const leader = 'server/dist/src/core/partition-leader';

/** Runs in the partition world, whose leaders change and send snapshots. */
function one(name: string, file: string, find: string, replace: string): Mutant {
  return { name, world: 'partition', profile: 'shop', edits: [{ file, find, replace }] };
}

export const shopMutants: readonly Mutant[] = [
  one(
    'any take gets a stopped job',
    `${partition}/stops.js`,
    'options?.endsStopped === true',
    'true',
  ),
  one(
    'a stop does not end a delay',
    `${partition}/stops.js`,
    "rows.state(row) !== 'delayed'",
    'true',
  ),
  one(
    'a stop of a claimed job is lost',
    `${partition}/stops.js`,
    'job.stop !== undefined',
    'job.stop !== undefined || rows.isClaimed(row)',
  ),
  one(
    'a write replaces a job that has had an attempt',
    `${partition}/write-if-absent.js`,
    ' || rows.deliveries(row) > 0',
    '',
  ),
  one(
    'a write replaces a stopped job',
    `${partition}/write-if-absent.js`,
    'return jobs.get(row)?.stop === undefined;',
    'return true;',
  ),
  one(
    'a write does not replace a job that was written after its search',
    `${partition}/write-if-absent.js`,
    'return newMatch(state, space, others, isWaiting);',
    'return noRow;',
  ),
  one(
    'tags that share a limit count separately',
    `${partition}/take-limits.js`,
    'if (limit.tags.length > 1) {',
    'if (false) {',
  ),
  one(
    'a take ignores the fair rule',
    `${leader}/fair-sharing.js`,
    'if (rules.length === 0)',
    'if (true)',
  ),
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
    'a history has a stopped job as completed',
    `${partition}/job-history/finished-jobs.js`,
    'stop?.isEnding === true',
    'false',
  ),
  one(
    'a failure removes the trace of a job',
    `${partition}/tuple-lifecycle.js`,
    'failedAtMs: state.timestampMs, attempts }',
    'failedAtMs: state.timestampMs, attempts, trace: undefined }',
  ),
  one('a copy loses its steps', `${partition}/copies.js`, 'original.steps.map(', '[].map('),
  one(
    'a delay stays when the clock is set',
    `${partition}/set-clock.js`,
    'isOlder(row) && hasFirstDelay(state, row)',
    'true',
  ),
  one(
    'removed jobs stay in a history',
    `${partition}/job-history/finished-jobs.js`,
    'this.#spaces.get(command.space)?.remove(command) === true',
    'true',
  ),
];
