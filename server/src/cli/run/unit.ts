/** Keeps the processes of one unit running: starts, restarts, replaces and stops them. */

import { RestartBackoff } from '../terminal/child-processes.ts';
import { formatSize } from '../terminal/durations-and-sizes.ts';
import type { Child, StartChild } from './child.ts';
import { type Assignment, type Report, startMsMax } from './messages.ts';
import { type Backlog, type Change, Scaling, type ScalingLimits } from './scaling.ts';

/** What a unit needs from outside. */
export interface UnitOptions extends ScalingLimits {
  /** A process that uses more is replaced. */
  readonly memoryBytesMax: number;
  readonly start: StartChild;
  /** A monotonic clock. */
  readonly nowMs: () => number;
  readonly log: (line: string) => void;
}

/** A process of the unit. */
interface Member {
  readonly child: Child;
  readonly assignment: Assignment;
  readonly bornMs: number;
  /** `proven`: it has worked for `proofMs`, and can replace one with old code. */
  state: 'starting' | 'working' | 'proven' | 'stopping';
  /** When its workers started. */
  startedMs: number;
  load: number;
  reportedMs: number;
  /** How long it can be silent before it counts as hung, in ms. */
  silentMsMax: number;
  /** Whether it has finished a job. */
  hasWorked: boolean;
}

/** The pause before a restart doubles from the first value to the second, in ms. */
const restartMs = 500;
const restartMsMax = 30_000;
/** New code must run this long before old processes stop, in ms. */
const proofMs = 1_000;
/** While processes are replaced, there can be this share of additional processes. */
const surge = 0.25;
/** If a report is this many ms late, a handler blocks the process, and so it is busy. */
const lateReportMs = 2_000;
/** A process that is blocked for longer has lost its claims, unless it sets `stallTimeoutMs`. In ms. */
const stallMs = 60_000;

/** The processes of one exported function. Call `tick` regularly. */
export class Unit {
  readonly #name: string;
  readonly #options: UnitOptions;
  readonly #scaling: Scaling;
  readonly #members = new Set<Member>();
  #assignment: Assignment;
  /** For each worker, how many jobs all processes have finished. */
  readonly #done: number[] = [];
  #tickedMs = Number.NEGATIVE_INFINITY;
  readonly #backoff = new RestartBackoff(restartMs, restartMsMax);
  #failedMs = Number.NEGATIVE_INFINITY;
  /** No process starts before this time. */
  #nextStartMs = Number.NEGATIVE_INFINITY;
  #isReplacing = false;
  /** Whether a start waits until a stopping process has ended. */
  #isCrowded = false;
  #isStopped = false;

  constructor(name: string, assignment: Assignment, options: UnitOptions) {
    this.#name = name;
    this.#assignment = assignment;
    this.#options = options;
    this.#scaling = new Scaling(options);
  }

  /** Replaces all processes, a few at a time. An old one only stops when a new one works. */
  reload(assignment: Assignment): void {
    this.#assignment = assignment;
    this.#isReplacing = this.#active().length > 0;
    this.#backoff.reset();
    this.#nextStartMs = Number.NEGATIVE_INFINITY;
    this.tick();
  }

  /**
   * Adapts the number of processes. `backlog` is undefined if the servers do not answer. With
   * `isBroken`, the file cannot be loaded now, so a process that stops could not return.
   */
  observe(backlog: Backlog | undefined, isBroken: boolean): void {
    const nowMs = this.#options.nowMs();
    const active = this.#active();
    const load = active.reduce((sum, member) => sum + this.#loadOf(member), 0);
    // After its start, a process needs a moment until it takes jobs.
    const working = active.filter((member) => member.state === 'proven' || member.load > 0).length;
    const isSteady = !this.#isReplacing && working >= this.#scaling.wanted;
    const info = { nowMs, backlog, load, working, done: this.#done };
    this.#apply(this.#scaling.observe({ ...info, isSteady, canShrink: !isBroken }));
  }

  /** Starts a process if there is none. */
  keepOne(): void {
    this.#apply(this.#scaling.keepOne());
  }

  #apply(change: Change | undefined): void {
    if (change === undefined || this.#isStopped) return;
    this.#log(`${change.from} -> ${processes(change.to)}: ${change.reason}`);
    this.tick();
  }

  /** Starts and stops processes until there are as many as wanted, all with the present code. */
  tick(): void {
    this.#endHung();
    if (this.#isStopped) return;
    const { wanted } = this.#scaling;
    const isCurrent = ({ assignment }: Member): boolean => assignment === this.#assignment;
    const idlestFirst = this.#active().sort((a, b) => this.#loadOf(a) - this.#loadOf(b));
    const current = idlestFirst.filter(isCurrent);
    const old = idlestFirst.filter((member) => !isCurrent(member));
    const proven = current.filter(({ state }) => state === 'proven').length;
    const surplus = [
      ...current.splice(0, Math.max(0, current.length - wanted)),
      ...old.splice(0, Math.max(0, proven + old.length - wanted)),
    ];
    for (const member of surplus) retire(member);
    if (this.#isReplacing && old.length === 0) {
      this.#isReplacing = false;
      this.#log('new jobs now run on the new code');
    }
    if (this.#options.nowMs() < this.#nextStartMs) return;
    const most = Math.min(wanted, wanted + Math.ceil(wanted * surge) - old.length);
    const missing = most - current.length;
    const room = this.#room();
    if (missing > room && !this.#isCrowded)
      this.#log('the next process starts when a stopping one has finished its jobs');
    this.#isCrowded = missing > room;
    for (let count = 0; count < Math.min(missing, room); count += 1) this.#start();
  }

  /**
   * How many more processes can exist. Stopping ones count, because they keep their memory until their
   * jobs end. Old code has room of its own, so that long jobs do not delay a reload.
   */
  #room(): number {
    const { max } = this.#options;
    const current = [...this.#members].filter(({ assignment }) => assignment === this.#assignment);
    return Math.min(max + Math.ceil(max * surge) - current.length, 2 * max - this.#members.size);
  }

  /** Resolves when all processes have finished their jobs and ended. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    for (const member of this.#active()) retire(member);
    await Promise.all([...this.#members].map(({ child }) => child.ended));
  }

  /** After `stop`: ends the processes now. They return their jobs to the space. */
  abandon(): void {
    for (const { child } of this.#members) child.order('abandon');
  }

  /** A handler in an endless loop would keep its process forever, and no other one would start. */
  #endHung(): void {
    const nowMs = this.#options.nowMs();
    // After Ctrl-Z, this process has not yet read the reports of the others.
    const wasSuspended = nowMs - this.#tickedMs > stallMs / 2;
    this.#tickedMs = nowMs;
    for (const member of this.#members) {
      if (wasSuspended) member.reportedMs = nowMs;
      const silentMs = nowMs - member.reportedMs;
      if (silentMs <= member.silentMsMax + member.assignment.intervalMs + lateReportMs) continue;
      member.silentMsMax = Number.POSITIVE_INFINITY;
      member.child.order('abandon');
      const what = `has blocked its event loop for ${Math.round(silentMs / 1_000)} s, and is killed`;
      if (member.state === 'stopping') this.#log(`process ${member.child.pid} ${what}`);
      else this.#failed(member, what);
      member.state = 'stopping';
    }
  }

  #active(): Member[] {
    return [...this.#members].filter(({ state }) => state !== 'stopping');
  }

  #loadOf({ state, load, reportedMs, assignment }: Member): number {
    if (state === 'starting') return 0;
    const silentMs = this.#options.nowMs() - reportedMs;
    return silentMs > assignment.intervalMs + lateReportMs ? 1 : load;
  }

  #start(): void {
    const assignment = this.#assignment;
    const bornMs = this.#options.nowMs();
    const child = this.#options.start(assignment, (report) => this.#onReport(member, report));
    const member: Member = {
      child,
      assignment,
      bornMs,
      state: 'starting',
      startedMs: bornMs,
      load: 0,
      reportedMs: bornMs,
      // The process itself reports a slow file or unit, unless that blocks it.
      silentMsMax: 2 * startMsMax,
      hasWorked: false,
    };
    this.#members.add(member);
    void child.ended.then((reason) => {
      this.#members.delete(member);
      if (member.state !== 'stopping') this.#failed(member, `ended: ${reason}`);
    });
  }

  #onReport(member: Member, report: Report): void {
    const { nowMs, memoryBytesMax } = this.#options;
    member.reportedMs = nowMs();
    if (member.state === 'stopping') return;
    if (report.kind === 'started') {
      const workers = report.units.flatMap((unit) => unit.workers);
      member.silentMsMax = Math.max(stallMs, ...workers.map((worker) => worker.stallMs));
      member.state = 'working';
      member.startedMs = member.reportedMs;
    }
    if (report.kind === 'failed') {
      member.state = 'stopping';
      this.#failed(member, `failed: ${report.reason}`);
    }
    if (report.kind !== 'load') return;
    member.load = report.load;
    for (const [at, done] of report.done.entries()) {
      this.#done[at] = (this.#done[at] ?? 0) + done;
      member.hasWorked ||= done > 0;
    }
    if (report.memoryBytes > memoryBytesMax) {
      retire(member);
      const [used, limit] = [report.memoryBytes, memoryBytesMax].map(formatSize);
      this.#failed(
        member,
        `uses ${used}, more than --max-memory ${limit}, and stops after its jobs`,
      );
    } else if (member.state === 'working' && member.reportedMs - member.startedMs >= proofMs)
      member.state = 'proven';
  }

  #failed({ child, bornMs, assignment, hasWorked }: Member, what: string): void {
    const nowMs = this.#options.nowMs();
    // Processes that fail together count once. Failures of old code must not delay new code.
    if (
      assignment === this.#assignment &&
      (bornMs >= this.#failedMs || nowMs >= this.#nextStartMs)
    ) {
      // Otherwise one job that kills its process would keep all others waiting.
      if (hasWorked) this.#backoff.reset();
      this.#failedMs = nowMs;
      this.#nextStartMs = nowMs + this.#backoff.failed(nowMs - bornMs);
    }
    const seconds = (Math.max(0, this.#nextStartMs - nowMs) / 1_000).toFixed(1);
    this.#log(`process ${child.pid ?? 'without id'} ${what}; next start in ${seconds} s`);
  }

  #log(text: string): void {
    this.#options.log(`${this.#name}: ${text}`);
  }
}

function retire(member: Member): void {
  member.state = 'stopping';
  member.child.order('finish');
}

/** Such as `1 process` or `2 processes`. */
export function processes(count: number): string {
  return count === 1 ? '1 process' : `${count} processes`;
}
