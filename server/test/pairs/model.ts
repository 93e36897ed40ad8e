/**
 * What the jobs of one space must do, according to docs/reference/semantics.md. It shares no code with
 * the server. Where the semantics leave a choice, the caller says what the server has chosen.
 */
import assert from 'node:assert';
import {
  failuresMax,
  type Options,
  type Outcome,
  type Scope,
  type Settings,
  takesMax,
  tickMs,
  times,
  type Version,
  type Wait,
  type WorkerSettings,
  weights,
} from './programs.ts';

export interface Job extends Version {
  /** The position of its first write in the program. */
  readonly number: number;
  /** The position of the operation that has set its contents. */
  revision: number;
  writtenMs: number;
  leaseEndMs: number;
  /** After a debounced put: how it starts over when it has ended. */
  restart?: { readonly sinceMs: number; readonly dueMs: number; isCancelled?: true } | undefined;
  /** After a debounced put: the contents that its run has begun with. */
  input?: Job | undefined;
  wasDebounced?: boolean;
  /** The results of its steps and waits, by name. */
  steps: Record<string, unknown>;
  isUrgent: boolean;
  claim?: Claim | undefined;
  /** When its delay, its pause before a retry, or its wait ends. */
  dueMs?: number | undefined;
  wait?: { readonly name: string; readonly count: number } | undefined;
  /** The timeout of a wait that new fields have ended. */
  keptDueMs?: number | undefined;
  deadlineMs?: number | undefined;
  ending?: 'cancelled' | 'late' | 'expired' | 'failed' | undefined;
  isDead: boolean;
  wasTaken: boolean;
  /** Whether it continues after a wait, which a rate does not count. */
  isResuming?: boolean;
  /** Whether its transaction was woken, and has not run since. */
  isAwaited?: boolean;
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
  takeSignal: { count: 1, ms: Infinity },
};

/** What a job has when it is written, or starts over. */
function fresh(writtenMs: number, dueMs: number) {
  const flags = { isDead: false, wasTaken: false, hadOnDead: false, isResuming: false };
  const none = { claim: undefined, wait: undefined, deadlineMs: undefined, ending: undefined };
  const run = { restart: undefined, input: undefined, steps: {}, keptDueMs: undefined };
  return { ...flags, ...none, ...noFailures, ...run, writtenMs, dueMs };
}

function hasSteps({ steps }: Job): boolean {
  return Object.keys(steps).length > 0;
}

/** Semantics 15.7: whether its run must finish before it starts over. */
function mustFinish(job: Job): boolean {
  return job.claim !== undefined || job.ending !== undefined || hasSteps(job);
}

/** Semantics 7.9. */
function skipsRate({ isResuming, ending }: Job): boolean {
  return isResuming === true || ending !== undefined;
}

/** Semantics 5.27. */
function hasNothingToUndo(job: Job): boolean {
  return (
    (job.ending === 'cancelled' || job.restart !== undefined) && !job.hadOnDead && !hasSteps(job)
  );
}

/** Semantics 15.12. */
export function isCancellable({ ending, restart }: Job): boolean {
  return ending === undefined || (restart !== undefined && !restart.isCancelled);
}

/** Semantics 15.6: whether a step has used its present fields. */
export function hasUsedFields({ steps, input }: Job): boolean {
  return input === undefined && Object.keys(steps).some((name) => name !== 'sleep');
}

/** Semantics 15.7: whether a next run can replace this one if it is dead. */
export function canBeReplaced(job: Job): boolean {
  return !hasUsedFields({ ...job, input: undefined }) && !(job.ending && job.hadOnDead);
}

/** Semantics 15.14: whether a write or a put of its key is its successor. */
export function isLeaving(job: Job): boolean {
  return !isCancellable(job) && !job.isDead;
}

/** Semantics 15.14: whether it would stay dead after an early end, and keep its key. */
export function cannotBeUndone(job: Job): boolean {
  return hasSteps(job) && !job.hadOnDead;
}

export class Model {
  /** The jobs in the space, the oldest first. */
  jobs: Job[] = [];
  /** The tuples that jobs can wait for. */
  signals: [tag: 'signal', job: number, number: number][] = [];
  /** The numbers of the jobs whose results were written. */
  readonly results: number[] = [];
  /** How the jobs have ended, such as `7 cancelled`. */
  readonly history: string[] = [];
  /** The balance of each account. */
  balance = 0;
  settings: Settings;
  readonly #takes: { readonly key: string; readonly atMs: number }[] = [];
  #nowMs = 0;

  constructor(settings: Settings) {
    this.settings = withoutRefused(settings);
  }

  state(job: Job): 'dead' | 'claimed' | 'waiting' | 'delayed' | 'ready' {
    if (job.isDead) return 'dead';
    if (job.claim !== undefined) return 'claimed';
    if (job.wait?.count) return 'waiting';
    return job.dueMs !== undefined ? 'delayed' : 'ready';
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
    const { hasPriority, fairness } = this.settings;
    this.settings = withoutRefused({ ...this.settings, ...options });
    if (hasPriority !== this.settings.hasPriority || fairness !== this.settings.fairness)
      for (const job of this.jobs) this.#rerun(job);
  }

  /** Semantics 7.14 and 15.6: a job that waits in a transaction may now have another place, or need something else. */
  #rerun(job: Job): void {
    if (job.wait?.name === 'takeSignal')
      Object.assign(job, { wait: undefined, dueMs: undefined, isAwaited: true });
  }

  /** Semantics 15.6. */
  #changeFields(job: Job): void {
    this.#rerun(job);
    if (!job.wait?.count || job.input !== undefined) return;
    if (job.wait.name === 'waitForTwo') job.keptDueMs = job.dueMs;
    Object.assign(job, { wait: undefined, dueMs: undefined });
  }

  matches({ tenant, page }: Pick<Version, 'tenant' | 'page'>): Job[] {
    return this.jobs.filter((job) => job.tenant === tenant && job.page === page);
  }

  /** Semantics 7.1. */
  write(number: number, version: Version): void {
    const dueMs = this.#nowMs + (version.isDelayed ? times.delayMs : 0);
    const contents = this.#contents(number, version);
    this.jobs.push({ ...contents, ...fresh(this.#nowMs, dueMs), number });
    this.#settle();
  }

  /** Semantics 15.5 to 15.7. */
  put(number: number, version: Version): void {
    const [job] = this.matches(version);
    const { debounces } = version;
    const isDelayed = version.isDelayed && debounces !== 'no';
    if (job === undefined) {
      this.write(number, { ...version, isDelayed });
      return;
    }
    const old = { ...job };
    Object.assign(job, this.#contents(number, { ...version, isDelayed }));
    if (debounces === 'no' && !isLeaving(job)) {
      if (!version.hasLease) job.leaseEndMs = old.leaseEndMs;
      this.#changeFields(job);
    } else this.#debounce(job, old);
    this.#settle();
  }

  /** Semantics 3.12 and 15.6. */
  update(revision: number, job: Job, { isUrgent, isLarge, priority }: Version): void {
    Object.assign(job, { revision, isUrgent, isLarge, priority });
    this.#changeFields(job);
    this.#settle();
  }

  /** Semantics 15.12. */
  cancelAndWrite(number: number, job: Job, version: Version): void {
    this.#interrupt(job, 'cancelled');
    this.put(number, { ...version, debounces: 'yes' });
  }

  #contents(revision: number, version: Version) {
    const leaseEndMs = version.hasLease ? this.#nowMs + times.leaseMs : Infinity;
    return { ...version, revision, leaseEndMs };
  }

  #debounce(job: Job, old: Job): void {
    job.wasDebounced = true;
    const hasMax = job.debounces === 'withMaxDelay';
    const firstMs =
      job.restart?.sinceMs ?? (job.wasTaken || job.ending ? this.#nowMs : job.writtenMs);
    const sinceMs = hasMax ? firstMs : this.#nowMs;
    const dueMs = this.#nowMs + (job.isDelayed ? times.delayMs : 0);
    job.restart = { sinceMs, dueMs: Math.min(dueMs, hasMax ? sinceMs + times.maxDelayMs : dueMs) };
    job.input ??= old;
    if (job.isDead || !mustFinish(job)) Object.assign(job, fresh(sinceMs, job.restart.dueMs));
    else this.#rerun(job);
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
    const claim = this.#take(worker, inOrder);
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
    // `onDead` learns of the end of its claim a moment later.
    if (job.claim !== claim) return hasRun && !claim.handled.includes(job);
    if (name in job.steps || this.#isInterrupted(job)) return false;
    job.steps[name] = job.number;
    return true;
  }

  /** Semantics 15.9: a step that pays. Returns whether it has a result now. */
  pay(claim: Claim, job: Job): boolean {
    if (job.claim !== claim || this.#isInterrupted(job)) return false;
    if (!('pay' in job.steps)) this.balance += 1;
    job.steps['pay'] = job.number;
    return true;
  }

  /**
   * Semantics 15.10: the jobs of a tenant that a transaction can take next. The ending ones before them end
   * (5.27). Of keys with equal loads, only the server knows which it has tried: `ended` has those jobs.
   */
  takeable(tenant: string, ended: readonly Job[]): Job[] {
    const isWanted = (job: Job) =>
      job.tenant === tenant && !hasSteps(job) && !(job.ending && job.hadOnDead);
    for (;;) {
      const allowed = this.#next(false, this.jobs.filter(isWanted));
      const ending = allowed.find((job) => job.ending && ended.includes(job));
      if (ending === undefined) return allowed;
      // The take may end the later matches in the same commit.
      const found = ended.filter((job) => job.ending && isWanted(job) && this.#canRun(job));
      for (const job of found) if (this.jobs.includes(job)) this.#turnAway(job);
      this.#settle();
    }
  }

  /** A transaction takes a job, writes it again, and pays. Only a record keeps its place (15.5). */
  transact(number: number, job: Job, version: Version): void {
    this.balance += 1;
    if (!skipsRate(job)) this.#takes.push({ key: this.#key(job), atMs: this.#nowMs });
    if (this.settings.isUnique) {
      const dueMs = this.#nowMs + (version.isDelayed ? times.delayMs : 0);
      Object.assign(job, this.#contents(number, version), fresh(this.#nowMs, dueMs));
      this.#settle();
    } else {
      this.#remove(job, 'taken');
      this.write(number, version);
    }
  }

  /** `aborted`: the jobs whose worker knows that they are ending. It reports no failure for these. */
  finish(claim: Claim, outcome: Outcome, aborted: readonly Job[], unfailed: readonly Job[]): void {
    for (const job of this.claimed(claim)) {
      const together = claim.handled.includes(job) ? claim.handled.length : 1;
      // The node may have sent an interruption that crossed the failure. It then counts no failure,
      // although the handler's signal never aborts. Only the server's count shows which came first.
      const failsAlone = outcome === 'retry' || (outcome === 'giveUp' && together === 1);
      const wasCrossed = failsAlone && this.#isInterrupted(job) && unfailed.includes(job);
      if (aborted.includes(job) || wasCrossed) this.#return(job);
      else if (outcome === 'retry') this.#fail(job, 'errors', this.#nowMs + times.retryMs);
      else if (outcome === 'completeAndPay' || outcome === 'takeSignal')
        this.#commit(job, outcome, together);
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

  /** Semantics 5.26. Returns the jobs that it has changed. */
  cancel(jobs: readonly Job[]): Job[] {
    const changed = jobs.filter(isCancellable);
    for (const job of changed) {
      this.#interrupt(job, 'cancelled');
      if (job.isDead && hasNothingToUndo(job)) this.#finish(job);
    }
    this.#settle();
    return changed;
  }

  delete(jobs: readonly Job[]): void {
    for (const job of jobs) this.#remove(job, 'deleted');
    this.#settle();
  }

  /** Returns the jobs that were dead, or waited for a retry (5.10). */
  redrive(jobs: readonly Job[]): Job[] {
    const failed = jobs.filter(
      (job) => job.isDead || (this.state(job) === 'delayed' && job.errors + job.crashes > 0),
    );
    for (const job of failed) this.#revive(job);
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

  /** Claims jobs for a worker (5.24 and 5.27). Prefers `found`, in its order. */
  #take(worker: WorkerSettings, found: readonly Job[]): Claim {
    const timeoutMs = worker.hasTimeout ? this.#nowMs + times.claimMs : Infinity;
    const claim: Claim = { ...worker, timeoutMs, handled: [] };
    const isReserved = (job: Job) => job.ending !== undefined && job.hadOnDead && !claim.hasOnDead;
    // The server may have noticed only now that such a job is late.
    let wanted = this.jobs.filter((job) => !isReserved(job) || found.includes(job));
    while (this.claimed(claim).length < claim.batch) {
      wanted = wanted.filter((job) => this.jobs.includes(job));
      const allowed = this.#next(claim.prefersUrgent, wanted);
      const [choice] = found.flatMap((one) => allowed.filter((job) => job === one));
      // A batch need not be full if a job is ending, or needs a smaller one.
      const isDue = this.claimed(claim).some((job) => job.ending || job.batchMax < Infinity);
      const job = choice ?? (isDue ? undefined : allowed[0]);
      if (job === undefined) break;
      const deadlineMs = claim.hasDeadline ? job.writtenMs + times.deadlineMs : Infinity;
      if (deadlineMs <= this.#nowMs) this.#end(job, 'late');
      if (job.ending === undefined || claim.hasOnDead) {
        Object.assign(job, { claim, wasTaken: true, deadlineMs, hadOnDead: worker.hasOnDead });
        if (!skipsRate(job)) this.#takes.push({ key: this.#key(job), atMs: this.#nowMs });
      } else if (isReserved(job)) wanted = wanted.filter((other) => other !== job);
      else this.#turnAway(job);
      this.#settle();
    }
    return claim;
  }

  /** The jobs that a take may find next (3.24, 7.7 to 7.11). Keys with equal loads can come in any order. */
  #next(prefersUrgent: boolean, wanted: Job[]): Job[] {
    const { hasPriority, fairness } = this.settings;
    let jobs = wanted.filter((job) => this.#canRun(job));
    if (prefersUrgent) jobs = highest(jobs, ({ isUrgent }) => Number(isUrgent));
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
      (!skipsRate(job) && this.waitsForLimit(job, 'rate'));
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

  /** Semantics 15.8 and 15.10: a handler completes its job with a transaction. */
  #commit(job: Job, outcome: 'completeAndPay' | 'takeSignal', together: number): void {
    const signal = this.signals.find(([, number]) => number === job.number);
    if (outcome === 'takeSignal' && signal === undefined && together > 1) {
      job.batchMax = 1;
      this.#return(job);
    } else if (this.#isInterrupted(job)) this.#return(job);
    else if (outcome === 'takeSignal' && signal === undefined) this.#wait(job, outcome);
    else {
      if (outcome === 'completeAndPay') this.balance += 1;
      else this.signals = this.signals.filter((other) => other !== signal);
      this.#complete(job);
    }
  }

  #complete(job: Job): void {
    this.results.push(job.number);
    this.#finish(job);
  }

  /** Semantics 5.27: a take that cannot end jobs has found an ending one. */
  #turnAway(job: Job): void {
    if (hasNothingToUndo(job)) this.#finish(job);
    else this.#fail(job, 'errors', 'never');
  }

  #finish(job: Job): void {
    const outcome = job.ending === 'late' ? 'failed' : (job.ending ?? 'completed');
    if (job.restart === undefined) this.#remove(job, outcome);
    else {
      this.history.push(`${job.number} ${outcome}`);
      const { sinceMs, dueMs, isCancelled } = job.restart;
      Object.assign(job, fresh(sinceMs, dueMs));
      if (isCancelled) this.#end(job, 'cancelled');
    }
  }

  /** Semantics 5.32. */
  #wait(job: Job, name: Wait): void {
    const { count, ms } = waits[name];
    const { ending } = job;
    // A job that starts over, or whose lease has ended, does not wait.
    if (!this.#return(job) || job.ending !== ending) return;
    const dueMs = (name === 'waitForTwo' && job.keptDueMs) || this.#nowMs + ms;
    Object.assign(job, { wait: { name, count }, dueMs, keptDueMs: undefined, ...noFailures });
    job.isResuming = true;
    job.isAwaited = false;
    if (name === 'sleep') job.steps[name] = [];
  }

  /** Semantics 5.8, 5.10 and 5.23. */
  #fail(job: Job, kind: 'errors' | 'crashes', retryAt?: number | 'never'): void {
    const isInOnDead = job.claim?.handled.includes(job) === false;
    // Its next crash exhausts the job, so it must run alone.
    if (kind === 'crashes' && job.claim?.batch !== 1) job.batchMax = 1;
    job[kind] += 1;
    job.isResuming = false;
    if (!this.#return(job)) return;
    if (retryAt !== 'never' && (isInOnDead || job[kind] < failuresMax)) {
      if (isInOnDead || job.ending === undefined) job.dueMs = retryAt;
    } else if (job.hadOnDead && !isInOnDead) job.ending ??= 'failed';
    else this.#die(job);
  }

  /** Ends a claim without completing its job. Returns false if that has expired, or starts over (15.7). */
  #return(job: Job): boolean {
    job.claim = undefined;
    if (!this.#survivesLease(job)) return false;
    if (job.restart === undefined || mustFinish(job)) return true;
    Object.assign(job, fresh(job.restart.sinceMs, job.restart.dueMs));
    return false;
  }

  /** Semantics 4.25 and 5.22: applies the end of a lease. Returns whether the job stays. */
  #survivesLease(job: Job): boolean {
    if (job.leaseEndMs > this.#nowMs) return true;
    const stays = job.hadOnDead || hasSteps(job);
    job.leaseEndMs = Infinity;
    if (stays) this.#interrupt(job, 'expired');
    else this.#remove(job, 'expired');
    return stays;
  }

  #revive(job: Job): void {
    Object.assign(job, { isDead: false, dueMs: undefined, ...noFailures });
  }

  /** Returns a job as if no take had counted for it. */
  #refund(job: Job): void {
    const at = this.#takes.findLastIndex(({ key }) => key === this.#key(job));
    if (!skipsRate(job)) this.#takes.splice(at, 1);
    this.#return(job);
  }

  /** Ends a job, and the run that was to follow it. */
  #interrupt(job: Job, cause: 'cancelled' | 'expired'): void {
    job.restart =
      job.restart && cause === 'cancelled' ? { ...job.restart, isCancelled: true } : undefined;
    this.#end(job, cause);
  }

  /** Semantics 5.26 and 5.33. */
  #end(job: Job, cause: Job['ending']): void {
    if (job.ending !== undefined) return;
    Object.assign(job, { ending: cause, dueMs: undefined, wait: undefined });
  }

  #die(job: Job): void {
    job.isDead = true;
    this.history.push(`${job.number} dead`);
    const { restart } = job;
    if (restart && !restart.isCancelled && canBeReplaced(job))
      Object.assign(job, fresh(restart.sinceMs, restart.dueMs));
  }

  #remove(job: Job, outcome: string): void {
    job.claim = undefined;
    this.jobs = this.jobs.filter((other) => other !== job);
    this.history.push(`${job.number} ${outcome}`);
  }

  /** Does all that follows from a change: ends leases, delays and waits. */
  #settle(): void {
    for (const job of this.jobs) if (job.claim === undefined) this.#survivesLease(job);
    for (const job of this.jobs) if (!this.mayBeSkipped(job)) this.wake(job);
  }

  /** Semantics 16.5: while a woken job is missing, the server may or may not wake the others. */
  mayBeSkipped(job: Job): boolean {
    return job.wait?.name === 'takeSignal' && this.jobs.some((one) => one !== job && one.isAwaited);
  }

  /** Ends a delay or a wait that is over. */
  wake(job: Job): void {
    const count = job.wait?.count ?? 0;
    const found = this.signals.filter(([, number]) => number === job.number).slice(0, count);
    const taken = found.length === count ? found : [];
    if (taken.length === 0 && (job.dueMs ?? Infinity) > this.#nowMs) return;
    job.isAwaited ||= job.wait?.name === 'takeSignal';
    // A transaction takes its signal only when it runs again.
    if (job.wait !== undefined && job.wait.name !== 'takeSignal') {
      this.signals = this.signals.filter((signal) => !taken.includes(signal));
      job.steps[job.wait.name] = taken;
    }
    job.wait = undefined;
    job.dueMs = undefined;
  }
}

/** `define` refuses the options that have no effect with a unique key. */
function withoutRefused(settings: Settings): Settings {
  if (!settings.isUnique) return settings;
  const concurrency = settings.concurrency.filter((scope) => scope === 'total');
  return { ...settings, isOrdered: false, fairness: 'none', concurrency };
}

function highest(jobs: readonly Job[], rank: (job: Job) => number): Job[] {
  return jobs.filter((job) => rank(job) === Math.max(...jobs.map(rank)));
}
