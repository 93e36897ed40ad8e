import { partitionOfId } from '@tuplet/proto';
import { SettleItem, type SettleItemInit, SettleManyResponse } from '@tuplet/proto/contract';
import type { CallOptions } from '../calls/options.ts';
import { claimLost, jobStopped } from '../engine/reasons.ts';
import { TupletError } from '../error.ts';

/** The positions of the claims that have ended, and of those whose jobs are ending. */
type Settled = Pick<SettleManyResponse, 'lost' | 'stopped'>;

/** Sends a SettleMany. */
type SendSettleMany = (items: readonly SettleItemInit[], options?: CallOptions) => Promise<Settled>;

/** Functions of the client that a settler uses. */
interface SettlerHost {
  /** Functions that send all open batches. The client calls them before it closes. */
  readonly unsent: Set<() => void>;
  /** See Pool. */
  readonly soon: (run: () => void) => void;
}

interface Waiting {
  readonly item: SettleItemInit;
  resolve(isStopped: boolean): void;
  reject(error: unknown): void;
}

interface Batch {
  readonly items: Waiting[];
  results: number;
}

/** Maximum number of items in a request, and of their results and joined claims. */
const itemsMax = 1_000;
/** Larger items are sent alone, so that a batch does not exceed the size limit of a request. */
const batchedItemBytesMax = 1_024;

/**
 * Ends and extends claims, and decides which of these requests are sent together. Claims of the
 * same partition that end at about the same time share a request, which costs the servers little
 * more than a single one.
 */
export class Settler {
  readonly #send: SendSettleMany;
  readonly #host: SettlerHost;
  /**
   * Open batches by partition. Batches with results have negative keys. They are separate, because
   * they can fail while others succeed, for example on a full disk.
   */
  readonly #batches = new Map<number, Batch>();

  constructor(send: SendSettleMany, host: SettlerHost) {
    this.#send = send;
    this.#host = host;
  }

  /**
   * Resolves with whether the job has become ending. Rejects with CLAIM_LOST if the claim has ended, and with
   * TUPLE_STOPPED if the server has released it instead.
   */
  settle(item: SettleItemInit, options: CallOptions | undefined): Promise<boolean> {
    const { claim, outcome, joined = [], returned = [] } = item;
    const { length } = SettleItem.encode(item);
    const written = outcome?.kind === 'complete' ? (outcome.value.results?.length ?? 0) : 0;
    const results = written + joined.length + returned.length;
    const isAlone = options?.signal !== undefined || options?.timeoutMs !== undefined;
    if (isAlone || length > batchedItemBytesMax) return this.#settleOne(item, options);
    return new Promise((resolve, reject) => {
      const partition = partitionOfId(claim?.tupleId ?? 0);
      const batch = this.#batchOf(results > 0 ? -partition : partition, results);
      batch.items.push({ item, resolve, reject });
      batch.results += results;
    });
  }

  /** Returns the open batch, or a new one if the open one has no room for this many results. */
  #batchOf(key: number, results: number): Batch {
    const open = this.#batches.get(key);
    if (open !== undefined && open.items.length < itemsMax && open.results + results <= itemsMax)
      return open;
    const batch: Batch = { items: [], results: 0 };
    this.#batches.set(key, batch);
    const send = (): void => {
      if (!this.#host.unsent.delete(send)) return;
      if (this.#batches.get(key) === batch) this.#batches.delete(key);
      void this.#settleAll(batch.items);
    };
    this.#host.unsent.add(send);
    this.#host.soon(send);
    return batch;
  }

  /** Never rejects. */
  async #settleAll(batch: readonly Waiting[]): Promise<void> {
    try {
      const settled = await this.#send(batch.map(({ item }) => item));
      const [lost, stopped] = [new Set(settled.lost), new Set(settled.stopped)];
      for (const [at, { resolve, reject }] of batch.entries()) {
        if (lost.has(at)) reject(stopped.has(at) ? jobStopped() : claimLost());
        else resolve(stopped.has(at));
      }
    } catch (error) {
      const { definite, retryable, reason } = TupletError.from(error);
      // Split the batch. Only the server knows the size of the claimed tuples (semantics 5.12).
      if (reason === 'REQUEST_TOO_LARGE' && batch.length > 1) {
        const half = Math.ceil(batch.length / 2);
        await Promise.all(
          [batch.slice(0, half), batch.slice(half)].map((its) => this.#settleAll(its)),
        );
        return;
      }
      // If one item is invalid, the server rejects the whole request. Then send each item alone.
      const isRejected = definite && !retryable && batch.length > 1;
      for (const { item, resolve, reject } of batch) {
        if (isRejected) this.#settleOne(item, undefined).then(resolve, reject);
        else reject(error);
      }
    }
  }

  async #settleOne(item: SettleItemInit, options: CallOptions | undefined): Promise<boolean> {
    const { lost, stopped } = await this.#send([item], options);
    if (lost.length > 0) throw stopped.length > 0 ? jobStopped() : claimLost();
    return stopped.length > 0;
  }
}

export function readSettled(bytes: Uint8Array, start: number, end: number): Settled {
  return SettleManyResponse.decodeRun(bytes, start, end);
}
