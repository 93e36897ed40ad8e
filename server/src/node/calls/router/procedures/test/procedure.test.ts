import test from 'ava';
import { RouterBench, space } from '../../../../../../test/router/bench.ts';

test('procedures that are answered together continue in several turns [10.15]', (t) => {
  const bench = new RouterBench();
  const request = { kind: 'list-readers', space: { name: space.name } } as const;
  const calls = Array.from({ length: 1_000 }, () => bench.call(request));
  const answered = (): number => calls.filter(({ answers }) => answers.length > 0).length;
  for (const { to, message } of bench.sent())
    bench.reply(message, to, { kind: 'readers', readers: [] });
  bench.clock.turn();
  t.true(answered() < calls.length);
  for (const _ of Array(10)) bench.clock.turn();
  t.is(answered(), calls.length);
});
