import { encodeValue, fieldPaths, initialPartitionOf } from '@tuplet/proto';
import test from 'ava';
import { RouterBench, space } from '../../../../test/router/bench.ts';
import type { LogIndex, PartitionId, Slot, Term } from '../../../base/ids.ts';
import { routingOf } from '../../../core/cluster/space-checks.ts';

test('T8: a get of keys in two partitions is answered only when both have confirmed their reads [15.1]', (t) => {
  const slot = routingOf(space).slotOfTag('account') as Slot;
  const [parent, child] = [initialPartitionOf(slot, 4), 5] as [PartitionId, PartitionId];
  const keys = { space: space.id, tags: ['account'], key: fieldPaths.slice(1, 2), hash: 2 ** 31 };
  const index = 1 as LogIndex;
  const split = {
    parent,
    child,
    cut: { slot, keys },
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
  for (const { to, message } of bench.sent()) {
    const read = { partition: to, leadership: 1 as Term, counter: 1, taken: 0 };
    const missing = message.kind === 'get' ? [...message.keys.keys()] : [];
    bench.reply(message, to, { kind: 'found', tuples: [], missing, read });
  }
  bench.clock.turn();
  t.deepEqual(answers, []);
  const validations = bench.sent().filter(({ message }) => message.kind === 'validate');
  t.deepEqual(new Set(validations.map(({ to }) => to)), new Set([parent, child]));
  for (const { to, message } of validations) bench.reply(message, to, { kind: 'done' });
  bench.clock.turn();
  t.like(answers, [{ kind: 'found' }]);
});
