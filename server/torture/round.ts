/** One round: a new server, clients and watchers, faults, and the check of their history. */
import { appendFileSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { type Client, connect } from '@tuplet/client';
import { historyOf, type Line, type Violation } from '../sim/check/history.ts';
import { bankSpace, type SimSpace, simSpaces } from '../sim/workload.ts';
import { ServerCluster } from '../test/cluster/server-cluster.ts';
import { Prng } from '../test/prng.ts';
import { Ballast } from './ballast.ts';
import { type Counts, countsOf, floors } from './counts.ts';
import { Crew } from './crew.ts';
import { DiskWatch } from './disk-watch.ts';
import { type AllFaultCounts, Faults, noFaults } from './faults.ts';
import { jobSpace } from './jobs.ts';
import { nowNs } from './journal.ts';
import { LeaderWatch } from './leader-watch.ts';
import { mergeFolder } from './merge.ts';
import { replaceAfterMs } from './node-faults.ts';
import { jobsLeft, survey, undelivered } from './survey.ts';
import { openAccounts } from './transfers.ts';
import { upgradeAndBack } from './upgrade.ts';
import { complaint, judge } from './verdict.ts';

/** Worker processes. */
const workers = 4;
/** Starts a server whose connections to other nodes can be cut. */
export const serverScript: string = fileURLToPath(new URL('./server.js', import.meta.url));
/** Lease of a client's sessions, in milliseconds. */
const sessionLeaseMsUsual = 4_000;
/** The same with outages: the default of the SDK. */
const sessionLeaseMsDefault = 10_000;
/**
 * Bytes of events that each partition keeps: more than the ballast of a round, or watchers could
 * not resume.
 */
const eventBytes = 64 * 2 ** 20;
/** Milliseconds within which all calls and jobs must end after the last fault. */
const restMsMax = 60_000;
/** A round may take up to so many times longer if the machine is too slow for its minimums. */
const patience = 30;
/** Milliseconds without work before the survey; the checkers need one second of it. */
const quietMs = 1_500;
/** The id of the first space's survey; ids of clients start at a million. */
const surveyId = 900_000;

/** Errors that the clients' own calls cause, for instance with a short timeout. */
const ownErrors: ReadonlySet<string> = new Set([
  ...['CANCELLED', 'DEADLINE', 'REVISION_CHANGED', 'CLAIM_LOST'],
]);

/** Settings of a round. */
export interface RoundSettings {
  readonly number: number;
  readonly seed: number;
  readonly seconds: number;
  /** The minimum of successful operations. */
  readonly operations: number;
  readonly clients: number;
  /** Number of servers; several form a cluster. */
  readonly nodes: number;
  /** The folder for all files of the round. */
  readonly folder: string;
  /** Instead of all faults: all servers are away for 5 to 60 s, again and again. */
  readonly hasOutages: boolean;
  /** Instead of all faults: upgrade to the version with this `server.js`, and go back. */
  readonly next?: string | undefined;
}

/** The result of a round. */
export interface RoundReport {
  readonly settings: RoundSettings;
  readonly counts: Counts;
  readonly faults: AllFaultCounts;
  readonly seconds: number;
  /** Snapshots on the disk at the end: partitions that have taken one. */
  readonly snapshots: number;
  /** Number of syncs that were too slow for the time limits. */
  readonly slowSyncs: number;
  readonly violations: readonly Violation[];
  readonly historyPath: string;
}

/** Runs one round and checks it. */
export async function runRound(settings: RoundSettings): Promise<RoundReport> {
  const historyFolder = join(settings.folder, 'history');
  mkdirSync(historyFolder, { recursive: true });
  const logPath = join(settings.folder, 'server.log');
  const servers = await ServerCluster.start(settings.nodes, {
    folder: join(settings.folder, 'data'),
    bootstrapArguments: ['--partitions', '16'],
    arguments: [
      '--event-bytes',
      String(eventBytes),
      // Every large tuple moves to a file.
      '--large-memory-bytes',
      '0',
      ...(settings.nodes > 1 && settings.next === undefined && !settings.hasOutages
        ? ['--replace-after', `${replaceAfterMs}ms`]
        : []),
    ],
    ...(settings.nodes > 2 ? { isProxied: true, script: serverScript } : {}),
    log: (node, text) =>
      appendFileSync(logPath, settings.nodes > 1 ? `node ${node} ${text}` : text),
  });
  const round = new Round(settings, servers, historyFolder);
  try {
    await round.run();
  } finally {
    await round.stop();
  }
  return round.report();
}

class Round {
  readonly #settings: RoundSettings;
  readonly #servers: ServerCluster;
  readonly #folder: string;
  readonly #spaces: readonly SimSpace[];
  readonly #lines: Line[] = [];
  readonly #violations: Violation[] = [];
  readonly #random: Prng;
  readonly #sessionLeaseMs: number;
  readonly #crew: Crew;
  readonly #disk: DiskWatch;
  readonly #leaders = new LeaderWatch((line) => this.#lines.push(line));
  #faults: AllFaultCounts = noFaults();
  #client: Client | undefined;
  #seconds = 0;
  #snapshots = 0;

  constructor(settings: RoundSettings, servers: ServerCluster, folder: string) {
    this.#settings = settings;
    this.#servers = servers;
    this.#folder = folder;
    this.#random = new Prng(settings.seed, `round ${settings.number}`);
    this.#disk = new DiskWatch(settings.folder, (line) => this.#lines.push(line));
    const { seed, number, hasOutages } = settings;
    const spaces = [...simSpaces, jobSpace, bankSpace];
    this.#spaces = spaces;
    const sessionLeaseMs = hasOutages ? sessionLeaseMsDefault : sessionLeaseMsUsual;
    this.#sessionLeaseMs = sessionLeaseMs;
    this.#lines.push({
      kind: 'start',
      format: 1,
      time: nowNs(),
      settings: { torture: true, seed, round: number, spaces, sessionLeaseMs },
    });
    this.#crew = new Crew({
      url: () => servers.url(),
      folder,
      seed: this.#random.uint32(),
      sessionLeaseMs,
      hasOutages,
      record: (line) => this.#lines.push(line),
      failed: (message) => this.#say(message),
    });
  }

  async run(): Promise<void> {
    this.#disk.start();
    const client = await connect(this.#servers.url(), { name: 'judge' });
    this.#client = client;
    for (const { name, ordered, like, failuresMax: maxErrors } of this.#spaces) {
      const limit = maxErrors === undefined ? {} : { maxErrors };
      await client.admin.createSpace(name, like === undefined ? limit : { like });
      if (ordered !== undefined)
        await client.space(name).define(ordered.tag, { key: ordered.fields, ordered: true });
    }
    await openAccounts(client);
    if (this.#settings.nodes > 1) this.#leaders.start(client);
    await this.#crew.startObserver();
    await this.#crew.startWatchers();
    await this.#crew.startClients(this.#settings.clients, workers);
    const ballast = new Ballast(client);
    await ballast.start('plain');
    const begunNs = nowNs();
    const faults = new Faults(this.#servers, this.#crew, this.#random.fork('faults'), {
      client,
      record: (line) => this.#lines.push(line),
      failed: (message) => this.#say(message),
      sessionLeaseMs: this.#sessionLeaseMs,
      hasOutages: this.#settings.hasOutages,
      progress: () => this.#crew.ok,
      upgrade: this.#upgrade(client),
      isEnough: () =>
        Math.min(this.#crew.ok, this.#crew.jobs * floors.operationsPerJob) >=
        this.#settings.operations * 1.2,
    });
    const leastMs = this.#settings.seconds * 1_000;
    this.#faults = await faults.run(leastMs, leastMs * patience);
    this.#seconds = (nowNs() - begunNs) / 1e9;
    await ballast.stop();
    await this.#settle(client);
  }

  #upgrade(client: Client): (() => Promise<void>) | undefined {
    const { next } = this.#settings;
    if (next === undefined) return undefined;
    const said = (step: string): void => void process.stdout.write(`${step}\n`);
    return () => upgradeAndBack({ servers: this.#servers, client, next, said });
  }

  /**
   * After the last fault: drains the clients, waits until sessions of killed clients have expired
   * and all jobs are done, and surveys the remaining tuples.
   */
  async #settle(client: Client): Promise<void> {
    await this.#crew.drain(restMsMax);
    await pause(this.#sessionLeaseMs);
    let byMs = performance.now() + restMsMax;
    const left = async (): Promise<number> => (await this.#handed()) + (await jobsLeft(client));
    // Nodes without the stream `Work` leave a backlog, so the time only runs while that does not shrink.
    for (let least = Infinity, count = await left(); count > 0; count = await left()) {
      if (count < least) [least, byMs] = [count, performance.now() + restMsMax];
      if (performance.now() > byMs) break;
      await pause(200);
    }
    // A result in another partition appears later than the end of its job.
    let late = await undelivered(client);
    while (late.length > 0 && performance.now() < byMs) late = await undelivered(client);
    for (const partition of late)
      this.#say(`partition ${partition} still has results in its outbox`);
    await pause(quietMs);
    this.#lines.push({ kind: 'quiet', time: nowNs() });
    for (const [at, { name }] of this.#spaces.entries()) {
      const id = surveyId + at;
      const told = { id, process: 'judge', operation: 'survey' } as const;
      this.#lines.push({ kind: 'invoke', ...told, arguments: { space: name }, time: nowNs() });
      const found = await survey(client.space(name));
      this.#lines.push({
        kind: 'complete',
        ...told,
        outcome: 'ok',
        result: { found },
        time: nowNs(),
      });
    }
  }

  /** Tuples handed over and not acknowledged, as seen by the replicas that have applied most. */
  async #handed(): Promise<number> {
    const newest = new Map<number, { readonly applied: number; readonly handed: number }>();
    for (const { address } of this.#servers.nodes) {
      await using client = await connect(`tuplet://${address}`, { name: 'judge' });
      for (const each of (await client.admin.describeNode()).partitions) {
        if ((newest.get(each.partition)?.applied ?? -1) < each.applied)
          newest.set(each.partition, each);
      }
    }
    return [...newest.values()].reduce((sum, { handed }) => sum + handed, 0);
  }

  async stop(): Promise<void> {
    for (const { folder } of this.#servers.nodes) {
      const snapshots = readdirSync(join(folder, 'snapshots'));
      this.#snapshots += snapshots.filter((file) => file !== 'reserve').length;
    }
    await this.#disk.stop();
    await this.#leaders.stop();
    await this.#crew.finish();
    await this.#client?.close();
    for (const server of this.#servers.nodes) {
      const code = await server.stop();
      if (code !== 0) this.#say(`a server ended with exit code ${code} when it was stopped`);
    }
    await this.#servers.closeProxies();
  }

  report(): RoundReport {
    const lines = mergeFolder(this.#folder, this.#lines);
    const historyPath = join(this.#settings.folder, 'history.jsonl');
    writeFileSync(historyPath, lines.map((line) => `${JSON.stringify(line)}\n`).join(''));
    const history = historyOf(lines);
    if (this.#settings.next !== undefined) this.#checkErrors(lines);
    return {
      settings: this.#settings,
      counts: countsOf(history),
      faults: this.#faults,
      seconds: this.#seconds,
      snapshots: this.#snapshots,
      slowSyncs: this.#disk.slow,
      violations: [...this.#violations, ...judge(history)],
      historyPath,
    };
  }

  /** During an upgrade, clients must not get errors that a program would have to handle. */
  #checkErrors(lines: readonly Line[]): void {
    const reasons = new Map<string, number>();
    for (const line of lines) {
      if (line.kind !== 'complete') continue;
      const { reason } = line.result;
      // Semantics 14.4: the answer to the end of a job can be lost with its stream.
      const isEnd = ['complete', 'fail', 'release'].includes(line.operation);
      if (isEnd && reason === 'OUTCOME_UNKNOWN') continue;
      if (reason !== undefined) reasons.set(reason, (reasons.get(reason) ?? 0) + 1);
    }
    for (const [reason, count] of reasons)
      if (!ownErrors.has(reason)) this.#say(`${count} calls failed with ${reason}`);
  }

  #say(message: string): void {
    this.#violations.push(complaint(message));
  }
}
