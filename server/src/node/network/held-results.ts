import { present } from '../../base/assert.ts';
import type { CallId, PartitionId, RouterId } from '../../base/ids.ts';
import { definitionBytes } from '../../core/partition/grid/definition.ts';
import { contentBytes } from '../../core/partition/jobs/describe-tuples.ts';
import type {
  CoordinationItem,
  FromLeader,
  FromLeaderItem,
  RpcResponse,
  ToLeaderItem,
} from '../../schema/gen/coordination.ts';

/**
 * When the lane between routers and leaders is this full, large replies are rejected, and
 * results with tuples wait for room.
 */
const crowdedShare = 1 / 2;
/**
 * When it is this full, large results already wait. On a gigabit network, a small message then
 * waits at most 0.15 s behind them.
 */
const largeResultsShare = 1 / 16;
/** Large answers to reads are rejected from here on, because one write can wake thousands of reads. */
const largeReadsShare = 1 / 8;
/**
 * An answer with at most this many bytes of tuples never counts as large. Rejecting it would save
 * nothing.
 */
const crowdedAnswerBytesMax = 4 * 1_024;

/**
 * Results with tuples that wait until the lane to a node has room. Unlike reads they cannot be
 * rejected, because their tuples are already handed over. In a full lane they would break the link
 * and then be requested again.
 */
export class HeldResults {
  readonly #items = new Map<string, FromLeaderItem>();

  get size(): number {
    return this.#items.size;
  }

  /**
   * Keeps the item if it must wait, given how full the lane is. Returns false if it can be sent
   * now.
   */
  hold(item: CoordinationItem, fullness: number): boolean {
    if (item.kind !== 'from-leader') return false;
    const bytes = tupleBytes(item.message);
    if (bytes === 0) return false;
    const isLarge = bytes > crowdedAnswerBytesMax;
    // Answers of different calls can be reordered, so a small one does not wait behind large ones.
    const waits = isLarge
      ? this.size > 0 || fullness >= largeResultsShare
      : fullness >= crowdedShare;
    const { partition, call } = item.message;
    if (waits) this.#items.set(keyOf(item.router, partition, call), item);
    return waits;
  }

  /** Whether a result waits and the lane has room for it. */
  isDue(fullness: number): boolean {
    return this.size > 0 && fullness < largeResultsShare;
  }

  /** Removes the result that has waited longest. */
  shift(): FromLeaderItem {
    const [first] = this.#items;
    const [key, item] = present(first, 'a result must be waiting');
    this.#items.delete(key);
    return item;
  }

  /** Call it when a router has withdrawn a call. The result is then not needed. */
  withdrawn({ router, partition, message }: ToLeaderItem): void {
    if (this.size > 0) this.#items.delete(keyOf(router, partition, message.call));
  }
}

function keyOf(router: RouterId, partition: PartitionId, call: CallId): string {
  return `${router} ${partition} ${call}`;
}

function tupleBytes(message: FromLeader): number {
  if (message.kind !== 'result') return 0;
  const { result } = message;
  return result.kind === 'handed' ? sum(result.tuples, contentBytes) : 0;
}

/**
 * Replaces a large read answer with a rejection if the lane to its node is crowded. Otherwise many
 * large answers at once would fill the lane and break the link, and then be
 * requested again. Rejecting a read is safe, because it changes nothing.
 */
export function rejectLarge(item: CoordinationItem, fullness: number): CoordinationItem {
  if (fullness < (item.kind === 'reply' ? crowdedShare : largeReadsShare)) return item;
  // The receiver then asks the next replica, or retries a little later.
  if (item.kind === 'reply')
    return replyBytes(item.answer) > crowdedAnswerBytesMax
      ? { ...item, answer: { kind: 'no-answer' } }
      : item;
  if (item.kind !== 'from-leader' || readBytes(item.message) <= crowdedAnswerBytesMax) return item;
  const { call, partition, epoch } = item.message;
  const message = `too many answers of partition ${partition} wait to be sent to the node that received the call`;
  const rejection = { kind: 'rejected', reason: 'OVERLOADED', message } as const;
  return { ...item, message: { ...rejection, call, partition, epoch } };
}

/** The size of what an answer has read. The steps of a job can be much larger than its fields. */
function readBytes(message: FromLeader): number {
  switch (message.kind) {
    case 'found':
      return sum(message.tuples, contentBytes);
    case 'readers':
      return sum(message.readers, ({ options }) => options.template?.length ?? 0);
    case 'definitions':
      return sum(message.definitions, definitionBytes);
    default:
      return 0;
  }
}

function replyBytes(answer: RpcResponse): number {
  if (answer.kind === 'read-status')
    return sum(answer.status.waiting, ({ template }) => template.length);
  if (answer.kind === 'find-finished') return sum(answer.jobs, ({ bytes }) => bytes);
  if (answer.kind !== 'read-events') return 0;
  const { outcome } = answer;
  if (outcome.kind === 'tuples') return sum(outcome.tuples, contentBytes);
  return outcome.kind === 'events' ? sum(outcome.records, ({ length }) => length) : 0;
}

function sum<Item>(items: readonly Item[], bytesOf: (item: Item) => number): number {
  return items.reduce((bytes, item) => bytes + bytesOf(item), 0);
}
