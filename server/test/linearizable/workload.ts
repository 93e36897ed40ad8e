/** Makes random calls on few records, and keeps one history of what they return. */
import { type Claim, type Space, TupletError, t, type Worker } from '@tuplet/client';
import type { Prng } from '../prng.ts';
import { absent, type Effect, type Fact, type Operation, type Values } from './history.ts';
import { RandomTransaction } from './random-transaction.ts';
import {
  allKeys,
  isPermanent,
  keysByTag,
  plainKeys,
  record,
  soldOut,
  type Tag,
  tagOf,
  tags,
  valuesIn,
} from './records.ts';

/** An impatient transaction gives up after at most this many ms, so that its outcome is often unknown. */
const impatientMsMax = 100;
/** Longer than any fault, in ms. */
const patiently = { timeoutMs: 120_000 };
/** The rejections that faults explain. */
const expected = new Set([
  'DEADLINE',
  'OUTCOME_UNKNOWN',
  'CONFLICT',
  'CLAIM_LOST',
  'TUPLE_BUSY',
  'NO_LEADER',
  'CONNECTION_LOST',
  'SESSION_EXPIRED',
]);

const singleCalls = ['get', 'getMany', 'put', 'delete', 'increment', 'write job'] as const;
const calls = [...singleCalls, 'impatient transact', 'transact'] as const;
const mixture = [...calls, ...Array.from({ length: 7 }, () => 'transact' as const)];
/** Each kind of call that must succeed in a run. On a slow machine, no impatient transaction does. */
export const kinds: readonly string[] = [...singleCalls, 'transact', 'step', 'complete', 'return'];
type Kind = (typeof calls)[number] | 'step' | 'complete' | 'return';
const transactionKinds: readonly Kind[] = ['transact', 'impatient transact', 'step', 'complete'];

/** A call that can change records. */
interface Change {
  /** Resolves with the effect, if that depends on the answer. */
  call(): Promise<Effect | undefined>;
  /** The effect if it commits. Undefined if nothing was sent. */
  effect(): Effect | undefined;
  /** What an error proves, if anything. */
  effectOfVeto?(error: TupletError): Effect | undefined;
  /** After an unknown outcome: resolves with whether it has committed. If not, it never will. */
  hasCommitted?(): Promise<boolean>;
}

export class StoreWorkload {
  readonly history: Operation[] = [];
  /** Number of calls by kind and outcome, such as `put ok` or `put DEADLINE`. */
  readonly counts: Map<string, number> = new Map();
  /** Number of transaction functions that have committed. */
  transactions = 0;
  readonly #random: Prng;
  readonly #newValue = (): number => ++this.#lastValue;
  #lastValue = absent;
  #isStopped = false;

  constructor(random: Prng) {
    this.#random = random;
  }

  /** Defines the tags, and writes the first records. */
  async prepare(space: Space): Promise<void> {
    for (const tag of [...tags, 'receipt']) await space.define(tag, { key: 1, unique: true });
    const tuples = allKeys.filter(isPermanent).map((key) => record(key, this.#newValue()));
    for (const tuple of tuples) if (tuple[0] === 'stock') tuple[2] = soldOut;
    const calledNs = nowNs();
    await space.writeMany(tuples, patiently);
    const wrote = Object.fromEntries(tuples.map(([, key, value]) => [key, value]));
    this.history.push({ calledNs, returnedNs: nowNs(), wrote });
  }

  /** Makes one call after the other, until `stop`. Rejects after an error that no fault explains. */
  async run(space: Space): Promise<void> {
    while (!this.#isStopped) await this.#call(this.#random.pick(mixture), space);
  }

  /** Completes jobs. Calls `onError` after an error that no fault explains. */
  work(space: Space, onError: (error: unknown) => void): Worker {
    return space.worker(
      ['job', t.int, t.int],
      ([, key, value], claim) => this.#complete(claim, key, value).catch(onError),
      { concurrency: 1, onFailure() {} },
    );
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Reads all records. */
  async readAll(space: Space): Promise<Values> {
    return Object.assign({}, ...(await Promise.all(tags.map((tag) => this.#getMany(space, tag)))));
  }

  #call(kind: (typeof calls)[number], space: Space): Promise<unknown> {
    const random = this.#random;
    switch (kind) {
      case 'get':
        return this.#counted(kind, this.#get(space, random.pick(allKeys)));
      case 'getMany':
        return this.#counted(kind, this.#getMany(space, random.pick(tags)));
      case 'put':
        return this.#change(kind, this.#put(space, random.pick(plainKeys)));
      case 'delete':
        return this.#change(kind, deletion(space, random.pick(removableKeys)));
      case 'increment':
        return this.#change(kind, decrement(space, random.pick(keysByTag.stock)));
      case 'write job': {
        const tuple = record(random.pick(keysByTag.job), this.#newValue());
        return this.#change(
          kind,
          insertion(tuple, () => space.write(tuple)),
        );
      }
      case 'transact':
        return this.#change(
          kind,
          this.#transaction((run) => space.transact(run)),
        );
      case 'impatient transact':
        return this.#change(kind, this.#impatientTransaction(space));
    }
  }

  async #get(space: Space, key: number): Promise<void> {
    const calledNs = nowNs();
    const values = valuesIn([key], [await space.get(tagOf(key), key)]);
    this.history.push({ calledNs, returnedNs: nowNs(), saw: [{ values }] });
  }

  async #getMany(space: Space, tag: Tag): Promise<Values> {
    const calledNs = nowNs();
    const values = valuesIn(keysByTag[tag], await space.getMany(tag, keysByTag[tag]));
    this.history.push({ calledNs, returnedNs: nowNs(), saw: [{ values }] });
    return values;
  }

  #put(space: Space, key: number): Change {
    const value = this.#newValue();
    return {
      call: () => space.put(record(key, value)).then(() => undefined),
      effect: () => ({ wrote: { [key]: value } }),
    };
  }

  #transaction(commit: (run: RandomTransaction['run']) => Promise<unknown>): Change {
    const transaction = new RandomTransaction(this.#random, this.#newValue);
    return {
      call: () => commit((tx) => transaction.run(tx)).then(() => undefined),
      effect: () => transaction.effect,
      effectOfVeto: (error) => transaction.effectOfVeto(error),
    };
  }

  /** It also writes a receipt. A later write of the same key fails if it has committed, and otherwise prevents that. */
  #impatientTransaction(space: Space): Change {
    const receipt = ['receipt', this.#newValue()];
    const timeoutMs = this.#random.between(2, impatientMsMax);
    const change = this.#transaction((run) =>
      space.transact((tx) => run(tx).then(() => tx.write(receipt)), { timeoutMs }),
    );
    const hasCommitted = async (): Promise<boolean> => {
      for (;;) {
        // The additional field tells this write from that of the transaction.
        await space.write([...receipt, 'void']).catch(() => {});
        const found = await space.get('receipt', receipt[1] ?? 0).catch(() => undefined);
        if (found !== undefined) return found.length === receipt.length;
      }
    };
    return { ...change, hasCommitted };
  }

  /** A job is a record, so its completion proves that it was there, and removes it or gives it a new value. */
  async #complete(claim: Claim, key: number, value: number): Promise<undefined> {
    const random = this.#random;
    const ofJob = (change: Change, wrote: Values): Change => {
      const job: Fact = { values: { [key]: value } };
      const add = (effect: Effect | undefined, more: Values): Effect | undefined =>
        effect && {
          ...effect,
          saw: [job, ...(effect.saw ?? [])],
          wrote: { ...more, ...effect.wrote },
        };
      return {
        call: change.call,
        effect: () => add(change.effect(), wrote),
        effectOfVeto: (error) => add(change.effectOfVeto?.(error), {}),
      };
    };
    const gone = { [key]: absent };
    if (random.chance(1, 4))
      await this.#change(
        'step',
        ofJob(
          this.#transaction((run) => claim.transact('step', run)),
          {},
        ),
      );
    if (random.chance(1, 4)) {
      const result = record(random.pick(removableKeys), this.#newValue());
      await this.#change(
        'return',
        ofJob(
          insertion(result, () => claim.complete([result])),
          gone,
        ),
      );
    }
    while (!claim.isSettled && !claim.isLost) {
      const next = random.chance(1, 5) ? this.#newValue() : absent;
      const completion = this.#transaction((run) =>
        claim.complete(async (tx) => {
          await run(tx);
          if (next !== absent) tx.write(record(key, next));
        }),
      );
      await this.#change('complete', ofJob(completion, { [key]: next }));
    }
    return undefined;
  }

  async #change(kind: Kind, change: Change): Promise<void> {
    const calledNs = nowNs();
    const add = (effect: Effect | undefined, outcome: string, isOver = true): void => {
      if (effect)
        this.history.push({ calledNs, ...(isOver && { returnedNs: nowNs() }), ...effect });
      this.#count(`${kind} ${outcome}`);
    };
    const committed = (effect: Effect | undefined, outcome: string): void => {
      add(effect, outcome);
      if (effect !== undefined && transactionKinds.includes(kind)) this.transactions += 1;
    };
    try {
      committed((await change.call()) ?? change.effect(), 'ok');
    } catch (error) {
      if (!(error instanceof TupletError)) throw error;
      const veto = change.effectOfVeto?.(error);
      if (veto === undefined && !expected.has(error.reason)) throw error;
      if (error.definite || change.effect() === undefined) add(veto, error.reason);
      else if (change.hasCommitted === undefined) add(change.effect(), 'unknown', false);
      else if (await change.hasCommitted()) committed(change.effect(), 'unknown, had committed');
      else add(undefined, 'unknown, had not committed');
    }
  }

  async #counted(kind: Kind, read: Promise<unknown>): Promise<void> {
    const outcome = await read.then(
      () => 'ok',
      (error) => (expected.has(error.reason) ? error.reason : Promise.reject(error)),
    );
    this.#count(`${kind} ${outcome}`);
  }

  #count(name: string): void {
    this.counts.set(name, (this.counts.get(name) ?? 0) + 1);
  }
}

const removableKeys = plainKeys.filter((key) => !isPermanent(key));

function insertion(
  [, key, value]: ReturnType<typeof record>,
  write: () => Promise<unknown>,
): Change {
  const none = { [key]: absent };
  return {
    call: () => write().then(() => undefined),
    effect: () => ({ saw: [{ values: none }], wrote: { [key]: value } }),
    effectOfVeto: ({ reason }) =>
      reason === 'KEY_EXISTS' ? { saw: [{ others: none }] } : undefined,
  };
}

function deletion(space: Space, key: number): Change {
  const none = { [key]: absent };
  return {
    call: async () =>
      (await space.delete(tagOf(key), key))
        ? { saw: [{ others: none }], wrote: none }
        : { saw: [{ values: none }] },
    effect: () => ({ wrote: none }),
  };
}

function decrement(space: Space, key: number): Change {
  const effect = { saw: [{ others: { [key]: soldOut } }], added: { [key]: -1 } };
  return {
    async call() {
      const sum = await space.increment(['stock', key, t.atLeast(soldOut + 1)], 2, -1);
      if (sum === undefined) return { saw: [{ values: { [key]: soldOut } }] };
      return { ...effect, saw: [...effect.saw, { values: { [key]: Number(sum) + 1 } }] };
    },
    effect: () => effect,
  };
}

function nowNs(): number {
  return Math.round(performance.now() * 1e6);
}
