import type { TupleId } from '../../base/ids.ts';
import { jobsWork } from '../partition/jobs/job-work.ts';
import { batches } from '../partition/store/batches.ts';
import type { LeaderBasics } from './context/leader-basics.ts';

/** An idle partition logs its clock this often, so that it does not look like an outage, in ms. */
const idleTimestampMs = 3_600_000;

/** Applies the commands that no call asks for, at most one of each kind for each sync. */
export class Housekeeping {
  readonly #context: LeaderBasics;
  #isExpiring = false;
  #isGivingBack = false;

  constructor(context: LeaderBasics) {
    this.#context = context;
  }

  /**
   * E5: removes tuples whose lease has expired, and makes tuples ready whose delay or claim is over
   * (semantics 4.25, 5.5, 7.1). Every log entry also removes old events and results. An idle
   * partition therefore gets an EXPIRE entry without tuples (8.8), at least every
   * `idleTimestampMs`, and also if the level of the cluster was lowered: the partition's next
   * snapshot is written at the level of its last entry.
   */
  tick(): void {
    if (this.#isExpiring) return;
    const { state, ports } = this.#context;
    if (state.level > ports.map.level) {
      this.#expire([]);
      return;
    }
    const forgetMs = Math.min(state.nextForgetMs(), state.timestampMs + idleTimestampMs);
    const nextMs = Math.min(state.tuples.deadlines.nextMs, forgetMs);
    const timestampMs = ports.timestampMs();
    if (nextMs > timestampMs) return;
    const [tuples = []] = batches(state.limits, state.expiredRows(timestampMs), (tuple) =>
      jobsWork(state, [tuple]),
    );
    if (tuples.length === 0 && forgetMs > timestampMs) return;
    this.#expire(tuples);
  }

  #expire(tuples: readonly TupleId[]): void {
    this.#isExpiring = true;
    this.#context.apply({ kind: 'expire', tuples });
    this.#context.afterSync(() => {
      this.#isExpiring = false;
      this.tick();
    });
  }

  /**
   * Returns tuples to the space after a session has ended or its low watermark has moved. One log
   * command has room for a limited number. The rest waits in a replicated queue for more GIVE-BACK
   * commands. Call it while tuples wait there.
   */
  giveBack(): void {
    if (this.#isGivingBack) return;
    this.#isGivingBack = true;
    this.#context.apply({ kind: 'give-back' });
    this.#context.afterSync(() => {
      this.#isGivingBack = false;
    });
  }
}
