/** Delivers messages to the leaders on this node, and keeps them until a turn handles them. */

import { Fifo } from '@tuplet/proto';
import { assert } from '../../base/assert.ts';
import type { Cancel } from '../../base/environment.ts';
import type { PartitionId, RouterId, SpaceId, Term } from '../../base/ids.ts';
import { messageBytes } from '../../core/partition-leader/context/message-bytes.ts';
import type { BetweenLeaders, KeepSession, ToLeader } from '../../schema/gen/coordination.ts';
import type { PartitionGroup } from '../groups/partition-group.ts';
import type { HostOptions } from './host-options.ts';
import type { HostParts } from './host-parts.ts';
import type { RouterPort } from './routers.ts';

/**
 * Maximum number of messages that wait for the leader of a partition. Above this, new work is
 * rejected.
 */
const inboxMessagesMax = 16_384;
/**
 * Maximum size of the messages that wait for all leaders of a node, in bytes. Above this,
 * partitions that use more than their share reject new work.
 */
const inboxBytesMax = 64 * 1_024 * 1_024;
/**
 * When the inbox is this full, `ready` returns false, so that routers slow down before work is
 * rejected.
 */
const inboxReadyShare = 0.5;

/** An epoch lower than that of any leader. */
const noEpoch = 0 as Term;

/**
 * Delivers messages from routers and other leaders to the leaders on this node. If a partition has
 * no leader here, or its inbox is full, the dispatcher answers itself.
 */
export class Dispatcher {
  readonly #parts: Pick<HostParts, 'life' | 'groups' | 'routers' | 'loop'>;
  readonly #options: Pick<HostOptions, 'peers'>;
  /** Messages to leaders on other nodes that wait until `release`. */
  #held: (readonly [PartitionId, BetweenLeaders])[] = [];

  constructor(
    parts: Pick<HostParts, 'life' | 'groups' | 'routers' | 'loop'>,
    options: Pick<HostOptions, 'peers'>,
  ) {
    this.#parts = parts;
    this.#options = options;
  }

  /**
   * Queues a message from a router for a partition's leader. Every message gets an answer, if only a
   * rejection, except for kinds that have no answer.
   */
  send(to: PartitionId, from: RouterId, message: ToLeader): void {
    const group = this.#parts.groups.partition(to);
    if (group === undefined) this.#answerNotLeader(to, from, message);
    else if (this.#parts.life.isServing && group.epoch !== undefined) {
      if (!beginsWork(message) || this.#hasRoom(group, 1)) group.inbox.push(from, message);
      else group.reject(from, message);
    } else if (!this.#parts.life.runs) return;
    else group.sayNotLeader(from, message);
    this.#parts.loop.wake(group);
  }

  /** False when the inbox is half full, so that callers slow down. */
  ready(partition: PartitionId): boolean {
    const group = this.#parts.groups.partition(partition);
    return group === undefined || this.#hasRoom(group, inboxReadyShare);
  }

  /**
   * Delivers a message from another partition's leader. Drops it if this node does not lead the
   * partition.
   */
  receiveLeader(to: PartitionId, message: BetweenLeaders): void {
    const group = this.#parts.groups.partition(to);
    if (group?.epoch === undefined || !this.#parts.life.isServing) return;
    group.fromLeaders.push(message);
    this.#parts.loop.wake(group);
  }

  /** Sends a message from a leader on this node to the leader of another partition, on any node. */
  sendLeader(to: PartitionId, message: BetweenLeaders): void {
    if (this.#parts.groups.partition(to)?.epoch !== undefined) this.receiveLeader(to, message);
    else if (this.#parts.routers.isHolding) this.#held.push([to, message]);
    else this.#options.peers?.sendLeader(to, message);
  }

  /**
   * From now on, keeps everything that leaders on this node say to routers and to other nodes. They
   * continue to work.
   */
  hold(): void {
    this.#parts.routers.isHolding = true;
  }

  /** Sends what was kept, and ends `hold`. */
  release(): void {
    this.#parts.routers.isHolding = false;
    for (const [to, message] of this.#held.splice(0)) this.#options.peers?.sendLeader(to, message);
    this.#parts.loop.wake();
  }

  /**
   * Attaches a router, and tells it which partitions this node leads. The returned function
   * detaches it permanently.
   */
  attach(router: RouterPort): Cancel {
    assert(router.id > 0, 'a router id must be at least 1');
    this.#parts.routers.add(router);
    for (const { partition, epoch } of this.#parts.groups.partitions) {
      if (epoch !== undefined) router.leadership(partition, epoch);
    }
    let attached = true;
    return () => {
      if (!attached) return;
      attached = false;
      this.#parts.routers.remove(router.id);
      if (!this.#parts.life.isServing) return;
      // Queue this behind the router's last messages, so that the leader cleans up after all of
      // them.
      for (const group of this.#parts.groups.partitions) {
        if (group.leader === undefined) continue;
        group.inbox.push(router.id, undefined);
        this.#parts.loop.wake(group);
      }
    };
  }

  #hasRoom(group: PartitionGroup, share: number): boolean {
    if (group.inbox.size >= inboxMessagesMax * share) return false;
    // Even if other partitions use up the shared limit, each partition keeps an equal share.
    const { inboxTotal, partitions } = this.#parts.groups;
    const bytesMax = inboxBytesMax * share;
    return inboxTotal.bytes < bytesMax || group.inbox.bytes < bytesMax / partitions.length;
  }

  /**
   * Tells the router that this node has no replica of the partition, so that it tries another node.
   */
  #answerNotLeader(partition: PartitionId, to: RouterId, message: ToLeader): void {
    const { call } = message;
    const epoch = 'epoch' in message ? message.epoch : noEpoch;
    this.#parts.routers.send(to, { kind: 'not-leader', definite: true, call, partition, epoch });
  }
}

/** A waiting message. If `message` is undefined, the router has disconnected. */
interface Waiting {
  readonly from: RouterId;
  readonly message: ToLeader | undefined;
  readonly bytes: number;
}

/** Total size of all inboxes of a host. */
export interface InboxTotal {
  bytes: number;
}

/**
 * The messages that wait for a partition's leader, in order of arrival. Session keep-alives have
 * their own queue and are handled first. The reads of a space whose reads are slow move to a third
 * queue, so that other calls can overtake them.
 */
export class Inbox {
  readonly #waiting = new Fifo<Waiting>();
  readonly #keeps = new Fifo<Waiting>();
  readonly #slowReads = new Fifo<Waiting>();
  /** Cleared only when the inbox is empty, so that the messages of one read keep their order. */
  readonly #slowSpaces = new Set<SpaceId>();
  readonly #total: InboxTotal;
  #bytes = 0;

  constructor(total: InboxTotal) {
    this.#total = total;
  }

  get size(): number {
    return this.#waiting.size + this.#keeps.size + this.#slowReads.size;
  }

  /** Size of the waiting messages, in bytes. */
  get bytes(): number {
    return this.#bytes;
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
    const item = this.#taken(this.#keeps.shift());
    return item && { from: item.from, message: item.message as KeepSession };
  }

  /** Removes and returns the next message. Slow reads come last, unless `prefersSlow` is set. */
  shift(prefersSlow = false): Waiting | undefined {
    const first = this.#keeps.shift() ?? (prefersSlow ? this.#slowReads.shift() : undefined);
    const next = first ?? this.#shiftFast() ?? this.#slowReads.shift();
    if (this.size === 0 && this.#slowSpaces.size > 0) this.#slowSpaces.clear();
    return this.#taken(next);
  }

  /** Call it when a message alone has used up a slice. Does nothing unless it is a read. */
  markSlow(message: ToLeader): void {
    const space = spaceOfRead(message);
    if (space !== undefined) this.#slowSpaces.add(space);
  }

  #shiftFast(): Waiting | undefined {
    for (let item = this.#waiting.shift(); item !== undefined; item = this.#waiting.shift()) {
      if (item.message === undefined) this.#dropSlowReads(item.from);
      const space = item.message && spaceOfRead(item.message);
      if (space === undefined || !this.#slowSpaces.has(space)) return item;
      this.#slowReads.push(item);
    }
    return undefined;
  }

  /** The leader must get no read of a router after it has learned that the router is gone. */
  #dropSlowReads(router: RouterId): void {
    for (const read of this.#slowReads.items()) if (read.from === router) this.#taken(read);
    this.#slowReads.keep(({ from }) => from !== router);
  }

  #taken(item: Waiting | undefined): Waiting | undefined {
    if (item !== undefined) {
      this.#total.bytes -= item.bytes;
      this.#bytes -= item.bytes;
    }
    return item;
  }
}

/**
 * The space of a message that only reads tuples. Undefined for other messages, and for a read that waits: it
 * would miss a tuple that later calls write and take.
 */
function spaceOfRead(message: ToLeader): SpaceId | undefined {
  if (message.kind === 'read') return message.waitEnded ? message.query.space : undefined;
  return message.kind === 'count' || message.kind === 'get' ? message.space : undefined;
}

/** Whether a message starts new work, so that it can be rejected when the inbox is full. */
function beginsWork(message: ToLeader): boolean {
  switch (message.kind) {
    // A router sends a cancellation only once, so the read would wait forever.
    case 'read':
      return !message.cancelled;
    case 'take':
    case 'mutate':
    case 'count':
    case 'reader-call':
    case 'open-session':
      return true;
    default:
      return false;
  }
}
