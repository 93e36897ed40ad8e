/** Wakes jobs that wait for room without a worker, as soon as they fit (semantics 10.4). */
import type { SpaceId } from '../../../base/ids.ts';
import type { Room, SettledClaim } from '../../../schema/gen/log.ts';
import type { RequestRejection } from '../../../schema/rejections.ts';
import { jobsWork } from '../../partition/jobs/job-work.ts';
import { batches } from '../../partition/store/batches.ts';
import type { Row } from '../../partition/store/rows.ts';
import { lackOfRoom, rejectionOfGrowth } from '../context/admission.ts';
import { growthOfJobs } from '../context/growth.ts';
import type { LeaderContext } from '../context/leader-context.ts';

/** Pause between two checks, in ms. Woken jobs can use their room meanwhile. */
const checkEveryMs = 1_000;
/** Maximum number of jobs of a space in one check. The longest waiting come first. */
const jobsPerCheckMax = 1_000;

export class RoomWaiters {
  /** Why jobs wait, for the alarm. It names the limit to raise. Undefined if no job is blocked. */
  problem: string | undefined;
  readonly #context: LeaderContext;
  #checkAtMs = 0;

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  tick(): void {
    const { state, nowMs } = this.#context;
    if (nowMs < this.#checkAtMs) return;
    this.#checkAtMs = nowMs + checkEveryMs;
    this.problem = undefined;
    for (const [space, rows] of [...state.jobs.withoutRoom]) this.#wake(space, rows);
  }

  #wake(space: SpaceId, rows: ReadonlySet<Row>): void {
    const { state, limits } = this.#context;
    const woken: SettledClaim[] = [];
    let granted: Room = { tuples: 0, bytes: 0 };
    for (const row of rows.values().take(jobsPerCheckMax)) {
      const { tuples = 0, bytes = 0 } = state.jobs.of(row).lacks ?? {};
      const sum = { tuples: granted.tuples + tuples, bytes: granted.bytes + bytes };
      const rejection = bytes === 0 ? this.#shortage(space) : this.#rejectionOf(space, sum);
      if (rejection === undefined) {
        granted = sum;
        const [tuple, revision] = [state.tuples.idOf(row), state.tuples.rows.revision(row)];
        woken.push({ tuple, revision, settlement: { kind: 'release', retryMs: 0 } });
      } else if (woken.length === 0) this.problem ??= rejection.message;
    }
    const [claims] = batches(limits, woken, ({ tuple }) => jobsWork(state, [tuple]));
    if (claims !== undefined)
      this.#context.apply({ kind: 'settle', operation: undefined, space, claims });
  }

  /** A job that needs an unknown amount waits until most of the reserve is free. */
  #shortage(space: SpaceId): RequestRejection | undefined {
    const { ports, limits, budgets } = this.#context;
    const newWork = { ...growthOfJobs(space, { tuples: 1, bytes: 1 }), hasJob: false };
    if (ports.exceedsQuota(space)) return ports.overQuota(newWork);
    const isShort = ports.usedReserveBytes() > limits.workReserveBytes / 2;
    return (isShort ? lackOfRoom(this.#context) : undefined) ?? budgets.rejectionOfSteps(space);
  }

  #rejectionOf(space: SpaceId, room: Room): RequestRejection | undefined {
    const growth = growthOfJobs(space, room);
    return (
      rejectionOfGrowth(this.#context, growth) ?? this.#context.budgets.rejectionOfSteps(space)
    );
  }
}
