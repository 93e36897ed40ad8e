import test from 'ava';
import { historyPage, type PageRequest, type PageSources } from '../history-page.ts';

test('a page that fails counts the jobs that it has removed [13.9]', async (t) => {
  const found = { jobs: [], before: 0, restMs: 0, sinceMs: 0, isCut: false, removed: 3 };
  const lineage = { groups: [1, 2], layout: 0 };
  const sources = {
    clock: { monotonicMs: () => 0 },
    map: { lineage, placement: () => undefined, node: () => undefined },
    leaderOf: (partition: number) => (partition === 1 ? undefined : 1),
    invoke: (_node: number, _request: object, answer: (its: object) => void) => answer(found),
  } as unknown as PageSources;
  const counts: number[] = [];
  const request = { max: 1, cursor: '', onRemoved: (count: number) => void counts.push(count) };
  t.like(await historyPage(sources, request as PageRequest), { reason: 'NO_LEADER' });
  t.deepEqual(counts, [3]);
});
