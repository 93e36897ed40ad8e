/**
 * Counts the memory that a node holds for the calls of one user, and shares the event loop among users
 * (thresholds.md). What the user stores counts towards the budget of its space (`space-budgets.ts`).
 */
import type { TimeSlices } from '../../../../base/time-slices.ts';
import type { Failure } from '../../../../schema/failure.ts';

/**
 * `connections`: connections, sessions, Exchange and Work. `waits`: waiting calls and all other streams.
 * `requests`: calls that do not wait, and messages that are being received. `answers`: answers and events
 * that the client has not read. `upkeep`: keep-alives and receipts.
 */
export type Use = 'connections' | 'waits' | 'requests' | 'answers' | 'upkeep';

/** `low`: for work that can pause, and must leave room for the rest. `high`: for work that frees memory. */
export type Priority = 'low' | 'normal' | 'high';

/** One use can have at most this share of an account. */
const useShareMax = 1 / 2;
/** Each use has this share even if the account is full. So waiting calls cannot keep out their writes. */
const useShareMin = 1 / 8;
/** Scales the limits of an account by the priority of the work. */
const factors: Readonly<Record<Priority, number>> = { low: 1 / 2, normal: 1, high: 3 / 2 };

const rejections = {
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
  requests: { reason: 'OVERLOADED', what: 'requests', fix: 'send fewer at a time', retryMs: 100 },
  answers: { reason: 'OVERLOADED', what: 'unread answers', fix: 'read faster', retryMs: 100 },
  upkeep: { reason: 'OVERLOADED', what: 'receipts', fix: 'send fewer at a time', retryMs: 100 },
} as const;

/** The account of a user on a node, for all its tokens and connections. Administrators have none. */
export class Account {
  readonly user: string;
  /** Runs the work for the user's requests, so that many of them cannot stall other users. */
  readonly slices: TimeSlices;
  /** Returns the size of the account in bytes. It changes with the user's rights and quotas. */
  limitBytes: () => number;
  readonly #bytes: Record<Use, number> = {
    connections: 0,
    waits: 0,
    requests: 0,
    answers: 0,
    upkeep: 0,
  };
  #allBytes = 0;

  constructor(user: string, slices: TimeSlices, limitBytes: () => number) {
    this.user = user;
    this.slices = slices;
    this.limitBytes = limitBytes;
  }

  /** Counts memory. Call it with the negative size when the memory is free. */
  add(use: Use, bytes: number): void {
    this.#bytes[use] += bytes;
    this.#allBytes += bytes;
  }

  /** Returns an error if a use must not grow. Until then any size fits, so a large request cannot starve. */
  rejection(use: Use, priority: Priority = 'normal'): Failure | undefined {
    const accountBytes = this.limitBytes();
    const own = this.#bytes[use];
    const leftBytes = Math.max(useShareMin * accountBytes, accountBytes - this.#allBytes + own);
    const limit = Math.floor(factors[priority] * Math.min(useShareMax * accountBytes, leftBytes));
    if (own < limit) return undefined;
    const { reason, what, fix, retryMs } = rejections[use];
    const message = `the ${what} of user ${this.user} use ${own} bytes on this node, limit ${limit}; ${fix}, or raise --max-bytes of its space`;
    return { reason, message, limit, retryMs };
  }
}
