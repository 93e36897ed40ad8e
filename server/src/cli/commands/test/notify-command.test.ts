import type { TupleEvent } from '@tuplet/client';
import test from 'ava';
import { follow } from '../notify-command.ts';

test('the next event is requested only after the last one is written', async (t) => {
  let asked = 0;
  async function* events(): AsyncGenerator<TupleEvent<unknown>> {
    for (; asked < 100; asked += 1) yield { kind: 'written', tuple: ['x'] } as TupleEvent<unknown>;
  }
  const writes: (() => void)[] = [];
  const printed = (): Promise<boolean> =>
    new Promise((resolve) => writes.push(() => resolve(true)));
  const following = follow(events(), 'table', printed);
  for (let written = 0; written < 100; written += 1) {
    await new Promise(setImmediate);
    t.is(asked, written);
    writes.shift()?.();
  }
  await following;
});
