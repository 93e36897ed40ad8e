import test from 'ava';
import { HandClock } from '../../../../../test/router/bench.ts';
import type { LogIndex, PartitionId } from '../../../../base/ids.ts';
import { type IndexAnswer, ReplicaAges } from '../replica-ages.ts';

const p1 = 1 as PartitionId;

/** A replica whose leader answers when the test says so. */
class Bench {
  readonly clock = new HandClock();
  readonly asked: IndexAnswer[] = [];
  readonly state = { appliedIndex: 5 as LogIndex };
  readonly ages = new ReplicaAges({
    clock: this.clock,
    replicas: () => [p1],
    stateOfPartition: () => this.state,
    invoke: (_partition, answer) => this.asked.push(answer),
  });

  constructor() {
    this.ages.begin();
  }

  answer(index: number | undefined): void {
    this.asked.shift()?.(index as LogIndex | undefined);
  }
}

test('a replica keeps up if it has applied what its leader had committed', (t) => {
  const bench = new Bench();
  bench.clock.advance(5_000);
  bench.answer(7);
  bench.clock.advance(10_000);
  t.false(bench.ages.keepsUp(p1));
  bench.state.appliedIndex = 7 as LogIndex;
  t.false(bench.ages.keepsUp(p1), 'it had this a long time ago');
  bench.answer(7);
  t.true(bench.ages.keepsUp(p1));
  // A new replica with less data replaces it.
  bench.state.appliedIndex = 2 as LogIndex;
  t.false(bench.ages.keepsUp(p1));
});

test('a replica that may be lagging is checked at once', (t) => {
  const bench = new Bench();
  for (let atMs = 0; atMs < 10_000; atMs += 5_000) {
    t.true(bench.ages.keepsUp(p1));
    bench.clock.advance(5_000);
    bench.answer(undefined);
  }
  t.false(bench.ages.keepsUp(p1));
  t.is(bench.asked.length, 1);
  bench.answer(5);
  t.true(bench.ages.keepsUp(p1));
});
