import test from 'ava';
import type { CallId } from '../../../../../base/ids.ts';
import type { CallPorts } from '../../requests/call.ts';
import type { TakeRequest } from '../../requests/request.ts';
import type { RoutedSpace } from '../../routing/routing.ts';
import { OwnTransaction } from '../own-transaction.ts';
import { takeAcross } from '../take-across.ts';

test('a take of several tuples has the age of its call, even if its first search was slow [16.2]', (t) => {
  let nowMs = 100;
  const ports = { nowMs: () => nowMs, ageOfNow: () => 1 } as CallPorts;
  const space = () => ({ record: { name: 'jobs' } }) as RoutedSpace;
  const own = new OwnTransaction(ports, 1 as CallId, space, 60_000);
  const calls = takeAcross(own, { min: 2, max: 2, waitedMs: 5 } as TakeRequest);
  calls.next();
  nowMs += 20;
  const need = { template: '', count: 2, takes: true };
  const place = { owner: 1, isJob: false, sinceMs: 7_000, need };
  calls.next([{ kind: 'found', tuples: [], delivery: undefined, place }]);
  t.is(own.place?.sinceMs, 7_000 - 20 - 5);
});
