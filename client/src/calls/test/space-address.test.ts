import test from 'ava';
import { TupletError } from '../../base/error.ts';
import { timedOut } from '../../engine/client-errors.ts';
import { SpaceAddress } from '../space-address.ts';

test('a space is addressed by name until its id and epoch are known', async (t) => {
  const space = { id: 3, mapEpoch: 9, routingName: 'jobs', partitions: 16 };
  const admin = { describeSpace: () => Promise.resolve(space) };
  const address = new SpaceAddress('jobs', admin);
  const named = address.reference;
  await address.resolve();
  t.notDeepEqual(address.reference, named);
});

test('a deleted space is addressed by name again, in case it is recreated', async (t) => {
  const space = { id: 3, mapEpoch: 9, routingName: 'jobs', partitions: 16 };
  let answer = () => Promise.resolve(space);
  const address = new SpaceAddress('jobs', { describeSpace: () => answer() });
  const named = address.reference;
  await address.resolve();
  const info = { code: 'NOT_FOUND', definite: true, retryable: false, message: 'gone' } as const;
  answer = () => Promise.reject(new TupletError({ reason: 'SPACE_NOT_FOUND', ...info }));
  await t.throwsAsync(address.resolve(), { instanceOf: TupletError });
  t.deepEqual(address.reference, named);
  t.false(address.isKnown);
});

test('calls share a lookup, and a busy server gets more time for each subsequent one', async (t) => {
  const timeouts: unknown[] = [];
  const describeSpace = (_name: string, { timeoutMs }: { timeoutMs: number }) => {
    timeouts.push(timeoutMs);
    return Promise.reject(timedOut(true, timeoutMs, undefined));
  };
  const address = new SpaceAddress('jobs', { describeSpace });
  for (let round = 0; round < 5; round += 1)
    await Promise.allSettled([address.resolve(), address.resolve()]);
  t.deepEqual(timeouts, [2_000, 4_000, 8_000, 16_000, 16_000]);
});
