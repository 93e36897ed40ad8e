import test from 'ava';
import { RouterBench, space, template } from '../../../../../../test/router/bench.ts';
import { isFailure } from '../../../../../schema/failure.ts';
import type { RoutedSpace, Target } from '../routing.ts';

function targetOf(routed: RoutedSpace, bytes: Uint8Array, lasts: boolean): Target {
  const target = routed.target(bytes, 'template', lasts);
  if (isFailure(target)) throw new Error(target.message);
  return target;
}

function start(): { routed: RoutedSpace; large: Uint8Array } {
  const routed = new RouterBench().router.spaces.resolve({ name: space.name });
  if (isFailure(routed)) throw new Error(routed.message);
  return { routed, large: template('x'.repeat(100_000)) };
}

for (const lasts of [false, true])
  test(`the steps of a call that ${lasts ? 'waits' : 'does not wait'} compile a large template once`, (t) => {
    const { routed, large } = start();
    const first = targetOf(routed, large, lasts);
    t.true(targetOf(routed, large, lasts) === first);
    t.true(targetOf(routed, large, false) === first);
  });

test('a call that waits gets a copy of a large template, even if an earlier step has compiled it', (t) => {
  const { routed } = start();
  const large = template('copied', 'x'.repeat(100_000));
  t.true(targetOf(routed, large, false).template.bytes.buffer === large.buffer);
  t.false(targetOf(routed, large, true).template.bytes.buffer === large.buffer);
});
