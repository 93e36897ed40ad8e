import { decodeTuple } from '@tuplet/proto';
import type { WriteRequest } from '@tuplet/proto/contract';
import test from 'ava';
import { Space } from '../space.ts';

test('a getter in a tuple can call the space without damage to earlier tuples', (t) => {
  const requests: WriteRequest[] = [];
  const engine = {
    hasRoomFor: () => true,
    start: ({ request }: { request: { value: WriteRequest } }) => requests.push(request.value),
  };
  const space = new Space(
    { engineFor: () => engine } as never,
    {} as never,
    { name: 's' } as never,
    false,
  );
  const record = {
    get x(): number {
      void space.write(['inner']);
      return 1;
    },
  };
  void space.writeMany([['first'], ['second', record]] as never);
  t.deepEqual(
    requests.at(-1)?.items.map(({ tuple }) => decodeTuple(tuple ?? new Uint8Array())[0]),
    ['first', 'second'],
  );
});
