/** The parts of a partition's state that a split or a merge moves. */
import type { LogIndex, TimestampMs } from '../../../base/ids.ts';
import type { Removal, Split } from '../../../schema/gen/map.ts';
import type { DefineParts } from '../grid/apply-definition.ts';
import type { RequestResults } from '../sessions/request-results.ts';
import type { PartitionFiles } from '../store/file-references.ts';
import type { Family } from './family.ts';

export interface SplitParts extends DefineParts {
  readonly family: Family;
  readonly files: PartitionFiles;
  readonly requests: RequestResults;
  level: number;
  appliedIndex: LogIndex;
  timestampMs: TimestampMs;
  isTainted: boolean;
  revisionOffset: number | undefined;
  joinedCommands: number;
  lostTuples: number;
  changeAttempt: number;
  division: Division | undefined;
}

/** A split whose entry is applied, but whose tuples have not moved yet. */
export interface Division {
  readonly split: Split;
  /** The replicas of the parent. Each one creates a replica of the child. */
  readonly voters: readonly number[];
  /** Set if an earlier partition has had the child's number. */
  readonly removal?: Removal | undefined;
}
