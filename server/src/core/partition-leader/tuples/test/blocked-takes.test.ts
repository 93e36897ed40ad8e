import test from 'ava';
import type { TupleId } from '../../../../base/ids.ts';
import { rowBytes } from '../../search/comparison-costs.ts';
import {
  any,
  newGroup,
  newTuple,
  operation,
  put,
  register,
  type TestingPartition,
  take,
  template,
  withSession,
} from '../../test/testing-bed.ts';
import { ParkedCalls } from '../../wait-queue/parked-calls.ts';

const job = template('job', any);
const many = 100;

/** Counts the rows that searches look at. */
function countPolls({
  state: {
    tuples: { rows },
  },
}: TestingPartition): { count: number } {
  const looks = { count: 0 };
  const leaseEndMs = rows.leaseEndMs.bind(rows);
  rows.leaseEndMs = (row) => {
    looks.count += 1;
    return leaseEndMs(row);
  };
  return looks;
}

function jobs(): ReturnType<typeof newTuple>[] {
  return Array.from({ length: many }, (_, value) => newTuple('job', value));
}

test('takes that only find tuples reserved for others do not search again for each of them', (t) => {
  const group = newGroup();
  const session = withSession(group);
  put(group, ...jobs());
  for (let q = 1; q <= many; q += 1) group.receive(1, take(group, operation(session, q), job));
  t.is(group.pending.length, many);
  for (let q = many + 1; q <= 2 * many; q += 1) {
    group.receive(1, take(group, operation(session, q), job, { waitEnded: true }));
  }
  for (let q = 2 * many + 1; q <= 3 * many; q += 1) {
    group.receive(1, { ...register(group, operation(session, q), job), waitEnded: true });
  }
  t.deepEqual(group.kinds(), []);
  const looks = countPolls(group);
  while (group.pending.length > 1) group.commit(1);
  t.deepEqual([group.take('nothing').length, group.take('empty').length], [0, 0]);
  group.commit();
  t.deepEqual([group.take('nothing').length, group.take('empty').length], [many, many]);
  t.true(looks.count < 10 * many, `${looks.count} rows looked at`);
});

test('if many takes search again, each turn has a limit', (t) => {
  const group = newGroup(1, { comparedBytesMax: 3 * many * rowBytes });
  const session = withSession(group);
  put(group, ...jobs());
  for (let q = 1; q <= many; q += 1) group.receive(1, register(group, operation(session, q), job));
  const youngest = group.take('offer').pop();
  for (let q = many + 1; q <= 2 * many; q += 1) {
    group.receive(1, take(group, operation(session, q), job, { waitEnded: true }));
  }
  const { epoch } = group;
  const { offer = 0 } = youngest ?? {};
  const accepted = { operation: operation(session, many), call: many, epoch, offer };
  group.receive(1, { kind: 'accept', ...accepted });
  const looks = countPolls(group);
  group.commit();
  let turns = 1;
  for (; group.leader?.hasSlices === true; turns += 1) {
    // Without a limit, it would be 200 times as many.
    if (looks.count > 20 * many) t.fail(`${looks.count} rows looked at in one turn`);
    looks.count = 0;
    group.leader.flush();
  }
  t.true(turns >= many / 8, `${turns} turns`);
  t.deepEqual(group.take('nothing'), []);
  t.is(group.leader?.stats().blocked, many);
});

test('any number of calls can wait for one tuple', (t) => {
  const parked = new ParkedCalls();
  const tuple = 1 as TupleId;
  // More than the stack of a test thread can hold as arguments. A server's stack is smaller.
  const all = Array.from({ length: 600_000 }, () => (): void => undefined);
  for (const blocked of all) parked.park(tuple, blocked);
  parked.unpark(tuple);
  t.is(parked.late.size, all.length);
  t.is(parked.count, 0);
});
