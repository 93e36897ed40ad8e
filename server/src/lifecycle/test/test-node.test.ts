import test from 'ava';
import { startNode } from '../node.ts';
import { startTestNode } from '../test-node.ts';

test('`advance` never sets the clock back, although another call moves it meanwhile', async (t) => {
  const steps: number[] = [];
  await using node = await startTestNode({ partitions: 1 }, (options) => {
    const { clock } = options;
    const [moveTo, quiet] = [clock.moveTo.bind(clock), clock.quiet.bind(clock)];
    clock.moveTo = (nowMs) => {
      steps.push(nowMs - clock.monotonicMs());
      moveTo(nowMs);
    };
    clock.quiet = () => quiet().then(() => moveTo(clock.monotonicMs() + 100));
    return startNode(options);
  });
  await node.advance(1_000);
  t.true(steps.length > 0 && steps.every((ms) => ms > 0), steps.join());
});
