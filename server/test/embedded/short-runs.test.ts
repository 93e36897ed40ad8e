/** The node of a folder that is open only for moments, with hours or days in between. */
import { execFileSync, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { encodeTemplate } from '@tuplet/proto';
import test from 'ava';
import { connect, t as m, metaOf, open, type Space } from '../../src/index.ts';
import { type RunningNode, startNode } from '../../src/lifecycle/node.ts';
import { hostClock } from '../../src/node/system/clock.ts';
import { BareClient, methods } from '../gateway/client.ts';
import { patiently, temporaryFolder } from './program.ts';

const segmentBytes = 1_048_576;
const minuteMs = 60_000;
const hourMs = 60 * minuteMs;

/** Starts a node as `open` does, with a system clock that is `aheadMs` ahead, and closes it after `work`. */
async function run<Result>(
  dataDir: string,
  aheadMs: number,
  work: (space: Space) => Promise<Result>,
): Promise<Result> {
  const clock = { ...hostClock, wallMs: () => hostClock.wallMs() + aheadMs };
  const node = await startNode({ dataDir, isLocal: true, clock, segmentBytes });
  try {
    await using client = await connect(dataDir);
    return await work(client.space('default'));
  } finally {
    await node.close();
  }
}

test.serial('deleted data leaves a folder that is open only for moments [4.32]', async (t) => {
  const folder = temporaryFolder(t);
  const hasSecret = (): boolean => spawnSync('grep', ['-rq', 'secret', folder]).status === 0;
  await run(folder, 0, async (space) => {
    await space.writeMany([['kept'], ['secret']]);
    await space.take(['secret']);
  });
  t.true(hasSecret());
  await run(folder, 2 * hourMs, async (space) => t.is(await space.count(), 1));
  t.false(hasSecret());
});

test.serial(
  'after a week, leases have ended, and `open` warns also a program with `onStatus`',
  async (t) => {
    const folder = temporaryFolder(t);
    await run(folder, -7 * 24 * hourMs, (space) => space.write(['token'], { leaseMs: hourMs }));
    const warned = once(process, 'warning');
    await using space = await open(folder, patiently);
    t.is(await space.count(), 0);
    t.regex((await warned)[0].message, /ignoreLongOutage/);
  },
);

test.serial(
  'a restored folder rejects a position of the history that it has lost [8.9]',
  async (t) => {
    const root = temporaryFolder(t);
    const folder = join(root, 'data');
    const write = async (space: Space, count: number): Promise<string> => {
      for (let each = 0; each < count; each += 1) await space.write(['n', each]);
      await using events = space.notify(['n', m.int]);
      await events.ready;
      return events.position ?? '';
    };
    const resume = async (space: Space, from: string): Promise<void> => {
      await using events = space.notify(['n', m.int], { from });
      await events.ready;
    };
    const [kept = '', ...lost] = await run(folder, 0, async (space) => {
      const before = await write(space, 1);
      // The node runs in this thread, so this is like a snapshot of its volume.
      execFileSync('cp', ['-a', 'data', 'copy'], { cwd: root });
      return [before, await write(space, 1)];
    });
    lost.push(await run(folder, 0, (space) => write(space, 1)));
    execFileSync('sh', ['-c', 'rm -r data && mv copy data'], { cwd: root });
    await run(folder, 0, async (space) => {
      await write(space, 10);
      await resume(space, kept);
      for (const each of lost)
        t.like(await t.throwsAsync(resume(space, each)), { reason: 'CURSOR_COMPACTED' });
    });
  },
);

test.serial('a clock that was ahead once does not stop the time of a folder [4.33]', async (t) => {
  const folder = temporaryFolder(t);
  const aheadMinutes = (trueMs: number): Promise<number> =>
    run(folder, trueMs, async (space) => {
      await space.write(['now']);
      const writtenMs = metaOf(await space.take(['now']))?.writtenAt?.toMilliseconds() ?? 0;
      return Math.abs(Math.round((writtenMs - Date.now() - trueMs) / minuteMs));
    });
  await aheadMinutes(48 * hourMs);
  t.true((await aheadMinutes(0)) > 47 * 60, 'the system clock may be the wrong one');
  t.true((await aheadMinutes(minuteMs)) > 47 * 60);
  t.is(await aheadMinutes(6 * minuteMs), 0);
});

test.serial('a start ends the sessions that the last node has opened itself [4.23]', async (t) => {
  const [dataDir, crashed] = [temporaryFolder(t), temporaryFolder(t)];
  const sessionsOf = (node: RunningNode): number =>
    node
      .states()
      .flatMap(({ sessions }) => [...sessions.allHome()])
      .filter(({ state }) => state === 'open').length;
  const first = await startNode({ dataDir, listen: '127.0.0.1:0', segmentBytes });
  t.teardown(() => first.close());
  const client = new BareClient(first.address);
  t.teardown(() => client.close());
  const template = encodeTemplate([{ matchers: [], rest: true }]);
  await client.call(methods.take, { space: 'default', template, wait: { seconds: 0, nanos: 0 } });
  t.is(sessionsOf(first), 1);
  execFileSync('cp', ['-a', `${dataDir}/.`, crashed]);
  const second = await startNode({ dataDir: crashed, isLocal: true, segmentBytes });
  t.teardown(() => second.close());
  t.is(sessionsOf(second), 0);
});
