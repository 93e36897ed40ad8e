/** The depths of results, and the room that they give, within one partition and across two (semantics 10.4). */

import { decodeTuple, scheduleTag, type Value } from '@tuplet/proto';
import test from 'ava';
import { present } from '../../../../base/assert.ts';
import { limits } from '../../../../base/limits.ts';
import type { Query, RequestedPart } from '../../../../schema/gen/coordination.ts';
import type { StoredTuple } from '../../../../schema/gen/results.ts';
import { noRow } from '../../../partition/store/rows.ts';
import {
  completing,
  numbered,
  type TestChange,
  writing,
} from '../../../partition/test/testing-changes.ts';
import {
  any,
  define,
  deliverBetween,
  handed,
  mutate,
  newGroup,
  newTuple,
  noQuotas,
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

const jobs = template('job', any, any);
const claim = { timeoutMs: undefined, failuresMax: 3, detached: false };
const results = [1, 2].map((part) => writing(newTuple('result', part)));
let sessions = 0;

function claimNext(group: TestingPartition, more: Partial<Query> = {}): StoredTuple | undefined {
  sessions += 1;
  const asked = query(jobs, { claim, ...more });
  group.receive(1, take(group, operation(withSession(group, sessions), 1), jobs, { query: asked }));
  group.settle();
  return group.take('result').flatMap(handed)[0];
}

/** Writes and claims a job, and returns the change that completes it. */
function completionAt(group: TestingPartition, depth: number): TestChange {
  put(group, { ...newTuple('job', 'a', 1), depth });
  const { id: tuple, revision } = present(claimNext(group), 'the job is ready');
  return completing({ tuple, revision });
}

function part({ partition }: TestingPartition, ...changes: TestChange[]): RequestedPart {
  return { partition, changes: numbered(changes), reads: [] };
}

function sendCommit(home: TestingPartition, ...parts: RequestedPart[]): void {
  home.receive(1, mutate(home, undefined, { kind: 'commit', space: testSpace, age: 1, parts }));
  home.settle();
}

function answerOf(home: TestingPartition): string | undefined {
  return home.take('result')[0]?.result.kind ?? home.take('rejected')[0]?.reason;
}

function depthsOf({ state: { tuples } }: TestingPartition, tag: Value): (number | undefined)[] {
  const all: StoredTuple[] = [];
  for (let row = tuples.oldest(testSpace); row !== noRow; row = tuples.rows.next(row))
    all.push(tuples.stored(row));
  return all.filter(({ bytes }) => decodeTuple(bytes)[0] === tag).map(({ depth }) => depth);
}

function useFirstReserve(group: TestingPartition): void {
  group.full = 'memory';
  group.usedReserveBytes = limits.workReserveBytes;
}

for (const [depth, answer, depths] of [
  [0, 'MEMORY_FULL', []],
  [2, 'committed', [3, 3]],
] as const) {
  test(`T15: a full home asks for the depth ${depth} of a job in another partition [10.4]`, (t) => {
    const [home, there] = [newGroup(1), newGroup(2)];
    const completion = completionAt(there, depth);
    useFirstReserve(home);
    sendCommit(home, part(home, ...results), part(there, completion));
    deliverBetween(home, there);
    t.deepEqual([answerOf(home), depthsOf(home, 'result')], [answer, depths]);
    home.pass(5_000);
    t.is(answerOf(home), undefined, 'no attempt stays open until it times out');
  });

  test(`T15: a home with room asks for the depth ${depth} when a part has none [10.4]`, (t) => {
    const [home, there, full] = [newGroup(1), newGroup(2), newGroup(3)];
    const completion = completionAt(there, depth);
    useFirstReserve(full);
    const own = part(home, writing(newTuple('log', 1)));
    sendCommit(home, own, part(there, completion), part(full, ...results));
    deliverBetween(home, there, full);
    t.deepEqual([answerOf(home), depthsOf(full, 'result')], [answer, depths]);
    t.is(there.state.intents.count, 0);
  });
}

for (const [job, result] of [
  [1, 2],
  [200, 8],
] as const)
  test(`within a quota, a job of depth ${job} in another partition has results of depth ${result} [10.4]`, (t) => {
    const [home, there] = [newGroup(1), newGroup(2)];
    home.map.quotas = new Map([[testSpace, { ...noQuotas, tuplesMax: 100 }]]);
    sendCommit(home, part(home, ...results), part(there, completionAt(there, job)));
    deliverBetween(home, there);
    t.deepEqual(depthsOf(home, 'result'), [result, result]);
  });

test('a commit with two claims has the depth of the first [10.4]', (t) => {
  const group = newGroup();
  const { changes } = part(group, completionAt(group, 2), completionAt(group, 0), ...results);
  useFirstReserve(group);
  // The router puts each claim before the other changes.
  const sent = [...changes.slice(0, 2).reverse(), ...changes.slice(2)];
  sendCommit(group, { partition: group.partition, changes: sent, reads: [] });
  t.deepEqual(depthsOf(group, 'result'), [3, 3]);
});

test('on a full node, the next run of a schedule does not get deeper [10.4]', (t) => {
  const group = newGroup();
  const completion = completionAt(group, 0);
  group.full = 'memory';
  sendCommit(group, part(group, completion, writing(newTuple(scheduleTag, 'next')), ...results));
  t.deepEqual([depthsOf(group, scheduleTag), depthsOf(group, 'result')], [[undefined], [1, 1]]);
});

test('a take of deeper jobs does not read the backlog [10.4]', (t) => {
  const group = newGroup();
  for (let thousand = 0; thousand < 20; thousand += 1)
    put(group, ...Array.from({ length: 1_000 }, (_, at) => newTuple('job', 'old', at)));
  put(group, { ...newTuple('job', 'deeper', 0), depth: 1 });
  const { rows } = group.state.tuples;
  const depthOf = rows.depth.bind(rows);
  let looks = 0;
  rows.depth = (row) => {
    looks += 1;
    return depthOf(row);
  };
  t.is(claimNext(group, { deeperThan: 0 })?.depth, 1);
  t.true(looks < 10, `${looks} jobs were read`);
});

test('T14: a take of the newest job waits for an intent that can come first in its queue [10.4]', (t) => {
  const [home, there] = [newGroup(1), newGroup(2)];
  define(there, 'job', { isOrdered: true });
  const [log, job] = [newTuple('log', 1), newTuple('job', 'b', 1)];
  sendCommit(home, part(home, writing(log)), part(there, writing(job)));
  // With an entry in flight, the intent does not lock its tag.
  there.receive(1, write(there, undefined, newTuple('job', 'a', 1)));
  for (const { message } of home.between.splice(0)) there.receiveLeader(message);
  there.settle();
  useFirstReserve(there);
  t.is(claimNext(there, { isPipeline: true }), undefined);
});
