/** Handles calls outside an Exchange, and ends their wait shortly before the gRPC deadline. */

import type { ServerWritableStream } from '@grpc/grpc-js';
import { releaseRequestParts } from '@tuplet/proto/grpc-internals';
import type { CallId } from '../../base/ids.ts';
import type { Answer, Delivery, Request } from '../../node/calls/router/requests/request.ts';
import type { Router } from '../../node/calls/router/router.ts';
import { aborted, type Failure, isFailure } from '../../schema/failure.ts';
import type { RouterCall } from '../codecs/decode.ts';
import { replyOf } from '../codecs/encode.ts';
import { failureOf, grpcErrorOf, isRejection } from '../codecs/grpc-status.ts';
import type { ClientLimits } from '../limits/client-limits.ts';
import { streamBytes } from '../limits/stream-meter.ts';
import { receiverOf, replyDropped, type UnsentBytes } from '../limits/unsent-bytes.ts';
import { callerOf, clientNameIn, clientText, permittedRequestOf } from './authenticate.ts';

/** A waiting call ends this long before its gRPC deadline, in ms (semantics 3.21). */
const deadlineMarginMs = 100;

/** What unary calls use of their gateway. */
export interface UnaryPorts {
  readonly router: Router;
  /** Undefined if clients have no limits. */
  readonly clients?: ClientLimits;
  /** Logs an internal error. */
  failed(error: unknown): void;
  /** Counts replies with tuples that connections have not accepted yet. */
  readonly unsent: UnsentBytes;
}

/** Decodes a unary call and encodes its reply. */
export interface UnaryMethod {
  decode(bytes: Buffer): RouterCall;
  encode(reply: ReturnType<typeof replyOf>): Buffer;
}

/** Ends a call with its encoded reply or a failure. */
type Finish = (outcome: Buffer | Failure, delivery?: Delivery) => void;

type GrpcCall = ServerWritableStream<Buffer, Buffer>;

/**
 * Handles a unary call. A take must know when the connection has accepted its reply. grpc-js reports
 * that for streams but not for unary replies, so the methods are registered as streams. Over the
 * network, a unary reply and a stream of one message are the same.
 *
 * `reads`: the call changes nothing, so its reply can be replaced with an error.
 */
export function unaryHandler(
  ports: UnaryPorts,
  method: UnaryMethod,
  reads: boolean,
): (call: GrpcCall) => void {
  return (call) => {
    let settle: ((isTaken: boolean) => void) | undefined;
    const lose = (): void => settle?.(false);
    call.on('cancelled', lose);
    call.on('close', lose);
    begin(ports, method, call, (outcome, delivery) => {
      if (!Buffer.isBuffer(outcome)) {
        call.emit('error', grpcErrorOf(outcome));
        return;
      }
      const { unsent } = ports;
      const receiver = receiverOf(callerOf(call.metadata), call.getPeer());
      // Dropping the reply is safe for a read, and for a take whose tuples then return to the space. For any other
      // change it would hide a success, so that reply is dropped only if the user's account is full.
      const isUndone = reads || delivery !== undefined;
      const rejection =
        isUndone || unsent.isFull(receiver)
          ? unsent.rejection(receiver, outcome.length)
          : undefined;
      if (rejection !== undefined) {
        delivery?.lost();
        call.emit('error', grpcErrorOf(isUndone ? rejection : replyDropped(rejection)));
        return;
      }
      unsent.add(receiver, outcome.length);
      settle = (isTaken) => {
        settle = undefined;
        unsent.remove(receiver, outcome.length);
        if (isTaken) delivery?.delivered();
        else delivery?.lost();
      };
      if (call.cancelled) return lose();
      call.write(outcome, (error: Error | null | undefined) =>
        settle?.(error === null || error === undefined),
      );
      call.end();
    });
  };
}

function begin(ports: UnaryPorts, method: UnaryMethod, call: GrpcCall, finish: Finish): void {
  const peer = call.getPeer();
  let isOpen = true;
  const close = (): boolean => {
    if (!isOpen) return false;
    isOpen = false;
    return true;
  };
  try {
    const decoded = method.decode(call.request);
    const caller = callerOf(call.metadata);
    const permitted = permittedRequestOf(decoded, caller);
    const request = withDeadline(permitted, call.getDeadline());
    // The listener lives as long as the call waits, so it must not keep the message in memory.
    const { kind } = decoded;
    const answered = Object.assign(
      (answer: Answer): void => {
        if (close()) finishWith(ports, method, kind, answer, finish);
      },
      {
        client: clientText(caller, peer, clientNameIn(call.metadata)),
        // gRPC keeps the request until the call ends.
        streamBytes: streamBytes + 2 * call.request.length,
      },
    );
    const listener = ports.clients?.counting({ caller, peer }, request, answered) ?? answered;
    const number: CallId = ports.router.call(request, listener, 0, caller?.owner);
    if (isOpen) {
      releaseRequestParts(call);
      call.on('cancelled', () => {
        if (close()) ports.router.abandon(number);
      });
    }
  } catch (error) {
    if (!isRejection(error)) ports.failed(error);
    if (close()) finish(failureOf(error));
  }
}

function finishWith(
  ports: UnaryPorts,
  method: UnaryMethod,
  kind: RouterCall['kind'],
  answer: Answer,
  finish: Finish,
): void {
  if (isFailure(answer) || answer.kind === 'cancelled') {
    finish(isFailure(answer) ? answer : aborted);
    return;
  }
  const delivery = answer.kind === 'found' ? answer.delivery : undefined;
  try {
    finish(method.encode(replyOf(kind, answer)), delivery);
  } catch (error) {
    ports.failed(error);
    delivery?.lost();
    finish(failureOf(error));
  }
}

/**
 * Ends the wait shortly before the gRPC deadline. The client then gets "nothing found" instead of
 * an error.
 */
function withDeadline(request: Request, deadline: Date | number): Request {
  if (!('waitMs' in request)) return request;
  const endMs = typeof deadline === 'number' ? deadline : deadline.getTime();
  if (endMs === Number.POSITIVE_INFINITY) return request;
  const leftMs = Math.max(0, endMs - Date.now() - deadlineMarginMs);
  return leftMs < request.waitMs ? { ...request, waitMs: leftMs } : request;
}
