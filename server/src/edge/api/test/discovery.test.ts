import { once } from 'node:events';
import { Client, type ClientDuplexStream, credentials, status } from '@grpc/grpc-js';
import test, { type ExecutionContext } from 'ava';
import { methods } from '../../../../test/gateway/client.ts';
import { healthOf } from '../../../../test/gateway/health.ts';
import { start } from '../../../../test/gateway/start.ts';
import { addressOf } from '../../../base/address.ts';
import { startTestNode } from '../../../lifecycle/test-node.ts';

test('health checks work for the node and for each service', async (t) => {
  const { node } = await start(t);
  for (const service of ['', 'tuplet.v1.TupleSpaceService', 'tuplet.v1.AdminService'])
    t.is(await healthOf(node.address, service), 'SERVING');
  await t.throwsAsync(healthOf(node.address, 'tuplet.v1.None'));
});

function openReflection(t: ExecutionContext, address: string): ClientDuplexStream<Buffer, Buffer> {
  const client = new Client(address, credentials.createInsecure());
  t.teardown(() => client.close());
  return client.makeBidiStreamRequest(
    '/grpc.reflection.v1.ServerReflection/ServerReflectionInfo',
    (bytes: Buffer) => bytes,
    (bytes: Buffer) => bytes,
  );
}

test('reflection finds the file of an enum value', async (t) => {
  const { node } = await start(t);
  const stream = openReflection(t, node.address);
  const symbol = Buffer.from('tuplet.v1.TUPLE_STATE_READY');
  stream.end(Buffer.from([0x22, symbol.length, ...symbol]));
  t.true(Buffer.concat(await stream.toArray()).includes('TUPLE_STATE_DEAD'));
});

test('an invalid request for reflection fails only its stream', async (t) => {
  const { node } = await start(t);
  const stream = openReflection(t, node.address);
  // The name of a file, whose 9 bytes are missing.
  stream.resume().write(Buffer.from([0x1a, 9]));
  t.like(await once(stream, 'error'), [{ code: status.INVALID_ARGUMENT }]);
  t.is(await healthOf(node.address, ''), 'SERVING');
});

test('two nodes with port 0 get different ports on loopback', async (t) => {
  const one = await startTestNode();
  const two = await startTestNode();
  t.teardown(() => Promise.all([one.close(), two.close()]));
  t.not(one.address, two.address);
  t.regex(one.address, /^127\.0\.0\.1:\d+$/);
});

test('an address consists of host and port', (t) => {
  t.deepEqual(addressOf('localhost:7447'), { host: 'localhost', port: 7447 });
  t.deepEqual(addressOf('[::1]:0'), { host: '::1', port: 0 });
  for (const wrong of ['', '7447', 'host:', 'host:99999', '::1:7447', 'host:port'])
    t.throws(() => addressOf(wrong), { message: /host:port/ }, wrong);
});

test('a name can be quoted even if it is cut within a character', async (t) => {
  const { client } = await start(t);
  const name = `${'x'.repeat(127)}\u{1f600}`;
  const { reason } = await client.failure(methods.count, { space: name });
  t.is(reason, 'SPACE_NOT_FOUND');
});
