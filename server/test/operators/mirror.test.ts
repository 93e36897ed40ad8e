/** A copy in another cluster, as the guide for a second cluster says. */
import { setTimeout as pause } from 'node:timers/promises';
import { t as m, metaOf, type Space } from '@tuplet/client';
import test from 'ava';
import { connect } from '../patient-client.ts';
import { type Running, runCommand, startCommand } from '../process/command.ts';
import { ServerProcess } from '../process/server-process.ts';

const states = ['ready', 'claimed', 'delayed', 'dead'] as const;

/** The copied tuples as texts. */
async function contentOf(space: Space): Promise<string[]> {
  const all: string[] = [];
  for await (const tuple of space.readEach([m.rest], { states }))
    if (tuple[0] !== 'tuplet/mirror') all.push(JSON.stringify(tuple));
  return all.sort();
}

/** Waits until the mark of a copy has a later time, and returns it in Unix ms. */
async function completeAfter(ms: number, marks: readonly string[]): Promise<number> {
  for (;;) {
    const read = await runCommand(['read', ...marks, '--states', 'claimed', '-o', 'json']);
    const [, nanoseconds = 0] = /"\$timestamp":"(\d+)"/.exec(read.out) ?? [];
    const completeMs = Number(nanoseconds) / 1_000_000;
    if (completeMs > ms) return completeMs;
  }
}

test('a copy in another cluster has each tuple once, and takes over when the first cluster is destroyed', async (t) => {
  const [paris, rome] = await Promise.all([ServerProcess.start(), ServerProcess.start()]);
  t.teardown(() => Promise.all([paris.dispose(), rome.dispose()]));
  const [from, to] = [paris, rome].map(({ address }) => `tuplet://${address}`) as [string, string];
  const [first, second] = await Promise.all([connect(from), connect(to)]);
  t.teardown(() => Promise.all([first.close(), second.close()]));
  const [source, copy] = [first, second].map((client) => client.space('default')) as [Space, Space];
  const start = (): Running => {
    const running = startCommand(['mirror', '--from', from, '--to', to, '-o', 'json']);
    t.teardown(() => running.child.kill('SIGKILL'));
    return running;
  };
  const isEqual = async (): Promise<void> => {
    for (;;) {
      const [expected, found] = await Promise.all([contentOf(source), contentOf(copy)]);
      if (expected.join() === found.join()) return;
      await pause(50);
    }
  };

  await source.writeMany([
    ['a', 1],
    ['a', 1],
    ['a', 2],
    ['b', 1.5],
  ]);
  await source.write(['later'], { delayMs: 3_600_000 });
  await copy.write(['tuplet/mirror', null]);
  let mirror = start();
  await isEqual();
  // A change of each kind, before and after a pause of the mirror.
  const claim = await source.claim(['a', 2]);
  await claim.complete([['done', 2]]);
  await source.take(['a', 1]);
  await source.increment(['a', m.int], 1, 5);
  await source.write(['soon'], { delayMs: 7_200_000 });
  // On a busy machine, a lease can end before it is renewed.
  while ((await source.renew(await source.write(['leased'], { leaseMs: 2_000 }))) === undefined);
  await isEqual();
  const copied = async () => metaOf(await copy.read(['leased'])) ?? { leaseEnd: 'gone' };
  while ((await copied()).leaseEnd !== undefined) await pause(50);
  mirror.child.kill('SIGTERM');
  t.is((await mirror.ended).code, 0);
  await source.take(['b', m.any]);
  await source.writeMany([['a', 6], ['c']]);
  mirror = start();
  await isEqual();
  const delayed = await copy.readMany([m.string], { states: ['delayed'], limit: 2 });
  const hours = delayed.map(
    (tuple) => (metaOf(tuple)?.job?.due?.toMilliseconds() ?? 0) - Date.now(),
  );
  t.deepEqual(hours.map((ms) => Math.round(ms / 3_600_000)).sort(), [1, 2]);

  // The first cluster is destroyed under load.
  const written: number[] = [];
  const writing = (async () => {
    for (let n = 0; ; n += 1) {
      await source.write(['load', n]);
      written[n] = Date.now();
    }
  })().catch(() => undefined);
  while (written.length < 500) await pause(20);
  await paris.kill();
  const killedMs = Date.now();
  await first.close();
  await writing;
  const marks = ['tuplet/mirror,...', '-s', to] as const;
  const completeMs = await completeAfter(killedMs - 20_000, marks);
  const ended = await runCommand(['cancel', ...marks]);
  t.is(ended.code, 0);
  const { code, said } = await mirror.ended;
  t.is(code, 0);
  t.regex(said.at(-1) ?? '', /the mark of the copy was removed/);
  const there = new Set(await contentOf(copy));
  const lost = written.filter((_, n) => !there.has(JSON.stringify(['load', n])));
  t.log(`${lost.length} of ${written.length} lost`);
  t.true(lost.every((ms) => ms > completeMs - 1_000));
  t.truthy(await copy.take(['load', m.int]));
});
