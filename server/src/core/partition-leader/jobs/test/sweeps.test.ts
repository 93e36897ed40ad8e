import test from 'ava';
import type { SessionId } from '../../../../base/ids.ts';
import { namesTupleState, type TupleState } from '../../../../schema/gen/results.ts';
import { stateNumbers } from '../../../partition/store/rows.ts';
import { totalOf } from '../../../partition/store/tuple-store.ts';
import {
  any,
  newGroup,
  newTuple,
  operation,
  put,
  query,
  type TestingPartition,
  take,
  template,
  testSpace,
  withSession,
  write,
} from '../../test/testing-bed.ts';

/** A group in which each entry returns one tuple, and a session that has claimed some other tuples. */
function withClaims(count: number): { group: TestingPartition; session: SessionId } {
  const group = newGroup(1, { batchTuplesMax: 1 });
  const session = withSession(group);
  for (let number = 1; number <= count; number += 1) {
    claim(group, session, number);
    put(group, newTuple('other', number));
  }
  return { group, session };
}

/** Lets the session wait for the tuple with this number. */
function claim(group: TestingPartition, session: SessionId, number: number): void {
  const all = template(any, number);
  const asked = query(all, { claim: { timeoutMs: undefined, failuresMax: 3, detached: false } });
  group.receive(1, take(group, operation(session, number), all, { query: asked }));
}

function cancelJobs(group: TestingPartition, states: readonly TupleState[]): void {
  const bits = states.reduce((sum, state) => sum | (1 << stateNumbers[state]), 0);
  const selection = { space: testSpace, template: template('job', any), states: bits };
  const change = { kind: 'cancel', reason: 'no' } as const;
  group.receive(2, { kind: 'sweep', call: 20, selection, change, round: 'only' });
}

/** Applies one entry in each turn until the sweep is answered. Returns how many tuples are left then. */
function tuplesAtAnswer(group: TestingPartition): number | undefined {
  group.leader?.flush();
  while (group.take('counted').length === 0) if (group.commit(1) === 0) return undefined;
  return totalOf(group.state.tuples.counts(testSpace));
}

for (const states of [namesTupleState, ['ready', 'claimed'] as const])
  test(`a cancel of ${states.length} states waits for a job that returns from an ended session [5.29]`, (t) => {
    for (const older of [1, 2, 3]) {
      const { group, session } = withClaims(older);
      claim(group, session, 9);
      put(group, newTuple('job', 9));
      group.leader?.logCommand({ kind: 'end', session }, () => undefined);
      cancelJobs(group, states);
      t.is(tuplesAtAnswer(group), older);
    }
  });

test('a cancel also waits for a returning job that has appeared while it lasted [5.29]', (t) => {
  const { group, session } = withClaims(1);
  put(group, newTuple('job', 8));
  claim(group, session, 9);
  group.receive(1, write(group, undefined, newTuple('job', 9)));
  cancelJobs(group, namesTupleState);
  group.leader?.flush();
  group.leader?.logCommand({ kind: 'end', session }, () => undefined);
  t.is(tuplesAtAnswer(group), 1);
});
