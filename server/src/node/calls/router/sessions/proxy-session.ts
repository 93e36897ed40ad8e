/**
 * The client's side of a session (protocol K2, K3), which a node runs for a client that does not: for a worker, or for
 * a take without a session. Its owner decides when to renew it, and when a tuple counts as received.
 */
import { manyMax } from '@tuplet/proto';
import { flatMap } from '../../../../base/collections.ts';
import { groupBy } from '../../../../base/group-by.ts';
import type { PartitionId, Sequence, SessionId, TupleId } from '../../../../base/ids.ts';
import { limits } from '../../../../base/limits.ts';
import { isFailure } from '../../../../schema/failure.ts';
import type { SessionOperation } from '../../../../schema/gen/log.ts';
import {
  type AcknowledgeRequest,
  type Answer,
  type Receipt,
  type Request,
  type ReturnedTake,
  retryPauseMs,
} from '../context/request.ts';

/** No take has this number, so as a low watermark it closes them all. */
const lastSequence = (2 ** 48) as Sequence;

export interface ProxySessionPorts {
  call(request: Request, answered: (answer: Answer) => void): void;
  after(delayMs: number, run: () => void): void;
}

/** Called once, when the partitions have confirmed a request or have rejected it for good. */
type Done = (isConfirmed: boolean) => void;

export class ProxySession {
  readonly id: SessionId;
  readonly #ports: ProxySessionPorts;
  readonly #onClosed: () => void;
  /** The open takes, the oldest first. Each has no tuples until it ends, and then those that still need a receipt. */
  readonly #takes = new Map<Sequence, Set<TupleId>>();
  #nextSequence = 1 as Sequence;
  /** The session closes when it has no holds and no open takes. */
  #holds: number;
  #state: 'open' | 'renewing' | 'closing' = 'open';

  constructor(id: SessionId, holds: number, ports: ProxySessionPorts, onClosed: () => void) {
    this.id = id;
    this.#holds = holds;
    this.#ports = ports;
    this.#onClosed = onClosed;
  }

  /** Whether another take can begin. A partition accepts a limited number above the low watermark, finished or not. */
  get hasRoom(): boolean {
    return this.#nextSequence - this.#lowWatermark < limits.sessionOperationsMax;
  }

  get hasOpenTakes(): boolean {
    return this.#takes.size > 0;
  }

  get #lowWatermark(): Sequence {
    const [oldest = this.#nextSequence] = this.#takes.keys();
    return oldest;
  }

  /** Keeps the session open until as many calls of `release`. */
  hold(count: number): void {
    this.#holds += count;
  }

  release(): void {
    this.#holds -= 1;
    this.#closeIfUnused();
  }

  beginTake(): SessionOperation {
    const sequence = this.#nextSequence;
    this.#nextSequence = (sequence + 1) as Sequence;
    this.#takes.set(sequence, new Set());
    return { kind: 'session', session: this.id, sequence, lowWatermark: this.#lowWatermark };
  }

  /** A take with tuples stays open until each has a receipt. Otherwise the low watermark would return them. */
  endTake(sequence: Sequence, tuples: readonly TupleId[]): void {
    if (tuples.length > 0) this.#takes.set(sequence, new Set(tuples));
    else this.#takes.delete(sequence);
    this.#closeIfUnused();
  }

  /** The tuple needs no receipt any more. */
  settle({ sequence, tuple }: Receipt): void {
    const tuples = this.#takes.get(sequence);
    if (tuples?.delete(tuple) && tuples.size === 0) this.endTake(sequence, []);
  }

  /** Tells the partitions that the client has these tuples. The receipts of a take share a request. */
  sendReceipts(receipts: readonly Receipt[], done?: Done): void {
    const takes = [...groupBy(receipts, ({ sequence }) => sequence).values()];
    // A worker that resumes can name more tuples for a take than a request holds.
    const parts = pack(flatMap(takes, (take) => pack(take.map((receipt) => [receipt]))));
    this.#acknowledgeAll(
      parts.map((part) => ({ receipts: part })),
      done,
    );
  }

  /** Lets the partitions return what they may have handed over to these takes. */
  returnTakes(takes: readonly ReturnedTake[], done?: Done): void {
    this.#acknowledgeAll(
      pack(takes.map((take) => [take])).map((returned) => ({ returned })),
      done,
    );
  }

  /** Returns all tuples without a receipt in a partition and its descendants, and allows no later takes there. */
  closeTakes(partition: PartitionId, done: Done): void {
    this.#acknowledgeAll([{ lowWatermark: lastSequence, partition }], done);
  }

  /** Sends a keep-alive, unless one is open. */
  renew(answered: (outcome: 'renewed' | 'expired' | 'unknown') => void): void {
    if (this.#state !== 'open') return;
    this.#state = 'renewing';
    this.#ports.call({ kind: 'keep-session', session: this.id }, (answer) => {
      if (this.#state === 'renewing') this.#state = 'open';
      if (!isFailure(answer)) answered('renewed');
      else answered(answer.reason === 'SESSION_EXPIRED' ? 'expired' : 'unknown');
    });
  }

  /** Ends the session, which returns all tuples without a receipt. If that fails, the session expires. */
  close(): void {
    if (this.#state === 'closing') return;
    this.#state = 'closing';
    this.#ports.call({ kind: 'close-session', session: this.id }, this.#onClosed);
  }

  #closeIfUnused(): void {
    if (this.#holds === 0 && this.#takes.size === 0) this.close();
  }

  #acknowledgeAll(parts: readonly Partial<AcknowledgeRequest>[], done: Done | undefined): void {
    let left = parts.length;
    let areConfirmed = true;
    if (left === 0) done?.(true);
    this.hold(left);
    for (const part of parts)
      this.#acknowledge(part, (isConfirmed) => {
        areConfirmed &&= isConfirmed;
        left -= 1;
        if (left === 0) done?.(areConfirmed);
        this.release();
      });
  }

  /** Repeats what is not confirmed. An answer can confirm a part, if only some partitions are available. */
  #acknowledge(part: Partial<AcknowledgeRequest>, done: Done): void {
    const { lowWatermark = this.#lowWatermark, receipts = [], returned = [], partition } = part;
    const request: AcknowledgeRequest = {
      kind: 'acknowledge',
      session: this.id,
      lowWatermark,
      receipts,
      returned,
      partition,
    };
    this.#ports.call(request, (answer) => {
      if (answer.kind !== 'received') {
        const pauseMs = retryPauseMs(answer);
        if (pauseMs === undefined) done(false);
        else this.#ports.after(pauseMs, () => this.#acknowledge(part, done));
        return;
      }
      for (const receipt of answer.receipts) this.settle(receipt);
      const rest = {
        receipts: without(receipts, answer.receipts),
        returned: without(returned, answer.returned),
      };
      if (rest.receipts.length + rest.returned.length === 0) done(true);
      else this.#acknowledge(rest, done);
    });
  }
}

/** Joins neighbouring groups into lists that fit into a request. */
function pack<Item>(groups: readonly (readonly Item[])[]): Item[][] {
  const lists: Item[][] = [];
  for (const group of groups) {
    const last = lists.at(-1);
    if (last !== undefined && last.length + group.length <= manyMax) last.push(...group);
    else lists.push([...group]);
  }
  return lists;
}

/** An answer has the same objects as its request. */
function without<Item>(sent: readonly Item[], confirmed: readonly Item[]): readonly Item[] {
  if (confirmed.length === sent.length) return [];
  const known = new Set(confirmed);
  return sent.filter((item) => !known.has(item));
}
