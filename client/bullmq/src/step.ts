/** A change of several tuples in one step: all of them change, or none. */

import { type Claim, type ClaimOptions, TupletError } from '@tuplet/client';
import type { Space, Tuple } from './space.ts';

/**
 * How long a step waits for a tuple that another step has, in ms. If a process dies, its tuples return
 * within 12 s.
 */
export const busyMs = 13_000;
/** If an outage keeps a step from returning its tuples, others get them after this time, in ms. */
const claimTimeoutMs = 60_000;
/** How often a step checks that the tuple for which it waits still exists, in ms. */
const existsMs = 500;
/** So many tuples can be written at once, and so many bytes. */
const writtenMax = 1_000;
const writtenBytesMax = 3_145_728;
/** A claim of this adapter must never make a tuple dead: BullMQ counts failures itself. */
export const endless = { maxErrors: 0, maxCrashes: 0 } as const;
/** The options of a step's claim. */
export const briefly: ClaimOptions = { ...endless, waitMs: 0, claimTimeoutMs };

/** The servers reject leases and delays of more than 100 years. */
const timeMsMax = 99 * 365 * 86_400_000;

interface Times {
  readonly leaseMs?: number;
  readonly delayMs?: number;
}

export class Step {
  readonly space: Space;
  /** The claim that all others join. */
  #claim: Claim | undefined;
  /** Whether the claim belongs to a worker, and continues if the step fails. */
  readonly #isWork: boolean;
  readonly #tuples: Tuple[] = [];
  /** For each tuple. */
  readonly #times: Times[] = [];

  constructor(space: Space, work?: Claim) {
    this.space = space;
    this.#claim = work;
    this.#isWork = work !== undefined;
  }

  /** Takes a tuple. It returns unless the step is committed. Resolves with undefined if there is none. */
  async take(template: object, waitMs: number = busyMs): Promise<Tuple | undefined> {
    if (this.#claim !== undefined) return await this.#claim.take(template as never, { waitMs });
    this.#claim = await this.space.claim(template, { ...briefly, waitMs });
    return this.#claim?.tuple;
  }

  /** Takes a tuple that may not exist, without a needless wait. */
  async takeIfExists(template: Tuple): Promise<Tuple | undefined> {
    for (let waitedMs = 0; waitedMs <= busyMs; waitedMs += existsMs) {
      const taken = await this.take(template, waitedMs === 0 ? 0 : existsMs);
      if (taken !== undefined || (await this.space.read(template)) === undefined) return taken;
    }
    // Without the tuple, the step would be wrong: a parent could wait for its child forever.
    throw busy(template);
  }

  /** Takes the tuple, which is written first if nothing matches. */
  async takeOrCreate(template: Tuple, initial: Tuple): Promise<Tuple> {
    const taken = await this.take(template, 0);
    if (taken !== undefined) return taken;
    for (;;) {
      await this.space.writeIfAbsent(initial, template);
      // The step that has the tuple may remove it.
      const created = await this.takeIfExists(template);
      if (created !== undefined) return created;
    }
  }

  write(tuple: Tuple, times: Times = {}): void {
    this.#tuples.push(tuple);
    this.#times.push(times);
  }

  /** Writes this tuple instead of the last one. */
  replaceLast(tuple: Tuple): void {
    this.#tuples[this.#tuples.length - 1] = tuple;
  }

  async commit(): Promise<void> {
    const leaseMs = this.#times.map(({ leaseMs }) => leaseMs && Math.min(leaseMs, timeMsMax));
    const delayMs = this.#times.map(({ delayMs = 0 }) => Math.min(delayMs, timeMsMax));
    const tuples = this.#tuples;
    if (this.#claim !== undefined)
      await this.#claim.complete(tuples as never[], { leaseMs, delayMs });
    else
      for (const [from, to] of batchesOf(tuples)) {
        const times = { leaseMs: leaseMs.slice(from, to), delayMs: delayMs.slice(from, to) };
        await this.space.writeMany(tuples.slice(from, to), times);
      }
  }

  /** Gives all tuples back. */
  async undo(): Promise<void> {
    if (this.#isWork) this.#claim?.undo();
    else if (this.#claim !== undefined) await releaseAll([this.#claim]);
  }

  /** Runs `change` and commits the step, or undoes it if `change` throws. */
  async run<Result>(change: (step: Step) => Promise<Result>): Promise<Result> {
    try {
      const result = await change(this);
      await this.commit();
      return result;
    } catch (error) {
      await this.undo();
      throw error;
    }
  }
}

/** Gives back the tuples of those claims that have not ended. If that fails, they time out. */
export async function releaseAll(claims: readonly Claim[]): Promise<void> {
  const open = claims.filter(({ isSettled }) => !isSettled);
  await Promise.all(open.map((claim) => claim.release().catch(() => undefined)));
}

/** Workers repeat a call with this error. */
export function busy([tag, queue, key]: Tuple): TupletError {
  return new TupletError({
    reason: 'TUPLE_BUSY',
    code: 'ABORTED',
    definite: true,
    retryable: true,
    message: `another client has kept ${JSON.stringify([tag, queue, key])} for ${busyMs / 1_000} s; try again`,
  });
}

/** Divides a list of tuples into parts that can be written at once. */
function* batchesOf(tuples: readonly Tuple[]): Generator<readonly [from: number, to: number]> {
  let from = 0;
  let bytes = 0;
  for (const [at, tuple] of tuples.entries()) {
    const texts = tuple.filter((field) => typeof field === 'string');
    const size = texts.reduce((sum, text) => sum + Buffer.byteLength(text), 0);
    if (at > from && (at - from === writtenMax || bytes + size > writtenBytesMax)) {
      yield [from, at];
      [from, bytes] = [at, 0];
    }
    bytes += size;
  }
  if (from < tuples.length) yield [from, tuples.length];
}
