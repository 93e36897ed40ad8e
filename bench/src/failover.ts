/**
 * Measures for how long a partition is unavailable when its leader is killed, isolated or stopped.
 */
import { connect } from '@tuplet/client';
import { FailoverNodes } from './failover-nodes.ts';
import { FailoverWriter } from './failover-writer.ts';
import { Latency } from './latency.ts';
import { say, verdict } from './report.ts';
import { SteadyEchoes } from './steady-echoes.ts';

/** The kinds of faults, and the milliseconds within which 47 of 50 must be over. */
export const failoverKinds = { kill: 500, cut: 2_000, planned: 100 } as const;
export type FailoverKind = keyof typeof failoverKinds;

/**
 * Milliseconds of writing for the warm-up, for the reference before the fault, and after its end.
 */
const warmMs = 500;
const usualMs = 400;
const afterMs = 200;
/**
 * Milliseconds of writing before the next fault, so that the returned node has leaderships and warm
 * code again.
 */
const restMs = 9_000;
/** Milliseconds after which a failover counts as failed. */
const giveUpMs = 20_000;
/** The share of failovers that must meet the time limit. */
const share = 47 / 50;

/** One fault as one client sees it, in milliseconds since the fault. */
interface Seen {
  /** When one of the victim's partitions first acknowledged a write that began after the fault. */
  readonly firstMs: number;
  /** When all of these partitions had done so. */
  readonly allMs: number;
  /**
   * The slowest write to such a partition that was running at the fault or began before the end of
   * the failover.
   */
  readonly slowestMs: number;
}

/** Latencies before a fault and during it. */
class Latencies {
  readonly usual = new Latency();
  readonly during = new Latency();

  get says(): string {
    const { usualMs, duringMs } = this.p99;
    return `p99 ${usualMs.toFixed(1)} ms before the fault, ${duringMs.toFixed(1)} ms during it`;
  }

  get p99(): { readonly usualMs: number; readonly duringMs: number } {
    return { usualMs: this.usual.percentile(99), duringMs: this.during.percentile(99) };
  }
}

/** The results for one kind of fault and one location of the client. */
interface Figures {
  readonly seen: Seen[];
  readonly otherPartitions: Latencies;
}

const places = ['elsewhere', 'at the victim'] as const;

/** Causes `times` faults of each kind, and prints and returns what clients saw. */
export async function failover(
  folder: string,
  options: {
    readonly nodes: number;
    readonly times: number;
    readonly kinds: readonly FailoverKind[];
  },
): Promise<unknown> {
  const nodes = await FailoverNodes.start(folder, options.nodes);
  const echoes = new SteadyEchoes();
  try {
    say(`${options.nodes} nodes; ${nodes.network.says}`);
    const run = new FailoverRun(nodes, await spacesOf(nodes), echoes);
    const results: Record<string, unknown> = { network: nodes.network.says };
    for (const kind of options.kinds) results[kind] = await run.faults(kind, options.times);
    return results;
  } finally {
    echoes.close();
    await nodes.close();
  }
}

class FailoverRun {
  readonly #nodes: FailoverNodes;
  readonly #spaces: ReadonlyMap<number, string>;
  /** Echo latencies, which show whether the machine itself was slow. */
  readonly #echoes: SteadyEchoes;
  #at = 0;

  constructor(nodes: FailoverNodes, spaces: ReadonlyMap<number, string>, echoes: SteadyEchoes) {
    this.#nodes = nodes;
    this.#spaces = spaces;
    this.#echoes = echoes;
  }

  async faults(kind: FailoverKind, times: number): Promise<unknown> {
    const figures = new Map<string, Figures>(
      places.map((place) => [place, { seen: [], otherPartitions: new Latencies() }]),
    );
    const echoes = new Latencies();
    const failures = { definite: 0, unknown: 0 };
    for (let each = 0; each < times; each += 1) {
      for (const writer of await this.#fault(kind, figures, echoes)) {
        failures.definite += writer.failures.definite;
        failures.unknown += writer.failures.unknown;
      }
    }
    return print(kind, figures, { failures, echoes });
  }

  async #fault(
    kind: FailoverKind,
    figures: ReadonlyMap<string, Figures>,
    echoes: Latencies,
  ): Promise<FailoverWriter[]> {
    const nodes = this.#nodes;
    const leaders = await nodes.leaders();
    const victim = this.#victim([...leaders.values()].map(({ node }) => node));
    const partitions = [...leaders.keys()];
    const lost = new Set(partitions.filter((id) => leaders.get(id)?.node === victim));
    const others = partitions.filter((id) => !lost.has(id));
    const [target = 0] = [...lost].slice(this.#at % lost.size);
    const elsewhere = (victim % nodes.count) + 1;
    const writers: FailoverWriter[] = [];
    for (const first of [elsewhere, victim]) {
      const writer = new FailoverWriter(await connect(nodes.url(first)), this.#spaces);
      writer.begin([target]);
      writer.begin([...lost]);
      writer.begin(others);
      writers.push(writer);
    }
    await later(warmMs + usualMs + (this.#at === 1 ? restMs : 0));
    const ended = this.#strike(kind, victim);
    const faultMs = performance.now();
    await over(writers, faultMs, lost);
    const overMs = performance.now();
    await later(afterMs);
    await ended;
    await this.#mend(kind, victim);
    await Promise.all(writers.map((writer) => writer.end()));
    for (const [at, place] of places.entries()) {
      const [writer, into] = [writers[at], figures.get(place)];
      if (writer !== undefined && into !== undefined) poll(writer, { faultMs, target, lost, into });
    }
    this.#echoes.record(echoes.usual, faultMs - usualMs, faultMs);
    this.#echoes.record(echoes.during, faultMs, overMs);
    return writers;
  }

  /** The nodes that lead partitions, in turn. */
  #victim(leading: readonly number[]): number {
    const candidates = this.#nodes.all.filter((node) => leading.includes(node));
    this.#at += 1;
    return candidates[this.#at % candidates.length] ?? 1;
  }

  #strike(kind: FailoverKind, victim: number): Promise<void> {
    if (kind === 'kill') return this.#nodes.end(victim, 'SIGKILL');
    if (kind === 'planned') return this.#nodes.end(victim, 'SIGTERM');
    this.#nodes.cut(victim);
    return Promise.resolve();
  }

  async #mend(kind: FailoverKind, victim: number): Promise<void> {
    if (kind === 'cut') this.#nodes.heal(victim);
    else await this.#nodes.start(victim);
    await later(restMs);
  }
}

/** Resolves when every writer is served again. */
async function over(
  writers: readonly FailoverWriter[],
  faultMs: number,
  lost: ReadonlySet<number>,
): Promise<void> {
  const isServed = (): boolean =>
    writers.every((writer) => Number.isFinite(writer.servedMs(faultMs, lost)));
  while (!isServed() && performance.now() < faultMs + giveUpMs) await later(10);
}

function poll(
  writer: FailoverWriter,
  what: {
    readonly faultMs: number;
    readonly target: number;
    readonly lost: ReadonlySet<number>;
    readonly into: Figures;
  },
): void {
  const { faultMs, target, lost, into } = what;
  const givenUpMs = faultMs + giveUpMs;
  const firstMs = Math.min(writer.servedMs(faultMs, new Set([target])), givenUpMs);
  const allMs = Math.min(writer.servedMs(faultMs, lost), givenUpMs);
  const slow = new Latency();
  writer.record(slow, ({ partition, begunMs, endedMs }) => {
    return lost.has(partition) && endedMs >= faultMs && begunMs <= allMs + afterMs;
  });
  into.seen.push({ firstMs: firstMs - faultMs, allMs: allMs - faultMs, slowestMs: slow.maxMs });
  const isOther = (partition: number): boolean => !lost.has(partition);
  writer.record(into.otherPartitions.usual, ({ partition, begunMs, endedMs }) => {
    return isOther(partition) && begunMs >= faultMs - usualMs && endedMs < faultMs;
  });
  writer.record(into.otherPartitions.during, ({ partition, begunMs, endedMs }) => {
    return isOther(partition) && endedMs >= faultMs && begunMs <= allMs;
  });
}

function print(
  kind: FailoverKind,
  figures: ReadonlyMap<string, Figures>,
  beside: {
    readonly failures: { readonly definite: number; readonly unknown: number };
    readonly echoes: Latencies;
  },
): unknown {
  const { failures, echoes } = beside;
  const withinMs = failoverKinds[kind];
  const result: Record<string, unknown> = { failures, echoesP99: echoes.p99 };
  for (const [place, { seen, otherPartitions }] of figures) {
    // A stopping leader serves until the transfer, so its first write shows nothing.
    const first = summary(seen.map(({ firstMs }) => firstMs));
    const all = summary(seen.map(({ allMs }) => allMs));
    const slowest = summary(seen.map(({ slowestMs }) => slowestMs));
    const counts = kind === 'planned' ? slowest : first;
    say(
      `${kind}, client ${place}: first write ${line(first)}; all partitions ${line(all)}; slowest ${line(slowest)}; ` +
        `target for 47 of 50: ${withinMs} ms, ${verdict(counts.most <= withinMs)}; other partitions: ${otherPartitions.says}`,
    );
    result[place] = {
      firstMs: first,
      allMs: all,
      slowestMs: slowest,
      otherPartitionsP99: otherPartitions.p99,
      seen,
    };
  }
  say(`${kind}, echo process for comparison: ${echoes.says}`);
  const { definite, unknown } = failures;
  say(`${kind}: ${unknown} writes with an unknown outcome, ${definite} definite failures`);
  return result;
}

interface Summary {
  readonly median: number;
  /** The value that 47 of 50 do not exceed. */
  readonly most: number;
  readonly max: number;
}

function summary(values: readonly number[]): Summary {
  const sorted = [...values].sort((one, other) => one - other);
  const at = (part: number): number =>
    sorted[Math.max(0, Math.ceil(sorted.length * part) - 1)] ?? 0;
  return { median: at(0.5), most: at(share), max: at(1) };
}

function line({ median, most, max }: Summary): string {
  return `${median.toFixed(0)} (47th of 50 ${most.toFixed(0)}, most ${max.toFixed(0)}) ms`;
}

/** Finds a space for each partition, by writing a tuple to new ones. */
async function spacesOf(nodes: FailoverNodes): Promise<ReadonlyMap<number, string>> {
  const client = await connect(nodes.url(1));
  const spaces = new Map<number, string>();
  let before = await nodes.leaders();
  for (let each = 0; spaces.size < before.size; each += 1) {
    const name = `space-${each}`;
    await client.admin.createSpace(name);
    await client.space(name).write(['written', 0]);
    const after = await nodes.leaders();
    for (const [partition, { ready }] of after) {
      if (ready > (before.get(partition)?.ready ?? 0) && !spaces.has(partition))
        spaces.set(partition, name);
    }
    before = after;
  }
  await client.close();
  return spaces;
}

function later(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
