import { NumberMap } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import type { Cancel, Clock } from '../../base/environment.ts';
import type { CallId } from '../../base/ids.ts';
import { holdPollMs } from '../../base/limits.ts';
import type {
  Answer,
  AnswerListener,
  Delivery,
  Success,
} from '../../node/calls/router/requests/request.ts';
import type { Router } from '../../node/calls/router/router.ts';
import { aborted, type Failure, isFailure } from '../../schema/failure.ts';
import type { Caller } from '../access/caller-rights.ts';
import type { RouterCall } from '../codecs/decode.ts';
import type { SpaceById } from '../codecs/decode-fields.ts';
import { replyOf, withOwnMemory } from '../codecs/encode.ts';
import { failureOf, grpcErrorOf, isRejection, statusOf } from '../codecs/grpc-status.ts';
import { BackPressure } from '../limits/back-pressure.ts';
import type { ClientLimits } from '../limits/client-limits.ts';
import {
  errorBytes,
  parkMs,
  ReplyBudget,
  repliesTuples,
  replyOverheadBytes,
  tupleBytesOf,
} from '../limits/reply-budget.ts';
import {
  type Receiver,
  receiverOf,
  replyDropped,
  type UnsentBytes,
} from '../limits/unsent-bytes.ts';
import { clientText, permittedRequestOf } from './authenticate.ts';
import { type BatchCall, CallBatch } from './call-batch.ts';
import type { CallMeters } from './call-meters.ts';
import type { TopologyFeed } from './topology.ts';

/** Limits that tests can lower. The defaults are in `gateway.ts`. */
export interface ExchangeLimits {
  /** Maximum number of open calls of a stream. */
  readonly callsPerStreamMax: number;
  /**
   * If replies of this size wait for a slow client, the server stops reading its calls, in bytes.
   */
  readonly replyBytesPause: number;
  /** If replies of this size wait for a slow client, the server ends the stream, in bytes. */
  readonly replyBytesMax: number;
  /** Maximum size of the replies in one message, in bytes. A single reply may exceed it. */
  readonly replyMessageBytes: number;
}

/** Functions of the gateway that a stream uses. */
export interface ExchangePorts {
  readonly router: Router;
  /** Undefined if clients have no limits. */
  readonly clients?: ClientLimits;
  /** Counts the replies that wait for users. Undefined if users have no limit. */
  readonly unsent?: UnsentBytes;
  /** Sends cluster topology to the streams that ask for it. */
  readonly topology: Pick<TopologyFeed, 'message' | 'follow'>;
  readonly clock: Clock;
  /** Calls `run` at the end of the turn. */
  soon(run: () => void): void;
  /** Logs an internal error. */
  failed(error: unknown): void;
  /** Measures the calls. Undefined if metrics are off. */
  readonly meters?: CallMeters | undefined;
  /** All open streams of the gateway. */
  readonly streams: Set<Exchange>;
  readonly limits: ExchangeLimits;
}

/** The transport of an Exchange. It carries messages as bytes. */
export interface ExchangeStream {
  /** The user that sends the calls. Undefined if access control is off. */
  readonly caller?: Caller | undefined;
  /** The name that the client has chosen. */
  readonly clientName?: string;
  /** The client's address. */
  getPeer(): string;
  /**
   * `data`: a message arrived. `end`: the client sends no more calls. `cancelled` or `close`: the
   * client has disconnected.
   */
  on(event: 'data', listener: (bytes: Buffer) => void): unknown;
  on(event: 'end' | 'cancelled' | 'close' | 'error', listener: () => void): unknown;
  /** Calls `taken` when the connection has accepted the message. */
  write(message: Buffer, taken: (error?: Error | null) => void): unknown;
  /** Stops reading until `resume`. */
  pause(): unknown;
  resume(): unknown;
  isPaused(): boolean;
  /** Ends the stream with status OK. */
  end(): unknown;
  /** Ends the stream with an error. */
  emit(event: 'error', error: Error): unknown;
}

interface WaitingReply {
  readonly callId: number;
  readonly response: contract.ReplyResponseInit;
  /** Approximate size on the wire, in bytes. */
  readonly bytes: number;
  readonly delivery: Delivery | undefined;
}

/** A message with replies that the connection has not accepted yet. */
interface WrittenBatch {
  readonly bytes: number;
  readonly deliveries: readonly Delivery[];
}

/** Maximum number of messages that the connection has not accepted yet. */
const writesMax = 2;
/** A stream lets other work run after it has started calls of this size, in bytes. They take about 10 ms. */
const bytesInRowMax = 256 * 1_024;
/** Fixed cost of a call towards `bytesInRowMax`, in bytes. */
const callBytes = 256;
/** Placeholder until the router has numbered the call. Real numbers start at 1. */
const beginning: CallId = 0;

/**
 * Runs the calls of a client's Exchange stream, sends the replies, and pauses or ends the stream if
 * the client reads too slowly. The calls of a message start in order, and replies that are ready in
 * the same turn are sent together.
 *
 * If the client reads too slowly, the server stops reading its calls. If replies to waiting calls
 * still pile up, it ends the stream. The client can then reconnect and fetch the results again.
 */
export class Exchange {
  readonly #stream: ExchangeStream;
  readonly #ports: ExchangePorts;
  readonly #peer: string;
  /** The router's numbers of the open calls, by the client's call ids. */
  readonly #open: NumberMap<CallId> = new NumberMap();
  /**
   * One listener for all calls of a kind. Calls can wait for days, so a closure for each would cost
   * too much memory.
   */
  readonly #listeners: Map<string, AnswerListener> = new Map();
  /** Calls that were received but not started. The stream is not read while there are any. */
  #queue: CallBatch | undefined;
  #bytesInRow = 0;
  readonly #budget: ReplyBudget;
  readonly #pressure: BackPressure;
  #cancelPoll: Cancel | undefined;
  #replies: WaitingReply[] = [];
  /** Size of the replies that the connection has not accepted yet, in bytes. */
  #replyBytes = 0;
  /** One entry for each message that the connection has not accepted yet. */
  readonly #writing: WrittenBatch[] = [];
  /** When the current message arrived, or when queued calls are started. */
  #nowMs = 0;
  #flushDue = false;
  /** Stops topology updates. Undefined if the client did not ask for them. */
  #unfollow: Cancel | undefined;
  #topologyDue = false;
  #halfClosed = false;
  #isLeaving = false;
  #gone = false;

  constructor(stream: ExchangeStream, ports: ExchangePorts) {
    this.#stream = stream;
    this.#ports = ports;
    this.#peer = stream.getPeer();
    this.#budget = new ReplyBudget(ports.limits.replyBytesPause);
    this.#pressure = new BackPressure(ports.router, () => ports.clock.monotonicMs());
  }

  start(): void {
    this.#ports.streams.add(this);
    this.#stream.on('data', (bytes: Buffer) => this.#guard(() => this.#message(bytes)));
    this.#stream.on('end', () => this.#guard(() => this.#halfClose()));
    this.#stream.on('cancelled', () => this.#lose());
    this.#stream.on('close', () => this.#lose());
    this.#stream.on('error', () => this.#lose());
  }

  /**
   * The node is shutting down: starts no new calls, and ends the stream when all calls are answered
   * that do not wait for a tuple. Waiting calls get no reply. The client resends them to another
   * node, as after a broken connection.
   */
  leave(): void {
    this.#guard(() => {
      const { router } = this.#ports;
      this.#isLeaving = true;
      this.#queue = undefined;
      for (const callId of this.#open.keys()) {
        const number = this.#open.get(callId);
        if (number === undefined || !router.waits(number)) continue;
        router.abandon(number);
        this.#close(callId, 0);
      }
      this.#flush();
    });
  }

  /** Ends the stream if calls are open, so that the client moves to another node. */
  sendAway(): boolean {
    if (this.#open.size === 0 || this.#gone) return false;
    this.#lose();
    // The calls may have taken effect, so the error must not claim the opposite. With
    // CONNECTION_LOST, an SDK would suspect its largest call (thresholds.md).
    const message = 'this node has lost quorum; try another node';
    this.#stream.emit('error', grpcErrorOf({ reason: 'OUTCOME_UNKNOWN', message }));
    return true;
  }

  /** Bytes of replies that wait for the client to read them. */
  get replyBytes(): number {
    return this.#replyBytes;
  }

  /** Undefined unless the client is a user with limits. The stream knows this before its first message. */
  get #unsent(): UnsentBytes | undefined {
    return this.#stream.caller?.owner === undefined ? undefined : this.#ports.unsent;
  }

  get #receiver(): Receiver {
    return receiverOf(this.#stream.caller, this.#peer);
  }

  #guard(run: () => void): void {
    if (this.#gone) return;
    try {
      run();
    } catch (error) {
      if (!isRejection(error)) this.#ports.failed(error);
      this.#fail(failureOf(error));
    }
  }

  #message(bytes: Buffer): void {
    // The client sees the stream end and resends the calls to another node.
    if (this.#isLeaving) return;
    this.#queue = new CallBatch(bytes);
    if (this.#queue.topology) this.#followTopology();
    this.#beginQueued();
    this.#pauseOrResume();
  }

  /** Sends the topology now and after every change. */
  #followTopology(): void {
    this.#unfollow ??= this.#ports.topology.follow(() => this.#sendTopology());
    this.#sendTopology();
  }

  #sendTopology(): void {
    this.#topologyDue = true;
    this.#flushLater();
  }

  /** Whether a call can start now. If the reply budget or backpressure blocks it, schedules a retry. */
  #mayBegin({ request: call }: BatchCall): boolean {
    if (this.#mustRead) return false;
    if (call === null || call.kind === 'endCall') return true;
    if (repliesTuples(call) && !this.#budget.hasRoom)
      this.#pollLater(parkMs, () => this.#budget.park(this.#ports.clock.monotonicMs()));
    else if (this.#pressure.holds) this.#pollLater(holdPollMs);
    else return true;
    return false;
  }

  /** Whether the client must read replies before more calls start. */
  get #mustRead(): boolean {
    if (this.#replyBytes > this.#ports.limits.replyBytesPause) return true;
    return this.#replyBytes > 0 && this.#unsent?.isFull(this.#receiver) === true;
  }

  /** Starts queued calls in order while their replies fit into memory. */
  #beginQueued(): void {
    if (this.#queue === undefined) return;
    this.#nowMs = this.#ports.clock.monotonicMs();
    while (this.#queue !== undefined && this.#bytesInRow < bytesInRowMax) {
      const call = this.#queue.first();
      if (call === undefined) this.#queue = undefined;
      if (call === undefined || !this.#mayBegin(call)) return;
      this.#queue?.shift();
      this.#bytesInRow += callBytes + call.bytes;
      if (this.#bytesInRow >= bytesInRowMax) this.#yield();
      this.#handle(call);
    }
  }

  #handle(call: BatchCall): void {
    const { callId, request, error } = call;
    if (error !== undefined) this.#reply(callId, statusReply(failureOf(error)));
    else if (request?.kind === 'endCall') this.#endCall(request.value.callId);
    else if (this.#open.has(callId)) this.#fail(callIdReused(callId));
    else if (request === null) this.#reply(callId, statusReply(emptyCall));
    else this.#begin(callId, request, call);
  }

  /** Continues in a later turn. The streams of a user share a slice of it. */
  #yield(): void {
    const slices = this.#stream.caller?.owner?.account.slices ?? this.#ports.clock;
    slices.soon(() => {
      this.#bytesInRow = 0;
      this.#guard(() => this.#resume());
    });
  }

  /**
   * Tries again soon. By then, `park` has removed calls that wait for a tuple from the budget, or the
   * overloaded partition has caught up.
   */
  #pollLater(delayMs: number, park?: () => void): void {
    this.#cancelPoll ??= this.#ports.clock.after(delayMs, () => {
      this.#cancelPoll = undefined;
      park?.();
      this.#guard(() => this.#resume());
    });
  }

  /** Sends what is ready, starts what can start, and reads more calls if there is room. */
  #resume(): void {
    this.#flush();
    this.#beginQueued();
    this.#pauseOrResume();
  }

  #begin(callId: number, call: RouterCall, byId: SpaceById): void {
    const { clients, limits, router } = this.#ports;
    if (this.#open.size >= limits.callsPerStreamMax) {
      this.#reject(callId, call, tooManyInFlight(limits.callsPerStreamMax));
      return;
    }
    this.#open.set(callId, beginning);
    try {
      const { caller } = this.#stream;
      const request = permittedRequestOf(call, caller, byId);
      if (repliesTuples(call))
        this.#budget.begin(callId, 'waitMs' in request && request.waitMs > 0, this.#nowMs);
      const plain = this.#listener(call);
      const listener = clients?.counting({ caller, peer: this.#peer }, request, plain) ?? plain;
      const number = router.call(request, listener, callId, caller?.owner);
      if (router.overloaded !== undefined) this.#pressure.met(router.overloaded);
      // The call may already be answered, or an answer may have ended the stream.
      if (this.#gone) router.abandon(number);
      if (!this.#open.has(callId)) return;
      this.#open.set(callId, number);
      if (this.#halfClosed) router.cancel(number);
    } catch (error) {
      if (this.#open.has(callId)) this.#close(callId, 0);
      if (!isRejection(error)) this.#ports.failed(error);
      this.#reject(callId, call, failureOf(error));
    }
  }

  /** Answers a call that could not start. */
  #reject(callId: number, { kind }: RouterCall, failure: Failure): void {
    this.#ports.meters?.of(kind)?.answered(failure, 0);
    this.#reply(callId, statusReply(failure));
  }

  /**
   * Returns the shared listener for a kind of call. The listener must not capture `call`, or the whole message would
   * stay in memory.
   */
  #listener(call: RouterCall): AnswerListener {
    const { kind } = call;
    let listener = this.#listeners.get(kind);
    if (listener === undefined) {
      const meter = this.#ports.meters?.of(kind);
      const answered = (answer: Answer, callId: number, tookMs: number): void => {
        meter?.answered(answer, tookMs);
        // The stream has ended, but the router may still answer the call. `#answered` then returns
        // its tuples to the space.
        const tupleBytes = tupleBytesOf(answer);
        if (!this.#gone) this.#close(callId, tupleBytes);
        if (isFailure(answer)) this.#reply(callId, statusReply(answer));
        else if (answer.kind === 'cancelled') this.#reply(callId, statusReply(aborted));
        else this.#answered(callId, kind, answer, tupleBytes);
      };
      const { caller, clientName } = this.#stream;
      listener = Object.assign(answered, { client: clientText(caller, this.#peer, clientName) });
      this.#listeners.set(kind, listener);
    }
    return listener;
  }

  #close(callId: number, tupleBytes: number): void {
    this.#open.delete(callId);
    this.#budget.end(callId, tupleBytes);
  }

  #endCall(callId: number): void {
    const number = this.#open.get(callId);
    // If the call is already answered, there is nothing to cancel.
    if (number !== undefined) this.#ports.router.abort(number);
  }

  #answered(callId: number, kind: RouterCall['kind'], answer: Success, tupleBytes: number): void {
    const delivery = answer.kind === 'found' ? answer.delivery : undefined;
    const rejection = this.#unsent?.rejection(this.#receiver, tupleBytes);
    if (rejection !== undefined) {
      delivery?.lost();
      this.#reply(callId, statusReply(replyDropped(rejection)));
      return;
    }
    // The connection is slow, so the reply stays in memory and needs its own copy of the tuples.
    const isBehind = this.#writing.length >= writesMax;
    let response: contract.ReplyResponseInit;
    try {
      response = replyOf(kind, isBehind ? withOwnMemory(answer) : answer);
    } catch (error) {
      // Only this call fails. An exception here would stop the router.
      this.#ports.failed(error);
      delivery?.lost();
      this.#reply(callId, statusReply(failureOf(error)));
      return;
    }
    this.#reply(callId, response, tupleBytes, delivery);
  }

  #reply(
    callId: number,
    response: contract.ReplyResponseInit,
    tupleBytes = 0,
    delivery?: Delivery,
  ): void {
    if (this.#gone) {
      delivery?.lost();
      return;
    }
    const bytes = replyOverheadBytes + (response.kind === 'error' ? errorBytes : tupleBytes);
    this.#replies.push({ callId, response, bytes, delivery });
    this.#countReplies(bytes);
    if (this.#replyBytes > this.#ports.limits.replyBytesMax) {
      this.#fail(slowConsumer);
      return;
    }
    this.#flushLater();
  }

  #countReplies(bytes: number): void {
    this.#replyBytes += bytes;
    this.#unsent?.add(this.#receiver, bytes);
  }

  #flushLater(): void {
    if (this.#flushDue) return;
    this.#flushDue = true;
    this.#ports.soon(() => {
      this.#flushDue = false;
      this.#guard(() => this.#resume());
    });
  }

  /** Writes waiting replies while the connection accepts them. */
  #flush(): void {
    while ((this.#replies.length > 0 || this.#topologyDue) && this.#writing.length < writesMax) {
      const replies = this.#nextBatch().map(unlessOvertaken);
      const topology = this.#topologyDue ? this.#ports.topology.message() : undefined;
      this.#topologyDue = false;
      const encoded = contract.ExchangeResponse.encode({ replies, topology });
      const message = Buffer.from(encoded.buffer, encoded.byteOffset, encoded.byteLength);
      const batch = writtenBatch(replies);
      this.#writing.push(batch);
      this.#stream.write(message, (error: Error | null | undefined) =>
        this.#written(batch, error === null || error === undefined),
      );
    }
    if ((this.#halfClosed || this.#isLeaving) && this.#isIdle) this.#end();
  }

  #nextBatch(): readonly WaitingReply[] {
    const { replyMessageBytes } = this.#ports.limits;
    let count = 0;
    let bytes = 0;
    for (const reply of this.#replies) {
      if (count > 0 && bytes + reply.bytes > replyMessageBytes) break;
      bytes += reply.bytes;
      count += 1;
    }
    if (count === this.#replies.length) {
      const all = this.#replies;
      this.#replies = [];
      return all;
    }
    return this.#replies.splice(0, count);
  }

  get #isIdle(): boolean {
    return this.#open.size + this.#replies.length === 0 && this.#queue === undefined;
  }

  /** Called when the connection has accepted a message, or was closed before. */
  #written(batch: WrittenBatch, taken: boolean): void {
    const at = this.#writing.indexOf(batch);
    if (at < 0) return;
    this.#writing.splice(at, 1);
    this.#countReplies(-batch.bytes);
    for (const delivery of batch.deliveries) {
      if (taken) delivery.delivered();
      else delivery.lost();
    }
    this.#guard(() => this.#resume());
  }

  /** Stops reading while calls are queued or too many replies wait. */
  #pauseOrResume(): void {
    if (this.#halfClosed || this.#gone) return;
    const waits = this.#queue !== undefined || this.#mustRead;
    if (waits) this.#stream.pause();
    else if (this.#stream.isPaused()) this.#stream.resume();
  }

  /** The client sends no more calls. Cancels waiting calls. The others are still answered. */
  #halfClose(): void {
    this.#halfClosed = true;
    for (const number of this.#open.values()) this.#ports.router.cancel(number);
    this.#flush();
  }

  #end(): void {
    if (this.#gone || this.#writing.length > 0) return;
    this.#gone = true;
    this.#unfollow?.();
    this.#ports.streams.delete(this);
    this.#stream.end();
  }

  /** Ends the stream with an error. For its calls this is like a broken connection. */
  #fail(failure: Failure): void {
    if (this.#gone) return;
    this.#lose();
    this.#stream.emit('error', grpcErrorOf(failure));
  }

  /** The client has disconnected: releases everything that belongs to the stream. */
  #lose(): void {
    if (this.#gone) return;
    this.#gone = true;
    this.#unfollow?.();
    this.#ports.streams.delete(this);
    this.#ports.router.abandonAll(this.#open.values());
    this.#open.clear();
    this.#queue = undefined;
    this.#cancelPoll?.();
    for (const { delivery } of this.#replies) delivery?.lost();
    this.#replies = [];
    for (const { deliveries } of this.#writing) for (const each of deliveries) each.lost();
    this.#writing.length = 0;
    this.#countReplies(-this.#replyBytes);
  }
}

function writtenBatch(replies: readonly WaitingReply[]): WrittenBatch {
  let bytes = 0;
  const deliveries: Delivery[] = [];
  for (const reply of replies) {
    bytes += reply.bytes;
    if (reply.delivery !== undefined) deliveries.push(reply.delivery);
  }
  return { bytes, deliveries };
}

/**
 * If the tuple was returned to the space while the reply waited, another client may have it.
 * Replace the reply with an error.
 */
function unlessOvertaken(reply: WaitingReply): WaitingReply {
  const { delivery } = reply;
  if (delivery === undefined || delivery.isHeld()) return reply;
  delivery.lost();
  return { ...reply, response: statusReply(wentBack), delivery: undefined };
}

function statusReply(failure: Failure): contract.ReplyResponseInit {
  return { kind: 'error', value: statusOf(failure) };
}

const emptyCall: Failure = {
  reason: 'REQUEST_INVALID',
  field: 'request',
  message: 'missing; each call must contain a request',
};

/** The client reads its replies too slowly. */
const slowConsumer: Failure = {
  reason: 'SLOW_CONSUMER',
  message: 'the client reads its replies too slowly; open a new stream and resend the open calls',
};

const wentBack: Failure = {
  reason: 'SLOW_CONSUMER',
  message: 'the client did not read this reply in time; its tuples are available again',
};

function callIdReused(callId: number): Failure {
  return {
    reason: 'REQUEST_INVALID',
    field: 'call_id',
    message: `an open call on this stream already has the id ${callId}`,
  };
}

function tooManyInFlight(limit: number): Failure {
  return {
    reason: 'TOO_MANY_IN_FLIGHT',
    message: `the stream already has ${limit} calls in flight, which is the limit`,
    retryMs: 50,
    limit,
  };
}
