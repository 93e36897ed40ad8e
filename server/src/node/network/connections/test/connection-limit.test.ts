import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import test from 'ava';
import { HandClock } from '../../../../../test/router/bench.ts';
import { ConnectionLimit } from '../connection-limit.ts';

/** A limit of `max` connections with 2 s each, and sockets for it. */
function bench(max: number) {
  const clock = new HandClock();
  const closed: string[] = [];
  const onClosed = (host: string): number => closed.push(host);
  const limit = new ConnectionLimit({ clock, max, newMs: 2_000, onClosed });
  let port = 0;
  /** Connects, and returns the peer's name as gRPC reports it. */
  const connect = (host: string): string => {
    port += 1;
    const socket = new EventEmitter() as unknown as Socket;
    const destroy = (): boolean => socket.emit('close');
    limit.add(Object.assign(socket, { remoteAddress: host, remotePort: port, destroy }));
    return `${host}:${port}`;
  };
  return { clock, limit, connect, closed };
}

test('a connection without a hello is closed after its time limit', (t) => {
  const { clock, limit, connect, closed } = bench(10);
  limit.keep(connect('a'));
  limit.extend(connect('b'), 5_000);
  connect('c');
  clock.advance(2_000);
  t.deepEqual(closed, ['c']);
  clock.advance(3_000);
  t.deepEqual(closed, ['c', 'b']);
  t.is(limit.size, 1);
  t.is(clock.timers, 0);
});

test('a flood of connections from one address does not displace other addresses', (t) => {
  const { limit, connect, closed } = bench(10);
  limit.keep(connect('peer'));
  connect('slow');
  for (let each = 0; each < 1_000; each += 1) connect('flood');
  t.is(limit.size, 10);
  connect('other');
  t.deepEqual(new Set(closed), new Set(['flood']));
});

test('a new connection replaces a silent one, even from the same address', (t) => {
  const { limit, connect, closed } = bench(10);
  for (let each = 0; each < 100; each += 1) connect('load-balancer');
  const peer = connect('load-balancer');
  for (let each = 0; each < 9; each += 1) connect('load-balancer');
  limit.keep(peer);
  const before = closed.length;
  for (let each = 0; each < 100; each += 1) connect('load-balancer');
  t.is(closed.length, before + 100);
  t.is(limit.size, 10);
});

test('connections in use are never closed for new ones', (t) => {
  const { limit, connect, closed } = bench(3);
  for (const host of ['a', 'a', 'a']) limit.keep(connect(host));
  connect('b');
  t.deepEqual(closed, ['b']);
  t.is(limit.size, 3);
});
