import test from 'ava';
import type { DialedClient } from '../dialed-client.ts';
import { StreamClients } from '../stream-clients.ts';

const streamsMax = 10_000;
const streamsPerConnectionMax = 100;

function start() {
  const open = new Set<DialedClient>();
  const dial = (): DialedClient => {
    const client = { hangUp: () => open.delete(client) } as unknown as DialedClient;
    open.add(client);
    return client;
  };
  return { open, dial, clients: new StreamClients() };
}

test('streams share connections, which close with their last stream', (t) => {
  const { open, dial, clients } = start();
  const home = dial();
  const streams = Array.from({ length: 2 * streamsPerConnectionMax }, () =>
    clients.acquire(home, dial),
  );
  t.is(open.size, 3);
  clients.acquire(dial(), dial);
  t.is(open.size, 5, 'streams to another server have their own connection');
  for (const each of streams) clients.release(each);
  t.is(open.size, 3);
});

test('a client rejects a stream beyond its limit, and names the limit', (t) => {
  const { dial, clients } = start();
  const home = dial();
  const streams = Array.from({ length: streamsMax }, () => clients.acquire(home, dial));
  const error = t.throws(() => clients.acquire(home, dial));
  t.like(error, { reason: 'TOO_MANY_IN_FLIGHT', definite: true, retryable: false });
  t.regex(error?.message ?? '', /already has 10000 open notify streams: end some/);
  const [first] = streams;
  if (first !== undefined) clients.release(first);
  t.notThrows(() => clients.acquire(home, dial));
});
