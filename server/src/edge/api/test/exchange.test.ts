import { EventEmitter } from 'node:events';
import { type StatusObject, status } from '@grpc/grpc-js';
import { STATUS_TRAILER } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import { tuple } from '../../../../test/router/bench.ts';
import type { PartitionId } from '../../../base/ids.ts';
import type { Answer, AnswerListener } from '../../../node/calls/router/requests/request.ts';
import type { Router } from '../../../node/calls/router/router.ts';
import { hostClock } from '../../../node/system/clock.ts';
import { Exchange, type ExchangeStream } from '../exchange.ts';

/** A connection that accepts messages when the test says so. */
class HeldStream extends EventEmitter implements ExchangeStream {
  readonly taken: (() => void)[] = [];
  readonly sizes: number[] = [];
  isEnded = false;

  getPeer(): string {
    return 'peer';
  }
  pause(): void {}
  resume(): void {}
  isPaused(): boolean {
    return false;
  }
  write(message: Buffer, taken: () => void): void {
    this.sizes.push(message.length);
    this.taken.push(taken);
  }
  end(): void {
    this.isEnded = true;
  }
}

/** Starts an Exchange with a fake router. */
function begin(
  t: ExecutionContext,
  stream: HeldStream,
  router: object,
  more: Partial<Pick<ConstructorParameters<typeof Exchange>[1], 'streams'>> = {},
): Exchange {
  const exchange = new Exchange(stream, {
    router: router as Router,
    topology: { message: () => ({}), follow: () => () => undefined },
    streams: new Set(),
    clock: hostClock,
    soon: (run) => run(),
    failed: (error) => t.fail(String(error)),
    limits: {
      callsPerStreamMax: 1_000,
      replyBytesPause: 1e6,
      replyBytesMax: 1e8,
      replyMessageBytes: 1e6,
    },
    ...more,
  });
  exchange.start();
  return exchange;
}

/** A tuple in a shared buffer of 16 KiB. `copies` counts how often it was copied. */
function sharedTuple(copies: { count: number }): Answer {
  const bytes = new Uint8Array(16_384).subarray(0, 8);
  bytes.set(tuple('a'));
  bytes.slice = (...range) => {
    copies.count += 1;
    return Uint8Array.prototype.slice.apply(bytes, range) as Uint8Array<ArrayBuffer>;
  };
  const info = { id: 1, revision: 1, deliveries: 0, writtenAtMs: 0, leaseEndMs: undefined };
  return {
    kind: 'found',
    tuples: [{ ...info, bytes, state: 'ready' }],
    delivery: undefined,
  } as unknown as Answer;
}

test('replies that wait for a slow reader keep no other replies in memory', (t) => {
  const stream = new HeldStream();
  const answers: (() => void)[] = [];
  const copies = { count: 0 };
  const router = {
    overloaded: undefined,
    call: (_request: unknown, listener: AnswerListener, callId: number) => {
      answers.push(() => listener(sharedTuple(copies), callId, 0));
      return callId;
    },
  };
  const exchange = begin(t, stream, router);
  const calls = [1, 2, 3, 4].map((callId) => ({
    callId,
    request: {
      kind: 'read',
      value: { space: 'jobs', template: new Uint8Array() },
    } as const,
  }));
  stream.emit('data', Buffer.from(contract.ExchangeRequest.encode({ calls })));
  const counts = answers.map((answer) => {
    answer();
    return copies.count;
  });
  t.deepEqual(counts, [0, 0, 1, 2], 'two messages are in flight, the others wait');
  t.is(stream.taken.length, 2);
  const held = exchange.replyBytes;
  for (const taken of stream.taken.splice(0)) taken();
  t.is(stream.taken.length, 1, 'waiting replies are sent as one message');
  t.is(exchange.replyBytes, held / 2);
});

test('a tuple that was given back while its reply waited for a slow reader is not delivered', (t) => {
  const stream = new HeldStream();
  const kinds: string[] = [];
  stream.write = (message, taken) => {
    const { replies } = contract.ExchangeResponse.decode(message);
    kinds.push(...replies.map(({ response }) => response?.kind ?? ''));
    stream.taken.push(taken);
  };
  const answers: AnswerListener[] = [];
  const router = { call: (_request: unknown, listener: AnswerListener) => answers.push(listener) };
  begin(t, stream, router);
  const value = { space: 'jobs', template: new Uint8Array() };
  const calls = [1, 2, 3].map((callId) => ({ callId, request: { kind: 'take', value } as const }));
  stream.emit('data', Buffer.from(contract.ExchangeRequest.encode({ calls })));
  let isHeld = true;
  const outcomes: string[] = [];
  const delivery = {
    isHeld: () => isHeld,
    delivered: () => outcomes.push('delivered'),
    lost: () => outcomes.push('lost'),
  };
  for (const [at, answer] of answers.entries())
    answer({ ...sharedTuple({ count: 0 }), delivery } as Answer, at + 1, 0);
  isHeld = false;
  for (const taken of stream.taken.splice(0)) taken();
  t.deepEqual(outcomes, ['delivered', 'lost', 'delivered']);
  t.deepEqual(kinds, ['take', 'take', 'error']);
});

/** A stream with a router that answers when the test says so. */
function openStream(
  t: ExecutionContext,
  overloaded?: PartitionId,
): {
  readonly stream: HeldStream;
  readonly exchange: Exchange;
  readonly streams: Set<Exchange>;
  readonly answers: (() => void)[];
  readonly abandoned: number[];
  /** Calls that wait for a match. */
  readonly waiting: number[];
  readonly errors: StatusObject[];
  send(callId: number): void;
} {
  const stream = new HeldStream();
  const answers: (() => void)[] = [];
  const abandoned: number[] = [];
  const waiting: number[] = [];
  const failure = { reason: 'NO_LEADER', message: 'nobody leads' } as const;
  const router = {
    overloaded,
    ready: () => false,
    call: (_request: unknown, listener: AnswerListener, callId: number) => {
      answers.push(() => listener(failure, callId, 0));
      return callId;
    },
    abandon: (number: number) => abandoned.push(number),
    abandonAll: (numbers: readonly number[]) => abandoned.push(...numbers),
    waits: (number: number) => waiting.includes(number),
  };
  const streams = new Set<Exchange>();
  const exchange = begin(t, stream, router, { streams });
  const errors: StatusObject[] = [];
  stream.on('error', (error) => errors.push(error as unknown as StatusObject));
  const send = (callId: number): void => {
    const value = { space: 'jobs', template: new Uint8Array() };
    const calls = [{ callId, request: { kind: 'read', value } as const }];
    stream.emit('data', Buffer.from(contract.ExchangeRequest.encode({ calls })));
  };
  return { stream, exchange, streams, answers, abandoned, waiting, errors, send };
}

test('a stream of a stopping node starts no calls, and ends when all its calls are answered', (t) => {
  const { stream, exchange, streams, answers, send } = openStream(t);
  send(1);
  exchange.leave();
  send(2);
  t.is(answers.length, 1);
  t.false(stream.isEnded);
  answers[0]?.();
  t.false(stream.isEnded, 'the answer is still being sent');
  t.is(stream.taken.length, 1);
  stream.taken[0]?.();
  t.true(stream.isEnded);
  t.is(streams.size, 0);
  const idle = openStream(t);
  idle.exchange.leave();
  t.true(idle.stream.isEnded);
});

test('a stopping node leaves waiting calls unanswered, so that they move to another node', (t) => {
  const { stream, exchange, answers, abandoned, waiting, send } = openStream(t);
  waiting.push(2);
  for (const callId of [1, 2]) send(callId);
  exchange.leave();
  t.deepEqual(abandoned, [2]);
  t.false(stream.isEnded);
  answers[0]?.();
  t.is(stream.taken.length, 1);
  stream.taken[0]?.();
  t.true(stream.isEnded);
});

test('calls that wait for room are not started once the node is stopping', (t) => {
  const { stream, exchange, answers, send } = openStream(t, 1 as PartitionId);
  send(1);
  send(2);
  t.is(answers.length, 1, 'the partition of the first call is full');
  exchange.leave();
  answers[0]?.();
  stream.taken[0]?.();
  t.true(stream.isEnded);
  t.is(answers.length, 1);
});

test('an isolated node sends away only clients with waiting calls', (t) => {
  const { exchange, streams, abandoned, errors, send } = openStream(t);
  t.is(streams.size, 1);
  exchange.sendAway();
  t.deepEqual(errors, []);
  send(1);
  exchange.sendAway();
  t.deepEqual(abandoned, [1]);
  t.deepEqual(
    errors.map(({ code }) => code),
    [status.UNAVAILABLE],
  );
  t.regex(String(errors[0]?.metadata.get(STATUS_TRAILER)), /OUTCOME_UNKNOWN/);
  t.is(streams.size, 0);
  exchange.sendAway();
  t.is(errors.length, 1);
});

test('a tuple for a take whose stream was lost is given back', (t) => {
  const stream = new HeldStream();
  const answers: AnswerListener[] = [];
  const abandoned: number[] = [];
  const router = {
    call: (_request: unknown, listener: AnswerListener) => answers.push(listener),
    // The router abandons them later.
    abandonAll: (numbers: readonly number[]) => abandoned.push(...numbers),
  };
  begin(t, stream, router);
  const value = { space: 'jobs', template: new Uint8Array() };
  const calls = [{ callId: 7, request: { kind: 'take', value } as const }];
  stream.emit('data', Buffer.from(contract.ExchangeRequest.encode({ calls })));
  stream.emit('close');
  t.deepEqual(abandoned, [1]);
  const outcomes: string[] = [];
  const delivery = {
    isHeld: () => true,
    delivered: () => outcomes.push('delivered'),
    lost: () => outcomes.push('lost'),
  };
  answers[0]?.({ ...sharedTuple({ count: 0 }), delivery } as Answer, 7, 0);
  t.deepEqual(outcomes, ['lost']);
  t.is(stream.taken.length, 0);
});

test('a call of a newer client is rejected alone, and the others of its message are made [10.7]', (t) => {
  const stream = new HeldStream();
  const asked: number[] = [];
  const router = {
    overloaded: undefined,
    call: (_request: unknown, _listener: unknown, callId: number) => asked.push(callId),
    cancel: () => undefined,
  };
  const replies: contract.ExchangeResponse[] = [];
  stream.write = (message: Buffer) => {
    replies.push(contract.ExchangeResponse.decode(message));
  };
  begin(t, stream, router);
  const count = { kind: 'count', value: { space: 'default' } } as const;
  const callOf = (callId: number): Buffer =>
    Buffer.from(contract.Call.encode({ callId, request: count }));
  // Field 99 of the call itself, as if it were a new kind of call.
  const newer = Buffer.concat([Buffer.of(8, 2), Buffer.of(0x9a, 0x06, 0)]);
  const message = [callOf(1), newer, callOf(3)].flatMap((call) => [
    Buffer.of(10, call.length),
    call,
  ]);
  stream.emit('data', Buffer.concat(message));
  t.deepEqual(asked, [1, 3]);
  const [reply] = replies.flatMap((each) => each.replies);
  t.is(reply?.callId, 2);
  t.is(reply?.response?.kind, 'error');
});
