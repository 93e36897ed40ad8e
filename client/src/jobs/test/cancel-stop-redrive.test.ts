import test from 'ava';
import type { SpaceCalls } from '../../calls/space-calls.ts';
import { TupletError } from '../../error.ts';
import { Space } from '../../space.ts';
import { discard } from '../cancel-stop-redrive.ts';

test('if a call for several tuples fails midway, the error says how many tuples it has changed', async (t) => {
  let sent = 0;
  const calls = {
    count: async () => 3,
    find: async () => [
      ['job', 1],
      ['job', 2],
      ['job', 3],
    ],
    plain: async () => {
      sent += 1;
      if (sent === 3) throw TupletError.from(new Error('no permission'));
      return true;
    },
  } as unknown as SpaceCalls;
  const error = await t.throwsAsync(
    discard(calls, Space.prototype.discard, ['job', 1], undefined),
    { instanceOf: TupletError },
  );
  t.regex(error.message, /^discard: .*no permission.*; 2 tuples were changed before$/);
  t.false(error.definite);
});
