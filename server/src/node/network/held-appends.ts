import { present } from '../../base/assert.ts';
import type { GroupId } from '../../base/ids.ts';
import { entriesBytes, type Message, MessageKind } from '../../core/raft/message.ts';

/**
 * A large append waits if this many bytes are already being sent to the node. This takes 5 ms on a
 * gigabit network, or half a second at 1 MB/s.
 */
const appendsAheadBytes = 512 * 1_024;
/**
 * An append with at least this many bytes waits if `appendsAheadBytes` are already being sent to
 * the node.
 */
const largeAppendBytes = 16 * 1_024;

/**
 * Large appends that wait until the lane to a node has room. Groups take turns, so that a group
 * that brings a follower up to date does not block the commits of others. The appends of one group
 * stay in order.
 */
export class HeldAppends {
  /** Waiting appends, in the order of the groups' turns. No list is empty. */
  readonly #byGroup = new Map<GroupId, Message[]>();
  readonly #aheadBytes: () => number;
  /** Bytes of small appends that have overtaken the waiting ones since the last `shift`. */
  #passedBytes = 0;

  /** `aheadBytes`: how much is already being sent to the node. */
  constructor(aheadBytes: () => number) {
    this.#aheadBytes = aheadBytes;
  }

  get size(): number {
    return this.#byGroup.size;
  }

  /**
   * Whether the next large append can be sent: there is room, or enough small appends have
   * overtaken it. Without the second condition, a steady flow of small appends would block large
   * ones forever.
   */
  get isDue(): boolean {
    if (this.#byGroup.size === 0) return false;
    return this.#passedBytes >= appendsAheadBytes || this.#hasRoom;
  }

  get #hasRoom(): boolean {
    return this.#aheadBytes() < appendsAheadBytes;
  }

  /** Keeps a message that must wait. Returns false if it can be sent now. */
  hold(group: GroupId, message: Message): boolean {
    if (message.kind !== MessageKind.append) return false;
    const before = this.#byGroup.get(group);
    if (before !== undefined) {
      follow(before, message);
      return true;
    }
    const isEmpty = this.#byGroup.size === 0;
    const bytes = entriesBytes(message.entries);
    if (bytes < largeAppendBytes) {
      if (!isEmpty) this.#passedBytes += bytes;
      return false;
    }
    if (isEmpty && this.#hasRoom) return false;
    this.#byGroup.set(group, [message]);
    return true;
  }

  /** Removes the oldest append of the group whose turn it is. */
  shift(): { readonly group: GroupId; readonly message: Message } {
    const [first] = this.#byGroup;
    const [group, messages] = present(first, 'an append must be waiting');
    const message = present(messages.shift(), 'a waiting group must have an append');
    this.#byGroup.delete(group);
    if (messages.length > 0) this.#byGroup.set(group, messages);
    this.#passedBytes = 0;
    return { group, message };
  }
}

/**
 * Queues an append behind those of its group. A leader resends the same probe whenever the follower
 * responds, so the newest copy replaces the previous one. An append of a newer term replaces all
 * waiting ones.
 */
function follow(before: Message[], message: Message): void {
  const last = present(before.at(-1), 'a waiting group must have an append');
  const isRepeated =
    last.index === message.index &&
    last.to === message.to &&
    last.entries.length <= message.entries.length;
  if (last.term < message.term) before.length = 0;
  else if (isRepeated) before.pop();
  before.push(message);
}
