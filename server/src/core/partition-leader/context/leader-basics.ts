import type { CallId, LogIndex, PartitionId, RouterId, Term } from '../../../base/ids.ts';
import type { StateLimits } from '../../../base/limits.ts';
import type { Answer } from '../../../schema/gen/coordination.ts';
import type { Command } from '../../../schema/gen/log.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import type { ComparisonMeter } from '../../partition/store/comparison-meter.ts';
import type { LeaderPorts, Settle } from './ports.ts';

/**
 * Lets a part of a leader read the replicated state, log entries and answer calls. A part that needs no more does not
 * see locks, reservations, searches or the wait queue, which are in `LeaderContext`.
 */
export interface LeaderBasics {
  readonly partition: PartitionId;
  readonly epoch: Term;
  /** The applied index at which this leader began. See AttemptId. */
  readonly leadership: LogIndex;
  readonly state: PartitionState;
  readonly ports: LeaderPorts;
  readonly limits: StateLimits;
  /** The meter of the state's tuples. */
  readonly comparisons: ComparisonMeter;
  /** Monotonic time of the current message, entry or tick, in ms. */
  readonly nowMs: number;
  /** Returns increasing numbers for waiting calls and queues. */
  nextSerial(): number;
  /** Appends an entry to the log. `settle` receives its outcome if this leader still leads. */
  propose(command: Command, settle: Settle): void;
  /** Sends an answer to the call's router. */
  answer(to: RouterId, call: CallId, answer: Answer): void;
}
