/**
 * The reasons that the server itself gives when a job fails or ends. A job stores them as data, like the
 * reasons of its workers, so a change needs a new format. Never use the message of an error as one.
 */
export const jobReasons = {
  expired: 'the lease of the job has ended',
  deleted: 'a client has deleted its key',
  otherWorker:
    'a debounced put has passed the job to another worker while a run was unfinished; start a worker whose template matches both the old and the new fields, then redrive the job',
  timedOut: 'the claim has timed out',
  damaged: 'its file was damaged, and no replica had a copy',
  late: (deadlineMs: number | undefined): string =>
    `the job has missed its deadline of ${deadlineMs} ms`,
  lacksKey: (field: string): string =>
    `the tuple has no field ${field}, which belongs to the unique key of its tag`,
  matchesTooLarge: (step: string): string =>
    `the tuples that step ${JSON.stringify(step)} waits for are too large: the limit is 3 MiB together with the job, and 16 MiB of work; wait for small tuples, and read the large data by their keys`,
};
