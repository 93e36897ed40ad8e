/**
 * Compares the clocks of the partitions that this node leads with its system clock, and sets them if a
 * difference lasts (semantics 4.33).
 */
import { groupsText } from '@tuplet/proto';
import type { Cancel, Clock, Disk } from '../base/environment.ts';
import { every } from '../base/every.ts';
import type { NodeId, PartitionId } from '../base/ids.ts';
import { outageMsMax } from '../base/limits.ts';
import type { ClusterMap } from '../core/cluster/cluster-map.ts';
import type { PartitionHost } from '../node/replicas/partition-host.ts';
import type { NodeStatus } from '../schema/gen/coordination.ts';
import { type JsonFile, readJson, writeJson } from './json-file.ts';
import type { NodeLog } from './logging/node-events.ts';

/** How often the clocks are compared, in ms. */
const compareMs = 1_000;
/** Clocks agree if they differ by less than this, in ms. Much more than a status request takes. */
const toleranceMs = 30_000;
/**
 * Partitions follow the system clocks after a difference has lasted this long, in ms. Time for NTP to
 * correct a machine that has booted with a wrong clock.
 */
const followAfterMs = 5 * 60_000;

const differenceFile: JsonFile = { name: 'clock.json', what: 'difference of the clocks' };

/** What the two clocks showed at the first start at which they differed. */
interface FirstDifference {
  readonly wallMs: number;
  readonly clockMs: number;
}

interface ClockWatchOptions {
  readonly clock: Clock;
  readonly log: Pick<NodeLog, 'tell'>;
  readonly cluster: Pick<ClusterMap, 'nodes'>;
  readonly host: Pick<PartitionHost, 'clocks' | 'setClock'>;
  readonly statusOf: (
    node: NodeId,
    answer: (status: Pick<NodeStatus, 'wallMs'> | undefined) => void,
  ) => void;
}

/** A partition whose clock is `behindMs` behind the system clock. Negative if it is ahead. */
interface Difference {
  readonly partition: PartitionId;
  readonly behindMs: number;
}

export class ClockWatch {
  readonly #options: ClockWatchOptions;
  /** When the clocks last agreed, or the other nodes were last asked. */
  #sinceMs: number;
  /** Partitions whose clock was at most `outageMsMax` behind at some time since the start. */
  readonly #current = new Set<PartitionId>();
  readonly #cancel: Cancel;

  constructor(options: ClockWatchOptions) {
    this.#options = options;
    this.#sinceMs = options.clock.monotonicMs();
    this.#cancel = every(options.clock, compareMs, () => this.#compare());
    this.#compare();
  }

  close(): void {
    this.#cancel();
  }

  /**
   * For a node that may run only for seconds: counts the time since an earlier start saw the same difference. Otherwise
   * a partition's clock that is ahead would never be set, and would stand still between runs. Never rejects.
   */
  async recall(disk: Disk): Promise<void> {
    const [difference] = this.#differences();
    if (difference === undefined) return;
    const wallMs = this.#options.clock.wallMs();
    const now: FirstDifference = { wallMs, clockMs: wallMs - difference.behindMs };
    const stored = await readJson(disk, differenceFile).catch(() => undefined);
    const first = { wallMs: Infinity, clockMs: Infinity, ...stored };
    // If the partition has run for longer since then, its clock was set, and this is a new difference.
    if (first.wallMs <= wallMs && Math.abs(now.clockMs - first.clockMs) < 2 * followAfterMs) {
      this.#sinceMs -= wallMs - first.wallMs;
      this.#compare();
    } else await writeJson(disk, differenceFile, now).catch(() => undefined);
  }

  /** Describes how the clocks differ. Undefined if they agree. */
  get mismatch(): string | undefined {
    const differences = this.#differences();
    if (differences.length === 0) return undefined;
    const { clock } = this.#options;
    return `the system clock shows ${dateText(clock.wallMs())}, but ${this.#text(differences)}`;
  }

  #differences(): readonly Difference[] {
    const { clock, host } = this.#options;
    const wallMs = Math.floor(clock.wallMs());
    return host
      .clocks(clock.monotonicMs())
      .map(({ partition, clockMs }) => ({ partition, behindMs: wallMs - clockMs }))
      .filter(({ behindMs }) => Math.abs(behindMs) >= toleranceMs);
  }

  #text(differences: readonly Difference[]): string {
    const partitions = groupsText(differences.map(({ partition }) => partition));
    const clockMs = this.#options.clock.wallMs() - (differences[0]?.behindMs ?? 0);
    return `the clock of ${partitions} shows ${dateText(clockMs)}`;
  }

  #compare(): void {
    const { clock, cluster, statusOf } = this.#options;
    const nowMs = clock.monotonicMs();
    if (this.#differences().length === 0) this.#sinceMs = nowMs;
    const isDue = this.#hasOutage() || nowMs - this.#sinceMs >= followAfterMs;
    if (!isDue) return;
    this.#sinceMs = nowMs;
    // This node's clock may be the wrong one, so a majority must show the same time.
    const nodes = cluster.nodes().filter(({ state }) => state === 'member' || state === 'draining');
    let missing = Math.floor(nodes.length / 2) + 1;
    for (const { id } of nodes)
      statusOf(id, (status) => {
        if (status === undefined || Math.abs(status.wallMs - clock.wallMs()) >= toleranceMs) return;
        missing -= 1;
        if (missing === 0) this.#follow();
      });
  }

  /**
   * Whether the node has started after a long outage, or from an old backup. Waiting would give new jobs
   * old dates, and they would miss their deadlines.
   */
  #hasOutage(): boolean {
    const { clock, host } = this.#options;
    const clocks = host.clocks(clock.monotonicMs());
    for (const { partition, clockMs } of clocks)
      if (clock.wallMs() - clockMs <= outageMsMax) this.#current.add(partition);
    return clocks.some(({ partition }) => !this.#current.has(partition));
  }

  #follow(): void {
    const { clock, host, log } = this.#options;
    const differences = this.#differences();
    if (differences.length === 0) return;
    log.tell(
      'warn',
      `${this.#text(differences)}: setting it to the system time, ${dateText(clock.wallMs())}`,
    );
    for (const { partition, behindMs } of differences) host.setClock(partition, behindMs);
  }
}

function dateText(timeMs: number): string {
  return `${new Date(timeMs).toISOString().slice(0, 19)}Z`;
}
