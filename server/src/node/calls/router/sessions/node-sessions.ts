/**
 * The node's own sessions, for takes from clients without a session (semantics 4.23). The node renews them by its clock,
 * and sends a receipt when it has written the tuple to the client's connection.
 */
import {
  nodeProgram,
  type PartitionId,
  partitionOf,
  type Sequence,
  type SessionId,
  type TupleId,
} from '../../../../base/ids.ts';
import { type Failure, isFailure } from '../../../../schema/failure.ts';
import type { SessionOperation } from '../../../../schema/gen/log.ts';
import type { Receipt, ReturnedTake } from '../requests/request.ts';
import { ProxySession, type ProxySessionPorts } from './proxy-session.ts';

/** Functions of the router. `call` can answer before it returns. */
interface OwnSessionPorts extends ProxySessionPorts {
  nowMs(): number;
  wallMs(): number;
  /** Calls `flush` at the end of the turn. */
  soon(): void;
}

/**
 * A take without a client session runs as an operation in one of the node's sessions. This
 * interface is that operation.
 */
export interface OwnOperation {
  readonly operation: SessionOperation;
  /**
   * Whether the session is certainly alive. If not, other clients may already have the tuples (S4).
   */
  isHeld(): boolean;
  /** The take has ended without tuples. */
  empty(): void;
  /** The tuples were written to the client's connection. */
  delivered(tuples: readonly TupleId[]): void;
  /** The client did not get the tuples. They return to the space. */
  lost(tuples: readonly TupleId[]): void;
  /** The partition may have handed over tuples, or still do so. They return to the space. 0: any partition. */
  inDoubt(partition: PartitionId | 0): void;
  /** Like `inDoubt`, for any partition. Calls `returned` when the tuples are in the space again. */
  giveBack(returned: () => void): void;
  /** The session has expired, or may have. */
  expired(): void;
}

/** A take that needs an operation in one of the node's sessions. */
interface Borrower {
  /** Called once with the operation, or with the reason why there is none. */
  begin(operation: OwnOperation | Failure): void;
  /** The session has expired while the take was waiting. The take starts again in another one. */
  restart(): void;
}

/** A time by both clocks, in ms. */
interface Instant {
  readonly monotonicMs: number;
  readonly wallMs: number;
}

export class NodeSessions {
  readonly #ports: OwnSessionPorts;
  readonly #leaseMs: number;
  readonly #sessions = new Set<OwnSession>();
  /** The session for new takes. */
  #current: OwnSession | undefined;
  /** The takes that wait while a session is being opened. */
  #waiting: Borrower[] = [];

  constructor(ports: OwnSessionPorts, leaseMs: number) {
    this.#ports = ports;
    this.#leaseMs = leaseMs;
  }

  /** Requests an operation. The take starts now, or when a session is open. */
  borrow(borrower: Borrower): void {
    if (this.#current?.admits) this.#current.begin(borrower);
    else if (this.#waiting.push(borrower) === 1) this.#open();
  }

  /** Sends the receipts of this turn. */
  flush(): void {
    for (const session of this.#sessions) session.flush();
  }

  /** Keeps the sessions alive. */
  tick(): void {
    for (const session of this.#sessions) session.tick();
    if (this.#current?.admits === false) this.#retire();
  }

  /** Closes all sessions in which no take is open, because the node is shutting down. */
  close(): void {
    for (const { proxy } of this.#sessions) if (!proxy.hasOpenTakes) proxy.close();
  }

  /** Whether receipts are still unconfirmed for tuples that clients have received. */
  get owesReceipts(): boolean {
    return [...this.#sessions].some((session) => session.owesReceipts);
  }

  /** Whether the router must call `tick`, now or as soon as a session has opened. */
  get wantsTicks(): boolean {
    return this.#sessions.size > 0 || this.#waiting.length > 0;
  }

  #retire(): void {
    this.#current?.proxy.release();
    this.#current = undefined;
  }

  #open(): void {
    this.#retire();
    const sent = instantOf(this.#ports);
    const leaseMs = this.#leaseMs;
    const request = { kind: 'open-session', leaseMs, name: 'node', program: nodeProgram } as const;
    this.#ports.call(request, (answer) => {
      const waiting = this.#waiting;
      this.#waiting = [];
      if (isFailure(answer)) for (const borrower of waiting) borrower.begin(answer);
      if (answer.kind !== 'session-opened') return;
      const session: OwnSession = new OwnSession(answer.session, this.#ports, leaseMs, sent, () =>
        this.#sessions.delete(session),
      );
      this.#sessions.add(session);
      this.#current = session;
      for (const borrower of waiting) this.borrow(borrower);
    });
  }
}

class OwnSession {
  readonly proxy: ProxySession;
  readonly #ports: OwnSessionPorts;
  readonly #leaseMs: number;
  readonly #onEnded: () => void;
  /**
   * `lapsed`: the lease was over once. The servers may have been away and still know the session, so the node renews it
   * until the receipts are confirmed. New takes use another one.
   */
  #state: 'open' | 'lapsed' | 'ended' = 'open';
  /** When the last successful keep-alive was sent. */
  #kept: Instant;
  /** The takes whose outcome has not reached their clients. */
  readonly #taking = new Map<Sequence, Borrower>();
  /** What `flush` must send. */
  readonly #receipts: Receipt[] = [];
  readonly #returned: ReturnedTake[] = [];
  /** Number of flushes whose receipts are not confirmed. */
  #unconfirmed = 0;

  constructor(
    id: SessionId,
    ports: OwnSessionPorts,
    leaseMs: number,
    opened: Instant,
    onEnded: () => void,
  ) {
    this.#ports = ports;
    this.#leaseMs = leaseMs;
    this.#kept = opened;
    this.#onEnded = onEnded;
    // One reference, while it is the current session.
    this.proxy = new ProxySession(id, 1, ports, () => this.#end());
  }

  get admits(): boolean {
    return this.#state === 'open' && this.proxy.canBeginTake;
  }

  get owesReceipts(): boolean {
    return this.#receipts.length + this.#unconfirmed > 0;
  }

  begin(borrower: Borrower): void {
    const operation = this.proxy.beginTake();
    const { sequence } = operation;
    this.#taking.set(sequence, borrower);
    borrower.begin({
      operation,
      isHeld: () => this.#isHeld(),
      empty: () => {
        if (this.#taking.delete(sequence)) this.proxy.endTake(sequence, []);
      },
      delivered: (tuples) => this.#delivered(sequence, tuples),
      lost: (tuples) => {
        const [first = 0, other] = new Set(tuples.map(partitionOf));
        this.#lost({ sequence, partition: other === undefined ? first : 0 });
        this.#ports.soon();
      },
      // Not at once: an overloaded partition rejects many takes, and `tick` sends them together.
      inDoubt: (partition) => this.#lost({ sequence, partition }),
      giveBack: (returned) => {
        this.#taking.delete(sequence);
        this.proxy.returnTakes([{ sequence, partition: 0 }], returned);
      },
      expired: () => this.#lapse(),
    });
  }

  flush(): void {
    if (this.#receipts.length > 0) {
      this.#unconfirmed += 1;
      this.proxy.sendReceipts(this.#receipts.splice(0), () => {
        this.#unconfirmed -= 1;
      });
    }
    if (this.#returned.length > 0) this.proxy.returnTakes(this.#returned.splice(0));
  }

  tick(): void {
    const sinceMs = this.#ports.nowMs() - this.#kept.monotonicMs;
    if (sinceMs >= this.#leaseMs) this.#lapse();
    if (sinceMs >= this.#leaseMs / 3) this.#renew();
    this.flush();
  }

  #delivered(sequence: Sequence, tuples: readonly TupleId[]): void {
    if (!this.#taking.delete(sequence)) return;
    this.proxy.endTake(sequence, tuples);
    for (const tuple of tuples) this.#receipts.push({ sequence, tuple });
    // The router no longer flushes a session that has ended, but a partition may still accept its receipts.
    if (this.#state === 'ended') this.flush();
    else this.#ports.soon();
  }

  #lost(take: ReturnedTake): void {
    if (this.#taking.delete(take.sequence)) this.#returned.push(take);
  }

  /**
   * A session is alive for one lease after the last successful keep-alive was sent, as for any
   * client. The wall clock counts as well, because the monotonic clock can stop while the machine
   * is suspended. If the wall clock is set forward, the node loses a session but no tuple.
   */
  #isHeld(): boolean {
    const { monotonicMs, wallMs } = instantOf(this.#ports);
    const sinceMs = Math.max(monotonicMs - this.#kept.monotonicMs, wallMs - this.#kept.wallMs);
    return this.#state !== 'ended' && sinceMs < this.#leaseMs;
  }

  #renew(): void {
    const sent = instantOf(this.#ports);
    this.proxy.renew((outcome) => {
      if (outcome === 'renewed') this.#kept = sent;
      if (outcome !== 'expired') return;
      this.#lapse();
      this.#end();
    });
  }

  /** The lease is over. Takes start again in another session, because others may get their tuples. */
  #lapse(): void {
    if (this.#state !== 'open') return;
    this.#state = 'lapsed';
    this.flush();
    for (const borrower of [...this.#taking.values()]) borrower.restart();
  }

  #end(): void {
    this.#state = 'ended';
    this.#onEnded();
  }
}

function instantOf(ports: OwnSessionPorts): Instant {
  return { monotonicMs: ports.nowMs(), wallMs: ports.wallMs() };
}
