/** The parts of a partition's state that the life of a job changes. */

import type { FieldOffsets } from '@tuplet/proto';
import type { StateLimits } from '../../../base/limits.ts';
import type { Definition } from '../../../schema/gen/log.ts';
import type { Returns } from '../sessions/redelivery.ts';
import type { Sessions } from '../sessions/sessions.ts';
import type { Intents } from '../store/intents.ts';
import type { Row } from '../store/rows.ts';
import type { DroppedSpaceIds } from '../tuples/dropped-space-ids.ts';
import type { Outbox } from '../tuples/outbox.ts';
import type { TupleParts } from '../tuples/write.ts';
import type { FinishedJobs } from './finished-jobs.ts';
import type { JobTable } from './job-table.ts';
import type { WaitTable } from './wait-table.ts';

export interface JobParts extends TupleParts {
  /** The data format whose rules apply to the present entry. A log of format 27 must lead to the state that it has led to. */
  readonly format: number;
  readonly limits: StateLimits;
  readonly jobs: JobTable;
  readonly intents: Intents;
  readonly waits: WaitTable;
  readonly finished: FinishedJobs;
  readonly sessions: Sessions;
  readonly returns: Returns;
  readonly outbox: Outbox;
  readonly dropped: DroppedSpaceIds;
  readonly definitions: JobCounter & { ofRow(row: Row): JobDefinition | undefined };
}

/** Whether the present entry was written by 1.0.0-rc.2, and is replayed. */
export function isReplayOf27({ format }: Pick<JobParts, 'format'>): boolean {
  return format === 27;
}

/** Counts takes towards the rate limits of their tags, and notices which tags hold jobs. */
export interface JobCounter {
  countTake(row: Row): void;
  countCompletion(row: Row): void;
  refundTake(row: Row, takenAtMs: number): void;
}

/** What a waiting job needs of its definition. */
interface JobDefinition {
  readonly definition: Definition;
  hashKey(bytes: Uint8Array, offsets: FieldOffsets): number;
}
