import test from 'ava';
import { Call } from '../call.ts';

test('the listener for unconfirmed tuples cannot interrupt the engine', async (t) => {
  const heard: (readonly number[])[] = [];
  const call = new Call({ name: 'take', request: {}, timeoutMs: 1 }, () => {});
  call.onUnconfirmed = (tupleIds) => heard.push(tupleIds);
  call.unconfirmed([7]);
  t.deepEqual(heard, []);
  await undefined;
  t.deepEqual(heard, [[7]]);
});
