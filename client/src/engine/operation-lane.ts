/** Queues the operations of one type, limits how many are open, and gives each change its identity. */
import { durationOfMs, Fifo, msOfDuration, NumberMap } from '@tuplet/proto';
import { TupletError } from '../base/error.ts';
import { backOffMs } from './back-off.ts';
import type { Operation } from './operation.ts';
import { Session, SessionCall, type SessionHost } from './session.ts';
import { isSingle, type SharedCallHost, share } from './shared-call.ts';

/**
 * Maximum number of open operations in a lane, and of sequence numbers that a session can use above its
 * low watermark (thresholds.md). Four full lanes reach the server's limit of calls on a connection.
 */
export const openPerLaneMax = 4_096;
/**
 * How many writes of a connection go without a session. Each costs one log entry, while a session costs
 * up to six, and the first write must wait for three of them. The results of many writes would not fit
 * into the memory that partitions have for them (semantics 4.16).
 */
const sessionlessMax = 16;

/** Functions of the engine that a lane uses. */
export interface LaneHost extends SessionHost {
  readonly outcomes: SharedCallHost;
  /** The lease and the name of new sessions. */
  readonly leaseMs: number;
  readonly name: string;
  /** The operations that no lane has opened yet, and their size. */
  readonly queued: { count: number; bytes: number };
  /** Fails the operations of this lane that wait to be sent. */
  reject(lane: OperationLane, error: TupletError): void;
}

export class OperationLane {
  /** Those that have not ended, by number. */
  readonly operations: NumberMap<Operation> = new NumberMap();
  /** The last OpenSession, unless it has succeeded. */
  opening: Operation | undefined;
  readonly #host: LaneHost;
  /** Operations in the stages `queued` and `due`. `firstIn` skips stale entries. */
  readonly #queued = new Fifo<Operation>();
  readonly #due = new Fifo<Operation>();
  #added = 0;
  #open = 0;
  #sessionless = 0;
  /** The session for new operations. */
  #session: Session | undefined;

  constructor(host: LaneHost) {
    this.#host = host;
  }

  add(operation: Operation): void {
    this.#added += 1;
    operation.lane = this;
    operation.number = this.#added;
    this.operations.set(this.#added, operation);
    this.#countQueued(operation, 1);
  }

  /** Sends an operation as soon as possible. If it is open, it keeps its identity. */
  enqueue(operation: Operation): void {
    operation.stage = operation.isOpen ? 'due' : 'queued';
    (operation.isOpen ? this.#due : this.#queued).push(operation);
    this.#host.wake();
  }

  /** Queues closed operations in front of the others, because they are older. */
  enqueueFirst(operations: readonly Operation[]): void {
    for (const operation of operations) operation.stage = 'queued';
    this.#queued.pushFront(operations);
  }

  /** Ends the attempt and the identity of an operation. For `returned`, see `Session.leave`. */
  close(operation: Operation, returned?: () => void): void {
    if (!operation.isOpen) return;
    operation.link?.forget(operation);
    operation.session?.leave(operation, returned);
    operation.isOpen = false;
    this.#open -= 1;
    this.#countQueued(operation, 1);
    if (this.#queued.size > 0) this.#host.wake();
  }

  remove(operation: Operation): void {
    this.close(operation);
    operation.stage = 'ended';
    this.operations.delete(operation.number);
    this.#countQueued(operation, -1);
    // A full lane sends nothing, so it would keep the operations that have timed out in its queue.
    if (this.#queued.size > 2 * (this.operations.size - this.#open))
      this.#queued.keep(({ stage }) => stage === 'queued');
  }

  /** The operation to send next, if any. */
  next(): Operation | undefined {
    const due = firstIn(this.#due, 'due');
    if (due !== undefined || this.#open >= openPerLaneMax) return due;
    const operation = this.#firstQueued();
    if (operation === undefined || !this.#identify(operation)) return undefined;
    this.#queued.shift();
    this.#countQueued(operation, -1);
    this.#open += 1;
    operation.isOpen = true;
    operation.stage = 'due';
    this.#due.push(operation);
    return operation;
  }

  /** K2: if the only operation that waits to be sent is a take, it can carry the receipt of the last one. */
  piggybackReceipt(): void {
    const operation = this.#host.queued.count === 1 && firstIn(this.#queued, 'queued');
    if (operation && operation.effect === 'takes') this.#session?.piggybackReceipt(operation);
  }

  /** First lets the single writes and takes at the front of the queue share calls. */
  #firstQueued(): Operation | undefined {
    const singles: Operation[] = [];
    let first = firstIn(this.#queued, 'queued');
    while (first?.mayShare && isSingle(first)) {
      first.mayShare = false;
      singles.push(first);
      this.#queued.shift();
      first = firstIn(this.#queued, 'queued');
    }
    if (singles.length === 0) return first;
    const calls = singles.length === 1 ? singles : share(singles, this.#host.outcomes);
    for (const call of calls) if (call.lane === undefined) this.add(call);
    this.enqueueFirst(calls);
    return calls[0];
  }

  #countQueued({ requestBytes, space }: Operation, by: 1 | -1): void {
    if (space === undefined) return;
    this.#host.queued.count += by;
    this.#host.queued.bytes += by * requestBytes;
  }

  /** Returns false if the operation must wait for a session. */
  #identify(operation: Operation): boolean {
    if (!operation.needsIdentity) return true;
    const session = this.#session;
    const { requestId } = this.#host;
    const isEarly = session === undefined && this.#sessionless < sessionlessMax;
    if (isEarly && operation.effect === 'writes' && requestId !== undefined) {
      this.#sessionless += 1;
      operation.requestId = requestId();
      return true;
    }
    // An old operation, such as a waiting take, holds the low watermark back.
    if (session && session.nextSequence - session.lowWatermark >= openPerLaneMax) session.retire();
    if (session?.state === 'open') session.enter(operation);
    else if (this.opening === undefined || this.opening.stage === 'ended')
      this.#openSession(operation);
    return session?.state === 'open';
  }

  #openSession({ failures }: Operation): void {
    const host = this.#host;
    const lease = durationOfMs(Math.ceil(host.leaseMs));
    const request = { lease, name: host.name, programId: host.programId?.() ?? 0 };
    const input = { name: 'openSession', request, timeoutMs: host.leaseMs } as const;
    const call: Operation = new SessionCall(input, 0, (outcome) => {
      if (!(outcome instanceof TupletError)) {
        const leaseMs = outcome.lease ? msOfDuration(outcome.lease) : 0;
        this.#session = new Session(host, outcome.sessionId, leaseMs, call.sentMs);
        this.opening = undefined;
      } else if (!outcome.retryable) host.reject(this, outcome);
      host.wake();
    });
    call.lastError = this.opening?.lastError;
    this.opening = call;
    // The operation may lose one session after the other.
    host.start(call, failures > 1 ? backOffMs(failures, host.random) : 0);
  }
}

function firstIn(queue: Fifo<Operation>, stage: Operation['stage']): Operation | undefined {
  while (queue.size > 0 && queue.first()?.stage !== stage) queue.shift();
  return queue.first();
}
