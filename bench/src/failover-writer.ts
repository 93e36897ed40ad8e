import { type Client, type Space, TupletError } from '@tuplet/client';
import type { Latency } from './latency.ts';

/** A successful write. Times are those of `performance.now`. */
interface Written {
  readonly partition: number;
  readonly begunMs: number;
  readonly endedMs: number;
}

/** Milliseconds between two writes to each kind of partition. */
const everyMs = 10;

/**
 * A client that writes to some partitions at a fixed rate, even if earlier writes are still
 * running.
 */
export class FailoverWriter {
  readonly written: Written[] = [];
  /** Number of definite failures, and of writes with an unknown outcome. */
  readonly failures: { definite: number; unknown: number } = { definite: 0, unknown: 0 };
  readonly #client: Client;
  readonly #spaces: ReadonlyMap<number, Space>;
  readonly #open = new Set<Promise<void>>();
  readonly #timers: NodeJS.Timeout[] = [];

  /** `spaces`: for each partition, the name of a space in it. */
  constructor(client: Client, spaces: ReadonlyMap<number, string>) {
    this.#client = client;
    this.#spaces = new Map([...spaces].map(([partition, name]) => [partition, client.space(name)]));
  }

  /** Also writes to these partitions in turn from now on. */
  begin(partitions: readonly number[]): void {
    let at = 0;
    const next = (): void => {
      const partition = partitions[at % partitions.length];
      at += 1;
      if (partition === undefined) return;
      const write = this.#write(partition).finally(() => this.#open.delete(write));
      this.#open.add(write);
    };
    this.#timers.push(setInterval(next, everyMs));
  }

  /**
   * The time when each of these partitions had acknowledged a write that began at or after
   * `sinceMs`. Infinity if one has not yet.
   */
  servedMs(sinceMs: number, partitions: ReadonlySet<number>): number {
    const first = new Map<number, number>();
    for (const { partition, begunMs, endedMs } of this.written) {
      if (begunMs < sinceMs || !partitions.has(partition)) continue;
      first.set(partition, Math.min(endedMs, first.get(partition) ?? Number.POSITIVE_INFINITY));
    }
    return first.size < partitions.size ? Number.POSITIVE_INFINITY : Math.max(...first.values());
  }

  /** Latencies of the writes that began in this period, to some of the partitions. */
  record(latency: Latency, which: (each: Written) => boolean): void {
    for (const each of this.written) if (which(each)) latency.record(each.endedMs - each.begunMs);
  }

  /** Starts no more writes, and resolves when all have ended. */
  async end(): Promise<void> {
    for (const timer of this.#timers) clearInterval(timer);
    await Promise.all(this.#open);
    await this.#client.close();
  }

  async #write(partition: number): Promise<void> {
    const begunMs = performance.now();
    try {
      await this.#spaces.get(partition)?.write(['written', begunMs]);
      this.written.push({ partition, begunMs, endedMs: performance.now() });
    } catch (error) {
      if (!(error instanceof TupletError)) throw error;
      if (error.definite) this.failures.definite += 1;
      else this.failures.unknown += 1;
    }
  }
}
