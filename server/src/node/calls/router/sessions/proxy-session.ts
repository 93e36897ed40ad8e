/**
 * The client's side of a session (protocol K2, K3), which a node runs for a client that does not: for a worker, or for
 * a take without a session. Its owner decides when to renew it, and when a tuple counts as received.
 */
import { errorRow, manyMax } from '@tuplet/proto';
import { present } from '../../../../base/assert.ts';
import type { PartitionId, Sequence, SessionId, TupleId } from '../../../../base/ids.ts';
import { limits } from '../../../../base/limits.ts';
import { isFailure } from '../../../../schema/failure.ts';
import type { SessionOperation } from '../../../../schema/gen/log.ts';
import type {
  AcknowledgeRequest,
  Answer,
  Receipt,
  Request,
  ReturnedTake,
} from '../requests/request.ts';

/** Pause before unconfirmed items are resent, in ms. */
const resendMs = 200;
/** No take has this number, so as a low watermark it closes them all. */
const lastSequence = (2 ** 48) as Sequence;

export interface ProxySessionPorts {
  call(request: Request, answered: (answer: Answer) => void): void;
  after(delayMs: number, run: () => void): void;
}

/** Called once, when the partitions have confirmed a request or have rejected it for good. */
type Done = (isConfirmed: boolean) => void;

type Item = Receipt | ReturnedTake;

/** The items of one call of `sendReceipts` or `returnTakes`. */
interface Sending {
  unanswered: number;
  areConfirmed: boolean;
  readonly done: Done | undefined;
}

export class ProxySession {
  readonly id: SessionId;
  readonly #ports: ProxySessionPorts;
  readonly #onClosed: () => void;
  /** The open takes, the oldest first. Each has no tuples until it ends, and then those that still need a receipt. */
  readonly #takes = new Map<Sequence, Set<TupleId>>();
  /** By identity, because an answer reuses the objects of its request. */
  readonly #unanswered = new Map<Item, Sending>();
  /** Those of them that wait to be resent. They share requests, so that an overloaded partition gets few. */
  readonly #due: Item[] = [];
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

  /** Tells the partitions that the client has these tuples. */
  sendReceipts(receipts: readonly Receipt[], done?: Done): void {
    this.#begin(receipts, done);
  }

  /** Ends takes, and lets the partitions return what they may have handed over to them. */
  returnTakes(takes: readonly ReturnedTake[], done?: Done): void {
    this.#begin(takes, done);
    for (const { sequence } of takes) this.endTake(sequence, []);
  }

  /** Returns all tuples without a receipt in a partition and its descendants, and allows no later takes there. */
  closeTakes(partition: PartitionId, done: Done): void {
    const request = { ...this.#requestFor([]), lowWatermark: lastSequence, partition };
    this.#ports.call(request, (answer) => {
      if (answer.kind === 'received' || this.#isHopeless(answer)) done(answer.kind === 'received');
      else this.#ports.after(resendMs, () => this.closeTakes(partition, done));
    });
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

  #begin(items: readonly Item[], done: Done | undefined): void {
    if (items.length === 0) done?.(true);
    const sending = { unanswered: items.length, areConfirmed: true, done };
    for (const item of items) this.#unanswered.set(item, sending);
    this.retain(items.length);
    this.#send(items);
  }

  #send(items: readonly Item[]): void {
    for (const some of inRequests(items))
      this.#ports.call(this.#requestFor(some), (answer) => {
        // If a partition is unavailable, the answer confirms only the items of the others.
        if (answer.kind === 'received') {
          for (const receipt of answer.receipts) this.markReceived(receipt);
          for (const item of [...answer.receipts, ...answer.returned]) this.#answered(item, true);
        } else if (this.#isHopeless(answer)) for (const item of some) this.#answered(item, false);
        this.#resendLater(some.filter((item) => this.#unanswered.has(item)));
      });
  }

  #resendLater(items: readonly Item[]): void {
    if (items.length > 0 && this.#due.length === 0)
      this.#ports.after(resendMs, () => this.#send(this.#due.splice(0)));
    this.#due.push(...items);
  }

  #answered(item: Item, isConfirmed: boolean): void {
    const sending = present(this.#unanswered.get(item), 'an item must have one open request');
    this.#unanswered.delete(item);
    sending.areConfirmed &&= isConfirmed;
    sending.unanswered -= 1;
    if (sending.unanswered === 0) sending.done?.(sending.areConfirmed);
    this.release();
  }

  #requestFor(items: readonly Item[]): AcknowledgeRequest {
    return {
      kind: 'acknowledge',
      session: this.id,
      lowWatermark: this.#lowWatermark,
      receipts: items.filter((item) => 'tuple' in item),
      returned: items.filter((item) => 'partition' in item),
    };
  }

  /** Whether resending cannot help. */
  #isHopeless(answer: Answer): boolean {
    if (this.#state === 'closing') return true;
    if (!isFailure(answer)) return false;
    const { definite, retryable } = errorRow(answer.reason);
    return definite && !retryable;
  }
}

/** Divides items into lists that fit into a request. Those of a take stay together if they can. */
function inRequests(items: readonly Item[]): Item[][] {
  const lists: Item[][] = [];
  for (const take of Map.groupBy(items, ({ sequence }) => sequence).values()) {
    const last = lists.at(-1);
    if (last !== undefined && last.length + take.length <= manyMax) last.push(...take);
    else for (let at = 0; at < take.length; at += manyMax) lists.push(take.slice(at, at + manyMax));
  }
  return lists;
}
