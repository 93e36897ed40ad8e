import { NumberMap } from '@tuplet/proto';
import { openPerLaneMax } from './lane.ts';
import type { Operation } from './operation.ts';
import { Receipts } from './receipts.ts';

/** The server's answer to a request for a new session or a longer lease. */
interface SessionGrant {
  readonly id: number;
  readonly leaseMs: number;
  /** When the request was sent. The lease starts then (S4). */
  readonly sentAtMs: number;
}

/**
 * A session of this client, with its lease, sequence numbers and low watermark. Invariant: every
 * sequence number below the low watermark is closed. The one at the low watermark is open, or not
 * used yet.
 */
export class Session {
  readonly id: number;
  /** Open operations by sequence number. */
  readonly open: NumberMap<Operation> = new NumberMap();
  /**
   * For each open claim of this session, a function to call when the session ends. It must not
   * throw.
   */
  readonly claims: Set<() => void> = new Set();
  /** Receipts that are not confirmed yet. */
  readonly receipts: Receipts = new Receipts();
  /** When the session was requested. */
  readonly openedAtMs: number;
  leaseMs: number;
  /** After this time, the client returns no tuples of the session (S4). */
  expiresAtMs: number;
  /**
   * Whether the lease was over once by this client's clock. The server may still know the session,
   * so the client only sends what it owes: receipts, returned takes and changes without an answer.
   */
  hasLapsed = false;
  /** When to send the next keep-alive. */
  keepDueMs: number;
  /** When the newest keep-alive without an answer was sent. Undefined if all are answered. */
  keepSentAtMs: number | undefined;
  /**
   * Whether new operations use another session. This one is closed when nothing needs it any more.
   */
  retiring = false;
  /** Whether a CloseSession call has no answer yet. */
  closing = false;
  /**
   * Takes whose tuples must return to the space, by sequence number, and what to do then. The server
   * has not confirmed that yet.
   */
  readonly returning: Map<number, { readonly partition: number; done(): void }> = new Map();
  /** When to tell the server about them. */
  returnsDueMs: number = Number.POSITIVE_INFINITY;
  /**
   * Whether a partition may keep a large result of this session, because it has an old low
   * watermark.
   */
  hasLargeResult = false;
  readonly #received: (operation: Operation) => void;
  #next = 1;
  #lowWatermark = 1;

  /** `received` is called when all tuples of an operation are confirmed. */
  constructor(
    grant: SessionGrant,
    keepsPerLease: number,
    received: (operation: Operation) => void,
  ) {
    this.#received = received;
    this.id = grant.id;
    this.openedAtMs = grant.sentAtMs;
    this.leaseMs = grant.leaseMs;
    this.expiresAtMs = grant.sentAtMs + grant.leaseMs;
    this.keepDueMs = grant.sentAtMs + grant.leaseMs / keepsPerLease;
  }

  /** The lowest open sequence number, or the next one if none is open. */
  get lowWatermark(): number {
    return this.#lowWatermark;
  }

  /**
   * Whether the session has no free sequence numbers, because an old operation, such as a waiting
   * take, holds the low watermark back. Partitions count every number above the low watermark, even
   * if its operation is answered.
   */
  get isSpent(): boolean {
    return this.#next - this.#lowWatermark >= openPerLaneMax;
  }

  /** Whether nothing needs the session any more, so that it can be closed. */
  get isDone(): boolean {
    if (this.hasLapsed && this.returning.size > 0) return false;
    return this.retiring && this.open.size === 0 && this.claims.size === 0;
  }

  /** The session has ended, or will end soon. Its claims end as well. */
  loseClaims(): void {
    const lost = [...this.claims];
    this.claims.clear();
    for (const lose of lost) lose();
  }

  /** Gives the operation its sequence number. */
  enter(operation: Operation): void {
    operation.session = this;
    operation.sequence = this.#next;
    this.open.set(this.#next, operation);
    this.#next += 1;
  }

  /** Closes a sequence number. The low watermark rises when all lower ones are closed. */
  leave(sequence: number): void {
    this.open.delete(sequence);
    while (this.#lowWatermark < this.#next && !this.#isOpen(this.#lowWatermark))
      this.#lowWatermark += 1;
  }

  #isOpen(sequence: number): boolean {
    return this.open.has(sequence) || this.returning.has(sequence);
  }

  /** K3: returns the tuples that a take may have got. Calls `done` when the server confirms that. */
  giveBack(sequence: number, partition: number, done: () => void): void {
    this.returning.set(sequence, { partition, done });
    this.open.delete(sequence);
    this.returnsDueMs = 0;
  }

  /** The server has returned the tuples of this take. */
  gaveBack(sequence: number): void {
    const take = this.returning.get(sequence);
    this.returning.delete(sequence);
    this.leave(sequence);
    take?.done();
  }

  /** The session has ended, so the server returns the tuples of all its takes. */
  gaveBackAll(): void {
    for (const sequence of [...this.returning.keys()]) this.gaveBack(sequence);
  }

  /**
   * The server knows that this client has received a tuple: it has confirmed the receipt, or the
   * end of the claim.
   */
  received(sequence: number, tupleId: number): void {
    const operation = this.open.get(sequence);
    if (operation?.stage !== 'unconfirmed') return;
    operation.unreceived = operation.unreceived.filter((id) => id !== tupleId);
    if (operation.unreceived.length === 0) this.#received(operation);
  }

  /**
   * Handles the answer to a keep-alive. The new lease starts at the time when the request was sent.
   */
  kept(sentAtMs: number, leaseMs: number): void {
    if (this.keepSentAtMs !== undefined && sentAtMs >= this.keepSentAtMs) {
      this.keepSentAtMs = undefined;
    }
    this.leaseMs = leaseMs;
    this.expiresAtMs = Math.max(this.expiresAtMs, sentAtMs + leaseMs);
  }

  isOver(nowMs: number): boolean {
    return nowMs >= this.expiresAtMs;
  }
}
