/** Calls put, get, delete, compare-and-set and transactions on few keys, and records what they return. */
import { EventEmitter, once } from 'node:events';
import { type CallOptions, metaOf, type Space, TupletError, t } from '@tuplet/client';
import type { Prng } from '../prng.ts';
import { absent, type Effect, keys, type Operation } from './history.ts';

/** A claim changes the revision too. So only for this key, a failed compare-and-set proves another value. */
const keyWithoutTransactions = 0;
/** One change in ten gives up after this many ms, so that faults leave some outcomes unknown. */
const impatientMs = 500;
/** How many ms a transaction waits for a tuple, which may have been deleted. */
const waitMs = 10;
/** The rejections that faults do not explain. */
const unexpected = new Set(['REQUEST_INVALID', 'NO_UNIQUE_KEY', 'KEY_EXISTS', 'ROUTE_CHANGES']);

export const kinds = [
  'get',
  'getMany',
  'put',
  'delete',
  'compareAndSet',
  'transaction',
  'transaction of two tags',
] as const;
type Kind = (typeof kinds)[number];

/** Each tuple is `[tag, key, value]`. */
export class KeyCalls {
  /** By tag. */
  readonly histories: ReadonlyMap<string, Operation[]>;
  /** Number of calls by kind and outcome, such as `put ok` or `put DEADLINE`. */
  readonly counts: Map<string, number> = new Map();
  readonly #random: Prng;
  readonly #written = new EventEmitter();
  #lastValue = absent;
  #isStopped = false;

  constructor(tags: readonly string[], random: Prng) {
    this.histories = new Map(tags.map((tag) => [tag, []]));
    this.#random = random;
  }

  /** Makes one call after the other, until `stop`. */
  async run(space: Space): Promise<void> {
    const tags = [...this.histories.keys()];
    while (!this.#isStopped) {
      const kind = this.#random.pick<Kind>([...kinds, 'get', 'put']);
      const outcome = await this.#call(kind, space, this.#random.pick(tags)).catch((error) => {
        if (!(error instanceof TupletError) || unexpected.has(error.reason)) throw error;
        return error.reason;
      });
      const name = `${kind} ${typeof outcome === 'string' ? outcome : 'ok'}`;
      this.counts.set(name, (this.counts.get(name) ?? 0) + 1);
    }
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Resolves when each tag has had this many more puts. */
  async progress(count: number): Promise<void> {
    const ofTag = async (tag: string): Promise<void> => {
      for (let left = count; left > 0; left -= 1) await once(this.#written, tag);
    };
    await Promise.all([...this.histories.keys()].map(ofTag));
  }

  async getMany(space: Space, tag: string): Promise<void> {
    const calledNs = nowNs();
    const found = await space.getMany(tag, keys);
    const saw = Object.fromEntries(found.map((tuple, key) => [key, valueIn(tuple)]));
    this.#record(tag, { calledNs, returnedNs: nowNs(), saw });
  }

  #call(kind: Kind, space: Space, tag: string): Promise<unknown> {
    const key = this.#random.pick(keys);
    switch (kind) {
      case 'get':
        return this.#get(space, tag, key);
      case 'getMany':
        return this.getMany(space, tag);
      case 'put':
        return this.#put(space, tag, key);
      case 'delete':
        return this.#delete(space, tag, key);
      case 'compareAndSet':
        return this.#compareAndSet(space, tag, key);
      case 'transaction':
        return this.#transact(space, tag, tag);
      case 'transaction of two tags': {
        const others = [...this.histories.keys()].filter((each) => each !== tag);
        return this.#transact(space, tag, this.#random.pick(others));
      }
    }
  }

  async #get(space: Space, tag: string, key: number): Promise<readonly unknown[] | undefined> {
    const calledNs = nowNs();
    const tuple = await space.get(tag, key);
    this.#record(tag, { calledNs, returnedNs: nowNs(), saw: { [key]: valueIn(tuple) } });
    return tuple;
  }

  async #put(space: Space, tag: string, key: number): Promise<void> {
    const value = ++this.#lastValue;
    const effect = { wrote: { [key]: value } };
    await this.#change(tag, effect, async (options) => {
      await space.put([tag, key, value], options);
      return effect;
    });
    this.#written.emit(tag);
  }

  #delete(space: Space, tag: string, key: number): Promise<void> {
    const none = { [key]: absent };
    return this.#change(tag, { wrote: none }, async (options) =>
      (await space.delete(tag, key, options)) ? { sawOther: none, wrote: none } : { saw: none },
    );
  }

  async #compareAndSet(space: Space, tag: string, key: number): Promise<string> {
    const old = await this.#get(space, tag, key);
    const value = ++this.#lastValue;
    const effect = { saw: { [key]: valueIn(old) }, wrote: { [key]: value } };
    let outcome = 'ok';
    await this.#change(tag, effect, async (options) => {
      try {
        await space.put([tag, key, value], { ...options, ifRevision: metaOf(old)?.revision ?? 0 });
        return effect;
      } catch (error) {
        if (TupletError.from(error).reason !== 'REVISION_CHANGED') throw error;
        outcome = 'REVISION_CHANGED';
        return old === undefined || key === keyWithoutTransactions ? { sawOther: effect.saw } : {};
      }
    });
    return outcome;
  }

  /** Records the effect that a call returns, or the one that it has `intended` if its outcome is unknown. */
  async #change(
    tag: string,
    intended: Effect,
    call: (options: CallOptions) => Promise<Effect>,
  ): Promise<void> {
    const calledNs = nowNs();
    try {
      const effect = await call(this.#options());
      this.#record(tag, { calledNs, returnedNs: nowNs(), ...effect });
    } catch (error) {
      if (!TupletError.from(error).definite)
        this.#record(tag, { calledNs, isUnknown: true, ...intended });
      throw error;
    }
  }

  /** Replaces key 1 of a tag, and key 2 of the same or another one. */
  async #transact(space: Space, first: string, second: string): Promise<void> {
    const [one, two] = [++this.#lastValue, ++this.#lastValue];
    const calledNs = nowNs();
    let seen: readonly [number, number] | undefined;
    const record = (end: Pick<Operation, 'returnedNs' | 'isUnknown'>): void => {
      if (seen === undefined) return;
      const [a, b] = seen;
      if (first === second) {
        this.#record(first, { calledNs, ...end, saw: { 1: a, 2: b }, wrote: { 1: one, 2: two } });
        return;
      }
      // Semantics 9.3 and 9.5: each partition shows its result at another moment of the call.
      this.#record(first, { calledNs, ...end, saw: { 1: a }, wrote: { 1: one } });
      this.#record(second, { calledNs, ...end, saw: { 2: b }, wrote: { 2: two } });
    };
    try {
      await space.transact(
        [
          [first, 1, t.int],
          [second, 2, t.int],
        ],
        ([a, b]) => {
          seen = [valueIn(a), valueIn(b)];
          return [
            [first, 1, one],
            [second, 2, two],
          ];
        },
        { ...this.#options(), waitMs },
      );
      record({ returnedNs: nowNs() });
    } catch (error) {
      if (!TupletError.from(error).definite) record({ isUnknown: true });
      throw error;
    }
  }

  #options(): CallOptions {
    return this.#random.chance(1, 10) ? { timeoutMs: impatientMs } : {};
  }

  #record(tag: string, operation: Operation): void {
    this.histories.get(tag)?.push(operation);
  }
}

function valueIn(tuple: readonly unknown[] | undefined): number {
  return tuple === undefined ? absent : Number(tuple[2]);
}

function nowNs(): number {
  return Math.round(performance.now() * 1e6);
}
