/**
 * What the jobs of one space must do, according to docs/reference/semantics.md. It shares no code with
 * the server. Where the semantics leave a choice, the caller says what the server has chosen.
 */
import assert from 'node:assert';
import type {
  Options,
  Outcome,
  Scope,
  Settings,
  Version,
  Wait,
  WorkerSettings,
} from './programs.ts';
import { failuresMax, takesMax, tickMs, times, weights } from './programs.ts';

export interface Job extends Version {
  /** The position of its write in the program. */
  number: number;
  writtenMs: number;
  /** The older versions that must be gone or dead first. */
  older: Job[];
  /** The results of its steps and waits, by name. */
  readonly steps: Record<string, unknown>;
  isUrgent: boolean;
  claim?: Claim | undefined;
  /** When its delay, its pause before a retry, or its wait ends. */
  dueMs?: number | undefined;
  wait?: { readonly name: string; readonly count: number } | undefined;
  deadlineMs?: number | undefined;
  ending?: 'stopped' | 'late' | 'failed';
  isDead: boolean;
  isReplaced: boolean;
  wasTaken: boolean;
  /** Whether it continues after a wait, which a rate does not count. */
  isResuming?: boolean;
  /** Whether the worker of its last claim had `onDead`. */
  hadOnDead: boolean;
  errors: number;
  crashes: number;
  /** The largest batch that it can be part of. */
  batchMax: number;
}

/** The jobs of one call of a handler share a claim. */
export interface Claim extends WorkerSettings {
  readonly timeoutMs: number;
  /** The jobs that went to the handler, and not to `onDead`. */
  readonly handled: Job[];
}

const noFailures = { errors: 0, crashes: 0, batchMax: Infinity };
const waits = {
  sleep: { count: 0, ms: times.sleepMs },
  waitForOne: { count: 1, ms: Infinity },
  waitForTwo: { count: 2, ms: times.waitMs },
};
const transaction = {
  batch: 1,
  prefersUrgent: false,
  hasOnDead: false,
  hasDeadline: false,
  hasTimeout: false,
};

export class Model {
  /** The jobs in the space, the oldest first. */
  jobs: Job[] = [];
  /** The tuples that jobs can wait for. */
  signals: [tag: 'signal', job: number, number: number][] = [];
  /** The numbers of the jobs whose results were written. */
  readonly results: number[] = [];
  /** How the jobs have ended, such as `7 cancelled`. */
  readonly history: string[] = [];
  /** A counter that transactions increase, and the job that has joined it to its claim. */
  readonly account: { balance: number; job?: Job | undefined } = { balance: 0 };
  settings: Settings;
  readonly #takes: { readonly key: string; readonly atMs: number }[] = [];
  #nowMs = 0;

  constructor(settings: Settings) {
    this.settings = settings;
  }

  state(job: Job): 'dead' | 'claimed' | 'delayed' | 'ready' {
    if (job.isDead) return 'dead';
    if (job.claim !== undefined) return 'claimed';
    return job.dueMs !== undefined || job.older.length > 0 ? 'delayed' : 'ready';
  }

  /** Semantics 7.10: whether another job of its key runs, or must run first. */
  waitsForOrder(job: Job): boolean {
    const others = this.jobs.filter((one) => !one.isDead && this.#key(one) === this.#key(job));
    const isFirst = others[0] === job && others.every(({ claim }) => claim === undefined);
    return this.settings.isOrdered && !job.isDead && job.claim === undefined && !isFirst;
  }

  /** Semantics 7.8 and 7.9: whether a limit is reached for a ready job. */
  waitsForLimit(job: Job, limit: 'concurrency' | 'rate'): boolean {
    const keys =
      limit === 'rate'
        ? this.#takes
            .filter(({ atMs }) => atMs + times.periodMs > this.#nowMs)
            .map(({ key }) => key)
        : this.#runningKeys();
    const isReached = (scope: Scope): boolean =>
      keys.filter((key) => scope === 'total' || key === this.#key(job)).length >= takesMax[scope];
    return this.state(job) === 'ready' && this.settings[limit].some(isReached);
  }

  /** Semantics 7.14. */
  define(options: Options): void {
    this.settings = { ...this.settings, ...options };
  }

  /** The job that `get` finds (7.4 and 7.5). */
  present(version: Pick<Version, 'tenant' | 'page'>): Job | undefined {
    return this.withKey(version).findLast(({ isReplaced }) => !isReplaced);
  }

  /** Semantics 7.3: a job whose `onDead` has failed no longer has its unique key. */
  withKey(version: Pick<Version, 'tenant' | 'page'>): Job[] {
    return this.matches(version).filter((job) => !(job.isDead && job.hadOnDead && job.ending));
  }

  matches({ tenant, page }: Pick<Version, 'tenant' | 'page'>): Job[] {
    return this.jobs.filter((job) => job.tenant === tenant && job.page === page);
  }

  /** Semantics 3.35 and 7.1. */
  write(number: number, version: Version): void {
    const replaced = version.replaces === 'no' ? [] : this.matches(version);
    let writtenMs = this.#nowMs;
    let dueMs = this.#nowMs + (version.isDelayed ? times.delayMs : 0);
    if (version.replaces === 'withMaxDelay') {
      for (const old of replaced)
        if (!old.wasTaken && !old.ending) writtenMs = Math.min(writtenMs, old.writtenMs);
      dueMs = Math.min(dueMs, writtenMs + times.maxDelayMs);
    }
    for (const old of replaced) {
      old.isReplaced = !old.isDead;
      if (old.claim === undefined) this.#discard(old);
    }
    const fresh = { isDead: false, isReplaced: false, wasTaken: false };
    const job = { ...version, ...fresh, ...noFailures, hadOnDead: false, number, writtenMs, dueMs };
    this.jobs.push({ ...job, older: replaced, steps: {} });
    this.#settle();
  }

  /** Semantics 7.4. A ready job that has left no traces keeps its id and its age. */
  put(number: number, version: Version): void {
    const [job, ...others] = this.withKey(version);
    const isFresh =
      job !== undefined &&
      this.state(job) === 'ready' &&
      job.errors + job.crashes + Object.keys(job.steps).length + others.length === 0 &&
      !job.ending &&
      !job.isReplaced;
    if (isFresh) Object.assign(job, version, { number, isDelayed: false, writtenMs: this.#nowMs });
    else this.write(number, { ...version, isDelayed: false, replaces: 'yes' });
  }

  signal(number: number, job: Job): void {
    this.signals.push(['signal', job.number, number]);
    this.#settle();
  }

  /**
   * A worker asks for jobs. `found`: those that the server has claimed for it, or changed. `kept`:
   * those that the worker has not returned at once, because their batch would be too large (5.25).
   */
  claim(worker: WorkerSettings, found: readonly Job[], kept: readonly Job[]): Claim {
    // A take ends with the jobs that it keeps, so it has found the others first.
    const inOrder = [...found.filter((job) => !kept.includes(job)), ...kept];
    const claim = this.#take(worker, inOrder, this.jobs);
    const batch = this.claimed(claim);
    const size = Math.min(...batch.map(({ batchMax }) => batchMax));
    for (const job of batch)
      if (kept.length >= size && !kept.includes(job)) this.#refund(job);
      else if (job.ending === undefined) claim.handled.push(job);
    for (const job of kept) assert(kept.length <= job.batchMax, 'the batch is too large');
    this.#settle();
    return claim;
  }

  claimed(claim: Claim): Job[] {
    return this.jobs.filter((job) => job.claim === claim);
  }

  /** Semantics 5.20 and 5.27. `hasRun`: whether the function of the step was called. */
  step(claim: Claim, job: Job, name: string, hasRun: boolean): boolean {
    const isChecked = claim.handled.includes(job) && (claim.hasOnDead || claim.hasDeadline);
    // Other workers learn of the end of their work a moment later.
    const runsLate = hasRun && !isChecked;
    if (job.claim !== claim) return runsLate;
    if (name in job.steps || (this.#isInterrupted(job) && !runsLate)) return false;
    job.steps[name] = job.number;
    return true;
  }

  /** Returns whether the account has joined the claim of the job (5.13). */
  join(job: Job): boolean {
    if (this.account.job !== undefined) return false;
    this.account.job = job;
    return true;
  }

  /** Makes the next job of a tenant urgent, and increases the account, or does neither (5.22). */
  transact(tenant: string): Job | undefined {
    if (this.account.job !== undefined) return undefined;
    const jobs = this.jobs.filter((job) => job.tenant === tenant);
    const [job] = this.claimed(this.#take(undefined, [], jobs));
    if (job === undefined) return undefined;
    job.isUrgent = true;
    this.account.balance += 1;
    this.#return(job);
    this.#settle();
    return job;
  }

  /** `aborted`: the jobs whose worker knows that they were stopped. It reports no failure for these. */
  finish(claim: Claim, outcome: Outcome, aborted: readonly Job[], unfailed: readonly Job[]): void {
    for (const job of this.claimed(claim)) {
      const together = claim.handled.includes(job) ? claim.handled.length : 1;
      // The node may have sent an interruption that crossed the failure. It then counts no failure,
      // although the handler's signal never aborts. Only the server's count shows which came first.
      const failsAlone = outcome === 'retry' || (outcome === 'giveUp' && together === 1);
      const wasCrossed = failsAlone && this.#isInterrupted(job) && unfailed.includes(job);
      if (aborted.includes(job) || wasCrossed) this.#return(job);
      else if (outcome === 'retry') this.#fail(job, 'errors', this.#nowMs + times.retryMs);
      else if (outcome !== 'complete' && together > 1) {
        // The batch fails as a whole, or a job with a wait of its own must run alone (5.25).
        job.batchMax = outcome === 'giveUp' ? Math.ceil(together / 4) : 1;
        this.#return(job);
      } else if (outcome === 'giveUp') this.#fail(job, 'errors', 'never');
      else if (this.#isInterrupted(job)) this.#return(job);
      else if (outcome === 'complete' || outcome in job.steps) this.#complete(job);
      else this.#wait(job, outcome);
    }
    this.#settle();
  }

  /** Ends all claims (5.4). */
  killWorkers(): void {
    for (const job of this.jobs) if (job.claim !== undefined) this.#fail(job, 'crashes');
    this.#settle();
  }

  stop(jobs: readonly Job[]): void {
    for (const job of jobs) this.#end(job, 'stopped');
    this.#settle();
  }

  cancel(jobs: readonly Job[]): void {
    for (const job of jobs) this.#remove(job, 'cancelled');
    this.#settle();
  }

  /** Returns the jobs that were dead, or waited for a retry (5.10). */
  redrive(jobs: readonly Job[]): Job[] {
    const failed = jobs.filter(
      (job) => job.isDead || (this.state(job) === 'delayed' && job.errors + job.crashes > 0),
    );
    for (const job of failed)
      Object.assign(job, { isDead: false, dueMs: undefined, ...noFailures });
    this.#settle();
    return failed;
  }

  tick(): void {
    for (let ms = 0; ms < tickMs; ms += 1_000) {
      this.#nowMs += 1_000;
      for (const job of this.jobs) {
        if (job.claim?.timeoutMs === this.#nowMs) this.#fail(job, 'crashes');
        if (job.deadlineMs === this.#nowMs) this.#end(job, 'late');
      }
      this.#settle();
    }
  }

  /** Claims jobs for a worker, or one for a transaction (5.24 and 5.27). Prefers `found`, in its order. */
  #take(worker: WorkerSettings | undefined, found: readonly Job[], matches: Job[]): Claim {
    const timeoutMs = worker?.hasTimeout ? this.#nowMs + times.claimMs : Infinity;
    const claim: Claim = { ...(worker ?? transaction), timeoutMs, handled: [] };
    const isReserved = (job: Job) => job.ending !== undefined && job.hadOnDead && !claim.hasOnDead;
    // The server may have noticed only now that such a job is late.
    let wanted = matches.filter((job) => !isReserved(job) || found.includes(job));
    while (this.claimed(claim).length < claim.batch) {
      const allowed = this.#next(claim, wanted);
      const [choice] = found.flatMap((one) => allowed.filter((job) => job === one));
      // A batch need not be full if a job is ending, or needs a smaller one.
      const isDue = this.claimed(claim).some((job) => job.ending || job.batchMax < Infinity);
      const job = choice ?? (isDue ? undefined : allowed[0]);
      if (job === undefined) break;
      const deadlineMs = claim.hasDeadline ? job.writtenMs + times.deadlineMs : Infinity;
      if (deadlineMs <= this.#nowMs) this.#end(job, 'late');
      if (job.ending === undefined || claim.hasOnDead) {
        Object.assign(job, { claim, wasTaken: true });
        if (worker) Object.assign(job, { deadlineMs, hadOnDead: worker.hasOnDead });
        if (!job.isResuming) this.#takes.push({ key: this.#key(job), atMs: this.#nowMs });
      } else if (isReserved(job)) wanted = wanted.filter((other) => other !== job);
      else this.#fail(job, 'errors', 'never');
      this.#settle();
    }
    return claim;
  }

  /** The jobs that a take may find next (3.24, 7.7 to 7.11). Keys with equal loads can come in any order. */
  #next(worker: WorkerSettings, wanted: Job[]): Job[] {
    const { hasPriority, fairness } = this.settings;
    let jobs = wanted.filter((job) => this.#canRun(job));
    if (worker.prefersUrgent) jobs = highest(jobs, ({ isUrgent }) => Number(isUrgent));
    if (hasPriority) jobs = highest(jobs, ({ priority }) => priority);
    if (fairness === 'none') return jobs.slice(0, 1);
    const oldest = jobs.filter(
      (job) => job === jobs.find((one) => this.#key(one) === this.#key(job)),
    );
    return highest(oldest, (job) => -this.#load(job));
  }

  #canRun(job: Job): boolean {
    const isLimited =
      this.waitsForLimit(job, 'concurrency') ||
      (!job.isResuming && this.waitsForLimit(job, 'rate'));
    return this.state(job) === 'ready' && !this.waitsForOrder(job) && !isLimited;
  }

  #load(job: Job): number {
    const weight = this.settings.fairness === 'weighted' ? (weights[job.tenant] ?? 1) : 1;
    return Math.floor(this.#runningKeys().filter((key) => key === this.#key(job)).length / weight);
  }

  #key({ tenant, page }: Job): string {
    return this.settings.isUnique ? `${tenant} ${page}` : tenant;
  }

  /** The key of each claimed job. */
  #runningKeys(): string[] {
    return this.jobs.filter(({ claim }) => claim !== undefined).map((job) => this.#key(job));
  }

  /** Whether the job has become ending while a handler has it (5.26). */
  #isInterrupted(job: Job): boolean {
    return job.ending !== undefined && job.claim?.handled.includes(job) === true;
  }

  #complete(job: Job): void {
    if (this.account.job === job) this.account.balance += 1;
    this.results.push(job.number);
    if (job.ending === undefined) this.#remove(job, 'completed');
    else this.#remove(job, job.ending === 'stopped' ? 'stopped' : 'failed');
  }

  /** Semantics 5.32. */
  #wait(job: Job, name: Wait): void {
    const { count, ms } = waits[name];
    const { ending } = job;
    this.#return(job);
    // A job that was replaced does not wait.
    if (job.ending !== ending) return;
    Object.assign(job, { wait: { name, count }, dueMs: this.#nowMs + ms, ...noFailures });
    job.isResuming = true;
    if (name === 'sleep') job.steps[name] = [];
  }

  /** Semantics 5.8, 5.10 and 5.23. */
  #fail(job: Job, kind: 'errors' | 'crashes', retryAt?: number | 'never'): void {
    const isInOnDead = job.claim?.handled.includes(job) === false;
    // Its next crash exhausts the job, so it must run alone.
    if (kind === 'crashes' && job.claim?.batch !== 1) job.batchMax = 1;
    job[kind] += 1;
    job.isResuming = false;
    this.#return(job);
    if (!this.jobs.includes(job)) return;
    if (retryAt !== 'never' && (isInOnDead || job[kind] < failuresMax)) {
      if (isInOnDead || job.ending === undefined) job.dueMs = retryAt;
    } else if (job.hadOnDead && !isInOnDead) job.ending ??= 'failed';
    else this.#die(job);
  }

  /** Ends a claim without completing its job. */
  #return(job: Job): void {
    job.claim = undefined;
    if (job.isReplaced) this.#discard(job);
  }

  /** Returns a job as if no take had counted for it. */
  #refund(job: Job): void {
    const at = this.#takes.findLastIndex(({ key }) => key === this.#key(job));
    if (!job.isResuming) this.#takes.splice(at, 1);
    this.#return(job);
  }

  /** Gets rid of an older version (3.35). */
  #discard(job: Job): void {
    if (job.hadOnDead && (job.ending || Object.keys(job.steps).length > 0))
      this.#end(job, 'stopped');
    else this.#remove(job, 'cancelled');
  }

  /** Semantics 5.26 and 5.33. */
  #end(job: Job, cause: 'stopped' | 'late'): void {
    if (job.ending !== undefined) return;
    Object.assign(job, { ending: cause, dueMs: undefined, wait: undefined, older: [] });
  }

  #die(job: Job): void {
    // A version whose `onDead` has failed stays, and is no longer tied to a newer one.
    Object.assign(job, { isDead: true, isReplaced: false });
    this.history.push(`${job.number} dead`);
  }

  #remove(job: Job, outcome: string): void {
    job.claim = undefined;
    this.jobs = this.jobs.filter((other) => other !== job);
    this.history.push(`${job.number} ${outcome}`);
  }

  /** Does all that follows from a change: ends delays and waits. */
  #settle(): void {
    if (this.account.job?.claim === undefined) this.account.job = undefined;
    for (const job of this.jobs)
      job.older = job.older.filter((old) => this.jobs.includes(old) && !old.isDead);
    for (const job of this.jobs) this.#wake(job);
  }

  #wake(job: Job): void {
    const count = job.wait?.count ?? 0;
    const found = this.signals.filter(([, number]) => number === job.number).slice(0, count);
    const taken = found.length === count ? found : [];
    if (taken.length === 0 && (job.dueMs ?? Infinity) > this.#nowMs) return;
    this.signals = this.signals.filter((signal) => !taken.includes(signal));
    if (job.wait !== undefined) job.steps[job.wait.name] = taken;
    job.wait = undefined;
    job.dueMs = undefined;
  }
}

function highest(jobs: readonly Job[], rank: (job: Job) => number): Job[] {
  return jobs.filter((job) => rank(job) === Math.max(...jobs.map(rank)));
}
