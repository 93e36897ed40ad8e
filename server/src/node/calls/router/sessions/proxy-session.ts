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

type Acknowledgement = Partial<
  Pick<AcknowledgeRequest, 'lowWatermark' | 'receipts' | 'returned' | 'partition'>
>;

/** Called once, when the partitions have confirmed a request or have rejected it for good. */
type Done = (isConfirmed: boolean) => void;

export class ProxySession {
  readonly id: SessionId;
  readonly #ports: ProxySessionPorts;
  readonly #onClosed: () => void;
  /** The open takes, the oldest first. Each has no tuples until it ends, and then those that still need a receipt. */
  readonly #takes = new Map<Sequence, Set<TupleId>>();
  #nextSequence = 1 as Sequence;
  /** The session closes when it has no references and no open takes. */
  #references: number;
  #state: 'open' | 'renewing' | 'closing' = 'open';

  constructor(id: SessionId, references: number, ports: ProxySessionPorts, onClosed: () => void) {
    this.id = id;
    this.#references = references;
    this.#ports = ports;
    this.#onClosed = onClosed;
  }

  /** A partition accepts a limited number of takes above the low watermark, finished or not. */
  get canBeginTake(): boolean {
    if (this.#state === 'closing') return false;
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
  retain(count: number): void {
    this.#references += count;
  }

  release(): void {
    this.#references -= 1;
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
  markReceived({ sequence, tuple }: Receipt): void {
    const tuples = this.#takes.get(sequence);
    if (tuples?.delete(tuple) && tuples.size === 0) this.endTake(sequence, []);
  }

  /** Tells the partitions that the client has these tuples. The receipts of a take share a request. */
  sendReceipts(receipts: readonly Receipt[], done?: Done): void {
    const takes = [...groupBy(receipts, ({ sequence }) => sequence).values()];
    // A worker that resumes can name more tuples for a take than fit into a request.
    const parts = pack(flatMap(takes, chunks));
    this.#acknowledgeAll(
      parts.map((part) => ({ receipts: part })),
      done,
    );
  }

  /** Ends takes, and lets the partitions return what they may have handed over to them. */
  returnTakes(takes: readonly ReturnedTake[], done?: Done): void {
    this.#acknowledgeAll(
      chunks(takes).map((returned) => ({ returned })),
      done,
    );
    for (const { sequence } of takes) this.endTake(sequence, []);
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
    if (this.#references === 0 && this.#takes.size === 0) this.close();
  }

  #acknowledgeAll(parts: readonly Acknowledgement[], done: Done | undefined): void {
    let left = parts.length;
    let areConfirmed = true;
    if (left === 0) done?.(true);
    this.retain(left);
    for (const part of parts)
      this.#acknowledge(part, (isConfirmed) => {
        areConfirmed &&= isConfirmed;
        left -= 1;
        if (left === 0) done?.(areConfirmed);
        this.release();
      });
  }

  /** Resends until each item is confirmed. An answer can confirm only some, if a partition is unavailable. */
  #acknowledge(part: Acknowledgement, done: Done): void {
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
        if (pauseMs === undefined || this.#state === 'closing') done(false);
        else this.#ports.after(pauseMs, () => this.#acknowledge(part, done));
        return;
      }
      for (const receipt of answer.receipts) this.markReceived(receipt);
      const rest = {
        receipts: without(receipts, answer.receipts),
        returned: without(returned, answer.returned),
      };
      if (rest.receipts.length + rest.returned.length === 0) done(true);
      else this.#acknowledge(rest, done);
    });
  }
}

/** Divides items into lists that fit into a request. */
function chunks<Item>(items: readonly Item[]): Item[][] {
  return pack(items.map((item) => [item]));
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

/** Compares by identity, because an answer reuses the objects of its request. */
function without<Item>(sent: readonly Item[], confirmed: readonly Item[]): readonly Item[] {
  if (confirmed.length === sent.length) return [];
  const known = new Set(confirmed);
  return sent.filter((item) => !known.has(item));
}
