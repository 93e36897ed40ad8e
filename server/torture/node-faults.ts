/** Faults of a cluster's nodes in a round, besides kills. */
import { setTimeout as pause } from 'node:timers/promises';
import type { Client } from '@tuplet/client';
import type { ServerCluster } from '../test/cluster/server-cluster.ts';
import type { Prng } from '../test/prng.ts';
import type { ServerProcess } from '../test/process/server-process.ts';
import { nowNs } from './journal.ts';
import type { Breakage } from './server.ts';

/** Milliseconds within which other nodes take over a node's partitions and clients find them. */
const electionMs = 3_000;
/** Milliseconds after which the replicas of a lost node are replaced. */
export const replaceAfterMs = 1_500;
/** Milliseconds that moving its replicas may take. */
const movedMsMax = 300_000;

/** Number of faults by name; durations of moves in milliseconds. */
export interface NodeFaultCounts {
  nodeStops: number;
  /** Pauses that break links, while the other nodes lack CPU. */
  starvations: number;
  splits: number;
  slowDisks: number;
  fullDisks: number;
  clockJumps: number;
  nodesReplaced: number;
  nodesDrained: number;
}

/** Zero for all faults. */
export function noNodeFaults(): NodeFaultCounts {
  return {
    nodeStops: 0,
    starvations: 0,
    splits: 0,
    slowDisks: 0,
    fullDisks: 0,
    clockJumps: 0,
    nodesReplaced: 0,
    nodesDrained: 0,
  };
}

/** The parts of the round that these faults need. */
export interface NodeFaultOptions {
  readonly servers: ServerCluster;
  readonly random: Prng;
  readonly client: Client;
  /** Waits between two faults; false if the round ends first. */
  readonly wait: (leastMs: number, mostMs: number, operations: number) => Promise<boolean>;
  readonly fault: (name: string, time: number, forMs: number) => void;
  readonly failed: (message: string) => void;
  /** Runs a fault that makes a node unavailable, never two at once. */
  readonly alone: (run: () => Promise<void>) => Promise<void>;
}

/** Causes all kinds of faults at once, at random times. */
export class NodeFaults {
  readonly #options: NodeFaultOptions;
  readonly counts: NodeFaultCounts = noNodeFaults();

  constructor(options: NodeFaultOptions) {
    this.#options = options;
  }

  async run(): Promise<void> {
    await Promise.all([
      this.#stopNodes(),
      this.#split(),
      this.#breakDisks(),
      this.#jumpClocks(),
      this.#changeNodes(),
    ]);
  }

  /** SIGSTOP, for shorter and longer than an election, and than a session's lease. */
  async #stopNodes(): Promise<void> {
    const { wait, random, fault, alone } = this.#options;
    while (await wait(1_500, 5_000, 150)) {
      if (random.chance(1, 3)) {
        await alone(() => this.#starve());
        continue;
      }
      const node = this.#pick();
      const forMs = random.between(50, random.pick([500, 2_500, 5_500]));
      if (!node.signal('SIGSTOP')) continue;
      this.counts.nodeStops += 1;
      fault('node paused', nowNs(), forMs + electionMs);
      await pause(forMs);
      node.signal('SIGCONT');
    }
  }

  /**
   * Pauses a node for so long that its links are closed while messages are under way. Meanwhile and
   * shortly afterwards, all nodes run only in short slices, as on an overloaded machine.
   */
  async #starve(): Promise<void> {
    const { random, fault, servers } = this.#options;
    const paused = this.#pick();
    const forMs = random.between(5_000, 9_000);
    const untilMs = performance.now() + forMs + 500;
    this.counts.starvations += 1;
    fault('node paused', nowNs(), forMs + 1_000 + electionMs);
    const starve = async (node: ServerProcess): Promise<void> => {
      let stopMs = node === paused ? forMs : 0;
      while (performance.now() < untilMs) {
        node.signal('SIGSTOP');
        await pause(stopMs);
        node.signal('SIGCONT');
        await pause(random.below(100));
        stopMs = random.below(300);
      }
    };
    await Promise.all(servers.nodes.map(starve));
  }

  /**
   * Isolates a node, in both directions or one. Or cuts the link between two nodes, sometimes for so
   * long that the third one must lead.
   */
  async #split(): Promise<void> {
    const { wait, random, fault, servers } = this.#options;
    while (await wait(1_500, 5_000, 150)) {
      const how = random.pick(['whole', 'one-way', 'one-peer'] as const);
      const forMs = random.between(100, how === 'one-peer' ? 20_000 : random.pick([900, 3_000]));
      const heal = servers.cut(random.below(servers.initialMembersLeft), how);
      if (heal === undefined) continue;
      this.counts.splits += 1;
      fault('network split', nowNs(), forMs + electionMs);
      await pause(forMs);
      heal();
    }
  }

  async #breakDisks(): Promise<void> {
    const { wait, random, fault } = this.#options;
    while (await wait(1_500, 4_000, 150)) {
      const node = this.#pick();
      const forMs = random.between(300, 2_500);
      const isFull = random.chance(1, 3);
      const breakage: Breakage = isFull
        ? { isFull }
        : { slowSyncMs: random.between(20, random.pick([100, 1_500])) };
      node.send(breakage);
      if (isFull) this.counts.fullDisks += 1;
      else this.counts.slowDisks += 1;
      fault(isFull ? 'disk full' : 'slow sync', nowNs(), forMs + electionMs);
      await pause(forMs);
      node.send({ isFull: false, slowSyncMs: 0 });
    }
  }

  /**
   * A single wrong clock must not move a partition's clock (semantics 4.24), so only one node's
   * clock jumps at a time.
   */
  async #jumpClocks(): Promise<void> {
    const { wait, random } = this.#options;
    const node = this.#pick();
    while (await wait(2_000, 5_000, 100)) {
      const byMs = random.between(1_000, random.pick([10_000, 7_200_000]));
      node.send({ wallOffMs: random.chance(1, 2) ? byMs : -byMs });
      this.counts.clockJumps += 1;
    }
  }

  /**
   * In half of the rounds: a node loses its disk, or is drained and removed, and a new node
   * replaces it.
   */
  async #changeNodes(): Promise<void> {
    const { wait, random, alone } = this.#options;
    if (!(await wait(1_000, 4_000, 200)) || random.chance(1, 2)) return;
    await alone(() => (random.chance(1, 2) ? this.#replace() : this.#drain()));
  }

  async #replace(): Promise<void> {
    const { servers, random, fault } = this.#options;
    const at = random.below(servers.nodes.length);
    const number = servers.numbers[at] ?? 0;
    fault('node lost', nowNs(), replaceAfterMs + electionMs);
    await servers.lose(at);
    await servers.join();
    await this.#emptied(number, 'gone');
    this.counts.nodesReplaced += 1;
  }

  async #drain(): Promise<void> {
    const { servers, random, client } = this.#options;
    await servers.join();
    const at = random.below(servers.nodes.length - 1);
    const number = servers.numbers[at] ?? 0;
    // A drain begins only when the nodes report their room in time, and the other faults can prevent that for long.
    await client.admin.setNodeState(number, 'draining', { timeoutMs: movedMsMax });
    await this.#emptied(number, 'draining');
    this.counts.nodesDrained += 1;
    await servers.lose(at);
  }

  /** Waits until a node has no replicas, then removes it. */
  async #emptied(node: number, state: 'gone' | 'draining'): Promise<void> {
    const { client, failed } = this.#options;
    const byMs = performance.now() + movedMsMax;
    for (;;) {
      try {
        await client.admin.setNodeState(node, 'removed', { timeoutMs: 2_000 });
        return;
      } catch (error) {
        if (performance.now() > byMs) {
          const { groups } = await client.admin.describeCluster();
          const left = groups.filter(({ replicas }) => replicas.some((each) => each.node === node));
          failed(
            `node ${node} is ${state}, but still has replicas of ${left.length} groups after ${movedMsMax} ms: ${error}`,
          );
          return;
        }
      }
      await pause(300);
    }
  }

  #pick(): ServerProcess {
    return this.#options.random.pick(this.#options.servers.nodes);
  }
}
