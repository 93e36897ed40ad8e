/** Decides how long a leader waits for its outbox and its intents before it rejects a split or a merge (protocol Y2). */
import { groupsText } from '@tuplet/proto';
import type { PartitionState } from '../../../core/partition/partition-state.ts';

/** Calls wait meanwhile, so a partition that does not answer delays them only for this long, in ms. */
const silenceMsMax = 1_000;
/** On busy nodes each step is slow. So progress at time t extends the wait by this many times t. */
const patience = 5;
/** Less than the timeout of a call, in ms. */
const totalMsMax = 8_000;

type Unfinished = Pick<PartitionState, 'outbox' | 'intents'>;

export class WindDown {
  readonly #beganMs: number;
  /** When the unfinished work was last seen to shrink, or the leader waited for its own entries. */
  #progressMs: number;
  #left = Number.POSITIVE_INFINITY;
  #hasCommitted = false;

  constructor(nowMs: number) {
    this.#beganMs = nowMs;
    this.#progressMs = nowMs;
  }

  /** Call it in each turn. Returns whether the leader should keep waiting. */
  keepWaiting({ outbox, intents }: Unfinished, inFlightEntries: number, nowMs: number): boolean {
    const left = outbox.count + intents.count;
    // Later entries do not count, because expiries can go on forever.
    if (left < this.#left || !this.#hasCommitted) this.#progressMs = nowMs;
    this.#hasCommitted ||= inFlightEntries === 0;
    this.#left = left;
    const allowedMs = silenceMsMax + patience * (this.#progressMs - this.#beganMs);
    return nowMs - this.#beganMs < Math.min(allowedMs, totalMsMax);
  }

  /** Why the attempt has failed, for the log. */
  problem({ outbox, intents }: Unfinished, nowMs: number): string {
    const homes = intents.all().flatMap(({ attempt }) => attempt?.home ?? []);
    const awaited = [...new Set([...outbox.receivers(), ...homes])].sort((a, b) => a - b);
    const what = awaited.length > 0 ? groupsText(awaited) : 'its own log, jobs or named readers';
    return `after ${Math.round(nowMs - this.#beganMs)} ms, it still waited for ${what}`;
  }
}
