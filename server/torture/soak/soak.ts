/**
 * `npm run torture -- --soak MINUTES`: three real nodes serve a mixed load, while their partitions split and merge, and
 * nodes and workers fail. The first node is paused and cut off like the others, but never killed, so it shows leaks.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { connect } from '@tuplet/client';
import { ServerCluster } from '../../test/cluster/server-cluster.ts';
import { Prng } from '../../test/prng.ts';
import { hasGrown } from './memory-growth.ts';
import { SoakLoad } from './soak-load.ts';

const serverScript = fileURLToPath(new URL('soak-server.js', import.meta.url));
const workerScript = fileURLToPath(new URL('soak-worker.js', import.meta.url));
/** The time between two faults, in ms. */
const calmMs = 20_000;
/** The longest fault, in ms. */
const faultMsMax = 12_000;

/** Causes one fault at a time. */
class SoakFaults {
  readonly problems: string[] = [];
  readonly counts = { kills: 0, pauses: 0, cuts: 0, 'worker kills': 0 };
  readonly #cluster: ServerCluster;
  readonly #random: Prng;
  #worker: ChildProcess;

  constructor(cluster: ServerCluster, random: Prng) {
    this.#cluster = cluster;
    this.#random = random;
    this.#worker = this.#startWorker();
  }

  /** Resolves when the fault is over. */
  async next(): Promise<void> {
    const kind = this.#random.pick(['kills', 'pauses', 'cuts', 'worker kills'] as const);
    const forMs = this.#random.below(faultMsMax);
    this.counts[kind] += 1;
    if (kind === 'kills') await this.#kill(forMs);
    else if (kind === 'pauses') await this.#pause(forMs);
    else if (kind === 'cuts') await this.#cut(forMs);
    else {
      this.killWorker();
      this.#worker = this.#startWorker();
    }
  }

  killWorker(): void {
    this.#worker.removeAllListeners('exit').kill('SIGKILL');
  }

  #startWorker(): ChildProcess {
    return fork(workerScript, [this.#cluster.url()]).on('exit', (code, signal) =>
      this.problems.push(`the worker ended by itself with ${code ?? signal}`),
    );
  }

  async #kill(forMs: number): Promise<void> {
    const node = this.#random.pick(this.#cluster.nodes.slice(1));
    this.noteEndedNodes();
    await node.kill();
    await sleep(forMs);
    await node.restart();
  }

  async #pause(forMs: number): Promise<void> {
    const node = this.#random.pick(this.#cluster.nodes);
    node.signal('SIGSTOP');
    await sleep(forMs);
    node.signal('SIGCONT');
  }

  async #cut(forMs: number): Promise<void> {
    const how = this.#random.pick(['whole', 'one-way', 'one-peer'] as const);
    const heal = this.#cluster.cut(this.#random.below(this.#cluster.nodes.length), how);
    await sleep(forMs);
    heal?.();
  }

  /** Call it between faults, when all nodes should run. */
  noteEndedNodes(): void {
    for (const [at, node] of this.#cluster.nodes.entries())
      if (!node.signal('SIGCONT')) this.problems.push(`node ${at + 1} ended by itself`);
  }
}

/** What the first node prints: splits, merges and its memory use. */
class NodeReports {
  readonly changes = { splits: 0, merges: 0 };
  /** In bytes, after a garbage collection. */
  readonly live: number[] = [];
  readonly resident: number[] = [];

  read(text: string): void {
    this.changes.splits += [...text.matchAll(/ has split off /g)].length;
    this.changes.merges += [...text.matchAll(/ has merged into /g)].length;
    for (const [, live, resident] of text.matchAll(/^memory (\d+) (\d+)$/gm)) {
      this.live.push(Number(live));
      this.resident.push(Number(resident));
    }
  }

  get memory(): string {
    const lastMb = (bytes: readonly number[]): string => ((bytes.at(-1) ?? 0) / 1e6).toFixed(1);
    return `${lastMb(this.live)} MB live, ${lastMb(this.resident)} MB resident`;
  }

  get problems(): readonly string[] {
    return [
      ...(hasGrown(this.live) ? ['the live memory of node 1 has grown'] : []),
      ...(hasGrown(this.resident) ? ['the resident memory of node 1 has grown'] : []),
      ...(this.changes.merges === 0 ? ['no partitions have merged'] : []),
    ];
  }
}

/** Prints a line after each fault. Resolves with what went wrong. */
export async function runSoak(
  minutes: number,
  seed: number,
  base: string,
): Promise<readonly string[]> {
  const reports = new NodeReports();
  const cluster = await ServerCluster.start(3, {
    folder: base,
    script: serverScript,
    isProxied: true,
    arguments: ['--large-memory-bytes', '0', '--event-age', '120s'],
    log: (node, text) => {
      appendFileSync(join(base, `node-${node}.log`), text);
      if (node === 1) reports.read(text);
    },
  });
  // The lease outlasts every fault, so that no tuple may be delivered twice.
  const client = await connect(cluster.url(), { sessionLeaseMs: 120_000 });
  const faults = new SoakFaults(cluster, new Prng(seed, 'faults'));
  try {
    const load = new SoakLoad(client.space('default'), cluster.url(), new Prng(seed, 'load'));
    await load.start();
    const begunMs = performance.now();
    const minute = (): number => (performance.now() - begunMs) / 60_000;
    while (minute() < minutes && load.problems.length + faults.problems.length === 0) {
      await faults.next();
      await sleep(calmMs);
      faults.noteEndedNodes();
      cluster.nodes[0]?.send({});
      const counts = Object.entries({ orders: load.orders, ...reports.changes, ...faults.counts });
      const done = counts.map(([name, count]) => `${count} ${name}`).join(', ');
      process.stdout.write(`minute ${minute().toFixed(1)}: ${done}; ${reports.memory}\n`);
    }
    await load.stop();
    return [...load.problems, ...faults.problems, ...reports.problems];
  } finally {
    faults.killWorker();
    await cluster.dispose();
    await client.close();
  }
}
