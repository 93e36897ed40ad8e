/** Checks at rest that each intent, wait and claim has ended, unless something that lives still needs it. */
import { partitionOf } from '../src/base/ids.ts';
import { layoutOf } from '../src/core/cluster/space-checks.ts';
import { waitExists } from '../src/core/partition/jobs/job-life.ts';
import { templateOf } from '../src/core/partition/jobs/wait-table.ts';
import type { PartitionState } from '../src/core/partition/partition-state.ts';
import type { RunRecord, Seen } from './run-record.ts';

export function judgeLeftovers(record: RunRecord, seen: Seen): void {
  const states = seen.partitions.map((partition) => seen.stateOfPartition(partition));
  for (const state of states) {
    const { partition, intents, outbox, waits, sessions } = state;
    const say = (checker: string, what: string): void =>
      record.say(checker, `partition ${partition} still has ${what}`);
    if (intents.count > 0) say('intents', `${intents.count} intent(s)`);
    if (outbox.count > 0) say('outbox', `${outbox.count} outbox message(s) in its outbox`);
    for (const { job } of waits.all())
      if (!states.some((each) => waitExists(each, job)))
        say('waits', `a wait of job ${job.tuple}, which no longer waits`);
    for (const job of forgottenJobs(seen, state))
      say('waits', `job ${job} waiting, although a partition with its matches lacks the wait`);
    for (const { id } of sessions.allKnown())
      if (seen.stateOfPartition(partitionOf(id)).sessions.home(id) === undefined)
        say('sessions', `session ${id} with its claims, although its home has forgotten it`);
  }
}

/** The waiting jobs of a partition that a new match would not wake. */
function forgottenJobs(seen: Seen, { jobs, tuples }: PartitionState): readonly number[] {
  return jobs.rows().flatMap((row) => {
    const { wait } = jobs.of(row);
    const space = seen.map.spaceById(tuples.rows.space(row));
    if (wait?.revision === undefined || wait.partitions.length === 0 || space === undefined)
      return [];
    const key = { tuple: tuples.idOf(row), revision: wait.revision };
    const asked = seen.partitions.filter((each) => seen.stateOfPartition(each).waits.get(key));
    // After `tx.retry`, a job only watches its reads.
    if (wait.need === undefined) return asked.length > 0 ? [] : key.tuple;
    const layout = layoutOf(space, seen.map.lineage);
    const partitions = layout.partitionsOfTemplate(templateOf(wait.need)) ?? seen.partitions;
    return partitions.every((each) => asked.some((other) => other === each)) ? [] : key.tuple;
  });
}
