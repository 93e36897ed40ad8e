/**
 * Adds nodes with limited CPU to a busy cluster, from 3 to 6 to 9, and drains them again.
 *
 * V8 needs about 20 s of CPU to compile a server, which takes minutes under the limit. So all nine processes first work
 * without a limit. Six are then drained, and the measured run makes them members again.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { GrowingCluster } from './growing-cluster.ts';
import { say, verdict } from './report.ts';
import { Load, type ScaleLoad, warmUpSpace } from './scale-loads.ts';

/** A node with so little CPU answers late. */
const serveOptions = ['--heartbeat', '500ms', '--log-level', 'error'];
/** So the partitions of the warm-up disappear soon after they have merged. */
const shortEvents = ['--event-age', '20s'];
const sampleMs = 5_000;
/** Each size is measured for this long, in ms. */
const measuredMs = 30_000;
/** How much faster than three nodes each size must be. */
const aims = new Map([
  [6, 1.7],
  [9, 2.5],
]);
/** No call should take longer, in ms. */
const callMsMax = 2_000;
/** No sample should fall below this share of the throughput of three nodes. */
const dipShare = 0.5;

export interface ScaleOptions {
  readonly loads: readonly ScaleLoad[];
  /** How long the program lets an average call take, in ms. */
  readonly answerMs: number;
  /** The percent of a core that each node gets. */
  readonly cpu: number;
  /** Seconds from a change of the size to its measurement. */
  readonly settle: number;
  /** Seconds in which the nodes work without a limit. */
  readonly warmUp: number;
}

/** What has happened in some time. */
export interface Sample {
  readonly second: number;
  readonly nodes: number;
  readonly partitions: number;
  readonly perSecond: number;
  readonly longestMs: number;
  /** The CPU of the busiest node for each job or call, and that of all members. */
  readonly busiestUs: number;
  readonly allUs: number;
}

export async function scale(folder: string, options: ScaleOptions): Promise<unknown> {
  const results: Record<string, unknown> = {};
  for (const kind of options.loads) {
    const cluster = await GrowingCluster.start(folder, [...serveOptions, ...shortEvents]);
    try {
      await warmUp(cluster, kind, options);
      const isLimited = cluster.limit(options.cpu / 100);
      say(
        `${kind}: ${isLimited ? `each node has ${options.cpu}% of a core` : 'cannot limit the CPU, so the busiest node counts'}`,
      );
      const load = await Load.start(cluster.url, 'measured', kind, options.answerMs);
      results[kind] = await new Run(cluster, load).run(1_000 * options.settle, isLimited);
    } finally {
      await cluster.close();
    }
  }
  return results;
}

/** Runs the load on nine nodes, each of which leads a partition. Leaves three members with the partitions of a new cluster. */
async function warmUp(
  cluster: GrowingCluster,
  kind: ScaleLoad,
  options: ScaleOptions,
): Promise<void> {
  const { admin } = cluster;
  const countGroups = async (): Promise<number> => (await cluster.describe()).groups.length;
  const groups = await countGroups();
  while (cluster.cpuUs().length < 9) await cluster.join();
  const load = await Load.start(cluster.url, warmUpSpace, kind, options.answerMs);
  const tag = kind === 'grid' ? kind : 'jobs';
  while ((await countGroups()) < groups + 8)
    // The cluster may be moving or splitting the same partition.
    await admin.splitPartition({ space: warmUpSpace, tag }).catch(() => delay(200));
  await delay(1_000 * options.warmUp);
  await load.stop();
  await admin.dropSpace(warmUpSpace);
  while ((await countGroups()) > groups) await delay(500);
  await cluster.resize(3);
}

class Run {
  readonly #cluster: GrowingCluster;
  readonly #load: Load;
  readonly #beganMs = performance.now();
  readonly #curve: Sample[] = [];
  #nodes = 3;

  constructor(cluster: GrowingCluster, load: Load) {
    this.#cluster = cluster;
    this.#load = load;
  }

  async run(settleMs: number, isLimited: boolean): Promise<unknown> {
    const sizes: Sample[] = [];
    let firstChange = 0;
    for (const size of [3, ...aims.keys(), 3]) {
      this.#nodes = Math.max(this.#nodes, size);
      await this.#watch(Promise.all([this.#cluster.resize(size), delay(settleMs)]));
      this.#nodes = size;
      sizes.push(await this.#measure());
      firstChange ||= this.#curve.length;
    }
    const account = await this.#load.stop();
    judge(sizes, this.#curve.slice(firstChange), isLimited);
    say(`${account.lost} lost, ${account.repeated} repeated: ${verdict(account.lost === 0)}`);
    return { isLimited, sizes, ...account, curve: this.#curve };
  }

  /** Prints samples until something has happened. */
  async #watch(happening: Promise<unknown>): Promise<void> {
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
    const used = this.#cluster
      .cpuUs()
      .slice(0, this.#nodes)
      .map((us, at) => (us - (before.cpuUs[at] ?? us)) / done);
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

/** `changing`: the samples since the first nodes were added. */
function judge(sizes: readonly Sample[], changing: readonly Sample[], isLimited: boolean): void {
  // The better measurement of three nodes counts, so that a noisy moment cannot make more nodes look good.
  const three = sizes
    .filter(({ nodes }) => nodes === 3)
    .reduce((one, other) => (other.perSecond > one.perSecond ? other : one));
  for (const { nodes, perSecond, busiestUs } of sizes) {
    const aim = aims.get(nodes);
    if (aim === undefined) continue;
    const factor = isLimited ? perSecond / three.perSecond : three.busiestUs / busiestUs;
    say(
      `${nodes} nodes: ${factor.toFixed(2)} times three nodes (at least ${aim}): ${verdict(factor >= aim)}`,
    );
  }
  const longestMs = Math.max(...changing.map((sample) => sample.longestMs));
  say(
    `the longest call took ${longestMs} ms (at most ${callMsMax}): ${verdict(longestMs <= callMsMax)}`,
  );
  const dip = Math.min(...changing.map(({ perSecond }) => perSecond)) / three.perSecond;
  say(
    `the slowest sample had ${dip.toFixed(2)} times three nodes (at least ${dipShare}): ${verdict(dip >= dipShare)}`,
  );
}
