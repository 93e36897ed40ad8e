import type { GroupId, PartitionId, Term } from '../../../base/ids.ts';
import type { Message } from '../../../core/raft/message.ts';
import type {
  BetweenLeaders,
  Copy,
  CopyKey,
  Full,
  SpaceUse,
} from '../../../schema/gen/coordination.ts';

/** Sends messages from this node's groups to other nodes. Every message can be lost. */
export interface Peers {
  /** Sends a Raft message to the replica `message.to` of the group. */
  send(group: GroupId, message: Message): void;
  /** Called when a turn has created all its messages. Sends them while the turn continues. */
  flush(): void;
  /**
   * Sends a message with a snapshot. Each chunk is valid until the next one is requested. Resolves
   * when the snapshot was received or lost.
   */
  sendSnapshot(
    group: GroupId,
    message: Message,
    chunks: AsyncIterable<Uint8Array>,
  ): Promise<'lost' | undefined>;
  /** Asks another replica for its copies. Resolves with undefined if it does not answer. */
  readCopies(
    partition: PartitionId,
    replica: number,
    keys: readonly CopyKey[],
  ): Promise<readonly Copy[] | undefined>;
  /** Sends a message to the current leader of a partition. */
  sendLeader(to: PartitionId, message: BetweenLeaders): void;
  /** This node no longer leads the partition, which may have no leader now. */
  steppedDown(partition: PartitionId, epoch: Term): void;
  /** Tells the other nodes what is full on this node. Undefined if it has room again. */
  roomChanged(full: Full | undefined): void;
  /** Reports to the other nodes how much of the quotas of spaces a local partition uses. */
  tellQuotaUse(partition: PartitionId, spaces: readonly SpaceUse[]): void;
  /** Whether any reachable node is full. Called for each write, so it must be cheap. */
  hasFull(): boolean;
  /**
   * Whether the node of a replica has room, or what is full there. `away` if the node is not
   * reachable.
   */
  roomAt(group: GroupId, replica: number): 'room' | Full | 'away';
  /**
   * Whether a full node can hand a leadership over to this replica: its node is reachable, has room
   * and is not shutting down.
   */
  mayLead(group: GroupId, replica: number): boolean;
}
