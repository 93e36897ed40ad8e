import { once } from 'node:events';
import { type AddressInfo, connect } from 'node:net';
import test from 'ava';
import { hostClock } from '../../../node/system/clock.ts';
import { ClientPort } from '../client-port.ts';

test('a connection that the node has ended closes, even if the client keeps it open [10.10]', async (t) => {
  const port = new ClientPort({
    tls: undefined,
    clock: { ...hostClock, after: (_, run) => hostClock.after(1, run) },
    onConnection: () => {},
    accept: (socket) => socket.end('goodbye'),
    onStranger: () => {},
  });
  t.teardown(() => port.close());
  await once(port.server.listen(0, '127.0.0.1'), 'listening');
  const { address: host, port: number } = port.server.address() as AddressInfo;
  const client = connect({ host, port: number, allowHalfOpen: true });
  t.teardown(() => client.destroy());
  const [socket] = await once(port.server, 'connection');
  await once(socket, 'close');
  t.is(String(await once(client, 'data')), 'goodbye');
});
