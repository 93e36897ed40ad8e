/** Limits how many calls a stream runs at a time, so that their replies fit into memory. */

import { NumberMap } from '@tuplet/proto';
import { nameBytesMax } from '../../base/limits.ts';
import { definitionBytes } from '../../core/partition/grid/definition.ts';
import { contentBytes } from '../../core/partition/jobs/describe-tuples.ts';
import type { Answer, WaitQueueListing } from '../../node/calls/router/requests/request.ts';
import type { RouterCall } from '../codecs/decode.ts';

/** Overhead of a reply, and of each tuple in it, in bytes. */
export const replyOverheadBytes = 64;

/** Size of an error with its message and details, in bytes. */
export const errorBytes = 1_024;
/** A sequence number and a tuple id, encoded. */
const receiptBytes = 20;

/** Initial limit, while the size of replies is still unknown. */
const callsAtFirst = 64;
/** Minimum limit, for very large replies. */
const callsMin = 8;
/** Maximum limit. Replies can suddenly become large, and all of them can arrive together. */
const callsMax = 256;
/** After a smaller reply, the expected size falls by this factor. */
const decay = 0.95;
/** A call without a reply after this time probably waits for a tuple, in ms. */
export const parkMs = 20;
/**
 * The same for calls that never wait for a tuple. After this time, the partition probably has no
 * leader or is overloaded.
 */
const parkPromptMs = 200;
/** The limit grows by this factor at each check if no call was answered since the last one. */
const growth = 2;
const growthMax = 64;

/**
 * Counts running calls that may soon be answered with tuples.
 *
 * Calls that wait for a tuple are removed from the count after a short time. There may be thousands
 * of them, but new tuples answer them one by one.
 *
 * While no call is answered, the limit grows. So thousands of waiting calls that are resent after a
 * broken connection can all start soon.
 */
export class ReplyBudget {
  readonly #bytesTarget: number;
  /** For each counted call, the time at which it is removed from the count. */
  readonly #running: NumberMap<number> = new NumberMap();
  #growth = 1;
  /** Expected size of the next replies, in bytes. It rises at once and falls slowly. */
  #expectedBytes: number;

  /** `bytesTarget`: total size that the replies of all running calls should not exceed. */
  constructor(bytesTarget: number) {
    this.#bytesTarget = bytesTarget;
    this.#expectedBytes = bytesTarget / callsAtFirst;
  }

  /** Whether one more call can start. */
  get hasRoom(): boolean {
    const wanted = Math.floor(this.#bytesTarget / this.#expectedBytes);
    return this.#running.size < this.#growth * Math.min(callsMax, Math.max(callsMin, wanted));
  }

  /** Counts a new call. */
  begin(callId: number, waits: boolean, nowMs: number): void {
    this.#running.set(callId, nowMs + (waits ? parkMs : parkPromptMs));
  }

  /** Removes an answered call. `bytes` is the size of the tuples in its reply. */
  end(callId: number, bytes: number): void {
    this.#running.delete(callId);
    this.#growth = 1;
    this.#expectedBytes = Math.max(bytes, replyOverheadBytes, this.#expectedBytes * decay);
  }

  /** Removes calls that have had no answer for so long that they probably wait for a tuple. */
  park(nowMs: number): void {
    for (const callId of this.#running.keys())
      if (nowMs >= (this.#running.get(callId) ?? nowMs)) this.#running.delete(callId);
    this.#growth = Math.min(growthMax, this.#growth * growth);
  }
}

/** Whether replies to such a call can contain tuples. */
export function repliesTuples({ kind }: RouterCall): boolean {
  switch (kind) {
    case 'read':
    case 'get':
    case 'aggregate':
    case 'listDefinitions':
    case 'listWaitQueues':
    case 'take':
      return true;
    default:
      return false;
  }
}

/** Approximate size of the tuples and other lists in a reply, in bytes. It decides how many replies share a message. */
export function tupleBytesOf(answer: Answer): number {
  switch (answer.kind) {
    case 'found': {
      let bytes = 0;
      for (const tuple of answer.tuples) bytes += contentBytes(tuple) + replyOverheadBytes;
      return bytes;
    }
    case 'aggregated':
      return answer.value?.length ?? 0;
    case 'definitions':
      return answer.definitions.reduce((sum, each) => sum + definitionBytes(each), 0);
    case 'written':
      // The overhead of a reply includes one id.
      return 8 * (answer.ids.length - 1);
    case 'readers-listed':
      return answer.readers.reduce(
        (sum, { options }) => sum + (options.template?.length ?? 0) + nameBytesMax,
        0,
      );
    case 'wait-queues':
      return listingBytes(answer);
    case 'received':
      return (answer.receipts.length + answer.returned.length) * receiptBytes;
    default:
      return 0;
  }
}

function listingBytes({ queues, jobs }: WaitQueueListing): number {
  let bytes = 0;
  for (const { template, waiters, supply } of queues) {
    bytes += template.length + ((supply.example ?? supply.nearest?.tuple)?.length ?? 0);
    for (const waiter of waiters) bytes += waiter.template.length + replyOverheadBytes;
  }
  for (const { tuple, step } of jobs.values()) bytes += (tuple?.length ?? 0) + 3 * step.length;
  return bytes;
}
