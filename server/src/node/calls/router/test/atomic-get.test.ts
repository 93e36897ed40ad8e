import { encodeValue, fieldPaths, initialPartitionOf } from '@tuplet/proto';
import test from 'ava';
import { RouterBench, space } from '../../../../../test/router/bench.ts';
import type { LogIndex, PartitionId, Slot, Term } from '../../../../base/ids.ts';
import { routingOf } from '../../../../core/cluster/space-checks.ts';

const slot = routingOf(space).slotOfTag('account') as Slot;
const [parent, child] = [initialPartitionOf(slot, 4), 5] as [PartitionId, PartitionId];

/** Begins a get of keys in both partitions. */
function getAcross() {
  const keys = { space: space.id, tags: ['account'], key: fieldPaths.slice(1, 2), hash: 2 ** 31 };
  const index = 1 as LogIndex;
  const split = {
    parent,
    child,
    cut: { slot, tags: [{ ...keys, slot }] },
    index,
    revision: index,
    counter: 1,
    layout: 1,
  };
  const bench = new RouterBench({ splits: [split] });
  const { answers } = bench.call({
    kind: 'get',
    space: { name: space.name },
    tag: encodeValue('account'),
    keys: Array.from({ length: 20 }, (_, key) => encodeValue(key)),
  });
  return { bench, answers };
}

/** Answers the reads that were sent, and returns them. */
function findNothing(bench: RouterBench) {
  const sent = bench.sent();
  for (const { to, message } of sent) {
    const read = { partition: to, leadership: 1 as Term, counter: 1, taken: 0 };
    const missing = message.kind === 'get' ? [...message.keys.keys()] : [];
    bench.reply(message, to, { kind: 'found', tuples: [], missing, read });
  }
  bench.clock.turn();
  return sent.map(({ message }) => message);
}

test('T8: a get of keys in two partitions is answered only when both have confirmed their reads [15.1]', (t) => {
  const { bench, answers } = getAcross();
  findNothing(bench);
  t.deepEqual(answers, []);
  const validations = bench.sent().filter(({ message }) => message.kind === 'validate');
  t.deepEqual(new Set(validations.map(({ to }) => to)), new Set([parent, child]));
  for (const { to, message } of validations) bench.reply(message, to, { kind: 'done' });
  bench.clock.turn();
  t.like(answers, [{ kind: 'found' }]);
});

test('T8: a read of two partitions succeeds after a conflict if each round trip takes 4 s [15.1]', (t) => {
  const { bench, answers } = getAcross();
  const conflict = { kind: 'rejected', reason: 'CONFLICT', message: 'changed' } as const;
  for (const verdict of [conflict, { kind: 'done' } as const]) {
    bench.clock.advance(4_000);
    const read = findNothing(bench).find(({ kind }) => kind === 'get');
    t.like(read, { transaction: { lastAttemptMs: verdict === conflict ? 0 : 8_000 } });
    bench.clock.advance(4_000);
    for (const { to, message } of bench.sent()) bench.reply(message, to, verdict);
    bench.clock.turn();
  }
  t.like(answers, [{ kind: 'found' }]);
});
