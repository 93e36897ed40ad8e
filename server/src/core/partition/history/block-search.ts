/** Finds the jobs in a block of a history that meet the conditions of a search. */
import {
  encodeValue,
  equalStored,
  FieldOffsets,
  matchTuple,
  noMeter,
  Reader,
  Writer,
} from '@tuplet/proto';
import { decodeMessage } from '../../../base/wire-fields.ts';
import type { HistoryQuery, NumberedJob } from '../../../schema/gen/coordination.ts';
import { type FinishedJob, readFinishedJob } from '../../../schema/gen/results.ts';
import { reasonText } from '../../../schema/job-reasons.ts';
import { someValue } from './block-filter.ts';

const offsets = new FieldOffsets();

/** Returns a function that tells whether a job meets all conditions. */
export function jobTestOf(query: HistoryQuery): (job: FinishedJob) => boolean {
  const { template, sinceMs, untilMs, outcomes, tuple: id } = query;
  const values = query.values.map((value) => encodeValue(value));
  const isWanted = (bytes: Uint8Array, start: number, end: number): boolean =>
    values.some((value) => equalStored(value, 0, value.length, bytes, start, end));
  const text = query.reason.toLowerCase();
  const hasText = ({ reason }: { readonly reason: string }): boolean =>
    reasonText(reason).toLowerCase().includes(text);
  return (job) => {
    const { endedAtMs, outcome, tuple } = job;
    if (endedAtMs < sinceMs || endedAtMs >= untilMs || (id > 0 && id !== tuple.id)) return false;
    if (outcomes.length > 0 && !outcomes.includes(outcome)) return false;
    if (
      template !== undefined &&
      !matchTuple(template, tuple.bytes, offsets.scan(tuple.bytes), noMeter)
    )
      return false;
    if (values.length > 0 && !someValue(tuple.bytes, isWanted)) return false;
    return text === '' || hasText(job) || job.attempts.some(hasText);
  };
}

/** The matches below the number `before`, the newest first. `first` is the number of the first job. */
export function* matchesIn(
  jobs: Uint8Array,
  first: number,
  before: number,
  isMatch: (job: FinishedJob) => boolean,
): Generator<NumberedJob> {
  const records: Uint8Array[] = [];
  const reader = new Reader(jobs);
  while (reader.position < reader.end && first + records.length < before)
    records.push(reader.lengthDelimited());
  for (let at = records.length - 1; at >= 0; at -= 1) {
    const record = records[at] as Uint8Array;
    if (!isMatch(decodeMessage(readFinishedJob, record))) continue;
    // With its own memory, so that the answer does not keep the block.
    const job = decodeMessage(readFinishedJob, new Uint8Array(record));
    yield { number: first + at, bytes: record.length, job };
  }
}

/** Returns the jobs of a block that do not match, and the number of those that do. */
export function withoutMatches(
  jobs: Uint8Array,
  isMatch: (job: FinishedJob) => boolean,
): { readonly kept: Uint8Array; readonly count: number } {
  const writer = new Writer(jobs.length);
  let count = 0;
  for (const reader = new Reader(jobs); reader.position < reader.end;) {
    const record = reader.lengthDelimited();
    if (isMatch(decodeMessage(readFinishedJob, record))) count += 1;
    else writer.lengthDelimited(record);
  }
  return { kept: writer.view(), count };
}
