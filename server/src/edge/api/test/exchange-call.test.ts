import type { ServerInterceptor } from '@grpc/grpc-js';
import test from 'ava';
import { exchangeInterceptor } from '../exchange-call.ts';

test('thousands of messages that arrive together are processed one by one', (t) => {
  const total = 100_000;
  let [asked, taken] = [0, 0];
  let receive: (bytes: Buffer) => void = () => undefined;
  // Delivers the next message as soon as it is requested, like grpc-js.
  const call = {
    decoder: {},
    start: (listener: { onReceiveMetadata(): void; onReceiveMessage: typeof receive }) => {
      receive = listener.onReceiveMessage;
      listener.onReceiveMetadata();
    },
    startRead: () => {
      asked += 1;
      if (asked <= total) receive(Buffer.alloc(0));
    },
  };
  const intercept = exchangeInterceptor('/x', (stream) => stream.on('data', () => (taken += 1)));
  const [method, its] = [{ path: '/x' }, call] as unknown as Parameters<ServerInterceptor>;
  intercept(method, its).start({} as never);
  t.is(taken, total);
});
