import test from 'ava';
import { HandClock } from '../../../test/router/bench.ts';
import type { NodeId, PartitionId, TimestampMs } from '../../base/ids.ts';
import type { ClusterMap } from '../../core/cluster/cluster-map.ts';
import { ClockWatch } from '../clock-watch.ts';

const hourMs = 3_600_000;
const followAfterMs = 5 * 60_000;

/** Node 1 leads a partition. The clocks of the nodes are so many hours ahead of it. Undefined: down. */
function leader(hours: readonly (number | undefined)[]) {
  const clock = new HandClock();
  clock.suspendedMs = (hours[0] ?? 0) * hourMs;
  let setMs = 0;
  const nodes = hours.map((_, at) => ({ id: (at + 1) as NodeId, state: 'member' }));
  const watch = new ClockWatch({
    clock,
    log: { tell: () => undefined },
    cluster: { nodes: () => nodes } as unknown as ClusterMap,
    host: {
      clocks: (nowMs) => [{ partition: 1 as PartitionId, clockMs: (nowMs + setMs) as TimestampMs }],
      setClock: (_, byMs) => {
        setMs += byMs;
      },
    },
    statusOf: (node, answer) => {
      const its = hours[node - 1];
      answer(its === undefined ? undefined : { wallMs: clock.monotonicMs() + its * hourMs });
    },
  });
  /** Returns by how many hours the partition's clock was set until then. */
  const after = (ms: number): number => {
    for (let left = ms; left > 0; left -= 1_000) clock.advance(1_000);
    return setMs / hourMs;
  };
  return { watch, after };
}

test('a partition follows the clocks of most nodes, once they have differed for long enough [4.33]', (t) => {
  const { watch, after } = leader([2, undefined, 2]);
  t.is(after(followAfterMs - 2_000), 0);
  t.regex(
    watch.mismatch ?? '',
    /shows 1970-01-01T02:04:58Z, but .* partition 1 shows .*T00:04:58Z$/,
  );
  t.is(after(4_000), 2);
  t.is(watch.mismatch, undefined);
});

test('the wrong clock of a minority raises an alarm, and sets no partition [4.33]', (t) => {
  for (const hours of [
    [2, 0, 0],
    [2, undefined, undefined],
    [2, 5, 0],
    [2, 2, 0, 0],
  ]) {
    const { watch, after } = leader(hours);
    t.is(after(3 * followAfterMs), 0);
    t.not(watch.mismatch, undefined);
  }
});
