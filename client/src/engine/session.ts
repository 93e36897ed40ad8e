/** A session of this client: its lease, its sequence numbers, and the receipts that it owes. */
import { manyMax, NumberMap, partitionOfId } from '@tuplet/proto';
import type { AcknowledgeRequest, Receipt, ReturnedTake } from '@tuplet/proto/contract';
import { TupletError } from '../base/error.ts';
import type { EngineEnvironment } from './environment.ts';
import { type CallName, Operation, type OperationInput, type Responses } from './operation.ts';

/** Number of keep-alives per lease. Two can be lost. */
const keepsPerLease = 3;
/**
 * A receipt waits this many ms for another call. Most programs soon take the next tuple, and a
 * message less saves client and server a fifth of their work for a take.
 */
const receiptWaitMs = 10;
/** The receipt of a claimed tuple waits this many ms. Most claims end earlier, and then need none. */
const claimReceiptMs = 100;
/** An Acknowledge is repeated after this many ms. The time grows, because a server may only be slow. */
const repeatMs = 1_000;
const repeatMsMax = 16_000;
/** Repetitions wait this many ms for others, so that a partition without a leader causes few calls. */
const mergeMs = 100;
const deniedCodes: ReadonlySet<string> = new Set(['UNAUTHENTICATED', 'PERMISSION_DENIED']);

/** A call that the engine makes for a session. It is routed and retried like those of the program. */
export class SessionCall<Name extends CallName> extends Operation<Name> {
  readonly #done: (outcome: Responses[Name] | TupletError) => void;
  #response: Responses[Name] | undefined;

  constructor(
    input: OperationInput<Name>,
    partition: number,
    done: (outcome: Responses[Name] | TupletError) => void,
  ) {
    super(input);
    this.partition = partition;
    this.#done = done;
  }

  override read(response: Responses[Name]): undefined {
    this.#response = response;
  }

  override succeed(): void {
    this.#done(this.#response as Responses[Name]);
  }

  override fail(error: TupletError): void {
    this.#done(error);
  }
}

/** Functions of the engine that a session uses. */
export interface SessionHost extends EngineEnvironment {
  /** The sessions that have not ended. */
  readonly sessions: Set<Session>;
  start(call: Operation, pauseMs?: number): void;
  /** Requests a flush at the end of the turn, or at the latest at `atMs`. */
  wake(atMs?: number): void;
  /** Returns the node that leads a partition. 0 if unknown. */
  leaderOf(partition: number): number;
  /** All tuples of the operation are confirmed. */
  received(operation: Operation): void;
  /** These operations cannot continue in their session. */
  evict(operations: readonly Operation[], cause?: TupletError): void;
}

/** What an Acknowledge tells a server. */
interface Acknowledgement {
  readonly receipts: Receipt[];
  readonly returned: ReturnedTake[];
}

/**
 * `retired`: new operations use another session, and this one closes when nothing needs it. `lapsed`: the
 * lease was over by this client's clock. The server may still know the session, so the client only sends
 * what it owes: receipts, returned takes and changes without an answer (S4).
 */
type State = 'open' | 'retired' | 'closing' | 'lapsed' | 'ended';

export class Session {
  readonly id: number;
  readonly leaseMs: number;
  state: State = 'open';
  /** The lease begins when its request is sent, not when the answer arrives (S4). */
  expiresAtMs: number;
  /** For each open claim, a function to call when the session ends. It must not throw. */
  readonly claims: Set<() => void> = new Set();
  /** Whether a partition may keep a large result, because it has an old low watermark. */
  hasLargeResult = false;
  /** The lowest open sequence number, or the next one if none is open. */
  lowWatermark = 1;
  nextSequence = 1;
  readonly #host: SessionHost;
  readonly #operations = new NumberMap<Operation>();
  /** By sequence number: the takes whose return is not confirmed yet, and what to do then. */
  readonly #returning = new Map<number, (() => void) | undefined>();
  /** What the next flush acknowledges. */
  readonly #unsentTakes: Operation[] = [];
  readonly #unsentReturns: ReturnedTake[] = [];
  /** Takes that have claimed tuples, and when to acknowledge them. */
  readonly #unsentClaims: Operation[] = [];
  #claimsAtMs = Number.POSITIVE_INFINITY;
  /** A receipt that travels with the next take. At `untilMs`, it is sent in an Acknowledge, too. */
  #carried: { carrier: Operation; receipt: Receipt; untilMs: number } | undefined;
  /** What the servers have not confirmed in time. */
  #repeat: (Acknowledgement & { atMs: number; timeoutMs: number }) | undefined;
  /** Number of Acknowledges that have failed in a row. */
  #failures = 0;
  #keepAtMs: number;
  #lastKeep: Operation | undefined;

  constructor(host: SessionHost, id: number, leaseMs: number, sentMs: number) {
    this.#host = host;
    this.id = id;
    this.leaseMs = leaseMs;
    this.expiresAtMs = sentMs + leaseMs;
    this.#keepAtMs = sentMs + leaseMs / keepsPerLease;
    host.sessions.add(this);
  }

  /** Starts the calls that are due. Returns when to call it next. */
  flush(nowMs: number): number {
    if (this.#keepAtMs <= nowMs) this.#keep(nowMs);
    if (this.#carried !== undefined && this.#carried.untilMs <= nowMs) this.#reclaimReceipt();
    if (this.#claimsAtMs <= nowMs) {
      this.#unsentTakes.push(...this.#unsentClaims.splice(0));
      this.#claimsAtMs = Number.POSITIVE_INFINITY;
    }
    if (this.#unsentTakes.length + this.#unsentReturns.length > 0) this.#sendAcknowledgements();
    if (this.#repeat !== undefined && this.#repeat.atMs <= nowMs) {
      this.#acknowledgeAll(this.#repeat, this.#repeat.timeoutMs);
      this.#repeat = undefined;
    }
    if (this.#operations.size + this.claims.size === 0) this.#closeIfUnused();
    const lapsesAtMs = this.state === 'lapsed' ? Number.POSITIVE_INFINITY : this.expiresAtMs;
    const repeatAtMs = Math.min(this.#repeat?.atMs ?? Infinity, this.#carried?.untilMs ?? Infinity);
    return Math.min(this.#keepAtMs, this.#claimsAtMs, repeatAtMs, lapsesAtMs);
  }

  // The lease

  /**
   * S4: stops using the session once its lease is over, because other clients may then get its tuples. Call it before
   * anything is sent, and before the program gets a tuple.
   */
  checkLease(nowMs: number): void {
    if (nowMs < this.expiresAtMs || this.state === 'lapsed') return;
    // This thread may have been blocked while the heartbeat thread renewed the session.
    this.expiresAtMs = nowMs + (this.#host.leaseLeftMs?.(this.id) ?? 0);
    if (nowMs < this.expiresAtMs) return;
    this.state = 'lapsed';
    const stays = ({ stage, effect, mayAct }: Operation): boolean =>
      stage === 'unconfirmed' || (mayAct && effect !== 'takes');
    this.#host.evict(this.#operations.values().filter((operation) => !stays(operation)));
    this.loseClaims();
  }

  /** Sends a keep-alive with the next flush. */
  renew(): void {
    this.#keepAtMs = 0;
    this.#host.wake();
  }

  #keep(nowMs: number): void {
    this.#keepAtMs = nowMs + this.leaseMs / keepsPerLease;
    // The last one still waits for a connection.
    if (this.#lastKeep?.stage === 'due' || this.#lastKeep?.stage === 'queued') return;
    const call = this.#callHome('keepSession', (outcome) => {
      if (!(outcome instanceof TupletError))
        this.expiresAtMs = Math.max(this.expiresAtMs, call.sentMs + this.leaseMs);
      // If the client itself is rejected, no server will confirm what a lapsed session owes.
      else if (isSessionOver(outcome) || (this.state === 'lapsed' && deniedCodes.has(outcome.code)))
        this.end(outcome);
      else if (outcome.retryable && call === this.#lastKeep) this.renew();
    });
    this.#lastKeep = call;
    if (!this.hasLargeResult || this.#operations.size > 0) return;
    this.hasLargeResult = false;
    // An empty Acknowledge sends the low watermark to all partitions.
    this.#acknowledge(0, {});
  }

  #callHome(name: 'keepSession' | 'closeSession', done: (outcome: unknown) => void): Operation {
    const input = { name, request: { sessionId: this.id }, timeoutMs: this.leaseMs };
    const call = new SessionCall(input, partitionOfId(this.id), done);
    this.#host.start(call);
    return call;
  }

  // Sequence numbers

  enter(operation: Operation): void {
    operation.session = this;
    operation.sequence = this.nextSequence;
    this.#operations.set(this.nextSequence, operation);
    this.nextSequence += 1;
  }

  /**
   * Closes an operation. K3: a take may have got tuples without an answer. They return to the space, and
   * then `returned` is called.
   */
  leave(operation: Operation, returned?: () => void): void {
    const { sequence, space, request } = operation;
    this.#operations.delete(sequence);
    if (this.#carried?.carrier === operation) this.#reclaimReceipt();
    if (operation.effect === 'takes' && operation.mayAct) {
      this.#returning.set(sequence, returned);
      this.#unsentReturns.push({ sequence, partition: space?.partitionOf(request) ?? 0 });
      this.#host.wake();
    }
    this.#raiseLowWatermark();
  }

  /** Whether the return of a take is unconfirmed. If so, `returned` replaces the function that `leave` has got. */
  awaitsReturn(sequence: number, returned: () => void): boolean {
    if (this.#returning.has(sequence)) this.#returning.set(sequence, returned);
    return this.#returning.has(sequence);
  }

  #raiseLowWatermark(): void {
    while (this.lowWatermark < this.nextSequence && !this.#isOpen(this.lowWatermark))
      this.lowWatermark += 1;
    if (this.state !== 'open') this.#host.wake();
  }

  #isOpen(sequence: number): boolean {
    return this.#operations.has(sequence) || this.#returning.has(sequence);
  }

  // Receipts

  /** K2: the program has got the tuples of a take. It stays open until their receipts are confirmed. */
  handedOut(take: Operation, nowMs: number, confirmsReceipt: boolean): void {
    const carried = this.receiptCarriedBy(take);
    if (carried !== undefined) {
      if (confirmsReceipt) this.#confirm({ received: [carried], returned: [] });
      this.#reclaimReceipt();
    }
    if (take.claims && this.state === 'open') {
      this.#unsentClaims.push(take);
      this.#claimsAtMs = Math.min(this.#claimsAtMs, nowMs + claimReceiptMs);
      this.#host.wake(this.#claimsAtMs);
    } else {
      this.#unsentTakes.push(take);
      this.#host.wake(this.state === 'open' ? nowMs + receiptWaitMs : undefined);
    }
  }

  /** Lets a take that is about to be sent carry the receipt that is due, if there is only one, and for the same partition. */
  piggybackReceipt(carrier: Operation): void {
    const [take] = this.#unsentTakes;
    const [tupleId] = take?.unreceived ?? [];
    if (take === undefined || tupleId === undefined || this.#carried !== undefined) return;
    if (this.state !== 'open' || this.#unsentTakes.length > 1 || take.unreceived.length > 1) return;
    carrier.partition ??= carrier.space?.partitionOf(carrier.request) ?? 0;
    if (carrier.partition !== partitionOfId(tupleId)) return;
    this.#unsentTakes.length = 0;
    const untilMs = this.#host.clock.nowMs() + repeatMs;
    this.#carried = { carrier, receipt: { sequence: take.sequence, tupleId }, untilMs };
  }

  receiptCarriedBy(take: Operation): Receipt | undefined {
    return this.#carried?.carrier === take ? this.#carried.receipt : undefined;
  }

  /** The take has ended or is slow. Unless it has confirmed its receipt, the next flush sends that. */
  #reclaimReceipt(): void {
    const take = this.#carried && this.#operations.get(this.#carried.receipt.sequence);
    this.#carried = undefined;
    if (take === undefined) return;
    this.#unsentTakes.push(take);
    this.#host.wake();
  }

  /** The server has confirmed the receipt of a tuple, or the end of its claim. */
  received(sequence: number, tupleId: number): void {
    const take = this.#operations.get(sequence);
    if (take?.stage !== 'unconfirmed') return;
    take.unreceived = take.unreceived.filter((id) => id !== tupleId);
    if (take.unreceived.length === 0) this.#host.received(take);
  }

  /** Requests with the unconfirmed receipts of all taken tuples that the program has received. */
  owedReceipts(): AcknowledgeRequest[] {
    const { id: sessionId, lowWatermark } = this;
    const owed = this.#operations
      .values()
      .filter(({ claims }) => !claims)
      .flatMap(({ sequence, deliveredIds }) =>
        deliveredIds.map((tupleId) => ({ sequence, tupleId })),
      );
    return Array.from(
      batches(owed, () => 0),
      (receipts) => ({ sessionId, lowWatermark, receipts, returned: [], canWait: false }),
    );
  }

  #sendAcknowledgements(): void {
    const unsent: Receipt[] = [];
    for (const { sequence, unreceived } of new Set(this.#unsentTakes.splice(0)))
      for (const tupleId of unreceived) unsent.push({ sequence, tupleId });
    this.#acknowledgeAll({ receipts: unsent, returned: this.#unsentReturns.splice(0) }, repeatMs);
  }

  #acknowledgeAll(owed: Acknowledgement, timeoutMs: number): void {
    const leader = ({ tupleId }: Receipt): number => this.#host.leaderOf(partitionOfId(tupleId));
    for (const receipts of batches(owed.receipts, leader))
      this.#acknowledge(partitionOfId(receipts[0].tupleId), { receipts }, timeoutMs);
    // The server answers only when all partitions of a call have, and these takes wait for the answer.
    for (const returned of batches(owed.returned, ({ partition }) => partition))
      this.#acknowledge(returned[0].partition, { returned }, timeoutMs);
  }

  /** Repeats the call until everything in it is confirmed. */
  #acknowledge(partition: number, owed: Partial<Acknowledgement>, timeoutMs = repeatMs): void {
    const { receipts = [], returned = [] } = owed;
    // The server must not delay a repetition, or an answer that a take or the end of the session waits for.
    const canWait = receipts.length > 0 && this.state === 'open' && timeoutMs === repeatMs;
    const { id: sessionId, lowWatermark } = this;
    const request = { sessionId, lowWatermark, receipts, returned, canWait };
    const done = (outcome: Responses['acknowledge'] | TupletError): void => {
      if (!(outcome instanceof TupletError)) this.#confirm(outcome);
      else if (isSessionOver(outcome)) this.end(outcome);
      else if (outcome.reason !== 'CLIENT_CLOSED')
        this.#host.warnOfRetries?.(++this.#failures, outcome);
      const rest = {
        receipts: receipts.filter(({ sequence }) => this.#isOpen(sequence)),
        returned: returned.filter(({ sequence }) => this.#isOpen(sequence)),
      };
      if (rest.receipts.length + rest.returned.length === 0) return;
      const isLate = outcome instanceof TupletError && outcome.reason === 'DEADLINE';
      const atMs = this.#host.clock.nowMs() + (isLate ? mergeMs : repeatMs);
      this.#repeat ??= { receipts: [], returned: [], atMs, timeoutMs };
      this.#repeat.receipts.push(...rest.receipts);
      this.#repeat.returned.push(...rest.returned);
      this.#repeat.timeoutMs = Math.min(
        Math.max(this.#repeat.timeoutMs, 1.5 * timeoutMs),
        repeatMsMax,
      );
      this.#host.wake(atMs);
    };
    const call = new SessionCall({ name: 'acknowledge', request, timeoutMs }, partition, done);
    this.#host.start(call);
  }

  #confirm({ received, returned }: Responses['acknowledge']): void {
    this.#failures = 0;
    for (const { sequence } of returned) this.#returned(sequence);
    // A session that has ended gets the same answer, although its tuples have returned (4.18).
    if (this.#host.clock.nowMs() >= this.expiresAtMs) return;
    for (const { sequence, tupleId } of received) this.received(sequence, tupleId);
  }

  #returned(sequence: number): void {
    this.#returning.get(sequence)?.();
    this.#returning.delete(sequence);
    this.#raiseLowWatermark();
  }

  // The end

  /** Also sends all receipts again, because the server may hold them back. */
  retire(): void {
    if (this.state !== 'open') return;
    this.state = 'retired';
    this.#unsentTakes.push(...this.#operations.values());
  }

  #closeIfUnused(): void {
    // The server ends it a lease later. Until then, handlers can still complete their lost claims.
    if (this.state === 'lapsed' && this.#returning.size === 0) this.end();
    if (this.state !== 'retired') return;
    this.state = 'closing';
    this.#callHome('closeSession', () => this.end());
  }

  /** Forgets the session. The server returns the tuples of its takes and claims. */
  end(cause?: TupletError): void {
    if (!this.#host.sessions.delete(this)) return;
    this.state = 'ended';
    this.#host.evict(this.#operations.values(), cause);
    this.loseClaims();
    for (const sequence of this.#returning.keys()) this.#returned(sequence);
  }

  loseClaims(): void {
    const lost = [...this.claims];
    this.claims.clear();
    for (const lose of lost) lose();
  }
}

export function isSessionOver(error: TupletError): boolean {
  return error.reason === 'SESSION_EXPIRED';
}

/** Groups items with the same key, as many as fit into a call. */
function* batches<Item>(items: Item[], key: (item: Item) => number): Iterable<[Item, ...Item[]]> {
  const open = new Map<number, [Item, ...Item[]]>();
  for (const item of items) {
    const batch = open.get(key(item));
    if (batch?.length === manyMax) yield batch;
    if (batch === undefined || batch.length === manyMax) open.set(key(item), [item]);
    else batch.push(item);
  }
  yield* open.values();
}
