/** Checks the credentials of a call before it starts. */
import {
  status as grpcStatus,
  type Metadata,
  ServerInterceptingCall,
  type ServerInterceptor,
} from '@grpc/grpc-js';
import { SessionService, WorkerService } from '@tuplet/proto/contract';
import { http2Stream } from '@tuplet/proto/grpc-internals';
import type { Cancel } from '../../base/environment.ts';
import { nameBytesMax } from '../../base/limits.ts';
import type { Request } from '../../node/calls/router/requests/request.ts';
import type { GrpcCall } from '../../node/network/connections/raw-grpc-calls.ts';
import { type Failure, isFailure } from '../../schema/failure.ts';
import type { AdmittedCall } from '../access/access-control.ts';
import type { Caller } from '../access/caller-rights.ts';
import { type RouterCall, requestOf } from '../codecs/decode.ts';
import type { SpaceById } from '../codecs/decode-fields.ts';
import { failureOf, grpcStatusOf } from '../codecs/grpc-status.ts';
import { RejectedError } from '../codecs/rejected.ts';
import { drain } from '../limits/cancelled-calls.ts';
import { StreamMeter } from '../limits/stream-meter.ts';

interface Applicant {
  /** Address of the client, as gRPC reports it. */
  readonly peer: string;
  readonly metadata: Metadata;
}

/**
 * Decides whether a call can start. Returns the admission or the reason for the rejection. Undefined
 * admits the call with all rights.
 */
type Gate = (applicant: Applicant) => Promise<AdmittedCall | Failure | undefined>;

type Listener = Parameters<GrpcCall['start']>[0];

/** The callers of admitted calls, by the metadata of the call. */
const callers = new WeakMap<Metadata, Caller>();

/** Returns the user that makes a call. Undefined if access control is off. */
export function callerOf(metadata: Metadata | undefined): Caller | undefined {
  return metadata === undefined ? undefined : callers.get(metadata);
}

/**
 * Names a client for operators, such as `mailer-1 at 10.0.0.9:50312 (user mail)`. The client chooses
 * `name`, so the log leaves it out.
 */
export function clientText(caller: Caller | undefined, peer: string, name = ''): string {
  const where = name === '' ? peer : `${name} at ${peer}`;
  return caller === undefined ? where : `${where} (user ${caller.permissions.user})`;
}

/** The name in the metadata of a call. Empty if there is none. */
export function clientNameIn(metadata: Metadata | undefined): string {
  const [name] = metadata?.get('client-name-bin') ?? [];
  return Buffer.isBuffer(name) ? name.subarray(0, nameBytesMax).toString() : '';
}

/** Decodes a call. Throws RejectedError if it is invalid or the caller has no right to it. */
export function permittedRequestOf(
  call: RouterCall,
  caller: Caller | undefined,
  byId?: SpaceById,
): Request {
  const request = requestOf(call, byId);
  const rejection = caller?.rejectionOfCall(call.kind, request);
  if (rejection !== undefined) throw new RejectedError(rejection);
  if (caller === undefined) return request;
  if (request.kind === 'define')
    return { ...request, canChange: caller.canChangeDefinitions(request.space) };
  if (!('transaction' in request) || request.transaction === undefined) return request;
  const { user } = caller.permissions;
  if (caller.canChangeTuples(request.space))
    return request.kind === 'flush' || request.transaction.flushed !== undefined
      ? { ...request, transaction: { ...request.transaction, flushUser: user } }
      : request;
  // T10, T11: a user who can only read must not abort writers, or keep them waiting.
  const transaction = {
    ...request.transaction,
    age: undefined,
    conflicts: 0,
    place: undefined,
    flushUser: user,
    readOnlyUser: user,
  };
  return request.kind === 'read'
    ? { ...request, transaction, willWait: false }
    : { ...request, transaction };
}

/** Health checks need no credentials, because load balancers and Kubernetes send none. */
const healthService = '/grpc.health.v1.Health/';

type EndStatus = Parameters<GrpcCall['sendStatus']>[0];

/** To the SDK this looks like a broken connection. The client reconnects and is checked again. */
const rightsChanged: EndStatus = {
  code: grpcStatus.UNAVAILABLE,
  details: 'the credentials or rights of this client have changed: connect again',
};
/** The streams with any number of requests. */
const duplexPaths = [SessionService.methods.exchange.path, WorkerService.methods.work.path];

/** Runs the gate for every call before its request is read. `failed` logs an internal error. */
export function gateInterceptor(gate: Gate, failed: (error: unknown) => void): ServerInterceptor {
  // The cast is safe: grpc-js accepts any call object here.
  return (method, call) =>
    method.path.startsWith(healthService)
      ? (call as unknown as ServerInterceptingCall)
      : new GuardedCall(call, duplexPaths.includes(method.path), gate, failed);
}

/**
 * A call that waits for admission. The gate can also end it later, when the client's rights change or its
 * account is full.
 */
class GuardedCall extends ServerInterceptingCall {
  readonly #call: GrpcCall;
  readonly #isDuplex: boolean;
  readonly #gate: Gate;
  readonly #failed: (error: unknown) => void;
  #release: Cancel | undefined;
  /** Undefined unless the caller has an account. */
  #meter: StreamMeter | undefined;
  #isHalfClosed = false;
  #isOver = false;

  constructor(call: GrpcCall, isDuplex: boolean, gate: Gate, failed: (error: unknown) => void) {
    super(call);
    this.#call = call;
    this.#isDuplex = isDuplex;
    this.#gate = gate;
    this.#failed = failed;
  }

  override start(listener: Listener): void {
    this.#call.start({
      onReceiveMetadata: (metadata) => {
        // Credentials can contain anything. If one breaks the check, only its call fails.
        this.#admit(listener, metadata).catch((error: unknown) => {
          this.#failed(error);
          this.sendStatus(grpcStatusOf(failureOf(error)));
        });
      },
      onReceiveMessage: (message) => {
        if (Buffer.isBuffer(message)) this.#meter?.unpacked(message.length);
        this.#inTurn(() => listener.onReceiveMessage(message));
      },
      onReceiveHalfClose: () => {
        this.#isHalfClosed = true;
        this.#inTurn(() => listener.onReceiveHalfClose());
      },
      // grpc-js calls this after a normal end as well.
      onCancel: () => {
        this.#over(listener);
        this.#meter?.stop();
        this.#closeStream();
      },
    });
  }

  #inTurn(work: () => void): void {
    if (this.#meter === undefined) work();
    else this.#meter.account.slices.now(() => this.#isOver || work());
  }

  /** After the status, a client could keep its half of the stream open forever (RFC 9113, 8.1). */
  #closeStream(): void {
    const stream = http2Stream(this.#call);
    // Not at once: Node.js can hang if it is closing another stream just now.
    if (!this.#isHalfClosed && !stream.closed) setImmediate(() => stream.close());
  }

  async #admit(listener: Listener, metadata: Metadata): Promise<void> {
    const outcome = await this.#gate({ peer: this.#call.getPeer(), metadata });
    if (this.#isOver) return;
    const rejection =
      outcome && (isFailure(outcome) ? outcome : this.#enter(listener, metadata, outcome));
    if (rejection === undefined) {
      listener.onReceiveMetadata(metadata);
      return;
    }
    this.#call.sendStatus(grpcStatusOf(rejection));
    // Rejecting costs memory and time too. The client's next attempt must begin with a new connection.
    const { session } = http2Stream(this.#call);
    const isFull =
      rejection.reason === 'CONNECTIONS_EXHAUSTED' || rejection.reason === 'OVERLOADED';
    if (isFull && session !== undefined) drain(session);
  }

  /** Returns an error if the caller's account has no room for the stream. */
  #enter(listener: Listener, metadata: Metadata, admission: AdmittedCall): Failure | undefined {
    const { caller } = admission;
    callers.set(metadata, caller);
    this.#release = admission.follow(() => this.#end(listener, rightsChanged));
    if (caller.owner === undefined) return undefined;
    const { account } = caller.owner;
    const use = this.#isDuplex ? 'connections' : 'waits';
    // Any other stream may be a completion. The router rejects waiting calls at the normal limit.
    const rejection = account.rejection(use, this.#isDuplex ? 'normal' : 'high');
    if (rejection !== undefined || http2Stream(this.#call).destroyed) return rejection;
    this.#meter = new StreamMeter(account, use, this.#call, metadata);
    // Without a reason, an SDK would suspect a proxy, and give up a large request (thresholds.md).
    this.#meter.onFull = ({ message }) =>
      this.#end(listener, grpcStatusOf({ reason: 'OUTCOME_UNKNOWN', message }));
    return undefined;
  }

  // These methods skip the steps that grpc-js has for other interceptors.

  override startRead(): void {
    this.#call.startRead();
    this.#meter?.next();
  }

  override sendMetadata(metadata: Metadata): void {
    if (!this.#isOver) this.#call.sendMetadata(metadata);
  }

  override sendMessage(message: Buffer, taken: () => void): void {
    if (this.#isOver) return;
    const { length } = message;
    this.#meter?.add('answers', length);
    this.#call.sendMessage(message, () => {
      this.#meter?.add('answers', -length);
      taken();
    });
  }

  override sendStatus(ended: EndStatus): void {
    if (!this.#isOver) this.#call.sendStatus(ended);
  }

  #end(listener: Listener, ended: EndStatus): void {
    if (this.#isOver) return;
    this.#call.sendStatus(ended);
    this.#over(listener);
  }

  #over(listener: Listener): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#release?.();
    listener.onCancel();
  }
}
