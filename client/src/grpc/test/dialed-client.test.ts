import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import test from 'ava';
import { Dialer } from '../dialer.ts';

test('a client that is closed before its address is resolved never connects', async (t) => {
  let connections = 0;
  const server = createServer((socket) => {
    connections += 1;
    socket.destroy();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close());
  const { port } = server.address() as AddressInfo;
  const client = new Dialer({ tls: undefined }).dial(`127.0.0.1:${port}`);
  client.getChannel().getConnectivityState(true);
  client.close();
  // grpc-js reports the address in the next turn, and would then connect.
  for (let turn = 0; turn < 5; turn += 1) await new Promise(setImmediate);
  await once(connect(port, '127.0.0.1').resume(), 'close');
  t.is(connections, 1);
});
