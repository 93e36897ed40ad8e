/** Two of three nodes are lost for good, and the third one is backed up from its folder. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { t as formal } from '@tuplet/client';
import test from 'ava';
import { threeNodes } from '../cluster/old-copies.ts';
import { patienceMs, StepCounter } from '../cluster/writing.ts';
import { connect } from '../patient-client.ts';
import { runCommand } from '../process/command.ts';
import { ServerProcess } from '../process/server-process.ts';

test('the folder of one node restores every write that it acknowledged, once', async (t) => {
  const { nodes } = await threeNodes(t);
  const [first, second, last] = nodes;
  const client = await connect(`tuplet://${nodes.map(({ address }) => address).join(',')}`);
  const space = client.space('default');
  const acknowledged = new Set<number>();
  const progress = new StepCounter();
  const crash = new AbortController();
  let begun = 0;
  const writes = async (): Promise<void> => {
    while (!crash.signal.aborted) {
      const each = begun;
      begun += 1;
      try {
        await space.write([`tag-${each % 40}`, each], { signal: crash.signal });
      } catch {
        // Also possible on a slow disk. The write may still have happened.
        continue;
      }
      acknowledged.add(each);
      progress.add();
    }
  };
  const writing = Array.from({ length: 16 }, writes);
  await progress.more(50);
  const taken = await space.take([formal.string, formal.int]);
  await first.kill();
  await progress.more(150);
  // Each write that begins now is on both of the other nodes, and so are all before it in its
  // partition. These tags are in all partitions.
  await Promise.all(
    Array.from({ length: 40 }, (_, tag) => space.write([`tag-${tag}`], { timeoutMs: patienceMs })),
  );
  await Promise.all([second.kill(), last.kill()]);
  crash.abort();
  await Promise.all([...writing, client.close(), first.dispose(), second.dispose()]);

  const folder = mkdtempSync(join(tmpdir(), 'tuplet-last-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const { code, said } = await runCommand(['backup', folder, '--from-folder', last.folder]);
  t.is(code, 0, said.join('\n'));
  t.regex(said.join('\n'), /^The newest change on this node is from 20/m);
  const restored = await ServerProcess.start({ firstArguments: ['--restore', folder] });
  t.teardown(() => restored.dispose());
  await using reader = await connect(`tuplet://${restored.address}`);
  const numbers: number[] = [];
  for (let tag = 0; tag < 40; tag += 1) {
    const found = await reader
      .space('default')
      .readMany([`tag-${tag}`, formal.int], { limit: 1_000 });
    numbers.push(...found.map(([, each]) => each));
  }
  const restoredOnce = new Set(numbers);
  t.is(restoredOnce.size, numbers.length, 'nothing is doubled');
  t.false(restoredOnce.has(taken[1]), 'what was taken stays away');
  acknowledged.delete(taken[1]);
  t.deepEqual(
    [...acknowledged].filter((each) => !restoredOnce.has(each)),
    [],
  );
});
