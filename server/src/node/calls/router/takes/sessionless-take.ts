import type { CallId, SpaceId, TupleId } from '../../../../base/ids.ts';
import { type Failure, handedInPart, isFailure } from '../../../../schema/failure.ts';
import type { Call, CallPorts } from '../requests/call.ts';
import type { Answer, Delivery, Request, TakeRequest } from '../requests/request.ts';
import type { NodeSessions, OwnOperation } from '../sessions/node-sessions.ts';

/** The take as it runs in one of the node's sessions. */
interface Running {
  /**
   * True if the wait was already over when it started there. It then searches once without
   * waiting.
   */
  readonly isLate: boolean;
  call: CallId | undefined;
}

/** Additional functions of the router for a take without a session. */
export interface OwnTakePorts extends CallPorts {
  /** Starts an internal call for the client of `call`. Can call `answer` before it returns. */
  begin(call: CallId, request: Request, answer: (answer: Answer) => void): CallId;
  /** Cancels a call. It answers "cancelled", or with its result if there already is one. */
  cancel(call: CallId): void;
}

/**
 * A take from a client without a session (semantics 4.23). The node runs it in one of its own
 * sessions, like any other take. The answer contains a `Delivery`, with which the gateway reports
 * whether the client got the tuple.
 */
export class SessionlessTake implements Call {
  /** If the space is dropped, the take ends. Another space can get its name. */
  readonly query: { readonly space: SpaceId };
  readonly #ports: OwnTakePorts;
  readonly #number: CallId;
  readonly #sessions: NodeSessions;
  readonly #request: TakeRequest;
  readonly #beganMs: number;
  readonly #endMs: number;
  /** Undefined while a session is being opened. */
  #running: Running | undefined;
  #restarting = false;
  #cancelled = false;
  #abandoned = false;
  /** The final deadline has passed, so the take must not start again. */
  #isOverdue = false;

  constructor(
    ports: OwnTakePorts,
    number: CallId,
    options: {
      readonly sessions: NodeSessions;
      readonly request: TakeRequest;
      readonly space: SpaceId;
    },
  ) {
    this.query = { space: options.space };
    this.#ports = ports;
    this.#number = number;
    this.#sessions = options.sessions;
    this.#request = options.request;
    this.#beganMs = ports.nowMs() - (options.request.waitedMs ?? 0);
    this.#endMs = ports.nowMs() + options.request.waitMs;
  }

  start(): void {
    this.#sessions.borrow({
      begin: (operation) => this.#begin(operation),
      restart: () => this.#restart(),
    });
  }

  cancel(): void {
    this.#cancelled = true;
    if (this.#running?.call !== undefined) this.#ports.cancel(this.#running.call);
    else if (this.#running === undefined) this.#answer({ kind: 'cancelled' });
  }

  giveUp(): void {
    this.#isOverdue = true;
    // The running take has its own deadline.
    if (this.#running !== undefined && !this.#running.isLate) return;
    const message = 'the node could not open a session for this take in time; send the take again';
    this.#answer({ reason: 'NO_LEADER', message, retryMs: 100 });
    // The client gets this error now. If the take still gets a tuple, it is returned to the space.
    this.#abandoned = true;
  }

  abandon(): void {
    this.#abandoned = true;
    if (this.#running?.call !== undefined) this.#ports.cancel(this.#running.call);
  }

  #begin(operation: OwnOperation | Failure): void {
    if (isFailure(operation)) {
      this.#gotNoSession(operation);
      return;
    }
    if (this.#cancelled || this.#abandoned) {
      operation.empty();
      return;
    }
    const left = this.#endMs - this.#ports.nowMs();
    const isLate = left <= 0 && this.#request.waitMs > 0;
    const running: Running = { isLate, call: undefined };
    this.#running = running;
    const { kind, space, template, max, min, claim, order } = this.#request;
    const waitMs = Math.max(0, left);
    const own = operation.operation;
    const request: TakeRequest = {
      kind,
      space,
      operation: own,
      isSessionless: true,
      template,
      max,
      min,
      waitMs,
      waitedMs: this.#ports.nowMs() - this.#beganMs,
      order,
      // The claim must outlast the session, which is not the worker's.
      claim: claim && { ...claim, detached: true },
    };
    running.call = this.#ports.begin(this.#number, request, (answer) =>
      this.#ended(operation, answer),
    );
  }

  /** Opening a session has its own timeout, which can be shorter than the wait of the take. */
  #gotNoSession(failure: Failure): void {
    if (this.#cancelled || this.#abandoned) return;
    const hasTimedOut = failure.reason === 'NO_LEADER' || failure.reason === 'OUTCOME_UNKNOWN';
    if (!hasTimedOut) this.#answer(failure);
    else if (this.#ports.nowMs() < this.#endMs) this.start();
    else this.giveUp();
  }

  #restart(): void {
    if (this.#running?.call === undefined) return;
    this.#restarting = true;
    this.#ports.cancel(this.#running.call);
  }

  #ended(operation: OwnOperation, answer: Answer): void {
    this.#running = undefined;
    const wasRestarted = this.#restarting;
    this.#restarting = false;
    if (answer.kind === 'found') {
      if (operation.isHeld()) this.#found(operation, answer);
      else this.#overtaken(operation, answer);
      return;
    }
    const listened = !this.#cancelled && !this.#abandoned;
    // K3: return the tuples that the take may have got, and take again. A client without a session cannot do that.
    if (answer === handedInPart && listened) {
      operation.giveBack(() => this.#startAgain());
      return;
    }
    const { reason, partition } = isFailure(answer) ? answer : nothingFailed;
    if (reason !== 'OUTCOME_UNKNOWN' || partition === undefined) operation.empty();
    else operation.inDoubt(partition);
    // Otherwise the take would start again in the same expired session, until a keep-alive fails.
    if (reason === 'SESSION_EXPIRED') operation.expired();
    // An ended session has returned its tuples. So the take can start again in another session, even
    // if it already had a result in this one.
    const over =
      answer.kind === 'cancelled' || reason === 'OUTCOME_UNKNOWN' || reason === 'NO_LEADER';
    if (listened && (reason === 'SESSION_EXPIRED' || (wasRestarted && over))) {
      this.#startAgain();
      return;
    }
    this.#answer(answer);
  }

  #found(operation: OwnOperation, answer: Answer & { readonly kind: 'found' }): void {
    const tuples = answer.tuples.map(({ id }) => id);
    if (this.#abandoned) {
      operation.lost(tuples);
      return;
    }
    const delivery = new OwnDelivery(operation, tuples);
    this.#answer({ kind: 'found', tuples: answer.tuples, delivery });
  }

  /** S4: the session may have expired while this node was suspended or cut off. */
  #overtaken(operation: OwnOperation, { tuples }: Answer & { readonly kind: 'found' }): void {
    operation.expired();
    operation.lost(tuples.map(({ id }) => id));
    if (this.#cancelled) this.#answer({ kind: 'cancelled' });
    else if (!this.#abandoned) this.#startAgain();
  }

  #startAgain(): void {
    if (this.#isOverdue) this.giveUp();
    else this.start();
  }

  #answer(answer: Answer): void {
    if (!this.#abandoned) this.#ports.answer(this.#number, answer);
  }
}

const nothingFailed: Partial<Failure> = {};

/** Only the first report counts. */
class OwnDelivery implements Delivery {
  readonly #operation: OwnOperation;
  readonly #tuples: readonly TupleId[];

  constructor(operation: OwnOperation, tuples: readonly TupleId[]) {
    this.#operation = operation;
    this.#tuples = tuples;
  }

  isHeld(): boolean {
    return this.#operation.isHeld();
  }

  delivered(): void {
    this.#operation.delivered(this.#tuples);
  }

  lost(): void {
    this.#operation.lost(this.#tuples);
  }
}
