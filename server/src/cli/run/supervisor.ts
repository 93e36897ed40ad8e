/** The main process of `tuplet run`: checks the file, runs its units, and loads new code. */
import { realpathSync, statSync } from 'node:fs';
import { resolve } from 'node:path';
import { type Client, connect, TupletError } from '@tuplet/client';
import { explain } from '../terminal/exit.ts';
import { pause } from '../terminal/pause.ts';
import { print, say } from '../terminal/terminal.ts';
import { backlogOf, templateText } from './backlog.ts';
import { type Child, startChild } from './child.ts';
import type { Assignment, UnitInfo, WorkerInfo } from './messages.ts';
import { type Backlog, intervalOf, type ScalingLimits } from './scaling.ts';
import { processes, Unit } from './unit.ts';

/** The options of `tuplet run`. */
export interface SupervisorOptions
  extends ScalingLimits,
    Pick<Assignment, 'units' | 'exposeToken' | 'stopTimeoutMs' | 'isWatched'> {
  /** As the user has typed it. */
  readonly file: string;
  readonly memoryBytesMax: number;
}

/** A unit of the present code. */
interface Running {
  readonly unit: Unit;
  workers: readonly WorkerInfo[];
}

/** Time between two checks whether processes must start or stop, in ms. */
const tickMs = 100;
/** Time between two checks of each watched file, in ms. Events do not cross all Docker mounts. */
const watchMs = 300;
/** Counting loads the server, so each multiple of this many ready jobs delays it by one interval. */
const jobsPerInterval = 50_000;

/** Runs the units of a file until `stop`. */
export class Supervisor {
  readonly #options: SupervisorOptions;
  readonly #running = new Map<string, Running>();
  /** Also the units that the file no longer has, until they have stopped. */
  readonly #units = new Set<Unit>();
  /** The source files, each with the version that was last loaded. */
  readonly #watched = new Map<string, string>();
  readonly #stopping = new AbortController();
  readonly #ticks = setInterval(() => {
    for (const unit of this.#units) unit.tick();
  }, tickMs);
  #client: Promise<Client> | undefined;
  /** The process that checks the newest code. */
  #checking: Child | undefined;
  /** Whether the last check has failed. */
  #isBroken = false;
  readonly #onFatal: () => void;

  /** Calls `onFatal` if the first code cannot be loaded, unless files are watched. */
  constructor(options: SupervisorOptions, onFatal: () => void) {
    this.#options = options;
    this.#onFatal = onFatal;
    if (!options.isWatched) return;
    this.#watch(resolve(options.file));
    void this.#followChanges();
  }

  /** Checks the file in a new process. If it is correct, its units replace the running ones. */
  load(): void {
    if (this.#stopping.signal.aborted) return;
    this.#checking?.order('abandon');
    const { file, units, exposeToken, stopTimeoutMs, isWatched } = this.#options;
    const intervalMs = intervalOf(this.#options);
    const common = { file: realPath(file), exposeToken, stopTimeoutMs, isWatched, intervalMs };
    const child = startChild({ ...common, task: 'check', units }, (report) => {
      if (child !== this.#checking) return;
      if (report.kind === 'source') this.#watch(report.path);
      if (report.kind !== 'started') return;
      this.#checking = undefined;
      this.#isBroken = false;
      this.#adopt(report.units, (name) => ({ ...common, task: 'work', units: [name] }));
    });
    this.#checking = child;
    void child.ended.then((reason) => {
      if (child !== this.#checking) return;
      this.#checking = undefined;
      this.#isBroken = true;
      if (this.#running.size > 0)
        print(`cannot load ${file}, so the old processes continue: ${reason}`);
      else {
        say(`tuplet: cannot load ${file}: ${reason}`);
        if (!isWatched) this.#onFatal();
      }
    });
  }

  /** Resolves when all processes have finished their jobs and ended. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    clearInterval(this.#ticks);
    const checking = this.#checking;
    this.#checking = undefined;
    checking?.order('abandon');
    await Promise.all([checking?.ended, ...[...this.#units].map((unit) => unit.stop())]);
  }

  /** After `stop`: ends the processes now. They return their jobs to the space. */
  abandon(): void {
    for (const unit of this.#units) unit.abandon();
  }

  #adopt(units: readonly UnitInfo[], assignmentOf: (name: string) => Assignment): void {
    for (const [name, { unit }] of this.#running) {
      if (units.some((info) => info.name === name)) continue;
      print(`${name}: no longer exported; its processes stop after their jobs`);
      this.#running.delete(name);
      void unit.stop().then(() => this.#units.delete(unit));
    }
    for (const { name, workers } of units) {
      const known = this.#running.get(name);
      if (known !== undefined) {
        known.workers = workers;
        known.unit.reload(assignmentOf(name));
        continue;
      }
      const environment = { start: startChild, nowMs: () => performance.now(), log: print };
      const unit = new Unit(name, assignmentOf(name), { ...this.#options, ...environment });
      const running = { unit, workers };
      this.#running.set(name, running);
      this.#units.add(unit);
      const { min, max } = this.#options;
      const jobs = workers.map((worker) => `${templateText(worker)} in ${worker.space}`);
      print(`${name}: ${min < max ? `${min} to ` : ''}${processes(max)} for ${jobs.join(' and ')}`);
      unit.tick();
      if (min < max) void this.#scale(name, running);
    }
  }

  /** Measures the backlog of a unit until it is removed. Never rejects. */
  async #scale(name: string, running: Running): Promise<void> {
    const { signal } = this.#stopping;
    let problem: string | undefined;
    while (this.#running.get(name) === running) {
      let backlog: Backlog | undefined;
      try {
        backlog = await backlogOf(await this.#connected(), running.workers);
        if (problem !== undefined) print(`${name}: scaling continues`);
        problem = undefined;
      } catch (error) {
        const isAway = error instanceof TupletError && (error.retryable || !error.definite);
        const { text } = explain(error);
        if (problem !== (isAway ? 'away' : text))
          print(`${name}: cannot count the jobs, so scaling pauses: ${text}`);
        problem = isAway ? 'away' : text;
        // For example, the right to read is missing. With --min 0, no job would ever run.
        if (!isAway) running.unit.keepOne();
      }
      running.unit.observe(backlog, this.#isBroken);
      const intervals = 1 + Math.min(20, (backlog?.ready ?? 0) / jobsPerInterval);
      if (!(await pause(intervals * intervalOf(this.#options), signal))) return;
    }
  }

  #connected(): Promise<Client> {
    const options = { exposeToken: this.#options.exposeToken, onStatus: () => undefined };
    this.#client ??= connect(undefined, options).catch((error: unknown) => {
      this.#client = undefined;
      throw error;
    });
    return this.#client;
  }

  #watch(path: string): void {
    if (!this.#watched.has(path)) this.#watched.set(path, versionOf(path));
  }

  async #followChanges(): Promise<void> {
    while (await pause(watchMs, this.#stopping.signal)) {
      const changed: string[] = [];
      for (const [path, loaded] of this.#watched) {
        const version = versionOf(path);
        if (version !== loaded) changed.push(path);
        this.#watched.set(path, version);
      }
      if (changed.length === 0) continue;
      print(`loading ${this.#options.file}, because ${changed[0]} has changed`);
      this.load();
    }
  }
}

/** A text that changes with the file. */
function versionOf(path: string): string {
  try {
    const { ino, size, mtimeMs } = statSync(path);
    return `${ino} ${size} ${mtimeMs}`;
  } catch {
    return 'missing';
  }
}

/**
 * If a link such as `current` is moved to a new release, restarts must still use the old one until the
 * new one is checked.
 */
function realPath(file: string): string {
  try {
    return realpathSync(file);
  } catch {
    // The check reports that the file is missing.
    return resolve(file);
  }
}
