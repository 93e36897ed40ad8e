import { EncodeError } from '@tuplet/proto';
import type { Clock } from '../../base/environment.ts';
import type { GroupId, NodeId } from '../../base/ids.ts';
import { type Message, MessageKind } from '../../core/raft/message.ts';
import type { CoordinationItem, ToLeaderItem } from '../../schema/gen/coordination.ts';
import { LevelTooLow } from '../../schema/levels.ts';
import { BatchWriter } from './codecs/batch.ts';
import { coordinationBatch } from './codecs/coordination-batch.ts';
import type { Envelope } from './codecs/envelope.ts';
import { type GroupMessage, raftBatch } from './codecs/raft-codec.ts';
import { Lane, laneRules } from './connections/lane.ts';
import type { PeerLinks } from './connections/peer-links.ts';
import { HeldAppends } from './held-appends.ts';
import { HeldResults, rejectLarge } from './held-results.ts';

/**
 * How often the node checks whether there is room for waiting messages, in ms. So short that no
 * lane becomes idle.
 */
const heldMs = 5;

/** Functions of the links that `FrameBatcher` uses. */
export type OutboxLinks = Pick<PeerLinks, 'send' | 'flush' | 'isConnected' | 'fullness'>;

interface FrameBatcherOptions {
  readonly self: NodeId;
  readonly clock: Clock;
  readonly links: OutboxLinks;
  /** The level of the cluster. */
  readonly level: () => number;
  /** Called in a later turn for a message that was not sent, because it cannot be encoded. */
  readonly onInvalid: (to: NodeId, envelope: Envelope, error: EncodeError) => void;
}

/** The messages that wait for one node. */
interface Waiting {
  readonly raft: BatchWriter<GroupMessage>;
  readonly heartbeats: BatchWriter<GroupMessage>;
  readonly coordination: BatchWriter<CoordinationItem>;
  readonly held: HeldResults;
  readonly appends: HeldAppends;
}

/**
 * Collects the messages of a turn for other nodes. Sends one frame per lane and node, or more if
 * they do not fit.
 */
export class FrameBatcher {
  readonly #self: NodeId;
  readonly #clock: Clock;
  readonly #links: OutboxLinks;
  readonly #level: () => number;
  readonly #onInvalid: FrameBatcherOptions['onInvalid'];
  readonly #waiting = new Map<NodeId, Waiting>();
  #isScheduled = false;
  #isReleasing = false;

  constructor({ self, clock, links, level, onInvalid }: FrameBatcherOptions) {
    this.#onInvalid = onInvalid;
    this.#self = self;
    this.#level = level;
    this.#clock = clock;
    this.#links = links;
  }

  /**
   * Queues a Raft message to a replica on another node. It can get lost, and is dropped if there is
   * no link.
   */
  raft(to: NodeId, group: GroupId, message: Message): void {
    if (!this.#links.isConnected(to)) return;
    const waiting = this.#for(to);
    if (waiting.appends.hold(group, message)) this.#releaseLater();
    else this.#addRaft(to, waiting, { group, message });
  }

  /**
   * Queues a message of a router or leader. It is lost only if the link breaks, which `PeerLinks`
   * reports.
   */
  coordination(to: NodeId, said: CoordinationItem): void {
    if (!this.#links.isConnected(to)) return;
    const fullness = this.#links.fullness(to, Lane.coordination);
    const item = rejectLarge(said, fullness);
    const waiting = this.#for(to);
    if (waiting.held.hold(item, fullness)) this.#releaseLater();
    else this.#add(to, waiting, item);
  }

  /** Call it when a router on that node has withdrawn a call. */
  withdrawn(by: NodeId, item: ToLeaderItem): void {
    this.#waiting.get(by)?.held.withdrawn(item);
  }

  /** Drops the messages that wait for a node. Call it when the link has broken. */
  drop(to: NodeId): void {
    this.#waiting.delete(to);
  }

  #addRaft(to: NodeId, { raft, heartbeats }: Waiting, item: GroupMessage): void {
    const isBeat = isHeartbeat(item.message.kind);
    const writer = isBeat ? heartbeats : raft;
    if (writer.add(item)) return;
    this.#links.send(to, isBeat ? Lane.heartbeat : Lane.raft, writer.finish());
    writer.add(item);
  }

  #add(to: NodeId, waiting: Waiting, item: CoordinationItem, level: number = this.#level()): void {
    const { coordination } = waiting;
    try {
      if (coordination.add(item, level)) return;
      this.#links.send(to, Lane.coordination, coordination.finish());
      coordination.add(item, level);
    } catch (error) {
      if (error instanceof LevelTooLow) this.#add(to, waiting, item, error.needed);
      else if (error instanceof EncodeError && item.kind !== 'announcement')
        this.#clock.soon(() => this.#onInvalid(to, item, error));
      else throw error;
    }
  }

  #releaseLater(): void {
    if (this.#isReleasing) return;
    this.#isReleasing = true;
    this.#clock.after(heldMs, () => {
      this.#isReleasing = false;
      this.#release();
    });
  }

  /** Sends held messages, as far as there is room. */
  #release(): void {
    for (const [to, waiting] of this.#waiting) {
      const { held, appends } = waiting;
      while (held.isDue(this.#links.fullness(to, Lane.coordination)))
        this.#add(to, waiting, held.shift());
      while (appends.isDue) this.#addRaft(to, waiting, appends.shift());
      if (held.size > 0 || appends.size > 0) this.#releaseLater();
    }
    this.flush();
  }

  #for(to: NodeId): Waiting {
    if (!this.#isScheduled) {
      this.#isScheduled = true;
      this.#clock.soon(() => {
        this.#isScheduled = false;
        this.flush();
      });
    }
    const known = this.#waiting.get(to);
    if (known !== undefined) return known;
    const raft = new BatchWriter(raftBatch, this.#self, to);
    const aheadBytes = (): number =>
      raft.bytes + this.#links.fullness(to, Lane.raft) * laneRules[Lane.raft].bytesMax;
    const waiting = {
      raft,
      appends: new HeldAppends(aheadBytes),
      heartbeats: new BatchWriter(raftBatch, this.#self, to),
      coordination: new BatchWriter(coordinationBatch, this.#self, to),
      held: new HeldResults(),
    };
    this.#waiting.set(to, waiting);
    return waiting;
  }

  /** Passes all waiting messages to the links. */
  flush(): void {
    for (const [to, { raft, heartbeats, coordination }] of this.#waiting) {
      if (heartbeats.count > 0) this.#links.send(to, Lane.heartbeat, heartbeats.finish());
      if (raft.count > 0) this.#links.send(to, Lane.raft, raft.finish());
      if (coordination.count > 0) this.#links.send(to, Lane.coordination, coordination.finish());
    }
    this.#links.flush();
  }
}

function isHeartbeat(kind: MessageKind): boolean {
  return kind === MessageKind.heartbeat || kind === MessageKind.heartbeatAnswer;
}
