import test from 'ava';
import { asStored } from '../../tuples/answers.ts';
import { type CallInput, FindCall } from '../call.ts';

test('the listener for unconfirmed tuples cannot interrupt the engine', async (t) => {
  const heard: (readonly number[])[] = [];
  const input = { kind: {} } as CallInput;
  const call = new FindCall(input, asStored, 'maybe', (tupleIds) => heard.push(tupleIds));
  call.unconfirmed([7]);
  t.deepEqual(heard, []);
  await undefined;
  t.deepEqual(heard, [[7]]);
});
