import { Buffer } from 'node:buffer';
import { type ChannelInterface, Metadata, type StatusObject, status } from '@grpc/grpc-js';
import test from 'ava';
import type { TupletError } from '../../base/error.ts';
import { type CallEvents, GrpcCall, serverStream } from '../call.ts';

type RawCall = ReturnType<ChannelInterface['createCall']>;
type Listener = Parameters<RawCall['start']>[1];

/** A gRPC call that accepts messages when the test says so. */
class FakeCall implements RawCall {
  listener: Listener | undefined;
  readonly sent: number[] = [];
  reads = 0;
  cancelled: string | undefined;
  #taken: (() => void)[] = [];

  start(_metadata: Metadata, listener: Listener): void {
    this.listener = listener;
  }

  sendMessageWithContext(context: { callback?: () => void }, message: Buffer): void {
    this.sent.push(message[0] ?? -1);
    this.#taken.push(() => context.callback?.());
  }

  /** gRPC accepts the last message. */
  take(): void {
    const taken = this.#taken;
    this.#taken = [];
    for (const each of taken) each();
  }

  startRead(): void {
    this.reads += 1;
  }

  cancelWithStatus(_status: status, details: string): void {
    this.cancelled = details;
  }

  getPeer = (): string => 'nowhere';
  halfClose = (): void => {};
  getCallNumber = (): number => 1;
  setCredentials = (): void => {};
  getAuthContext = (): null => null;
}

function open() {
  const call = new FakeCall();
  const heard: { messages: Uint8Array[]; drained: number; closed: (TupletError | undefined)[] } = {
    messages: [],
    drained: 0,
    closed: [],
  };
  const events: CallEvents = {
    message: (bytes) => heard.messages.push(bytes),
    drained: () => {
      heard.drained += 1;
    },
    closed: (error) => heard.closed.push(error),
  };
  return { call, heard, channel: new GrpcCall(call, new Metadata(), events, () => {}) };
}

const ended = (code: status, details: string): StatusObject => ({
  code,
  details,
  metadata: new Metadata(),
});

test('messages are passed to gRPC one by one, in order', (t) => {
  const { call, channel, heard } = open();
  for (const each of [1, 2, 3]) t.true(channel.send(Uint8Array.of(each)));
  t.deepEqual(call.sent, [1]);
  call.take();
  t.deepEqual(call.sent, [1, 2]);
  call.take();
  call.take();
  t.deepEqual(call.sent, [1, 2, 3]);
  t.true(channel.send(Uint8Array.of(4)));
  t.deepEqual(call.sent, [1, 2, 3, 4]);
  t.is(heard.drained, 0);
});

test('a full channel reports it, keeps its messages, and reports once when it has drained', (t) => {
  const { call, channel, heard } = open();
  let sent = 0;
  while (sent < 100 && channel.send(Uint8Array.of(sent))) sent += 1;
  t.is(sent, 16, 'one message in flight and fifteen queued; the last one fills the queue');
  for (let each = 0; each < 16; each += 1) call.take();
  t.is(heard.drained, 0);
  call.take();
  t.is(heard.drained, 1);
  t.deepEqual(
    call.sent,
    Array.from({ length: 17 }, (_, index) => index),
  );
  t.true(channel.send(Uint8Array.of(50)));
  call.take();
  t.is(heard.drained, 1);
});

test('the next message is requested when the last one has been processed', (t) => {
  const { call, heard } = open();
  t.is(call.reads, 1);
  call.listener?.onReceiveMessage(Buffer.from([7, 8]));
  t.is(call.reads, 2);
  t.deepEqual(heard.messages, [Uint8Array.of(7, 8)]);
});

test('the end of the call closes the channel once, with the reason from its status', async (t) => {
  const broken = open();
  broken.call.listener?.onReceiveStatus(ended(status.UNAVAILABLE, 'connection dropped'));
  broken.call.listener?.onReceiveStatus(ended(status.UNAVAILABLE, 'again'));
  await new Promise(setImmediate);
  t.is(broken.heard.closed.length, 1);
  t.like(broken.heard.closed[0], {
    reason: 'CONNECTION_LOST',
    retryable: true,
    definite: false,
    message: 'connection dropped',
  });
  t.false(broken.channel.send(Uint8Array.of(1)));
  const finished = open();
  finished.call.listener?.onReceiveStatus(ended(status.OK, ''));
  await new Promise(setImmediate);
  t.deepEqual(finished.heard.closed, [undefined]);
});

test('events of a closed channel are ignored', async (t) => {
  const { call, channel, heard } = open();
  channel.send(Uint8Array.of(1));
  channel.send(Uint8Array.of(2));
  channel.close();
  t.is(call.cancelled, 'closed by the client');
  call.take();
  call.listener?.onReceiveMessage(Buffer.from([1]));
  call.listener?.onReceiveStatus(ended(status.CANCELLED, 'closed by the client'));
  await new Promise(setImmediate);
  t.deepEqual(call.sent, [1]);
  t.deepEqual(heard, { messages: [], drained: 0, closed: [] });
});

test('a server stream reads only a few messages ahead, and returns them before its error', async (t) => {
  const call = new FakeCall();
  const start = (events: CallEvents) => new GrpcCall(call, new Metadata(), events, () => {});
  const messages = serverStream(start, new Uint8Array())[Symbol.asyncIterator]();
  let sent = 0;
  const fill = (): void => {
    while (sent < Math.min(call.reads, 100)) call.listener?.onReceiveMessage(Buffer.of(sent++));
  };
  fill();
  t.is(sent, 16);
  const results = Array.from({ length: 32 }, () => messages.next());
  await new Promise(setImmediate);
  fill();
  call.listener?.onReceiveStatus(ended(status.UNAVAILABLE, 'connection dropped'));
  for (const [index, each] of results.entries()) t.is((await each).value[0], index);
  await t.throwsAsync(messages.next(), { message: 'connection dropped' });
});
