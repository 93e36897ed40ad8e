/**
 * Counts the memory that a node holds for the calls of one user, and shares the event loop among users
 * (semantics 10.14). What the user stores counts towards the budget of its space (`budgets.ts`).
 */
import type { Slices } from '../../base/slices.ts';
import type { Failure } from './failure.ts';

/**
 * `connections`: connections, Exchange streams and sessions. `waits`: waiting calls and all other streams.
 * `messages`: calls that do not wait, and the requests, answers and events that are on their way.
 */
export type Use = 'connections' | 'waits' | 'messages';

/** One use can have at most this share of an account. */
const useShareMax = 1 / 2;
/** Each use has this share even if the account is full. So waiting calls cannot keep out their writes. */
const useShareMin = 1 / 8;
/** Calls that free memory, such as completions, can exceed both by this share. */
const reserveShare = 1 / 4;

const refusals = {
  connections: {
    reason: 'CONNECTIONS_EXHAUSTED',
    what: 'connections and sessions',
    fix: 'share one client in each process',
    retryMs: 1_000,
  },
  waits: {
    reason: 'OVERLOADED',
    what: 'waiting calls and streams',
    fix: 'keep fewer of them open',
    retryMs: 1_000,
  },
  messages: {
    reason: 'OVERLOADED',
    what: 'requests and unread answers',
    fix: 'send fewer at a time, read faster',
    retryMs: 100,
  },
} as const;

/** The account of a user on a node, for all its tokens and connections. Administrators have none. */
export class Account {
  readonly user: string;
  /** Runs the work for the user's requests, so that many of them cannot stall other users. */
  readonly slices: Slices;
  /** Returns the size of the account in bytes. It changes with the user's rights and quotas. */
  limitBytes: () => number;
  readonly #bytes: Record<Use, number> = { connections: 0, waits: 0, messages: 0 };

  constructor(user: string, slices: Slices, limitBytes: () => number) {
    this.user = user;
    this.slices = slices;
    this.limitBytes = limitBytes;
  }

  /** Counts memory. Call it with the negative size when the memory is free. */
  add(use: Use, bytes: number): void {
    this.#bytes[use] += bytes;
  }

  /**
   * Returns an error if a use must not grow. Until then any size fits, so a large request cannot starve.
   * `hasReserve`: for work that frees memory.
   */
  refusal(use: Use, hasReserve = false): Failure | undefined {
    const accountBytes = this.limitBytes();
    const { connections, waits, messages, [use]: own } = this.#bytes;
    const leftBytes = accountBytes - (connections + waits + messages - own);
    const limit = Math.floor(
      Math.min(useShareMax * accountBytes, Math.max(useShareMin * accountBytes, leftBytes)) +
        (hasReserve ? reserveShare * accountBytes : 0),
    );
    if (own < limit) return undefined;
    const { reason, what, fix, retryMs } = refusals[use];
    const message = `the ${what} of user ${this.user} use ${own} bytes on this node, limit ${limit}; ${fix}, or raise --max-bytes of its space`;
    return { reason, message, limit, retryMs };
  }
}
