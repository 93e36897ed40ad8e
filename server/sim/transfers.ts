/**
 * Transfers between accounts, each in one step: a worker claims an account, lets the others join the
 * claim, and completes it with their new balances. The sum of all balances stays 0.
 */
import type { Prng } from '../test/prng.ts';
import type { ArgumentsJson, FoundJson, OutcomeJson, ResultJson } from './check/history.ts';
import type { TupleJson } from './check/values.ts';
import type { AnyAsked } from './client.ts';
import { type Application, accountTags, bankSpace, type Plan } from './workload.ts';

const space = bankSpace.name;
const accountsCount = 30;

function tagOf(key: number): string {
  return accountTags[key % accountTags.length] ?? '';
}

interface Transfer {
  readonly keys: readonly number[];
  /** The claimed accounts. The others have joined the claim of the first. */
  readonly got: FoundJson[];
  isFailed: boolean;
}

/** The application of one worker. An account is `[tag, key, unique, balance, version]`. */
export class Transfers implements Application {
  readonly #name: string;
  readonly #random: Prng;
  /** Transfers that wait for their next step. */
  readonly #idle: Transfer[] = [];
  readonly #asked = new Map<ArgumentsJson, Transfer>();
  #uniques = 0;

  constructor(name: string, random: Prng) {
    this.#name = name;
    this.#random = random;
  }

  next(): Plan<AnyAsked> {
    const random = this.#random;
    // The first worker finds no accounts.
    if (this.#uniques < 15 || random.chance(1, 20)) return this.#open();
    const transfer = this.#idle.pop() ?? this.#begin();
    const [anchor, ...others] = transfer.got;
    const isReady = transfer.got.length === transfer.keys.length;
    if (anchor === undefined || (!isReady && !transfer.isFailed)) return this.#claim(transfer);
    const joined = others.map(({ id, revision }) => ({ id, revision }));
    const asked = { space, version: { id: anchor.id, revision: anchor.revision }, joined };
    if (transfer.isFailed || random.chance(1, 8))
      return random.chance(1, 3)
        ? this.#plan('fail', { ...asked, retryMs: 0 })
        : this.#plan('release', { ...asked, retryMs: 0 });
    // Some transfers only read one of their accounts.
    const read = transfer.got.length > 2 && random.chance(1, 3) ? random.pick(transfer.got) : null;
    const changed = transfer.got.filter((each) => each !== read);
    const tuples = changed.map(({ tuple }, at) => {
      const [, key = 0, , balance, version] = tuple;
      const change = at === 0 ? 1 - changed.length : 1;
      return this.#account(Number(key), Number(balance) + change, Number(version) + 1);
    });
    const plan = this.#plan('complete', {
      ...asked,
      tuples,
      joined: joined.filter(({ id }) => id !== read?.id),
      ...(read !== null && { returned: [{ id: read.id, revision: read.revision }] }),
      // The others are removed, and the new ones get their own ids.
      ...(random.chance(2, 3) && { replaces: changed.map(({ id }) => id) }),
    });
    this.#asked.set(plan.asked, transfer);
    return plan;
  }

  saw(asked: ArgumentsJson, outcome: OutcomeJson, { found = [] }: ResultJson): void {
    const transfer = this.#asked.get(asked);
    if (transfer === undefined) return;
    this.#asked.delete(asked);
    // If the outcome of a completion is unknown, the SDK releases the claims.
    if (asked.tuples !== undefined && outcome !== 'unknown') return;
    if (outcome === 'ok') transfer.got.push(...found);
    else transfer.isFailed = true;
    // Some are forgotten. Their claims end with a timeout or the session.
    if (transfer.got.length > 0 && !this.#random.chance(1, 20)) this.#idle.push(transfer);
  }

  #begin(): Transfer {
    const keys = new Set<number>();
    const count = this.#random.pick([2, 2, 3]);
    while (keys.size < count) keys.add(this.#random.below(accountsCount));
    // Some workers claim in another order and wait for each other.
    const sorted = this.#random.chance(4, 5) ? [...keys].sort((a, b) => a - b) : [...keys];
    return { keys: sorted, got: [], isFailed: false };
  }

  #claim(transfer: Transfer): Plan<AnyAsked> {
    const random = this.#random;
    const { keys, got } = transfer;
    const [anchor] = got;
    const key = keys[got.length] ?? 0;
    const template = [{ matchers: [{ actual: tagOf(key) }, { actual: key }], rest: true }];
    const waitMs = random.chance(1, 8) ? 0 : random.between(100, 1_500);
    // Some claims outlast a session.
    const timeoutMs = random.between(1_000, 4_500);
    const options =
      anchor === undefined
        ? { timeoutMs }
        : { joins: { id: anchor.id, revision: anchor.revision } };
    const plan = this.#plan('claim', { space, template, pinned: true, waitMs, ...options });
    this.#asked.set(plan.asked, transfer);
    return plan;
  }

  /** Adds an account that does not exist yet. */
  #open(): Plan<AnyAsked> {
    const tuple = this.#account(this.#random.below(accountsCount), 0, 0);
    const [tag = null, key = null] = tuple;
    const absent = [{ matchers: [{ actual: tag }, { actual: key }], rest: true }];
    return this.#plan('write-if-absent', { space, tuple, absent });
  }

  #account(key: number, balance: number, version: number): TupleJson {
    this.#uniques += 1;
    return [tagOf(key), key, `u:${this.#name}:${this.#uniques}`, balance, version];
  }

  #plan(operation: AnyAsked, asked: ArgumentsJson): Plan<AnyAsked> {
    const random = this.#random;
    const waits = (asked.waitMs ?? 0) > 0;
    const timeoutMs = random.chance(1, 12) ? random.between(5, 500) : 60_000;
    return { operation, asked, timeoutMs: waits ? Number.POSITIVE_INFINITY : timeoutMs };
  }
}
