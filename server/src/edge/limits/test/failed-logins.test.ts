import test from 'ava';
import { FailedLogins } from '../failed-logins.ts';

test('after ten wrong credentials in a minute, each subsequent answer to that address takes longer', (t) => {
  let nowMs = 0;
  const logins = new FailedLogins(() => nowMs);
  const delays = (host: string): number[] => Array.from({ length: 25 }, () => logins.failed(host));
  const first = delays('10.0.0.1');
  t.deepEqual(first.slice(0, 13), [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 100, 200, 300]);
  t.is(first.at(-1), 1_000);
  t.is(logins.failed('10.0.0.2'), 0, 'another address');
  nowMs = 60_000;
  t.is(logins.failed('10.0.0.1'), 0, 'a minute later');
});
