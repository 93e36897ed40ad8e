import test from 'ava';
import type { GroupId, LogIndex } from '../../../../base/ids.ts';
import type { MapOutcome, MapProblem } from '../../../../schema/gen/coordination.ts';
import type { MapCommand } from '../../../../schema/gen/map.ts';
import { Bench, type BenchNode, created } from '../../test/testing-transport.ts';

const settings = { like: undefined, tupleBytesMax: 1_000 };
const create: MapCommand = { kind: 'create-space', name: 'jobs', settings };

/** Two nodes. The second one leads the map. */
async function led(): Promise<Bench> {
  const bench = new Bench();
  bench.b.host.map.lead(3);
  await bench.settle();
  return bench;
}

/** Changes the map through a node, and returns the list of its outcomes. */
function change(at: BenchNode, command: MapCommand): string[] {
  const told: string[] = [];
  at.mesh.change(command, (outcome) =>
    told.push(outcome.kind === 'rejected' ? outcome.problem.reason : outcome.kind),
  );
  return told;
}

function rejection(reason: MapProblem['reason']): MapOutcome {
  return { kind: 'rejected', problem: { reason, field: '', message: 'no' } };
}

test("a change goes to the map's leader, and is answered when the caller's node shows it", async (t) => {
  const bench = await led();
  const told = change(bench.a, create);
  const other = change(bench.b, { kind: 'drop-space', name: 'old' });
  await bench.settle();
  t.deepEqual(bench.a.host.map.asked, []);
  t.deepEqual(
    bench.b.host.map.asked.map(({ command }) => command.kind),
    ['drop-space', 'create-space'],
  );
  bench.b.host.map.answer(rejection('SPACE_NOT_FOUND'));
  bench.b.host.map.answer(created('jobs', 3));
  await bench.settle();
  t.deepEqual(other, ['SPACE_NOT_FOUND']);
  t.deepEqual(told, []);
  bench.a.host.map.apply(3, 'jobs');
  await bench.settle();
  t.deepEqual(told, ['created']);
  t.is(bench.clock.timers, 0);
});

test('a change is answered after a while, even if the map of the node lags', async (t) => {
  const bench = await led();
  const told = [change(bench.a, create), change(bench.a, create)];
  await bench.settle();
  bench.b.host.map.answer(created('jobs', 3));
  bench.b.host.map.answer(rejection('SPACE_EXISTS'));
  await bench.pass(900);
  t.deepEqual(told, [[], []]);
  await bench.pass(100);
  t.deepEqual(told, [['created'], ['SPACE_EXISTS']]);
});

test('without a leader, a change waits and then fails as definite', async (t) => {
  const bench = new Bench();
  const told = change(bench.a, create);
  await bench.pass(9_900);
  t.deepEqual(told, []);
  await bench.pass(100);
  t.deepEqual(told, ['NO_LEADER']);
  bench.b.host.map.lead(3);
  await bench.settle();
  t.deepEqual(bench.b.host.map.asked, [], 'the failed change is not sent to the new leader');
});

test('a change that did not happen is sent to the next leader', async (t) => {
  for (const reason of ['NO_LEADER', 'SHUTTING_DOWN', 'SPACE_DROPPING'] as const) {
    const bench = await led();
    const told = change(bench.a, create);
    await bench.settle();
    bench.b.host.map.answer(rejection(reason));
    await bench.settle();
    bench.a.host.map.lead(4);
    await bench.pass(100);
    bench.a.host.map.answer(rejection('SPACES_EXHAUSTED'));
    await bench.settle();
    t.deepEqual(told, ['SPACES_EXHAUSTED']);
  }
});

test('a name that partitions still remove is retried as soon as the map changes', async (t) => {
  const bench = await led();
  const told = change(bench.a, create);
  await bench.settle();
  bench.b.host.map.answer(rejection('SPACE_DROPPING'));
  await bench.settle();
  t.is(bench.b.host.map.asked.length, 0);
  bench.a.host.map.apply(2);
  await bench.settle();
  t.is(bench.b.host.map.asked.length, 1);
  bench.b.host.map.answer(rejection('SPACE_DROPPING'));
  await bench.settle();
  bench.break();
  await bench.pass(10_000);
  t.deepEqual(told, ['SPACE_DROPPING']);
});

test('if a link breaks, the outcome of its changes is unknown, and late answers are ignored', async (t) => {
  const bench = await led();
  const told = change(bench.a, create);
  await bench.settle();
  bench.break();
  await bench.settle();
  t.deepEqual(told, ['OUTCOME_UNKNOWN']);
  bench.link();
  const next = change(bench.a, { kind: 'drop-space', name: 'old' });
  await bench.settle();
  bench.b.host.map.answer(created('jobs', 1));
  await bench.settle();
  t.deepEqual(next, []);
  bench.b.host.map.answer(rejection('SPACE_NOT_FOUND'));
  await bench.settle();
  t.deepEqual(next, ['SPACE_NOT_FOUND']);
});

test('a request that the map remembers is resent if its answer was lost', async (t) => {
  const bench = await led();
  const told = change(bench.a, { ...create, requestId: '0a' });
  await bench.settle();
  bench.break();
  await bench.settle();
  t.deepEqual(told, []);
  // The next leader may step down before it knows the outcome.
  bench.a.host.map.lead(4);
  await bench.pass(100);
  t.like(bench.a.host.map.asked[0]?.command, { name: 'jobs', requestId: '0a' });
  bench.a.host.map.answer(rejection('OUTCOME_UNKNOWN'));
  await bench.pass(100);
  bench.a.host.map.answer(created('jobs', 1));
  await bench.settle();
  t.deepEqual(told, ['created']);
});

test('a resent request that does not reach the map has an unknown outcome', async (t) => {
  const bench = await led();
  const told = change(bench.a, { ...create, requestId: '0a' });
  await bench.settle();
  bench.break();
  bench.a.host.map.lead(4);
  await bench.pass(100);
  bench.a.host.map.answer(rejection('DISK_FULL'));
  await bench.settle();
  t.deepEqual(told, ['OUTCOME_UNKNOWN'], 'the first leader may have made the change');
});

test('if the leader does not answer, the outcome is unknown', async (t) => {
  const bench = await led();
  const told = change(bench.a, create);
  await bench.pass(10_000);
  t.deepEqual(told, ['OUTCOME_UNKNOWN']);
  t.is(bench.clock.timers, 0);
});

test('invalid names and settings are rejected without asking another node', async (t) => {
  const bench = await led();
  t.deepEqual(change(bench.a, { ...create, name: 'not so' }), ['SPACE_NAME']);
  t.deepEqual(change(bench.a, { kind: 'drop-space', name: 'x'.repeat(5_000_000) }), [
    'SPACE_NOT_FOUND',
  ]);
  const wrong = { ...create, settings: { ...settings, tupleBytesMax: 0 } };
  t.deepEqual(change(bench.a, wrong), ['REQUEST_INVALID']);
  t.is(bench.turns(), 0);
});

test('a stopping node ends its waiting changes first, and finally all changes', async (t) => {
  const bench = new Bench();
  const waiting = change(bench.a, create);
  bench.a.mesh.leave();
  await bench.pass(100);
  t.deepEqual(waiting, ['SHUTTING_DOWN']);
  bench.a.host.map.lead(3);
  await bench.settle();
  const sent = change(bench.b, create);
  await bench.settle();
  bench.b.mesh.leave();
  await bench.settle();
  t.deepEqual(sent, []);
  bench.b.mesh.close();
  await bench.settle();
  t.deepEqual(sent, ['OUTCOME_UNKNOWN']);
});

/** Reads the map from a node, and returns the list of its answers. */
function poll(at: BenchNode): boolean[] {
  const told: boolean[] = [];
  at.mesh.partitions().checkMap((isSeen) => told.push(isSeen));
  return told;
}

/** Answers the oldest request that a node's host was asked. */
function answer(at: BenchNode, index: number | undefined): void {
  at.host.rpc.shift()?.answer(index as LogIndex | undefined);
}

test('a node that lags behind the map waits until it has caught up with the leader', async (t) => {
  const bench = await led();
  const told = poll(bench.a);
  await bench.settle();
  t.is(bench.b.host.rpc[0]?.group, 0 as GroupId);
  answer(bench.b, 7);
  await bench.settle();
  bench.a.host.map.apply(6, 'jobs');
  await bench.settle();
  t.deepEqual(told, [], 'the node lacks an entry that the leader has');
  bench.a.host.map.apply(7);
  await bench.settle();
  t.deepEqual(told, [true]);
  t.is(bench.clock.timers, 0);
});

test('one request serves all reads that started before it was sent, and no later ones', async (t) => {
  const bench = await led();
  const first = poll(bench.b);
  const second = [poll(bench.b), poll(bench.b)];
  t.is(bench.b.host.rpc.length, 1);
  answer(bench.b, 1);
  await bench.settle();
  t.deepEqual(first, [true]);
  t.deepEqual(second, [[], []], 'this answer may be older than the later reads');
  t.is(bench.b.host.rpc.length, 1, 'later reads share the next request');
  answer(bench.b, 1);
  await bench.settle();
  t.deepEqual(second, [[true], [true]]);
});

test('if a node does not lead or is lost, the next leader is asked, until the read times out', async (t) => {
  const bench = await led();
  const told = poll(bench.a);
  await bench.settle();
  answer(bench.b, undefined);
  await bench.settle();
  t.is(bench.b.host.rpc.length, 0, 'there is a pause before the next request');
  await bench.pass(100);
  t.is(bench.b.host.rpc.length, 1);
  bench.break();
  bench.a.host.map.lead(4);
  await bench.pass(100);
  answer(bench.a, 1);
  await bench.settle();
  t.deepEqual(told, [true]);
  const late = poll(bench.a);
  await bench.pass(5_100);
  t.deepEqual(late, [false]);
  answer(bench.a, 1);
  await bench.settle();
  t.deepEqual(late, [false]);
});
