/** Measures the delays of disk and event loop, so that alarms can tell a slow disk from a lack of CPU. */
import type { NodeCondition } from './alarms.ts';

/** Number of checks over which the delay of the event loop is judged. */
const loopPolls = 10;
/** Minimum number of syncs for an average. */
const syncsMin = 5;
/** So many averages in a row must be slow, because one pause of the process can spoil two. */
const averagesMin = 3;

/** All log syncs since the start: their number, and their total duration in seconds. */
interface Syncs {
  readonly count: number;
  readonly sum: number;
}

type Average = Pick<NodeCondition, 'syncMs' | 'loopMs'>;
type Measured = Average & Pick<NodeCondition, 'usualLoopMs' | 'busyShare'>;

export class Delays {
  /** How late the event loop was in the last checks, in ms. */
  #loopsMs: readonly number[] = new Array(loopPolls).fill(0);
  /** How busy it was between them. */
  #busyShares: readonly number[] = new Array(loopPolls).fill(0);
  /** The syncs up to the last average. */
  #averaged: Syncs = { count: 0, sum: 0 };
  /** The longest delay of the event loop since then, in ms. */
  #loopMsMax = 0;
  /** The last averages. Each keeps the delay of its own time, because an idle node adds none. */
  #averages: readonly Average[] = new Array(averagesMin).fill({ syncMs: 0, loopMs: 0 });

  /** Call this at each check of the alarms, with how late the check is, in ms, and how busy the node was. */
  poll(lateMs: number, { count, sum }: Syncs, busyShare = 0): Measured {
    this.#busyShares = [...this.#busyShares.slice(1), busyShare];
    this.#loopsMs = [...this.#loopsMs.slice(1), lateMs];
    this.#loopMsMax = Math.max(this.#loopMsMax, lateMs);
    // The median, so that a single pause does not count.
    const usualLoopMs = this.#loopsMs.toSorted((one, other) => one - other)[loopPolls / 2] ?? 0;
    const added = count - this.#averaged.count;
    if (added >= syncsMin) {
      const syncMs = (1_000 * (sum - this.#averaged.sum)) / added;
      const loopMs = Math.max(this.#loopMsMax, usualLoopMs);
      this.#averages = [...this.#averages.slice(1), { syncMs, loopMs }];
      this.#averaged = { count, sum };
      this.#loopMsMax = 0;
    }
    return {
      syncMs: Math.min(...this.#averages.map(({ syncMs }) => syncMs)),
      loopMs: Math.max(...this.#averages.map(({ loopMs }) => loopMs)),
      usualLoopMs,
      busyShare: Math.max(...this.#busyShares),
    };
  }
}
