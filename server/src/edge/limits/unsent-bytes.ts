import type { Account, Priority } from '../../node/calls/router/requests/user-account.ts';
import type { Failure } from '../../schema/failure.ts';
import type { Caller } from '../access/caller-rights.ts';

/** Replies up to this size fit even if the user has no room, in bytes. So jobs can still be completed. */
const smallBytesMax = 512;
/**
 * The replies on one connection can have this share of an account, so that a slow connection leaves room
 * for the others. gRPC's copy of them counts as well (`stream-meter.ts`).
 */
const connectionShare = 1 / 8;

/** The receiver of a reply. */
export interface Receiver {
  /** The `address:port` of its connection. */
  readonly peer: string;
  /** Undefined for administrators and without access control. */
  readonly account: Account | undefined;
}

export function receiverOf(caller: Caller | undefined, peer: string): Receiver {
  return { peer, account: caller?.owner?.account };
}

/** In bytes. */
interface UnsentLimits {
  readonly perConnectionMax: number;
  readonly max: number;
}

/**
 * Limits the replies and events that connections have not accepted yet, in bytes. Each connection
 * has a limit, and so have all together. Those of a user also count towards its account.
 */
export class UnsentBytes {
  readonly #limits: UnsentLimits;
  readonly #byConnection: Map<string, number> = new Map();
  #all = 0;

  constructor(limits: UnsentLimits) {
    this.#limits = limits;
  }

  /**
   * Returns an error if a reply of this size must be rejected. A connection without waiting replies
   * accepts any size, unless its user has no room.
   */
  rejection(receiver: Receiver, bytes: number): Failure | undefined {
    const { perConnectionMax, max } = this.#limits;
    if (receiver.account !== undefined && bytes <= smallBytesMax) return undefined;
    const ofUser = this.#userRejection(receiver);
    if (ofUser !== undefined) return ofUser;
    const own = this.#byConnection.get(receiver.peer) ?? 0;
    if (own > 0 && own + bytes > perConnectionMax) return rejected(perConnectionMax);
    if (own > 0 && this.#all + bytes > max) return rejected(max);
    return undefined;
  }

  /** Whether the user, or this connection of the user, must read before it gets more. */
  isFull(receiver: Receiver, priority?: Priority): boolean {
    return this.#userRejection(receiver, priority) !== undefined;
  }

  #userRejection({ peer, account }: Receiver, priority?: Priority): Failure | undefined {
    if (account === undefined) return undefined;
    const limit = connectionShare * account.limitBytes();
    const own = this.#byConnection.get(peer) ?? 0;
    return own >= limit ? rejected(limit) : account.rejection('answers', priority);
  }

  /** Adds a reply that was given to the connection. */
  add({ peer, account }: Receiver, bytes: number): void {
    this.#all += bytes;
    account?.add('answers', bytes);
    const own = (this.#byConnection.get(peer) ?? 0) + bytes;
    if (own > 0) this.#byConnection.set(peer, own);
    else this.#byConnection.delete(peer);
  }

  /** Removes a reply that the connection has accepted, or that is lost. */
  remove(receiver: Receiver, bytes: number): void {
    this.add(receiver, -bytes);
  }
}

function rejected(limit: number): Failure {
  const message = `unread replies would exceed ${limit} bytes; read faster, or request fewer tuples at a time`;
  return { reason: 'OVERLOADED', message, retryMs: 1_000, limit };
}

/** The error instead of the reply to a call that may have had an effect. A retry gets its result. */
export function replyDropped(rejection: Failure): Failure {
  return { ...rejection, reason: 'SLOW_CONSUMER', retryMs: 100 };
}
