import type { Cancel, Clock } from '../../../base/environment.ts';
import type { NodeId } from '../../../base/ids.ts';
import type {
  CoordinationItem,
  Reply,
  RpcCall,
  RpcRequest,
  RpcResponse,
} from '../../../schema/gen/coordination.ts';

/**
 * How long a node waits for another one's answer, in ms. Twice as long as a request for events may
 * wait for new ones.
 */
const rpcTimeoutMs = 10_000;

type Kind = RpcRequest['kind'];

export type RpcRequestOf<K extends Kind> = Extract<RpcRequest, { kind: K }>;

/** The answer to a request. Undefined: the node was not reached, or could not answer. */
export type Found<K extends Kind> = Extract<RpcResponse, { kind: K }> | undefined;

/** Called once with the answer. */
export type AnswerTo<K extends Kind> = (found: Found<K>) => void;

/** Answers each kind of request at this node. Each must call `answer` at most once. */
export type AnswerTable = {
  readonly [K in Kind]: (request: RpcRequestOf<K>, answer: AnswerTo<K>) => void;
};

interface PeerRpcOptions {
  readonly self: NodeId;
  readonly clock: Clock;
  readonly answers: AnswerTable;
  readonly isLinked: (node: NodeId) => boolean;
  /** Sends a message to a linked node. */
  readonly say: (to: NodeId, item: CoordinationItem) => void;
}

interface OpenRpc {
  readonly to: NodeId;
  /** Its argument has the kind of the request. */
  readonly answer: (answer: never) => void;
  readonly cancelLate: Cancel;
}

/**
 * Sends requests to other nodes, and waits for their answers. A request ends without an answer if
 * its link breaks, or after a while.
 */
export class PeerRpc {
  readonly #options: PeerRpcOptions;
  readonly #open = new Map<number, OpenRpc>();
  #lastCall = 0;

  constructor(options: PeerRpcOptions) {
    this.#options = options;
  }

  invoke<K extends Kind>(
    to: NodeId,
    request: RpcRequestOf<K>,
    answer: AnswerTo<K>,
    timeoutMs: number = rpcTimeoutMs,
  ): void {
    const { self, clock, isLinked, say } = this.#options;
    if (to !== self && !isLinked(to)) {
      answer(undefined);
      return;
    }
    this.#lastCall += 1;
    const call = this.#lastCall;
    const cancelLate = clock.after(timeoutMs, () => this.#end(call, undefined));
    this.#open.set(call, { to, answer, cancelLate });
    if (to === self) this.#answer(request, (found) => this.#end(call, found));
    else say(to, { kind: 'rpc-call', call, request });
  }

  /** Handles the request of another node. `reply` sends the answer over the same connection. */
  asked({ call, request }: RpcCall, reply: (item: Reply) => void): void {
    this.#answer(request, (answer = { kind: 'no-answer' }) =>
      reply({ kind: 'reply', call, answer }),
    );
  }

  /** Handles the answer of another node. */
  replied(from: NodeId, { call, answer }: Reply): void {
    if (this.#open.get(call)?.to !== from) return;
    this.#end(call, answer.kind === 'no-answer' ? undefined : answer);
  }

  /** Ends the requests to a node that is no longer linked. */
  broken(peer: NodeId): void {
    for (const [call, { to }] of [...this.#open]) if (to === peer) this.#end(call, undefined);
  }

  /** Ends all requests. */
  close(): void {
    for (const call of [...this.#open.keys()]) this.#end(call, undefined);
  }

  #answer(request: RpcRequest, answer: (found: RpcResponse | undefined) => void): void {
    const answerIt = this.#options.answers[request.kind] as (
      request: RpcRequest,
      answer: (found: RpcResponse | undefined) => void,
    ) => void;
    answerIt(request, answer);
  }

  #end(call: number, answer: RpcResponse | undefined): void {
    const open = this.#open.get(call);
    if (open === undefined) return;
    this.#open.delete(call);
    open.cancelLate();
    open.answer(answer as never);
  }
}
