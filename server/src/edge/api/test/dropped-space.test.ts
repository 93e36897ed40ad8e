import type { ServiceError } from '@grpc/grpc-js';
import * as contract from '@tuplet/proto/contract';
import test from 'ava';
import { failureOf, methods, type Pending } from '../../../../test/gateway/client.ts';
import { start, turns } from '../../../../test/gateway/start.ts';
import { any, template, tuple } from '../../../../test/router/bench.ts';

const admin = contract.AdminService.methods;
const space = 'jobs';

async function reasonOf(pending: Pending<unknown>): Promise<string> {
  try {
    await pending.answer;
  } catch (error) {
    return failureOf(error as ServiceError).reasonText;
  }
  return 'none';
}

test('calls that wait in a space end when it is dropped, wherever they wait', async (t) => {
  const { client } = await start(t);
  await client.call(admin.createSpace, { name: 'jobs' });
  const { sessionId } = await client.call(contract.SessionService.methods.openSession, {});
  const identity = (sequence: number): contract.OperationIdInit => ({
    kind: { kind: 'session', value: { sessionId, sequence, lowWatermark: 1 } },
  });
  const pinned = template('job', any);
  const open = template(any, 1);
  const wait = { seconds: 3_600, nanos: 0 };
  const waiting = [
    client.begin(methods.read, { space, template: pinned }),
    client.begin(methods.read, { space, template: open, wait }),
    client.begin(methods.read, { space, template: open, limit: 10 }),
    client.begin(methods.take, { space, template: pinned, wait }),
    client.begin(methods.take, { space, template: open }),
    client.begin(methods.take, { space, template: pinned, operation: identity(1) }),
    client.begin(methods.take, { space, template: open, operation: identity(2), wait }),
    client.begin(methods.take, { space, template: pinned, limit: 10, operation: identity(3) }),
  ];
  const elsewhere = client.begin(methods.take, { space: 'default', template: pinned });
  await client.call(methods.count, { space });
  await turns(20);
  // The node's clock does not move, so only the drop can end these calls.
  await client.call(admin.dropSpace, { name: 'jobs' });
  for (const pending of waiting) t.is(await reasonOf(pending), 'SPACE_NOT_FOUND');

  await client.call(admin.createSpace, { name: 'jobs' });
  await client.call(methods.write, { space, items: [{ tuple: tuple('job', 1) }] });
  const read = await client.call(methods.read, { space, template: pinned });
  t.is(read.found.length, 1, 'a take from the old space gets no tuple of the new one');
  await client.call(methods.write, { space: 'default', items: [{ tuple: tuple('job', 1) }] });
  t.is((await elsewhere.answer).found.length, 1);
});

test('writes to a dropped space are rejected, by name and by id', async (t) => {
  const { client } = await start(t);
  const { space: made } = await client.call(admin.createSpace, { name: 'jobs' });
  await client.call(methods.write, { space, items: [{ tuple: tuple('job', 1) }] });
  const { mapEpoch } = await client.call(admin.dropSpace, { name: 'jobs' });
  const bytes = tuple('job', 2);
  t.is(
    (await client.failure(methods.write, { space, items: [{ tuple: bytes }] })).reason,
    'SPACE_NOT_FOUND',
  );
  const write = { kind: 'write', value: { items: [{ tuple: bytes }] } } as const;
  const byId = async (epoch: number) =>
    (await client.byId({ spaceId: made?.id, mapEpoch: epoch }, write))?.reason;
  t.is(await byId(mapEpoch - 1), 'STALE_MAP');
  t.is(await byId(mapEpoch), 'SPACE_NOT_FOUND');
});
