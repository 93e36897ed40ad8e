/** A call to several partitions must not be reported as definitely failed if it may have acted in one. */
import { fieldPaths, initialPartitionOf } from '@tuplet/proto';
import test from 'ava';
import { any, RouterBench, space, template } from '../../../../../test/router/bench.ts';
import {
  idIn,
  type LogIndex,
  type PartitionId,
  type Slot,
  type TupleId,
} from '../../../../base/ids.ts';
import { routingOf } from '../../../../core/cluster/space-checks.ts';
import type { Definition } from '../../../../schema/gen/log.ts';

const slot = routingOf(space).slotOfTag('account') as Slot;
const [parent, child] = [initialPartitionOf(slot, 4), 5] as [PartitionId, PartitionId];
const key = fieldPaths.slice(1, 2);
const jobs = { name: space.name };

function splitBench(): RouterBench {
  const cut = { slot, tags: [{ space: space.id, slot, tags: ['account'], key, hash: 2 ** 31 }] };
  const index = 100 as LogIndex;
  const split = { parent, child, cut, index, revision: index, counter: 100, layout: 1 };
  return new RouterBench({ splits: [split] });
}

test('a cancel by id is in doubt if one partition has no leader and the other does not answer [10.5]', (t) => {
  for (const leaderless of [parent, child]) {
    const bench = splitBench();
    bench.lead(leaderless, undefined);
    const tuple = idIn(parent, 1) as TupleId;
    const { answers } = bench.call({
      kind: 'cancel',
      space: jobs,
      operation: undefined,
      tuple,
      reason: 'no',
      deletes: true,
    });
    bench.clock.advance(30_000);
    t.like(answers[0], { reason: 'OUTCOME_UNKNOWN' });
  }
});

test('a definition is in doubt once its first partition has accepted it [10.5]', (t) => {
  const bench = splitBench();
  const definition = { tags: ['account'], key, version: 2 } as Partial<Definition> as Definition;
  const request = { space: jobs, definition, canChange: true, isStep: true };
  const { answers } = bench.call({ kind: 'define', ...request });
  const first = bench.one('definitions');
  bench.lead(first.to === parent ? child : parent, undefined);
  bench.reply(first, first.to, { kind: 'definitions', definitions: [] });
  bench.clock.advance(30_000);
  t.like(answers[0], { reason: 'OUTCOME_UNKNOWN' });
});

test('a cancel by template is in doubt if one of its partitions rejects it [10.5]', (t) => {
  const bench = splitBench();
  const all = { space: jobs, template: template('account', any), states: ['ready'] } as const;
  const change = { kind: 'cancel', reason: '' } as const;
  const { answers } = bench.call({ kind: 'change-jobs', ...all, change, waitMs: 1_000 });
  const [first] = bench.sent();
  bench.reply(first?.message as { call: number }, child, {
    kind: 'rejected',
    reason: 'WAITERS_EXHAUSTED',
    message: 'busy',
  });
  t.like(answers[0], { reason: 'OUTCOME_UNKNOWN' });
});

/** Lets one partition accept a definition, and the other one report a split. */
function restartedDefine(layout: number) {
  const bench = splitBench();
  const definition = { tags: ['account'], key, version: 2 } as Partial<Definition> as Definition;
  const { answers } = bench.call({ kind: 'define', space: jobs, definition, canChange: true });
  const first = bench.one('definitions');
  bench.reply(first, first.to, { kind: 'definitions', definitions: [] });
  const second = bench.one('definitions');
  bench.reply(second, second.to, { kind: 'moved', layout });
  return { bench, answers };
}

test('a definition stays in doubt if a split restarts its call [10.5]', (t) => {
  const { bench, answers } = restartedDefine(2);
  bench.clock.advance(30_000);
  t.like(answers[0], { reason: 'OUTCOME_UNKNOWN' });
});

test('a definition stays in doubt if a busy leader rejects its restarted call [10.5]', (t) => {
  const { bench, answers } = restartedDefine(1);
  bench.clock.advance(200);
  const again = bench.one('definitions');
  bench.reply(again, again.to, { kind: 'rejected', reason: 'TOO_MANY_IN_FLIGHT', message: 'busy' });
  bench.clock.advance(30_000);
  t.like(answers[0], { reason: 'OUTCOME_UNKNOWN' });
});

test('if one partition rejects the steps of several jobs for good, the answer says which are left', (t) => {
  const bench = splitBench();
  const outcome = { kind: 'step', name: 'a', result: undefined } as const;
  const revision = 1 as LogIndex;
  const items = [1, 2].map((n) => ({ tuple: idIn(parent, n) as TupleId, revision, outcome }));
  const { answers } = bench.call({
    kind: 'settle',
    space: jobs,
    operation: undefined,
    items,
    many: true,
  });
  const rejection = { kind: 'rejected', reason: 'TUPLE_TOO_LARGE', message: '' } as const;
  const settled = { kind: 'result', result: { kind: 'settled', lost: [1] } } as const;
  for (const { to, message } of bench.sent())
    bench.reply(message, to, to === parent ? settled : rejection);
  t.like(answers, [{ kind: 'settled', lost: [1], failure: { reason: 'TUPLE_TOO_LARGE' } }]);
});
