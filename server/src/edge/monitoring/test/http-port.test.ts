import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { HandClock } from '../../../../test/router/bench.ts';
import { OperatorPort } from '../http-port.ts';

async function start(t: ExecutionContext) {
  const clock = new HandClock();
  const page = { status: 200, text: 'ok\n' } as const;
  const port = await OperatorPort.open('127.0.0.1:0', clock, () => page);
  t.teardown(() => port.close());
  const silent = async (): Promise<Socket> => {
    const socket = connect(Number(port.address.split(':')[1]), '127.0.0.1');
    socket.on('error', () => undefined).resume();
    t.teardown(() => socket.destroy());
    await once(socket, 'connect');
    return socket;
  };
  const poll = async (): Promise<number> => (await fetch(`http://${port.address}/livez`)).status;
  return { clock, silent, poll };
}

test('health checks are answered even if silent connections use up the limit', async (t) => {
  const { silent, poll } = await start(t);
  for (let each = 0; each < 128; each += 1) await silent();
  t.is(await poll(), 200);
});

test('a silent connection is closed after its time limit', async (t) => {
  const { clock, silent, poll } = await start(t);
  const closed = once(await silent(), 'close');
  // The port accepts connections in order, so it knows the silent one now.
  await poll();
  clock.advance(30_000);
  await closed;
  t.pass();
});
