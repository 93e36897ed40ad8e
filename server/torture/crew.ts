/** The processes of a round: clients, workers, watchers, the observer. */
import { type ChildProcess, fork } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import type { Line } from '../sim/check/history.ts';
import { simSpaces } from '../sim/workload.ts';
import { jobSpace } from './jobs.ts';
import { nowNs } from './journal.ts';
import { linesSuffix, streamSuffix } from './merge.ts';
import type { ClientSettings, Order, StreamSettings, Told, WatcherSettings } from './messages.ts';

const script = fileURLToPath(new URL('./process.js', import.meta.url));
/** Milliseconds that a process may take to start: twenty of them share two cores. */
const startMsMax = 120_000;
/** Milliseconds between two checks whether a process is paused. */
const pollMs = 1;

/** Options of a crew. */
export interface CrewOptions {
  /** The URL of the servers that exist now. */
  readonly url: () => string;
  readonly folder: string;
  readonly seed: number;
  readonly sessionLeaseMs: number;
  /** See ClientSettings. */
  readonly hasOutages: boolean;
  readonly record: (line: Line) => void;
  /** Called for each failure that a process reports. */
  readonly failed: (message: string) => void;
}

/** One process of a crew. */
export class CrewMember {
  readonly settings: ClientSettings | WatcherSettings;
  readonly name: string;
  readonly #child: ChildProcess;
  readonly #gone: Promise<void>;
  #expected = false;
  #isReady = false;
  #isDrained = false;
  #ok = 0;
  #stopped = false;
  #changed: () => void = () => {};

  constructor(
    settings: ClientSettings | WatcherSettings,
    name: string,
    failed: (message: string) => void,
  ) {
    this.settings = settings;
    this.name = name;
    this.#child = fork(script, [JSON.stringify(settings)], {
      execArgv: [],
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    });
    let said = '';
    this.#child.stderr?.on('data', (chunk: Buffer) => {
      said = (said + chunk.toString()).slice(-4_000);
    });
    this.#child.on('message', (told: Told) => {
      if (told.kind === 'ready') this.#isReady = true;
      if (told.kind === 'progress') this.#ok = told.ok;
      if (told.kind === 'drained') this.#isDrained = true;
      if (told.kind === 'failed') failed(`${name}: ${told.message}`);
      this.#changed();
    });
    this.#gone = new Promise((resolve) => {
      this.#child.once('exit', (code, signal) => {
        if (!this.#expected) failed(`${name} ended by itself (${code ?? signal}): ${said}`);
        this.#changed();
        resolve();
      });
    });
  }

  get isStopped(): boolean {
    return this.#stopped;
  }

  /** Successful operations of a client, or completed jobs of a worker. */
  get ok(): number {
    return this.#ok;
  }

  /** Resolves when it has started. */
  ready(): Promise<void> {
    return this.#until(() => this.#isReady, startMsMax);
  }

  /** Resolves when only unlimited waits are open, or after the time limit. */
  async drain(drainMsMax: number): Promise<boolean> {
    this.#send('drain');
    await this.#until(() => this.#isDrained, drainMsMax);
    return this.#isDrained;
  }

  /** SIGKILL. Resolves when the process is gone. */
  async kill(): Promise<void> {
    this.#expected = true;
    this.#child.kill('SIGKILL');
    await this.#gone;
  }

  /** SIGSTOP. Resolves when the process is paused. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#child.kill('SIGSTOP');
    while (this.#isAlive() && !this.#standsStill()) await pause(pollMs);
  }

  /** SIGCONT. */
  resume(): void {
    this.#stopped = false;
    this.#child.kill('SIGCONT');
  }

  /** Ends the process cleanly, or by force after a while. */
  async finish(): Promise<void> {
    this.#expected = true;
    if (this.#stopped) this.resume();
    this.#send('finish');
    const force = setTimeout(() => this.#child.kill('SIGKILL'), 10_000);
    await this.#gone;
    clearTimeout(force);
  }

  #isAlive(): boolean {
    return this.#child.exitCode === null && this.#child.signalCode === null;
  }

  /** The state in /proc/PID/stat comes after the name, which is in brackets. */
  #standsStill(): boolean {
    const stat = readFileSync(`/proc/${this.#child.pid}/stat`, 'utf8');
    return stat.slice(stat.lastIndexOf(')') + 2, stat.lastIndexOf(')') + 3) === 'T';
  }

  #send(order: Order): void {
    if (this.#child.connected) this.#child.send(order);
  }

  /** Resolves when the condition holds, the process is gone, or the time limit is reached. */
  #until(condition: () => boolean, msMax: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(() => {
        this.#changed = () => {};
        resolve();
      }, msMax);
      this.#changed = () => {
        if (!condition() && this.#isAlive()) return;
        this.#changed = () => {};
        clearTimeout(timer);
        resolve();
      };
      this.#changed();
    });
  }
}

/** See the top of the file. */
export class Crew {
  readonly clients: CrewMember[] = [];
  readonly workers: CrewMember[] = [];
  readonly watchers: CrewMember[] = [];
  readonly #options: CrewOptions;
  #observer: CrewMember | undefined;
  #ordinal = 0;
  #streams = 0;
  /** Work of killed processes: operations of clients, jobs of workers. */
  readonly #okOfDead = { client: 0, worker: 0 };

  constructor(options: CrewOptions) {
    this.#options = options;
  }

  /** Successful operations that the clients have reported. */
  get ok(): number {
    return this.clients.reduce((sum, client) => sum + client.ok, this.#okOfDead.client);
  }

  /** Completed jobs that the workers have reported. */
  get jobs(): number {
    return this.workers.reduce((sum, worker) => sum + worker.ok, this.#okOfDead.worker);
  }

  /**
   * A process that follows every space from its first event; its events are the committed history.
   */
  async startObserver(): Promise<void> {
    const streams = [...simSpaces, jobSpace].map(({ name }) =>
      this.#stream({ process: 'observer', space: name, template: null, kinds: [], observer: true }),
    );
    this.#observer = this.#watch('observer', streams);
    await this.#observer.ready();
  }

  /** Starts two processes that follow some of the tuples and are killed now and then. */
  async startWatchers(): Promise<void> {
    const first = { process: 'watcher 1', observer: false } as const;
    const second = { process: 'watcher 2', observer: false } as const;
    const jobs = [{ matchers: [{ actual: 'job' }], rest: true }];
    const some = [{ matchers: [{ any: true } as const, { in: [0, 2] }], rest: true }];
    this.watchers.push(
      this.#watch('watcher 1', [
        this.#stream({ ...first, space: 'plain', template: jobs, kinds: [] }),
        this.#stream({ ...first, space: 'model', template: null, kinds: ['WRITTEN', 'TAKEN'] }),
      ]),
      this.#watch('watcher 2', [
        this.#stream({ ...second, space: 'model', template: jobs, kinds: [] }),
        this.#stream({
          ...second,
          space: 'twin',
          template: some,
          kinds: ['REPLACED', 'RETURNED', 'EXPIRED', 'TAKEN'],
        }),
      ]),
    );
    await Promise.all(this.watchers.map((watcher) => watcher.ready()));
  }

  async startClients(clients: number, workers: number): Promise<void> {
    for (let at = 0; at < clients; at++) this.clients.push(this.#newClient('client'));
    for (let at = 0; at < workers; at++) this.workers.push(this.#newClient('worker'));
    await Promise.all(this.#writers.map((member) => member.ready()));
  }

  /** Kills a client or a worker and starts a new one. */
  async replace(member: CrewMember): Promise<void> {
    const { kind } = member.settings;
    if (kind === 'watcher') throw new TypeError(`${member.name} has streams to continue`);
    await member.kill();
    const told = { kind: 'end', process: member.name, reason: 'killed' } as const;
    this.#options.record({ ...told, time: nowNs() });
    this.#okOfDead[kind] += member.ok;
    const members = kind === 'client' ? this.clients : this.workers;
    members[members.indexOf(member)] = this.#newClient(kind);
  }

  /** Kills a watcher and starts one that continues its streams. */
  async replaceWatcher(at: number): Promise<void> {
    const watcher = this.watchers[at];
    if (watcher?.settings.kind !== 'watcher') throw new RangeError(`there is no watcher ${at}`);
    await watcher.kill();
    this.watchers[at] = this.#watch(watcher.name, watcher.settings.streams);
  }

  /**
   * Resolves when all clients are idle and workers write no more jobs; reports those that exceed
   * the time limit.
   */
  async drain(msMax: number): Promise<void> {
    await Promise.all([...this.watchers, ...this.#writers].map((member) => member.ready()));
    const drained = this.#writers.map(async (member) => {
      if (await member.drain(msMax)) return;
      this.#options.failed(`${member.name} has calls that are not answered`);
    });
    await Promise.all(drained);
  }

  async finish(): Promise<void> {
    const all = [...this.#writers, ...this.watchers];
    if (this.#observer !== undefined) all.push(this.#observer);
    await Promise.all(all.map((member) => member.finish()));
  }

  get #writers(): readonly CrewMember[] {
    return [...this.clients, ...this.workers];
  }

  #newClient(kind: 'client' | 'worker'): CrewMember {
    const { folder, seed, sessionLeaseMs, hasOutages, failed } = this.#options;
    const ordinal = ++this.#ordinal;
    const url = this.#options.url();
    const name = (kind === 'client' ? 'c' : 'w') + ordinal;
    const path = join(folder, name + linesSuffix);
    const common = { url, path, name, ordinal, seed, sessionLeaseMs, hasOutages } as const;
    return new CrewMember({ kind, ...common }, name, failed);
  }

  #stream(about: Omit<StreamSettings, 'id' | 'path'>): StreamSettings {
    const id = ++this.#streams;
    return { ...about, id, path: join(this.#options.folder, `stream-${id}${streamSuffix}`) };
  }

  #watch(name: string, streams: readonly StreamSettings[]): CrewMember {
    const { failed, url } = this.#options;
    return new CrewMember({ kind: 'watcher', url: url(), streams }, name, failed);
  }
}
