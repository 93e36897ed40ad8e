import type { CallId, LogIndex, PartitionId, RouterId, Term } from '../../../base/ids.ts';
import type { StateLimits } from '../../../base/limits.ts';
import type { Answer, BetweenLeaders, FromLeader } from '../../../schema/gen/coordination.ts';
import type { Command } from '../../../schema/gen/log.ts';
import type { Outcome } from '../../partition/outcome.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import type { ComparisonMeter } from '../../partition/store/comparison-meter.ts';
import type { InnerPorts } from './ports.ts';

/**
 * Lets a part of a leader read the replicated state, log entries and answer calls. A part that needs no more does not
 * see locks, reservations, searches or the wait queue, which are in `LeaderContext`.
 */
export interface LeaderBasics {
  readonly partition: PartitionId;
  readonly epoch: Term;
  /** The revision at which this leader began. See AttemptId. */
  readonly leadership: LogIndex;
  readonly state: PartitionState;
  readonly ports: InnerPorts;
  readonly limits: StateLimits;
  /** The meter of the state's tuples. */
  readonly comparisons: ComparisonMeter;
  /** Monotonic time of the current message, entry or tick, in ms. */
  readonly nowMs: number;
  /** Returns increasing numbers for waiting calls and queues. */
  nextSerial(): number;
  /** Changes the state and logs that. Afterwards, the numbers of rows and the views of their bytes are invalid. */
  apply(command: Command): Outcome;
  /** Calls `run` when the commands so far are durable. Long work continues in this way, so that it leaves room for calls. */
  afterSync(run: () => void): void;
  /** Sends an answer to the call's router when `revision` is durable. Default: that of the state. */
  answer(to: RouterId, call: CallId, answer: Answer, revision?: LogIndex): void;
  /** Like `answer`, for a message to the leader of a partition, which may be this one. The message can be lost. */
  sendLeader(to: PartitionId, message: BetweenLeaders, revision?: LogIndex): void;
  /** Like `answer`, for a message to a router of this node. It is lost if there is none. */
  sendLocal(message: FromLeader): void;
}
