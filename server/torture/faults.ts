/** Faults of the server and its clients in a round. */
import { setTimeout as pause } from 'node:timers/promises';
import type { Client } from '@tuplet/client';
import type { Line } from '../sim/check/history.ts';
import type { ServerCluster } from '../test/cluster/server-cluster.ts';
import type { Prng } from '../test/prng.ts';
import type { Crew, CrewMember } from './crew.ts';
import { nowNs } from './journal.ts';
import { type NodeFaultCounts, NodeFaults, noNodeFaults } from './node-faults.ts';

const nsPerMs = 1_000_000;
/**
 * Milliseconds within which other nodes take over a killed node's partitions and clients find them.
 */
const electionMs = 3_000;
/** Milliseconds between two checks whether the round is over. */
const pollMs = 200;

/** Number of faults. */
export interface FaultCounts {
  serverKills: number;
  /** Kills after which the server served again, with the same data and port. */
  recovered: number;
  clientKills: number;
  /** Clients paused for longer than their lease, some of which were killed meanwhile. */
  clientStops: number;
  killedWhileStopped: number;
  workerKills: number;
  workerStops: number;
  /** Watchers killed; another process resumed their streams. */
  watcherKills: number;
  /** Total milliseconds from the start of a process until it served. */
  recoveryMs: number;
}

/** Number of all faults in a round. */
export interface AllFaultCounts extends FaultCounts, NodeFaultCounts {}

/** Zero for all faults. */
export function noFaults(): AllFaultCounts {
  return {
    ...noNodeFaults(),
    serverKills: 0,
    recovered: 0,
    clientKills: 0,
    clientStops: 0,
    killedWhileStopped: 0,
    workerKills: 0,
    workerStops: 0,
    watcherKills: 0,
    recoveryMs: 0,
  };
}

/** The parts of the round that the faults need. */
export interface FaultOptions {
  readonly client: Client;
  readonly record: (line: Line) => void;
  readonly failed: (message: string) => void;
  readonly sessionLeaseMs: number;
  /** Number of successful operations so far. */
  readonly progress: () => number;
  /** Whether clients and workers have done enough for the round to count. */
  readonly isEnough: () => boolean;
  /** Upgrades the servers, instead of all faults. */
  readonly upgrade?: (() => Promise<void>) | undefined;
  /** Instead of all faults: all servers are away for 5 to 60 s, again and again. */
  readonly hasOutages: boolean;
}

/**
 * Minimum of successful operations between two faults of a kind: without it, faults on a slow
 * machine would leave no time for work. On a fast one the time between them decides.
 */
const operationsBetween = {
  serverKills: 200,
  clientKills: 300,
  clientStops: 250,
  watcherKills: 300,
};

/** Causes all kinds of faults at once, at random times. */
export class Faults {
  readonly #servers: ServerCluster;
  readonly #crew: Crew;
  readonly #random: Prng;
  readonly #options: FaultOptions;
  readonly #counts: AllFaultCounts = noFaults();
  /** Faults that make a node unavailable run one at a time. */
  #alone: Promise<void> = Promise.resolve();
  /** Clients and workers that a fault is using. */
  readonly #busy = new Set<CrewMember>();
  #leastUntilMs = 0;
  #mostUntilMs = 0;

  constructor(servers: ServerCluster, crew: Crew, random: Prng, options: FaultOptions) {
    this.#servers = servers;
    this.#crew = crew;
    this.#random = random;
    this.#options = options;
  }

  /**
   * Runs for `leastMs`, and up to `mostMs` until the round has done enough. Afterwards the server
   * serves and no process is paused.
   */
  async run(leastMs: number, mostMs: number): Promise<AllFaultCounts> {
    this.#leastUntilMs = performance.now() + leastMs;
    this.#mostUntilMs = performance.now() + mostMs;
    const { upgrade } = this.#options;
    if (upgrade !== undefined) {
      await upgrade();
      return this.#counts;
    }
    if (this.#options.hasOutages) {
      while (await this.#wait(2_000, 5_000, operationsBetween.serverKills)) await this.#outage();
      return this.#counts;
    }
    await Promise.all([
      this.#killServer(),
      this.#killMembers(this.#crew.clients, 'clientKills'),
      this.#stopMembers(this.#crew.clients, 'clientStops'),
      this.#killMembers(this.#crew.workers, 'workerKills'),
      this.#stopMembers(this.#crew.workers, 'workerStops'),
      this.#killWatchers(),
      this.#breakNodes(),
    ]);
    while (!this.#isOver()) await pause(pollMs);
    return this.#counts;
  }

  /** Faults of a cluster's nodes. */
  async #breakNodes(): Promise<void> {
    if (this.#servers.nodes.length < 3) return;
    const faults = new NodeFaults({
      servers: this.#servers,
      random: this.#random.fork('nodes'),
      client: this.#options.client,
      wait: (leastMs, mostMs, operations) => this.#wait(leastMs, mostMs, operations),
      fault: (name, time, forMs) => this.#fault(name, time, { forMs }),
      failed: (message) => this.#options.failed(message),
      alone: (run) => this.#aloneRun(run),
    });
    await faults.run();
    Object.assign(this.#counts, faults.counts);
  }

  #aloneRun(run: () => Promise<void>): Promise<void> {
    this.#alone = this.#alone.then(run);
    return this.#alone;
  }

  /** Waits between two faults; false if the round ends first. */
  async #wait(leastMs: number, mostMs: number, operations: number): Promise<boolean> {
    const untilMs = performance.now() + this.#random.between(leastMs, mostMs);
    const until = this.#options.progress() + operations;
    for (;;) {
      if (this.#isOver()) return false;
      const leftMs = untilMs - performance.now();
      if (leftMs <= 0 && this.#options.progress() >= until) return true;
      await pause(leftMs <= 0 ? pollMs : Math.min(pollMs, leftMs));
    }
  }

  #isOver(): boolean {
    const nowMs = performance.now();
    if (nowMs < this.#leastUntilMs) return false;
    return nowMs >= this.#mostUntilMs || this.#options.isEnough();
  }

  async #killServer(): Promise<void> {
    while (await this.#waitToKill()) await this.#aloneRun(() => this.#killOne());
  }

  async #killOne(): Promise<void> {
    const time = nowNs();
    const { nodes } = this.#servers;
    const server = this.#random.pick(nodes);
    const code = await server.kill();
    if (code !== null) this.#options.failed(`the server ended by itself with exit code ${code}`);
    this.#counts.serverKills += 1;
    await pause(this.#random.below(300));
    const startNs = nowNs();
    await server.restart();
    const servesNs = nowNs();
    this.#counts.recovered += 1;
    this.#counts.recoveryMs += Math.round((servesNs - startNs) / nsPerMs);
    const forMs = Math.ceil((servesNs - time) / nsPerMs);
    this.#fault('crash', time, { forMs: nodes.length > 1 ? forMs + electionMs : forMs });
    this.#fault('restart', servesNs);
  }

  /** Kills all servers at the same time, and starts them after a while. */
  async #outage(): Promise<void> {
    const time = nowNs();
    const { nodes } = this.#servers;
    const forMs = this.#random.between(5_000, 60_000);
    await Promise.all(nodes.map((server) => server.kill()));
    this.#counts.serverKills += nodes.length;
    await pause(forMs);
    await Promise.all(nodes.map((server) => server.restart()));
    this.#counts.recovered += nodes.length;
    const servesNs = nowNs();
    this.#fault('crash', time, { forMs: Math.ceil((servesNs - time) / nsPerMs) + electionMs });
    this.#fault('restart', servesNs);
  }

  /**
   * Sometimes longer than a lease: the sessions of killed clients expire only while the server
   * serves.
   */
  #waitToKill(): Promise<boolean> {
    const { sessionLeaseMs } = this.#options;
    const operations = operationsBetween.serverKills;
    if (this.#random.chance(3, 4)) return this.#wait(300, 2_000, operations);
    return this.#wait(sessionLeaseMs + 500, sessionLeaseMs + 2_500, operations);
  }

  async #killMembers(
    members: readonly CrewMember[],
    kills: 'clientKills' | 'workerKills',
  ): Promise<void> {
    while (await this.#wait(2_000, 8_000, operationsBetween.clientKills)) {
      const member = this.#free(members);
      if (member === undefined) continue;
      this.#busy.add(member);
      await this.#crew.replace(member);
      this.#counts[kills] += 1;
    }
  }

  async #stopMembers(
    members: readonly CrewMember[],
    stops: 'clientStops' | 'workerStops',
  ): Promise<void> {
    const stopped: Promise<void>[] = [];
    while (await this.#wait(1_000, 5_000, operationsBetween.clientStops)) {
      const member = this.#free(members);
      if (member === undefined) continue;
      this.#counts[stops] += 1;
      stopped.push(this.#stopOne(member));
    }
    await Promise.all(stopped);
  }

  /** Pauses a process for longer than its lease, and kills one in four while paused. */
  async #stopOne(member: CrewMember): Promise<void> {
    this.#busy.add(member);
    const forMs = this.#options.sessionLeaseMs + this.#random.between(300, 1_500);
    await member.stop();
    this.#fault('pause', nowNs(), { process: member.name, forMs });
    await pause(forMs);
    if (this.#random.chance(1, 4)) {
      await this.#crew.replace(member);
      this.#counts.killedWhileStopped += 1;
    } else member.resume();
    this.#busy.delete(member);
  }

  async #killWatchers(): Promise<void> {
    while (await this.#wait(2_000, 6_000, operationsBetween.watcherKills)) {
      await this.#crew.replaceWatcher(this.#random.below(this.#crew.watchers.length));
      this.#counts.watcherKills += 1;
    }
  }

  /** A random one that no other fault is using. */
  #free(members: readonly CrewMember[]): CrewMember | undefined {
    const free = members.filter((member) => !this.#busy.has(member));
    return free.length === 0 ? undefined : this.#random.pick(free);
  }

  #fault(
    fault: string,
    time: number,
    what: { readonly process?: string; readonly forMs?: number } = {},
  ): void {
    this.#options.record({ kind: 'fault', fault, time, ...what });
  }
}
