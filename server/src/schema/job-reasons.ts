/**
 * The reasons that the server itself gives when a job fails or ends. Each replica computes them, so a job stores
 * only a code and its value. The sentences can be reworded without a new format.
 */

const sentences = {
  expired: () => 'the lease of the job has ended',
  deleted: () => 'a client has deleted its key',
  cancelled: () => 'a client has cancelled the job',
  'other-worker': () =>
    'a put or write of its key has passed the job to another worker while a run was unfinished; start a worker whose template matches both the old and the new fields, then redrive the job',
  'timed-out': () => 'the claim has timed out',
  crashed: () => 'the worker’s session has ended',
  damaged: () => 'its file was damaged, and no replica had a copy',
  late: (deadlineMs: string) => `the job has missed its deadline of ${deadlineMs} ms`,
  'lacks-key': (field: string) =>
    `the tuple has no field ${field}, which belongs to the unique key of its tag`,
};

type Code = keyof typeof sentences;

/** Tells a code from the text of a worker, and from its value. */
const mark = '\u0001';

/** The stored form of a reason. */
export function serverReason(code: Code, value: string | number = ''): string {
  return `${mark}${code}${mark}${value}`;
}

/** A stored reason as clients get it. A worker can also send a code, but gains nothing: it could send the sentence. */
export function reasonText(stored: string): string {
  if (!stored.startsWith(mark)) return stored;
  const [, code = '', value = ''] = stored.split(mark);
  return Object.hasOwn(sentences, code) ? sentences[code as Code](value) : stored;
}
