import test from 'ava';
import { HandClock } from '../../../../test/router/bench.ts';
import type { GroupId } from '../../../base/ids.ts';
import { PlannedCluster } from '../../../core/cluster/test/testing-placement.ts';
import {
  type HandOverOptions,
  handOverWhile,
  transferLeaderships,
} from '../transfer-leaderships.ts';

/** A node with replica 1 of each group in a cluster of three. It leads some of them. */
class Bench {
  readonly clock = new HandClock();
  readonly led = new Set<number>();
  /** Each transfer counts once, however often it was requested. */
  readonly #said = new Set<string>();
  /** Replicas on reachable nodes. */
  reached: readonly number[] = [2, 3];
  /** Replicas that lack entries. Their nodes are reachable. */
  behind: readonly number[] = [];
  /** Replicas on full nodes. */
  full: readonly number[] = [];
  /** Replicas on the machine of this node. */
  near: readonly number[] = [];
  /** Groups that no other replica can lead now. */
  readonly alone = new Set<number>();
  isOver = false;
  end: () => void = () => undefined;
  readonly #map = new PlannedCluster(Array<string>(3).fill(''), 3, 3).map;

  get #options(): HandOverOptions {
    const host = {
      map: { cluster: this.#map },
      replicaOf: (group: GroupId) => ({
        id: 1,
        leads: this.led.has(group),
        configuration: { voters: [1, 2, 3] },
      }),
      handOver: (group: GroupId, to: number) => this.#said.add(`${group} to ${to}`),
    };
    const standingOf = (group: GroupId, replica: number): 'ready' | 'behind' | 'away' => {
      if (this.behind.includes(replica)) return 'behind';
      return this.reached.includes(replica) && !this.alone.has(group) ? 'ready' : 'away';
    };
    const hasRoom = (_group: GroupId, replica: number): boolean => !this.full.includes(replica);
    const isNear = (_group: GroupId, replica: number): boolean => this.near.includes(replica);
    return { clock: this.clock, host: host as never, standingOf, hasRoom, isNear };
  }

  begin(): void {
    const { done, end } = transferLeaderships(this.#options);
    this.end = end;
    void done.then(() => {
      this.isOver = true;
    });
  }

  beginWhile(isDue: () => boolean): void {
    this.end = handOverWhile(isDue, 1_000, this.#options);
  }

  get handedOver(): readonly string[] {
    return [...this.#said];
  }

  /** Advances the clock, and lets waiting code continue. */
  async pass(ms: number): Promise<void> {
    await settled();
    this.clock.advance(ms);
    await settled();
  }
}

function settled(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

test('a stopping node transfers each of its leaderships once, to the other nodes in turn, and waits', async (t) => {
  const bench = new Bench();
  for (const group of [0, 1, 3]) bench.led.add(group);
  bench.begin();
  await bench.pass(200);
  t.deepEqual(bench.handedOver, ['0 to 2', '1 to 3', '3 to 2']);
  t.false(bench.isOver);
  bench.led.clear();
  await bench.pass(200);
  t.true(bench.isOver);
  t.is(bench.handedOver.length, 3);
});

test('a full node gets leaderships only if the others are full too', async (t) => {
  for (const [full, expected] of [
    [[2], ['1 to 3', '2 to 3']],
    [
      [2, 3],
      ['1 to 2', '2 to 3'],
    ],
  ] as const) {
    const bench = new Bench();
    for (const group of [1, 2]) bench.led.add(group);
    bench.full = full;
    bench.begin();
    await bench.pass(0);
    t.deepEqual(bench.handedOver, expected);
    bench.end();
  }
});

test('a node on the same machine gets leaderships only if no other node can lead', async (t) => {
  for (const [reached, to] of [
    [[2, 3], 3],
    [[2], 2],
  ] as const) {
    const bench = new Bench();
    for (const group of [1, 2]) bench.led.add(group);
    Object.assign(bench, { near: [2], reached });
    bench.begin();
    await bench.pass(0);
    t.deepEqual(bench.handedOver, [`1 to ${to}`, `2 to ${to}`]);
    bench.end();
  }
});

test('a stopping node does not wait for unreachable nodes', async (t) => {
  const bench = new Bench();
  bench.led.add(1);
  bench.reached = [];
  bench.begin();
  await bench.pass(0);
  t.true(bench.isOver);
  t.deepEqual(bench.handedOver, []);
});

test('a group without a successor does not delay a stopping node', async (t) => {
  const bench = new Bench();
  for (const group of [1, 2]) bench.led.add(group);
  bench.alone.add(2);
  bench.begin();
  await bench.pass(100);
  t.deepEqual(bench.handedOver, ['1 to 2']);
  bench.led.delete(1);
  await bench.pass(100);
  t.true(bench.isOver);
});

test('a stopping node waits a limited time for a transfer', async (t) => {
  const bench = new Bench();
  bench.led.add(1);
  bench.reached = [3];
  bench.begin();
  for (let ms = 0; ms < 1_800; ms += 100) await bench.pass(100);
  t.deepEqual(bench.handedOver, ['1 to 3']);
  t.false(bench.isOver);
  for (let ms = 0; ms < 400; ms += 100) await bench.pass(100);
  t.true(bench.isOver);
});

test('a stopping node continues to lead a group that has no quorum without it', async (t) => {
  const bench = new Bench();
  bench.led.add(1);
  bench.behind = [3];
  bench.begin();
  for (let ms = 0; ms < 2_500; ms += 100) await bench.pass(100);
  t.deepEqual(bench.handedOver, []);
  t.false(bench.isOver);
  bench.behind = [];
  await bench.pass(100);
  t.deepEqual(bench.handedOver, ['1 to 2']);
  t.false(bench.isOver);
  bench.led.clear();
  await bench.pass(100);
  t.true(bench.isOver);
});

test('a stopping node waits a limited time for a replica that does not catch up', async (t) => {
  const bench = new Bench();
  bench.led.add(1);
  bench.behind = [3];
  bench.begin();
  for (let ms = 0; ms < 3_000; ms += 100) await bench.pass(100);
  t.deepEqual(bench.handedOver, ['1 to 2']);
  for (let ms = 0; ms < 2_000; ms += 100) await bench.pass(100);
  t.true(bench.isOver);
});

test('a leadership that others transfer to a stopping node is returned, until its log is closed', async (t) => {
  const bench = new Bench();
  bench.begin();
  await bench.pass(0);
  t.true(bench.isOver);
  bench.led.add(2);
  await bench.pass(100);
  t.deepEqual(bench.handedOver, ['2 to 2']);
  bench.end();
  bench.led.add(3);
  await bench.pass(100);
  t.is(bench.handedOver.length, 1);
});

test('a node that is cut off from another one leads nothing until the link is repaired', (t) => {
  const bench = new Bench();
  let isCut = false;
  bench.led.add(1);
  bench.beginWhile(() => isCut);
  bench.clock.advance(5_000);
  t.deepEqual(bench.handedOver, []);
  isCut = true;
  bench.clock.advance(1_000);
  t.deepEqual(bench.handedOver, ['1 to 2']);
  bench.led.add(2);
  bench.clock.advance(100);
  t.deepEqual(bench.handedOver, ['1 to 2', '2 to 3']);
  isCut = false;
  bench.clock.advance(1_000);
  bench.led.add(3);
  bench.clock.advance(5_000);
  t.is(bench.handedOver.length, 2);
  bench.end();
});
