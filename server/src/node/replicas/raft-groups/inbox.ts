/** Keeps the messages for a partition's leader until a turn handles them. */

import { Fifo } from '@tuplet/proto';
import { type CallId, callKey, type RouterId, type SpaceId } from '../../../base/ids.ts';
import { messageBytes } from '../../../core/partition-leader/context/message-bytes.ts';
import type { KeepSession, ToLeader } from '../../../schema/gen/coordination.ts';

/** A waiting message. If `message` is undefined, the router has disconnected. */
interface Waiting {
  readonly from: RouterId;
  readonly message: ToLeader | undefined;
  readonly bytes: number;
}

/** The slow reads of one space, the oldest first, by router and call. */
type SlowReads = Map<string, Waiting>;

/** Total size of all inboxes of a host. */
export interface InboxTotal {
  bytes: number;
}

/**
 * The messages that wait for a partition's leader, in order of arrival. Session keep-alives have
 * their own queue and are handled first. A space whose reads are slow gets a queue for them, so
 * that other calls can overtake them. These spaces take turns.
 */
export class Inbox {
  readonly #waiting = new Fifo<Waiting>();
  readonly #keeps = new Fifo<Waiting>();
  /** The space whose turn is next comes first. */
  readonly #slowReads = new Map<SpaceId, SlowReads>();
  readonly #total: InboxTotal;
  #bytes = 0;
  #slowCount = 0;
  #slowBytes = 0;

  constructor(total: InboxTotal) {
    this.#total = total;
  }

  get size(): number {
    return this.#waiting.size + this.#keeps.size + this.#slowCount;
  }

  /** Number of messages ahead of a new one. Slow reads count only for another read of their space. */
  countAhead(message?: ToLeader): number {
    return this.size - this.#slowCount + (this.#slowQueueFor(message)?.size ?? 0);
  }

  /** Size of the waiting messages, in bytes. Slow reads count only if the new message is one. */
  bytesAhead(message?: ToLeader): number {
    return this.#bytes - (this.#slowQueueFor(message) === undefined ? this.#slowBytes : 0);
  }

  push(from: RouterId, message: ToLeader | undefined): void {
    const bytes = message === undefined ? 0 : messageBytes(message);
    this.#total.bytes += bytes;
    this.#bytes += bytes;
    const queue = message?.kind === 'keep-session' ? this.#keeps : this.#waiting;
    queue.push({ from, message, bytes });
  }

  /** Removes and returns the oldest keep-alive. */
  shiftKeep(): { readonly from: RouterId; readonly message: KeepSession } | undefined {
    const item = this.#release(this.#keeps.shift());
    return item && { from: item.from, message: item.message as KeepSession };
  }

  /** Removes and returns the next message. Slow reads come last, unless `prefersSlow` is set. */
  shift(prefersSlow = false): Waiting | undefined {
    const first = this.#keeps.shift() ?? (prefersSlow ? this.#shiftSlow() : undefined);
    return this.#release(first ?? this.#shiftFast() ?? this.#shiftSlow());
  }

  /** Call it when a message alone has used up a slice. Does nothing unless it is a read. */
  markSlow(message: ToLeader): void {
    const space = spaceOfRead(message);
    if (space !== undefined && !this.#slowReads.has(space)) this.#slowReads.set(space, new Map());
  }

  #slowQueueFor(message: ToLeader | undefined): SlowReads | undefined {
    const space = this.#slowReads.size === 0 ? undefined : message && spaceOfRead(message);
    return space === undefined ? undefined : this.#slowReads.get(space);
  }

  /** Slow reads change their queue only here, so none of them overtakes an earlier message. */
  #shiftFast(): Waiting | undefined {
    for (let item = this.#waiting.shift(); item !== undefined; item = this.#waiting.shift()) {
      const { from, message } = item;
      if (message === undefined) this.#dropSlowReads(from);
      else if (message.kind === 'cancel-read') this.#cancelSlowRead(from, message.call);
      const reads = this.#slowQueueFor(message);
      if (message === undefined || reads === undefined) return item;
      // A later message of a call makes the earlier one useless.
      const key = callKey(from, message.call);
      this.#release(this.#removeSlow(reads, key));
      reads.set(key, item);
      this.#slowCount += 1;
      this.#slowBytes += item.bytes;
    }
    return undefined;
  }

  /** A space is no longer slow once it has no read at its turn. */
  #shiftSlow(): Waiting | undefined {
    for (const [space, reads] of this.#slowReads) {
      this.#slowReads.delete(space);
      const [key] = reads.keys();
      if (key === undefined) continue;
      this.#slowReads.set(space, reads);
      return this.#removeSlow(reads, key);
    }
    return undefined;
  }

  #cancelSlowRead(router: RouterId, call: CallId): void {
    for (const reads of this.#slowReads.values())
      this.#release(this.#removeSlow(reads, callKey(router, call)));
  }

  /** The leader must get no read of a router after it has learned that the router is gone. */
  #dropSlowReads(router: RouterId): void {
    for (const reads of this.#slowReads.values())
      for (const [key, { from }] of reads)
        if (from === router) this.#release(this.#removeSlow(reads, key));
  }

  #removeSlow(reads: SlowReads, key: string): Waiting | undefined {
    const item = reads.get(key);
    if (item === undefined) return undefined;
    reads.delete(key);
    this.#slowCount -= 1;
    this.#slowBytes -= item.bytes;
    return item;
  }

  #release(item: Waiting | undefined): Waiting | undefined {
    if (item !== undefined) {
      this.#total.bytes -= item.bytes;
      this.#bytes -= item.bytes;
    }
    return item;
  }
}

/**
 * The space of a message that only reads tuples. Undefined for other messages, and for one that begins a wait:
 * it would miss a tuple that later calls write and take.
 */
function spaceOfRead(message: ToLeader): SpaceId | undefined {
  if (message.kind === 'read') return message.waitEnded ? message.query.space : undefined;
  return message.kind === 'count' || message.kind === 'get' ? message.space : undefined;
}
