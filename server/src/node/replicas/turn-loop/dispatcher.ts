import { assert } from '../../../base/assert.ts';
import type { Cancel } from '../../../base/environment.ts';
import type { PartitionId, RouterId, Term } from '../../../base/ids.ts';
import type { BetweenLeaders, ToLeader } from '../../../schema/gen/coordination.ts';
import type { HostLife } from '../ports/host-life.ts';
import type { HostOptions } from '../ports/host-options.ts';
import type { Groups } from '../raft-groups/groups.ts';
import type { PartitionGroup } from '../raft-groups/partition-group.ts';
import type { AttachedRouters, RouterPort } from './attached-routers.ts';
import type { TurnLoop } from './turn-loop.ts';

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

interface DispatcherParts {
  readonly life: HostLife;
  readonly groups: Groups;
  readonly routers: AttachedRouters;
  readonly loop: TurnLoop;
}

/**
 * Delivers messages from routers and other leaders to the leaders on this node. If a partition has
 * no leader here, or its inbox is full, the dispatcher answers itself.
 */
export class Dispatcher {
  readonly #parts: DispatcherParts;
  readonly #options: Pick<HostOptions, 'peers'>;
  /** Messages to leaders on other nodes that wait until `release`. */
  #held: (readonly [PartitionId, BetweenLeaders])[] = [];

  constructor(parts: DispatcherParts, options: Pick<HostOptions, 'peers'>) {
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
      if (!beginsWork(message) || this.#hasRoom(group, 1, message)) group.inbox.push(from, message);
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

  /** See `Leader.resendTo`. Tells all leaders on this node, in the next turn. */
  resendTo(partition: PartitionId): void {
    for (const group of this.#parts.groups.partitions) {
      if (group.leader === undefined) continue;
      group.resendsDue.add(partition);
      group.touched = true;
      this.#parts.loop.wake(group);
    }
  }

  /** Sends a message from a leader on this node to the leader of another partition, on any node. */
  sendLeader(to: PartitionId, message: BetweenLeaders): void {
    if (this.#parts.groups.partition(to)?.epoch !== undefined) this.receiveLeader(to, message);
    else if (this.#parts.routers.isHolding) this.#held.push([to, message]);
    else this.#options.peers?.sendLeader(to, message);
  }

  /**
   * Buffers all messages from this node's leaders to routers and to other nodes until `release`. The leaders keep
   * working.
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

  #hasRoom(group: PartitionGroup, share: number, message?: ToLeader): boolean {
    if (group.inbox.countAhead(message) >= inboxMessagesMax * share) return false;
    // Even if other partitions use up the shared limit, each partition keeps an equal share.
    const { inboxTotal, partitions } = this.#parts.groups;
    const bytesMax = inboxBytesMax * share;
    if (inboxTotal.bytes < bytesMax) return true;
    return group.inbox.bytesAhead(message) < bytesMax / partitions.length;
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

/** Whether a message starts new work, so that it can be rejected when the inbox is full. */
function beginsWork(message: ToLeader): boolean {
  switch (message.kind) {
    case 'read':
    case 'take':
    case 'mutate':
    case 'count':
    case 'get':
    case 'flush':
    case 'reader-call':
    case 'inspect':
    case 'open-session':
      return true;
    default:
      return false;
  }
}
