import type { Failure } from '../../../node/client-calls/failure.ts';
import type { Caller } from '../../access/caller.ts';

/** Replies up to this size fit even if the user has no room, in bytes. So jobs can still be completed. */
const smallBytesMax = 512;
/** A connection of a user can have this share of the user's limit, so that a slow one leaves room. */
const connectionShare = 3 / 4;

/** The receiver of a reply. */
export interface Receiver {
  /** The `address:port` of its connection. */
  readonly peer: string;
  /** Undefined for administrators and without access control. */
  readonly user: string | undefined;
}

export function receiverOf(caller: Caller | undefined, peer: string): Receiver {
  return { peer, user: caller?.owner?.name };
}

/** In bytes. */
interface UnsentLimits {
  readonly perConnectionMax: number;
  readonly perUserMax: number;
  readonly max: number;
}

/**
 * Limits the replies and events that connections have not accepted yet, in bytes. Each user has a limit
 * for all calls and streams, and so have each connection and all connections together.
 */
export class UnsentBytes {
  readonly #limits: UnsentLimits;
  readonly #byConnection: Map<string, number> = new Map();
  readonly #byUser: Map<string, number> = new Map();
  #all = 0;

  constructor(limits: UnsentLimits) {
    this.#limits = limits;
  }

  /**
   * Returns an error if a reply of this size must be rejected. A connection without waiting replies
   * accepts any size, unless its user has no room.
   */
  refusal(receiver: Receiver, bytes: number): Failure | undefined {
    const { perConnectionMax, perUserMax, max } = this.#limits;
    if (receiver.user !== undefined && bytes <= smallBytesMax) return undefined;
    if (this.isFull(receiver)) return refused(perUserMax);
    const own = this.#byConnection.get(receiver.peer) ?? 0;
    if (own > 0 && own + bytes > perConnectionMax) return refused(perConnectionMax);
    if (own > 0 && this.#all + bytes > max) return refused(max);
    return undefined;
  }

  /** Whether the user, or this connection of the user, must read before it gets more. */
  isFull({ peer, user }: Receiver): boolean {
    if (user === undefined) return false;
    const { perUserMax } = this.#limits;
    if ((this.#byUser.get(user) ?? 0) >= perUserMax) return true;
    return (this.#byConnection.get(peer) ?? 0) >= connectionShare * perUserMax;
  }

  /** Adds a reply that was given to the connection. */
  add({ peer, user }: Receiver, bytes: number): void {
    this.#all += bytes;
    count(this.#byConnection, peer, bytes);
    if (user !== undefined) count(this.#byUser, user, bytes);
  }

  /** Removes a reply that the connection has accepted, or that is lost. */
  remove(receiver: Receiver, bytes: number): void {
    this.add(receiver, -bytes);
  }
}

function count(sums: Map<string, number>, key: string, bytes: number): void {
  const sum = (sums.get(key) ?? 0) + bytes;
  if (sum > 0) sums.set(key, sum);
  else sums.delete(key);
}

function refused(limit: number): Failure {
  const message = `unread replies would exceed ${limit} bytes; read faster, or request fewer tuples at a time`;
  return { reason: 'OVERLOADED', message, retryMs: 1_000, limit };
}

/** The error instead of the reply to a call that may have had an effect. A retry gets its result. */
export function replyDropped(refusal: Failure): Failure {
  return { ...refusal, reason: 'SLOW_CONSUMER', retryMs: 100 };
}
