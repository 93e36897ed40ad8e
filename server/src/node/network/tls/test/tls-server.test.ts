import { once } from 'node:events';
import { type AddressInfo, connect as connectSocket } from 'node:net';
import { connect, type TLSSocket } from 'node:tls';
import test from 'ava';
import { Authority } from '../../../../../test/transport/authority.ts';
import { tlsServer } from '../tls-server.ts';

test('TLS sessions are not resumed, so each connection shows a certificate', async (t) => {
  const by = Authority.for(t);
  const current = by.certificates('node-1');
  const events = { accept: () => undefined, onStranger: t.fail };
  const server = tlsServer({ kind: 'mutual-tls', current }, events);
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const { authority: ca, certificate: cert, key } = current;
  const dial = (session?: Buffer): TLSSocket =>
    connect({ host: '127.0.0.1', port, ca, cert, key, session }).resume();
  const first = dial();
  const [session] = await once(first, 'session');
  const second = dial(session);
  const [accepted] = await once(server, 'secureConnection');
  const isReused = accepted.isSessionReused();
  for (const socket of [first, second]) socket.destroy();
  server.close();
  t.false(isReused);
});

test('a TLS handshake that never finishes is ended and reported', async (t) => {
  const by = Authority.for(t);
  const current = by.certificates('node-1');
  const reported = new Promise<string>((resolve) => {
    const onStranger = (_host: string, message: string): void => resolve(message);
    const options = { accept: () => undefined, onStranger, handshakeMs: 10 };
    const server = tlsServer({ kind: 'mutual-tls', current }, options);
    server.listen(0, '127.0.0.1', () => {
      const silent = connectSocket((server.address() as AddressInfo).port, '127.0.0.1').resume();
      silent.once('close', () => server.close());
    });
  });
  t.regex(await reported, /handshake timeout/);
});
