import { manyMax } from '@tuplet/proto';
import { present } from '../../../../base/assert.ts';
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
import type { Answer, Receipt, Request, ReturnedTake } from '../context/request.ts';

/** Unconfirmed receipts are resent after this time, in ms. */
const receiptAgainMs = 200;
/**
 * How many sequence numbers one of the node's sessions uses above its low watermark. Below the
 * 4,096 that a session can use (thresholds.md).
 */
const ownSessionOperationsMax = 4_000;

/** Functions of the router that the node's own sessions use. */
interface OwnSessionPorts {
  /** Starts a call in the router. Can call `answer` before it returns. */
  call(request: Request, answer: (answer: Answer) => void): void;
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

/** An open operation. */
interface Open {
  readonly sequence: Sequence;
  readonly borrower: Borrower;
  state: 'taking' | 'delivered' | 'lost';
  /** delivered: tuples that the client has received and whose receipts are not confirmed. */
  tuples: readonly TupleId[];
  /** lost: the partition that returns the tuples to the space. */
  partition: PartitionId | 0 | undefined;
  /** When the partitions were last told that it has ended. Infinity if they need not be told again. */
  toldMs: number;
  onClosed: (() => void) | undefined;
}

/**
 * The node's own sessions, for takes from clients without a session (semantics 4.23). They are
 * opened when needed and kept alive. The number of operations above a session's low watermark is
 * limited.
 */
export class NodeSessions {
  readonly #ports: OwnSessionPorts;
  readonly #leaseMs: number;
  readonly #sessions: Set<OwnSession> = new Set();
  #current: OwnSession | undefined;

  constructor(ports: OwnSessionPorts, leaseMs: number) {
    this.#ports = ports;
    this.#leaseMs = leaseMs;
  }

  /** Requests an operation. The take starts now, or when a session is open. */
  borrow(borrower: Borrower): void {
    if (this.#current === undefined || !this.#current.admits) {
      this.#current = new OwnSession(this.#ports, this.#leaseMs, (session) => {
        this.#sessions.delete(session);
        if (this.#current === session) this.#current = undefined;
      });
      this.#sessions.add(this.#current);
      this.#current.open();
    }
    this.#current.borrow(borrower);
  }

  /** Sends the receipts of this turn. */
  flush(): void {
    for (const session of this.#sessions) session.flush();
  }

  /** Keeps sessions alive, and resends what was not confirmed. */
  tick(): void {
    for (const session of this.#sessions) {
      session.tick();
      // This session has expired, or had no free sequence numbers while an old take held its low
      // watermark back. It closes when it owes no receipts and that take has ended.
      if (session !== this.#current || !session.admits) session.close();
    }
  }

  /** Closes all sessions in which no take is open, because the node is shutting down. */
  close(): void {
    for (const session of this.#sessions) session.close();
  }

  /** Whether receipts are still unconfirmed for tuples that clients have received. */
  get owesReceipts(): boolean {
    return [...this.#sessions].some((session) => session.owesReceipts);
  }

  /** Whether the router must call `tick`. */
  get wantsTicks(): boolean {
    return this.#sessions.size > 0;
  }
}

class OwnSession {
  readonly #ports: OwnSessionPorts;
  readonly #leaseMs: number;
  readonly #gone: (session: OwnSession) => void;
  #state: 'opening' | 'open' | 'gone' = 'opening';
  /**
   * Whether the lease was over once. The servers may have been away and still know the session, so
   * the node renews it until the receipts are confirmed. New takes use another one.
   */
  #hasLapsed = false;
  #id: SessionId | undefined;
  #keptMs = 0;
  /** The same time as `#keptMs`, by the wall clock. */
  #keptWallMs = 0;
  #keeping = false;
  #nextSequence = 1 as Sequence;
  /** No operation below this is open. */
  #lowWatermark = 1 as Sequence;
  /** Open operations, the oldest first. */
  readonly #open: Map<number, Open> = new Map();
  #waiting: Borrower[] = [];
  /** Ended takes that their partitions must be told about. */
  #due: Open[] = [];

  constructor(ports: OwnSessionPorts, leaseMs: number, gone: (session: OwnSession) => void) {
    this.#ports = ports;
    this.#leaseMs = leaseMs;
    this.#gone = gone;
  }

  /** Whether the session accepts more operations. */
  get admits(): boolean {
    if (this.#state === 'gone' || this.#hasLapsed) return false;
    // A partition accepts a limited number of operations above the low watermark, finished or not.
    const { length } = this.#waiting;
    return this.#nextSequence - this.#lowWatermark + length < ownSessionOperationsMax;
  }

  get owesReceipts(): boolean {
    return [...this.#open.values()].some(({ state }) => state === 'delivered');
  }

  open(): void {
    const sentMs = this.#ports.nowMs();
    this.#keptWallMs = this.#ports.wallMs();
    const leaseMs = this.#leaseMs;
    const request = { kind: 'open-session', leaseMs, name: 'node', program: nodeProgram } as const;
    this.#ports.call(request, (answer) => {
      if (answer.kind === 'session-opened') this.#opened(answer.session, sentMs);
      else if (isFailure(answer)) this.#failed(answer);
    });
  }

  borrow(borrower: Borrower): void {
    if (this.#state === 'opening') this.#waiting.push(borrower);
    else this.#begin(borrower);
  }

  /** Tells the partitions what is due. All receipts of a take go into one request. */
  flush(): void {
    if (this.#due.length === 0 || this.#id === undefined) return;
    const due = this.#due.splice(0);
    let begin = 0;
    let count = 0;
    for (const [at, { tuples }] of due.entries()) {
      const more = Math.max(1, tuples.length);
      if (count + more > manyMax) {
        this.#tell(due.slice(begin, at));
        begin = at;
        count = 0;
      }
      count += more;
    }
    this.#tell(due.slice(begin));
  }

  tick(): void {
    const now = this.#ports.nowMs();
    if (this.#state === 'open') {
      if (now - this.#keptMs >= this.#leaseMs) this.#lapse();
      if (!this.#keeping && now - this.#keptMs >= this.#leaseMs / 3) this.#keep(now);
    }
    for (const open of this.#open.values()) {
      if (now - open.toldMs < receiptAgainMs) continue;
      open.toldMs = Number.POSITIVE_INFINITY;
      this.#due.push(open);
    }
    this.flush();
  }

  /** Closes the session if no take needs it. Its end also returns tuples that no client has got. */
  close(): void {
    if (this.#state !== 'open' || this.#waiting.length > 0) return;
    if ([...this.#open.values()].some(({ state }) => state !== 'lost')) return;
    this.#state = 'gone';
    this.#gone(this);
    const session = present(this.#id, 'an open session must have an id');
    // If this fails, the session expires, because it gets no more keep-alives.
    this.#ports.call({ kind: 'close-session', session }, () => {});
  }

  #opened(id: SessionId, sentMs: number): void {
    this.#id = id;
    this.#state = 'open';
    this.#keptMs = sentMs;
    for (const borrower of this.#waiting.splice(0)) this.#begin(borrower);
  }

  #failed(failure: Failure): void {
    this.#state = 'gone';
    this.#gone(this);
    for (const borrower of this.#waiting.splice(0)) borrower.begin(failure);
  }

  #begin(borrower: Borrower): void {
    const session = present(this.#id, 'an open session must have an id');
    const sequence = this.#nextSequence;
    this.#nextSequence = (sequence + 1) as Sequence;
    const open: Open = {
      sequence,
      borrower,
      state: 'taking',
      tuples: [],
      partition: undefined,
      toldMs: Number.POSITIVE_INFINITY,
      onClosed: undefined,
    };
    this.#open.set(sequence, open);
    borrower.begin({
      operation: {
        kind: 'session',
        session,
        sequence,
        lowWatermark: this.#lowWatermark,
      },
      isHeld: () => this.#isHeld(),
      empty: () => this.#close(open),
      delivered: (tuples) => this.#delivered(open, tuples),
      lost: (tuples) => {
        const [first = 0, other] = new Set(tuples.map(partitionOf));
        this.#lost(open, other === undefined ? first : 0);
        this.#ports.soon();
      },
      // Not at once: an overloaded partition rejects many takes, and `tick` sends them together.
      inDoubt: (partition) => this.#lost(open, partition),
      giveBack: (returned) => {
        open.onClosed = returned;
        this.#lost(open, 0);
        this.#ports.soon();
      },
      expired: () => this.#lapse(),
    });
  }

  #delivered(open: Open, tuples: readonly TupleId[]): void {
    if (open.state !== 'taking') return;
    open.state = 'delivered';
    open.tuples = tuples;
    // The client received its tuples only after the session had ended here. `flush` no longer
    // handles this session, but its home partition may still accept the receipts.
    if (this.#state === 'gone') this.#tell([open]);
    else {
      this.#due.push(open);
      this.#ports.soon();
    }
  }

  #lost(open: Open, partition: PartitionId | 0): void {
    if (open.state !== 'taking') return;
    open.state = 'lost';
    open.partition = partition;
    this.#due.push(open);
  }

  /** Confirms delivered tuples, and lets lost ones return to the space. */
  #tell(operations: readonly Open[]): void {
    const now = this.#ports.nowMs();
    const receipts: Receipt[] = [];
    const returned: ReturnedTake[] = [];
    const bySequence = new Map<number, Open>();
    for (const open of operations) {
      const { sequence, partition } = open;
      open.toldMs = now;
      bySequence.set(sequence, open);
      for (const tuple of open.tuples) receipts.push({ sequence, tuple });
      if (partition !== undefined) returned.push({ sequence, partition });
    }
    const session = present(this.#id, 'an open session must have an id');
    const told = { session, lowWatermark: this.#lowWatermark, receipts, returned };
    this.#ports.call({ kind: 'acknowledge', ...told }, (answer) => {
      if (answer.kind !== 'received') return; // `tick` sends it again.
      for (const { sequence, tuple } of answer.receipts) {
        const open = bySequence.get(sequence);
        if (open === undefined) continue;
        open.tuples = open.tuples.filter((each) => each !== tuple);
        if (open.tuples.length === 0) this.#close(open);
      }
      for (const { sequence } of answer.returned) {
        const open = bySequence.get(sequence);
        if (open !== undefined) this.#close(open);
      }
    });
  }

  /**
   * A session is alive for one lease after the last successful keep-alive was sent, as for any
   * client. The wall clock counts as well, because the monotonic clock can stop while the machine
   * is suspended. If the wall clock is set forward, the node loses a session but no tuple.
   */
  #isHeld(): boolean {
    const { nowMs, wallMs } = this.#ports;
    const sinceMs = Math.max(nowMs() - this.#keptMs, wallMs() - this.#keptWallMs);
    return this.#state !== 'gone' && sinceMs < this.#leaseMs;
  }

  #keep(now: number): void {
    const session = present(this.#id, 'an open session must have an id');
    const wallMs = this.#ports.wallMs();
    this.#keeping = true;
    this.#ports.call({ kind: 'keep-session', session }, (answer) => {
      this.#keeping = false;
      if (answer.kind === 'session-kept') {
        this.#keptMs = now;
        this.#keptWallMs = wallMs;
      } else if (isFailure(answer) && answer.reason === 'SESSION_EXPIRED') {
        this.#lapse();
        this.#state = 'gone';
        this.#gone(this);
      }
    });
  }

  /** The lease is over. Takes start again in another session, because others may get their tuples. */
  #lapse(): void {
    if (this.#state === 'gone' || this.#hasLapsed) return;
    this.#hasLapsed = true;
    this.flush();
    for (const { state, borrower } of this.#open.values())
      if (state === 'taking') borrower.restart();
  }

  #close({ sequence, onClosed }: Open): void {
    if (!this.#open.delete(sequence)) return;
    while (this.#lowWatermark < this.#nextSequence && !this.#open.has(this.#lowWatermark))
      this.#lowWatermark = (this.#lowWatermark + 1) as Sequence;
    onClosed?.();
  }
}
