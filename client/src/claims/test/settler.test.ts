import test from 'ava';
import { timedOut } from '../../engine/reasons.ts';
import { TupletError } from '../../error.ts';
import { invalidArgument } from '../../tuples/value.ts';
import { Settler } from '../settler.ts';

/** The id of a tuple in partition 1 or 2. */
const idIn = (partition: number, counter: number): number => partition * 2 ** 44 + counter;

/** A settler whose requests are recorded. An item is named by its revision, and `answer` gets all of them. */
function settlerWith(answer: (items: number[]) => number[]): {
  readonly requests: number[][];
  readonly unsent: Set<() => void>;
  settle(id: number, item: number, results?: number): Promise<string>;
} {
  const requests: number[][] = [];
  const unsent = new Set<() => void>();
  const settler = new Settler(
    async (items) => {
      const numbers = items.map((item) => item.claim?.revision ?? 0);
      requests.push(numbers);
      return { lost: answer(numbers), stopped: [] };
    },
    { unsent, soon: setImmediate },
  );
  return {
    requests,
    unsent,
    settle: (id, item, results = 0) =>
      settler
        .settle(
          {
            claim: { tupleId: id, revision: item },
            outcome: { kind: 'complete', value: { results: Array(results).fill({}) } },
          },
          undefined,
        )
        .then(
          () => 'settled',
          (error: unknown) => TupletError.from(error).reason,
        ),
  };
}

test('claims that end together share one request per partition', async (t) => {
  const { requests, settle } = settlerWith((items) => (items[0] === 1 ? [1] : []));
  const outcomes = await Promise.all([
    settle(idIn(1, 1), 1),
    settle(idIn(2, 1), 2),
    settle(idIn(1, 2), 3),
    settle(idIn(1, 3), 4, 1),
  ]);
  t.deepEqual(outcomes, ['settled', 'settled', 'CLAIM_LOST', 'settled']);
  t.deepEqual(requests, [[1, 3], [2], [4]]);
});

test('a request has at most 1,000 results', async (t) => {
  const { requests, settle } = settlerWith(() => []);
  const items = Array.from({ length: 11 }, (_, item) => item);
  await Promise.all(items.map((item) => settle(idIn(1, item), item, 100)));
  t.deepEqual(requests, [items.slice(0, 10), [10]]);
});

test('an invalid item does not keep the others from being settled', async (t) => {
  const { requests, settle } = settlerWith((items) => {
    if (items.includes(2)) throw invalidArgument(new TypeError('a result is too large'));
    return [];
  });
  const outcomes = await Promise.all([1, 2, 3].map((item) => settle(idIn(1, item), item)));
  t.deepEqual(outcomes, ['settled', 'REQUEST_INVALID', 'settled']);
  t.deepEqual(requests, [[1, 2, 3], [1], [2], [3]]);
});

test('claims whose tuples are too large together are settled in halves [5.12]', async (t) => {
  const { requests, settle } = settlerWith((items) => {
    if (items.length <= 2) return [];
    const info = { code: 'INVALID_ARGUMENT', definite: false, retryable: false } as const;
    throw new TupletError({ reason: 'REQUEST_TOO_LARGE', message: 'too large', ...info });
  });
  const outcomes = await Promise.all([1, 2, 3, 4].map((item) => settle(idIn(1, item), item)));
  t.deepEqual(new Set(outcomes), new Set(['settled']));
  t.deepEqual(requests.slice(1), [
    [1, 2],
    [3, 4],
  ]);
});

test('an unanswered claim is not settled twice', async (t) => {
  const { requests, settle } = settlerWith(() => {
    throw timedOut(false, 5, undefined);
  });
  t.is(new Set(await Promise.all([settle(idIn(1, 1), 1), settle(idIn(1, 2), 2)])).size, 1);
  t.deepEqual(requests, [[1, 2]]);
});

test('a closing client sends the remaining results', async (t) => {
  const { requests, unsent, settle } = settlerWith(() => []);
  const settled = settle(idIn(1, 1), 1);
  for (const send of unsent) send();
  t.deepEqual(requests, [[1]]);
  await settled;
  t.is(requests.length + unsent.size, 1);
});
