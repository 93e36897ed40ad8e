/** Adds nodes with limited CPU to a busy cluster, from 3 to 6 to 9, and removes them again. */
import { setTimeout as delay } from 'node:timers/promises';
import { GrowingCluster } from './growing-cluster.ts';
import { say, verdict } from './report.ts';
import { Load, type ScaleLoad } from './scale-loads.ts';

/** A node with so little CPU answers late. */
const serveOptions = ['--heartbeat', '500ms', '--log-level', 'error'];
const sampleMs = 5_000;
/** Each size is measured for this long, in ms. */
const measuredMs = 40_000;
/** How much faster than three nodes each size must be. */
const aims = new Map([
  [6, 1.7],
  [9, 2.5],
]);

export interface ScaleOptions {
  readonly loads: readonly ScaleLoad[];
  /** How long the program lets an average call take, in ms. */
  readonly answerMs: number;
  /** The percent of a core that each node gets. */
  readonly cpu: number;
  /** Seconds from a change of the size to its measurement. With so little CPU, new nodes compile for long. */
  readonly settle: number;
}

/** What has happened in some time. */
export interface Sample {
  readonly second: number;
  readonly nodes: number;
  readonly partitions: number;
  readonly perSecond: number;
  readonly longestMs: number;
  /** The CPU of the busiest node for each job or call, and that of all nodes. */
  readonly busiestUs: number;
  readonly allUs: number;
}

export async function scale(folder: string, options: ScaleOptions): Promise<unknown> {
  const results: Record<string, unknown> = {};
  for (const kind of options.loads) {
    const cluster = await GrowingCluster.start(folder, serveOptions);
    try {
      results[kind] = await new Run(
        cluster,
        await Load.start(cluster.url, kind, options.answerMs),
        options,
      ).run(kind);
    } finally {
      await cluster.close();
    }
  }
  return results;
}

class Run {
  readonly #cluster: GrowingCluster;
  readonly #load: Load;
  readonly #settleMs: number;
  readonly #coreShare: number;
  readonly #beganMs = performance.now();
  readonly #curve: Sample[] = [];

  constructor(cluster: GrowingCluster, load: Load, { settle, cpu }: ScaleOptions) {
    this.#coreShare = cpu / 100;
    this.#cluster = cluster;
    this.#load = load;
    this.#settleMs = 1_000 * settle;
  }

  async run(kind: ScaleLoad): Promise<unknown> {
    const cluster = this.#cluster;
    // Otherwise three nodes would still be compiling, and look slower than they are.
    await delay(this.#settleMs / 3);
    const isLimited = cluster.limit(this.#coreShare);
    say(
      `${kind}: ${isLimited ? `each node has ${100 * this.#coreShare}% of a core` : 'cannot limit the CPU, so the busiest node counts'}`,
    );
    // The program must adjust to the limit.
    await delay(4 * sampleMs);
    const sizes = [await this.#measure()];
    const firstJoin = this.#curve.length;
    for (const size of aims.keys()) {
      const grow = async (): Promise<void> => {
        while (cluster.cpuUs().length < size) {
          await cluster.join();
          cluster.limit(this.#coreShare);
        }
        await delay(this.#settleMs);
      };
      await this.#watch(grow());
      sizes.push(await this.#measure());
    }
    const growth = [...this.#curve];
    const longestMs = Math.max(...growth.slice(firstJoin).map((sample) => sample.longestMs));
    await this.#watch(cluster.shrink());
    await this.#watch(delay(4 * sampleMs));
    const usual = await this.#measure();
    this.#load.overload(10);
    // Until the new lanes have had their first answers, and have created their records.
    await this.#watch(delay(6 * sampleMs));
    const overloaded = await this.#measure();
    const account = await this.#load.stop();
    // The better of both measurements, so that a noisy moment cannot make more nodes look good.
    const [first = usual] = sizes;
    const three = first.perSecond > usual.perSecond ? first : usual;
    for (const size of sizes.slice(1)) {
      const factor = isLimited
        ? size.perSecond / three.perSecond
        : three.busiestUs / size.busiestUs;
      const aim = aims.get(size.nodes) ?? 0;
      say(
        `${size.nodes} nodes: ${factor.toFixed(2)} times three nodes (at least ${aim}): ${verdict(factor >= aim)}`,
      );
    }
    const kept = overloaded.perSecond / usual.perSecond;
    say(
      `the longest call while nodes were added took ${longestMs} ms (at most 1000): ${verdict(longestMs <= 1_000)}`,
    );
    say(
      `ten times the open calls: ${kept.toFixed(2)} of the throughput (at least 0.8): ${verdict(kept >= 0.8)}`,
    );
    say(`${account.lost} lost, ${account.repeated} repeated: ${verdict(account.lost === 0)}`);
    return {
      isLimited,
      sizes,
      usual,
      overloaded,
      ...account,
      growth,
      afterwards: this.#curve.slice(growth.length),
    };
  }

  /** Prints samples until something has happened. */
  async #watch(happening: Promise<void>): Promise<void> {
    let isOver = false;
    const end = happening.finally(() => {
      isOver = true;
    });
    await Promise.all([
      end,
      (async () => {
        while (!isOver) await this.#sample();
      })(),
    ]);
  }

  async #measure(): Promise<Sample> {
    const samples: Sample[] = [];
    while (samples.length < measuredMs / sampleMs) samples.push(await this.#sample());
    const mean = (of: (sample: Sample) => number): number =>
      Math.round(samples.reduce((sum, sample) => sum + of(sample), 0) / samples.length);
    return {
      ...(samples.at(-1) as Sample),
      perSecond: mean(({ perSecond }) => perSecond),
      busiestUs: mean(({ busiestUs }) => busiestUs),
      allUs: mean(({ allUs }) => allUs),
    };
  }

  async #sample(): Promise<Sample> {
    const load = this.#load;
    const before = { done: load.done, ms: performance.now(), cpuUs: this.#cluster.cpuUs() };
    const [{ groups }] = await Promise.all([this.#cluster.describe(), delay(sampleMs)]);
    const done = Math.max(1, load.done - before.done);
    const used = this.#cluster.cpuUs().map((us, at) => (us - (before.cpuUs[at] ?? us)) / done);
    const sample = {
      second: Math.round((performance.now() - this.#beganMs) / 1_000),
      nodes: used.length,
      partitions: groups.length - 1,
      perSecond: Math.round((1_000 * done) / (performance.now() - before.ms)),
      longestMs: Math.round(load.longestMs),
      busiestUs: Math.round(Math.max(...used)),
      allUs: Math.round(used.reduce((sum, us) => sum + us)),
    };
    load.longestMs = 0;
    this.#curve.push(sample);
    const { second, nodes, partitions, perSecond, longestMs, busiestUs, allUs } = sample;
    say(
      `${second} s: ${nodes} nodes, ${partitions} partitions, ${perSecond}/s, longest call ${longestMs} ms, CPU ${busiestUs} µs on the busiest node and ${allUs} on all`,
    );
    return sample;
  }
}
