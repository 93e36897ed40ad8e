import test from 'ava';
import { HandClock } from '../../../../../test/router/bench.ts';
import type { LogIndex } from '../../../../base/ids.ts';
import { Driver, home } from '../../../../core/partition/test/testing-driver.ts';
import { noDetails, type PeerHandlersOptions, peerHandlers } from '../handlers.ts';

test('slow listings for the streams of another node each get their own turn', (t) => {
  const clock = new HandClock();
  const { state } = new Driver();
  const stateOfPartition = (): unknown => {
    clock.stall(100);
    return state;
  };
  const host = { hasReplica: () => true, stateOfPartition, durableRevision: () => state.revision };
  const options = { clock, host, keepsUp: () => true };
  const handlers = peerHandlers(options as unknown as PeerHandlersOptions);
  const request = {
    kind: 'read-events',
    partition: state.partition,
    after: { revision: 0 as LogIndex, position: 0 },
    bytesMax: 1_000,
    listing: {
      space: home,
      template: undefined,
      states: ['ready'],
      after: 0,
      follows: false,
      revisionMin: 0,
      failed: false,
    },
  } as const;
  const answers: unknown[] = [];
  for (const _ of [1, 2]) handlers['read-events'](request, (answer) => answers.push(answer));
  t.is(answers.length, 1);
  clock.turn();
  t.like(answers[1], { outcome: { kind: 'tuples' } });
});

test('slow reports of waiting calls each get their own turn', (t) => {
  const clock = new HandClock();
  const host = {
    map: { cluster: { placements: () => [] } },
    replicaSizes: () => [],
    afterCommits: (_: unknown, run: () => void) => run(),
  };
  const options = { clock, host, reachable: () => new Set(), load: () => clock.stall(100) };
  const handlers = peerHandlers(options as unknown as PeerHandlersOptions);
  const request = { kind: 'read-status', ...noDetails, withWaiting: true } as const;
  const answers: unknown[] = [];
  for (const _ of [1, 2]) handlers['read-status'](request, (answer) => answers.push(answer));
  t.is(answers.length, 1);
  clock.turn();
  t.is(answers.length, 2);
});

test('a stream of another node learns that its next events are gone [8.9]', (t) => {
  const driver = new Driver({ eventBytesMax: 1 });
  for (const text of ['first', 'second', 'third']) driver.write(text);
  const { state } = driver;
  const host = {
    hasReplica: () => true,
    stateOfPartition: () => state,
    durableRevision: () => state.revision,
  };
  const options = { clock: new HandClock(), host, keepsUp: () => true };
  const handlers = peerHandlers(options as unknown as PeerHandlersOptions);
  const after = { revision: 0 as LogIndex, position: 0 };
  const request = { partition: state.partition, after, bytesMax: 1_000, listing: undefined };
  const answers: unknown[] = [];
  handlers['read-events']({ kind: 'read-events', ...request }, (answer) => answers.push(answer));
  t.like(answers, [{ outcome: { kind: 'compacted' } }]);
});

test('L3: a stream of another node gets the present tuples of a leader that is always ahead', (t) => {
  const driver = new Driver();
  const first = driver.write('listed');
  driver.write('present');
  const { state } = driver;
  const durableRevision = (): number => state.revision - 1;
  let applied = (): void => undefined;
  const onApplied = (_: unknown, run: () => void) => {
    applied = run;
    return () => undefined;
  };
  const host = {
    hasReplica: () => true,
    stateOfPartition: () => state,
    durableRevision,
    onApplied,
  };
  const options = { clock: new HandClock(), host, keepsUp: () => true };
  const handlers = peerHandlers(options as unknown as PeerHandlersOptions);
  const wanted = { space: home, template: undefined, states: ['ready'], failed: false } as const;
  const listing = { ...wanted, after: first, follows: true, revisionMin: 0 };
  const kinds: unknown[] = [];
  const ask = (revision: number): void => {
    const after = { revision: revision as LogIndex, position: 0 };
    const request = { partition: state.partition, after, bytesMax: 1_000, listing };
    handlers['read-events']({ kind: 'read-events', ...request }, (answer) =>
      kinds.push(answer?.outcome.kind),
    );
  };
  ask(1);
  driver.write('new');
  applied();
  ask(2);
  t.deepEqual(kinds, ['events', 'tuples']);
});
