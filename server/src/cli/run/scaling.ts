/** Decides how many processes a unit needs. It has no clock: the time comes with each observation. */

/** The options of `tuplet run` that concern the number of processes. */
export interface ScalingLimits {
  readonly min: number;
  readonly max: number;
  /** Processes are added if a ready job has waited this long, in ms. */
  readonly maxWaitMs: number;
  /** Processes are removed if they were not needed for this long, in ms. */
  readonly idleMs: number;
}

/** The jobs that a worker could take now. Those behind a limit, an order or a delay do not count. */
export interface Backlog {
  readonly ready: number;
  /** How many processes could start all of them at once. */
  readonly processes: number;
  /** Time since the oldest one was written, in ms. */
  readonly oldestMs: number;
  /** The position of their worker in its unit. */
  readonly worker: number;
}

/** The state of a unit at one time. */
export interface Observation {
  readonly nowMs: number;
  /** Undefined if the servers do not answer. */
  readonly backlog: Backlog | undefined;
  /** How many processes the running handlers would fill, such as 2.5. */
  readonly load: number;
  /** Number of processes that take jobs. */
  readonly working: number;
  /** For each worker, how many jobs it has finished so far. */
  readonly done: readonly number[];
  /** False while processes start or fail. Then nothing shows whether their number is right. */
  readonly isSteady: boolean;
  /** False if a process that stops might not be able to start again. */
  readonly canShrink: boolean;
}

/** A new number of processes. */
export interface Change {
  readonly from: number;
  readonly to: number;
  readonly reason: string;
}

/** An observation with ready jobs. */
interface Sample {
  readonly atMs: number;
  readonly ready: number;
  readonly working: number;
  readonly isSteady: boolean;
  /** How many jobs their worker has finished so far. */
  readonly done: number;
}

/** The processes that remain must have at most this load, or they would soon be too few. */
const loadMax = 0.8;
/** No process is added for a backlog that shrinks fast enough to be gone within this many ms. */
const drainMs = 5_000;
/** The speed of the processes is measured over this many ms: longer than several rounds of starts. */
const measuredMs = 30_000;
/** Fewer finished jobs say too little about that speed. */
const measuredJobsMin = 5;

/** Time between two observations, in ms: twice within the shorter limit, and at least once in 5 s. */
export function intervalOf({ maxWaitMs, idleMs }: ScalingLimits): number {
  return Math.min(5_000, Math.max(50, Math.min(maxWaitMs, idleMs) / 2));
}

/** Adds processes while jobs wait too long, at most as many as there are, and removes idle ones. */
export class Scaling {
  readonly #limits: ScalingLimits;
  #wanted: number;
  /** The last observation with ready jobs, and since when there have been some without a break. */
  #waiting: { sinceMs: number; atMs: number; ready: number; worker: number } | undefined;
  /** The recent observations of that period, as long as the same worker had the oldest job. */
  #samples: readonly Sample[] = [];
  /** The present period in which no job has waited too long. */
  #calm: { readonly sinceMs: number; loadSum: number; observations: number } | undefined;

  constructor(limits: ScalingLimits) {
    this.#limits = limits;
    this.#wanted = limits.min;
  }

  get wanted(): number {
    return this.#wanted;
  }

  /** Returns the change that this observation causes, if any. */
  observe(observation: Observation): Change | undefined {
    const { nowMs, backlog, isSteady } = observation;
    const before = this.#waiting;
    const sinceMs = before?.sinceMs ?? nowMs;
    this.#sample(observation);
    this.#waiting = backlog?.ready ? { ...backlog, sinceMs, atMs: nowMs } : undefined;
    if (backlog === undefined || !isSteady) {
      this.#calm = undefined;
      return undefined;
    }
    const { ready, processes, oldestMs } = backlog;
    const jobs = ready === 1 ? '1 job is ready' : `${ready} jobs are ready`;
    if (ready > 0 && this.#wanted === 0) return this.#change(1, jobs);
    // A job that was delayed, queued or retried is older than its wait. A negative age means that the
    // clocks differ.
    const waitedMs = Math.min(nowMs - sinceMs, oldestMs < 0 ? Number.POSITIVE_INFINITY : oldestMs);
    if (before === undefined || ready === 0 || waitedMs < this.#limits.maxWaitMs)
      return this.#shrink(observation, ready);
    this.#calm = undefined;
    const drainedPerMs = (before.ready - ready) / (nowMs - before.atMs);
    if (ready <= drainedPerMs * drainMs) return undefined;
    // The backlog also grows while processes start. That must not call for more and more of them.
    const needed = this.#needed(Math.max(drainMs, waitedMs));
    const added = Math.ceil(Math.min(this.#wanted, processes, needed - this.#wanted));
    if (added <= 0) return undefined;
    const reason = `${jobs}, the oldest for ${(waitedMs / 1_000).toFixed(1)} s`;
    return this.#change(this.#wanted + added, reason);
  }

  #sample({ nowMs, backlog, working, done, isSteady }: Observation): void {
    const isSame = backlog?.ready && backlog.worker === this.#waiting?.worker;
    const recent = isSame ? this.#samples.filter(({ atMs }) => nowMs - atMs <= measuredMs) : [];
    const { ready = 0, worker = 0 } = backlog ?? {};
    this.#samples = [...recent, { atMs: nowMs, ready, working, isSteady, done: done[worker] ?? 0 }];
  }

  /**
   * How many processes keep up with the new jobs, or could finish the backlog within `withinMs`.
   * Infinity if that is not known.
   */
  #needed(withinMs: number): number {
    const samples = this.#samples;
    const [first, last] = [samples[0], samples.at(-1)];
    // The best speed counts. If processes slow each other down, more of them would make that worse.
    const counts = new Set(samples.map(({ working }) => working));
    const steady = [...counts].flatMap(
      (count) => jobMsOf(samples, ({ isSteady, working }) => isSteady && working === count) ?? [],
    );
    const jobMs = steady.length > 0 ? Math.min(...steady) : jobMsOf(samples, () => true);
    if (!first || !last || jobMs === undefined) return Number.POSITIVE_INFINITY;
    const newPerMs = (last.done + last.ready - first.done - first.ready) / (last.atMs - first.atMs);
    return Math.max(newPerMs / loadMax, last.ready / withinMs) * jobMs;
  }

  /** For a unit whose jobs cannot be counted. */
  keepOne(): Change | undefined {
    return this.#wanted === 0 ? this.#change(1, 'there may be jobs') : undefined;
  }

  #shrink({ nowMs, load, canShrink }: Observation, ready: number): Change | undefined {
    this.#calm ??= { sinceMs: nowMs, loadSum: 0, observations: 0 };
    const calm = this.#calm;
    calm.loadSum += load;
    calm.observations += 1;
    if (nowMs - calm.sinceMs < this.#limits.idleMs) return undefined;
    this.#calm = undefined;
    const used = Math.max(load, calm.loadSum / calm.observations);
    const needed = Math.max(Math.ceil(used / loadMax), Math.min(ready, 1));
    if (!canShrink || needed >= this.#wanted) return undefined;
    return this.#change(needed, `they were ${Math.round((100 * used) / this.#wanted)}% busy`);
  }

  #change(count: number, reason: string): Change | undefined {
    const from = this.#wanted;
    this.#wanted = Math.min(this.#limits.max, Math.max(this.#limits.min, count));
    this.#calm = undefined;
    return this.#wanted === from ? undefined : { from, to: this.#wanted, reason };
  }
}

/**
 * The time that a process needs for each job, between the samples that count. While jobs are ready, it
 * works at full speed. Undefined if too few jobs were finished.
 */
function jobMsOf(
  samples: readonly Sample[],
  counts: (sample: Sample) => boolean,
): number | undefined {
  let [processMs, done] = [0, 0];
  for (const [at, from] of samples.entries()) {
    const to = samples[at + 1];
    if (to === undefined || !counts(from) || !counts(to)) continue;
    processMs += from.working * (to.atMs - from.atMs);
    done += to.done - from.done;
  }
  return done < measuredJobsMin ? undefined : processMs / done;
}
