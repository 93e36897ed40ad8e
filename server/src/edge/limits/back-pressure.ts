import type { PartitionId } from '../../base/ids.ts';
import { backPressureMsMax } from '../../base/limits.ts';

/** The router function that back pressure reads. */
interface PressureGauge {
  /** False once the partition's inbox is half full, so that callers slow down. */
  ready(partition: PartitionId): boolean;
}

/**
 * Slows a client down when it sends calls to an overloaded partition: the stream starts no more
 * call until the partition has caught up. This avoids rejected calls. The pause lasts at most
 * `backPressureMsMax`, because keep-alives of sessions may be waiting in the stream. If the partition is
 * still overloaded then, it rejects calls.
 */
export class BackPressure {
  readonly #gauge: PressureGauge;
  readonly #nowMs: () => number;
  #partition: PartitionId | undefined;
  #untilMs = 0;

  constructor(gauge: PressureGauge, nowMs: () => number) {
    this.#gauge = gauge;
    this.#nowMs = nowMs;
  }

  /** Call it when a call goes to an overloaded partition. */
  met(partition: PartitionId): void {
    if (this.#partition !== undefined) return;
    this.#partition = partition;
    this.#untilMs = this.#nowMs() + backPressureMsMax;
  }

  /** Whether the next call must wait. */
  get holds(): boolean {
    if (this.#partition === undefined) return false;
    if (this.#gauge.ready(this.#partition)) {
      this.#partition = undefined;
      return false;
    }
    return this.#nowMs() < this.#untilMs;
  }
}
