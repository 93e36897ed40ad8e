import type { Clock } from '../../base/environment.ts';

/**
 * A disk sync, an answer of a node or an election that takes this long is named as a possible cause
 * of slow calls, in ms.
 */
const slowCauseMs = 50;
/** Minimum pause between two log lines about slow calls, in ms. */
const slowTellMs = 10_000;

/** Something that may have delayed calls, such as a slow disk. */
interface Cause {
  readonly fromMs: number;
  readonly toMs: number;
  readonly text: string;
}

const causesMax = 100;

/**
 * Reports slow calls together with likely causes. Many calls are slow at the same time, so it logs
 * at most one line every `slowTellMs`.
 */
export class SlowCalls {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #tell: (text: string) => void;
  #causes: readonly Cause[] = [];
  /** The last time that the process could not run. */
  #pause = { tookMs: 0, toMs: Number.NEGATIVE_INFINITY };
  #toldMs = Number.NEGATIVE_INFINITY;
  #untold = 0;

  constructor(clock: Pick<Clock, 'monotonicMs'>, tell: (text: string) => void) {
    this.#clock = clock;
    this.#tell = tell;
  }

  /** Records a likely cause that has just ended. */
  delayed(text: string, tookMs: number): void {
    if (tookMs < slowCauseMs) return;
    const toMs = this.#clock.monotonicMs();
    const cause = { fromMs: toMs - tookMs, toMs, text: `${text} took ${Math.round(tookMs)} ms` };
    this.#causes = [...this.#causes, cause].slice(-causesMax);
  }

  /** Records that the event loop has just been late. */
  paused(tookMs: number): void {
    if (tookMs >= slowCauseMs) this.#pause = { tookMs, toMs: this.#clock.monotonicMs() };
  }

  /** Records a call that has ended. `isStarved`: the node lacks CPU, which slows down everything. */
  ended(kind: string, tookMs: number, isStarved = false): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#toldMs < slowTellMs) {
      this.#untold += 1;
      return;
    }
    const others = this.#untold === 0 ? '' : `, and ${this.#untold} others since the last report`;
    this.#toldMs = nowMs;
    this.#untold = 0;
    const call = `slow call: ${kind} took ${Math.round(tookMs)} ms${others}`;
    const why = isStarved ? 'this node lacks CPU' : this.#explain(nowMs - tookMs, tookMs);
    this.#tell(`${call}; ${why}`);
  }

  #explain(sinceMs: number, tookMs: number): string {
    // Disk and network also seem slow while the process cannot read their answers.
    const pause = this.#pause;
    if (pause.toMs >= sinceMs && 2 * pause.tookMs >= tookMs)
      return `meanwhile this process was paused, busy or without CPU for ${Math.round(pause.tookMs)} ms`;
    const found = this.#causes.filter(({ toMs }) => toMs >= sinceMs);
    // Name the longest delays.
    const longest = found.sort((a, b) => b.toMs - b.fromMs - (a.toMs - a.fromMs)).slice(0, 3);
    if (longest.length === 0) {
      return 'the cause was not the disk of this node, the network or an election: look for transactions on the same tuples, at the CPU load, and at the alarms of the other nodes';
    }
    return `meanwhile ${longest.map(({ text }) => text).join(', ')}`;
  }
}
