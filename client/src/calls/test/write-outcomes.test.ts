import { Status, WriteManyResponse, type WriteOutcomeInit } from '@tuplet/proto/contract';
import test from 'ava';
import { reply, status } from '../../../test/exchange-codec.ts';
import { testSpace, writing } from '../../../test/operations.ts';
import { makeWorld, type World } from '../../../test/world.ts';
import type { SpaceReference } from '../../engine/operation.ts';
import type { TupletError, WriteOutcome } from '../../error.ts';
import { WriteManyCall } from '../call.ts';

/** A partition's answer for one tuple: its id, or why it was not written. */
type Said = number | 'NO_LEADER' | 'OUTCOME_UNKNOWN' | 'STALE_MAP' | 'SESSION_EXPIRED';

function outcome(said: Said): WriteOutcomeInit {
  if (typeof said === 'number') {
    return { kind: { kind: 'written', value: { tupleId: said, partition: said, revision: 1 } } };
  }
  const code = said === 'SESSION_EXPIRED' ? 9 : 14;
  return { kind: { kind: 'error', value: Status.decode(status(code, said)) } };
}

/** Starts a write-many whose calls get these answers in turn, and then none. */
function start(
  world: World,
  answers: readonly (readonly Said[])[],
  space: SpaceReference = testSpace,
): Promise<WriteOutcome[]> {
  let calls = 0;
  world.server.instead = ({ name, callId }) => {
    if (name !== 'write_many') return undefined;
    const said = answers[calls];
    calls += 1;
    if (said === undefined) return true;
    return reply(callId, 4, WriteManyResponse.encode({ outcomes: said.map(outcome) }));
  };
  const input = { name: 'writeMany', space, request: {}, timeoutMs: 30_000 } as const;
  const promise = new WriteManyCall(input).startOn(world.engine, undefined);
  world.clock.settle();
  return promise.then(
    (all) => all.map((written) => ({ kind: 'written', written })),
    ({ outcomes }: TupletError) => [...(outcomes ?? [])],
  );
}

/** Each tuple's id, or why it was not written and whether that is definite. */
function summaryOf(outcomes: readonly WriteOutcome[]): unknown[] {
  return outcomes.map((each) =>
    each.kind === 'written' ? each.written.id : [each.error.reason, each.error.definite],
  );
}

test('temporary failures are resent as the same operation, and finished writes are not repeated [4.11]', async (t) => {
  const world = makeWorld();
  const outcomes = start(world, [
    [1, 'OUTCOME_UNKNOWN', 'NO_LEADER'],
    ['NO_LEADER', 2, 'OUTCOME_UNKNOWN'],
    [1, 'NO_LEADER', 3],
  ]);
  world.clock.advance(5_000);
  t.deepEqual(summaryOf(await outcomes), [1, 2, 3]);
  const sent = world.server.named('write_many').map(({ identity }) => identity);
  t.is(sent.length, 3);
  t.is(new Set(sent.map((each) => `${each?.session}/${each?.sequence}`)).size, 1);
});

test('remaining failures are reported at the timeout, as not definite if it may have written', async (t) => {
  const failing = Array.from({ length: 100 }, (): Said[] => [1, 'NO_LEADER']);
  const rejected = makeWorld();
  const sure = start(rejected, failing);
  rejected.clock.advance(30_000);
  t.deepEqual(summaryOf(await sure), [1, ['NO_LEADER', true]]);
  const silent = makeWorld();
  const unsure = start(silent, failing.slice(0, 2));
  silent.clock.advance(30_000);
  t.deepEqual(summaryOf(await unsure), [1, ['NO_LEADER', false]]);
  const unknown = makeWorld();
  const doubted = start(unknown, [[1, 'OUTCOME_UNKNOWN'], ...failing]);
  unknown.clock.advance(30_000);
  t.deepEqual(summaryOf(await doubted), [1, ['NO_LEADER', false]]);
});

test("a partition's share of a write is resent with the new map if the old one was stale", async (t) => {
  const world = makeWorld();
  let looks = 0;
  const refresh = (done: (error: undefined) => void): void => {
    looks += 1;
    done(undefined);
  };
  const answers: Said[][] = [
    ['NO_LEADER', 'STALE_MAP'],
    [1, 2],
  ];
  t.deepEqual(summaryOf(await start(world, answers, { ...testSpace, refresh })), [1, 2]);
  t.is(looks, 1);
});

test('if one partition reports the session as expired, it ends, and writes elsewhere are still reported', async (t) => {
  const world = makeWorld();
  t.deepEqual(summaryOf(await start(world, [[1, 'SESSION_EXPIRED']])), [
    1,
    ['SESSION_EXPIRED', false],
  ]);
  world.clock.advance(1_000);
  t.is(world.run(writing(['a', 2])).told.kind, 'written');
  t.is(world.server.named('open_session').length, 2);
});

test('a partly completed write is not repeated in a new session', async (t) => {
  const world = makeWorld();
  const outcomes = start(
    world,
    Array.from({ length: 100 }, (): Said[] => [1, 'NO_LEADER']),
  );
  world.clock.advance(8_000);
  world.server.sessions.clear();
  world.clock.advance(22_000);
  t.deepEqual(summaryOf(await outcomes), [1, ['NO_LEADER', true]]);
  const sessions = world.server.named('write_many').map(({ identity }) => identity?.session);
  t.is(new Set(sessions).size, 1);
});
