import test from 'ava';
import { HandClock } from '../../../../test/router/bench.ts';
import { watchQuorum } from '../end-streams-without-quorum.ts';

/** Clients that return at once, each time they are sent away. */
class Bench {
  readonly clock = new HandClock();
  hasLostQuorum = true;
  isWaiting = true;
  sentAt: number[] = [];
  looked: boolean | undefined;
  readonly close = watchQuorum(
    this.clock,
    () => this.hasLostQuorum,
    () => [{ sendAway: () => this.#sendAway() }],
    (hasLostQuorum) => (this.looked = hasLostQuorum),
  );

  #sendAway(): boolean {
    if (this.isWaiting) this.sentAt.push(this.clock.monotonicMs());
    return this.isWaiting;
  }

  /** How often they are sent away within this time. */
  during(ms: number): number {
    this.sentAt = [];
    this.clock.advance(ms);
    return this.sentAt.length;
  }
}

test('an isolated node sends returning clients away, with growing pauses', (t) => {
  const bench = new Bench();
  t.is(bench.during(250), 1, 'at once');
  const soon = bench.during(2_000);
  t.true(soon >= 2, `${soon} attempts: other nodes may know more, so each is tried early`);
  bench.during(60_000);
  t.is(bench.during(300_000), 10);
  bench.close();
  t.is(bench.during(300_000), 0);
});

test('an isolated node sends its first client away at once, and does not pause at its next isolation', (t) => {
  const bench = new Bench();
  bench.isWaiting = false;
  bench.during(300_000);
  bench.isWaiting = true;
  t.is(bench.during(250), 1);
  bench.during(300_000);
  t.true(bench.looked);
  bench.hasLostQuorum = false;
  t.is(bench.during(30_000), 0);
  bench.hasLostQuorum = true;
  t.is(bench.during(250), 1);
});
