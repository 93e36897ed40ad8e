/** How many log entries a short program costs. Each is a write to the disks of a majority of replicas. */
import { type Client, connect, t as m, type Space } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { startTestNode } from '../../src/lifecycle/test-node.ts';

interface Cost {
  /** Log entries of all 16 partitions until the program has its result. */
  readonly call: number;
  /** The same until its client has closed. */
  readonly all: number;
}

/** Counts the log entries of a program with a new client. It can also use another client. */
async function costOf(
  t: ExecutionContext,
  run: (space: Space, other: Client) => Promise<unknown>,
  tuples: readonly [string, number][] = [],
): Promise<Cost> {
  const node = await startTestNode();
  t.teardown(() => node.close());
  const other = await node.connect();
  for (const tuple of tuples) await other.space('default').write(tuple);
  const before = await entries(other);
  const client = await connect(node.url);
  await run(client.space('default'), other);
  const call = (await entries(other)) - before;
  await client.close();
  return { call, all: (await entries(other)) - before };
}

async function entries({ admin }: Client): Promise<number> {
  const { partitions } = await admin.describeNode();
  return partitions.reduce((sum, { applied }) => sum + applied, 0);
}

/** Number of calls that wait in all partitions. The node itself has some. */
async function waiters({ admin }: Client): Promise<number> {
  const { partitions } = await admin.describeNode();
  return partitions.reduce((sum, partition) => sum + partition.waiters, 0);
}

test('a program that connects, writes a tuple and closes costs one log entry [4.16]', async (t) => {
  t.deepEqual(await costOf(t, (space) => space.write(['job', 1])), { call: 1, all: 1 });
});

for (const [name, template, partitions] of [
  ['by tag', ['job', m.int], 1],
  ['of any tuple', [m.string, m.int], 16],
] as const) {
  test(`the first take ${name} costs up to three log entries, and the end of its session three [4.5]`, async (t) => {
    const { call, all } = await costOf(t, (space) => space.take(template), [['job', 1]]);
    t.true(call <= 3 && all <= 6, `${call} and ${all}`);
  });

  test(`a first take ${name} that waits costs one log entry until it gets a tuple [3.19]`, async (t) => {
    const { call, all } = await costOf(t, async (space, other) => {
      const [before, others] = [await entries(other), await waiters(other)];
      const taken = space.take(template, { waitMs: 60_000 });
      while ((await waiters(other)) < others + partitions);
      t.is((await entries(other)) - before, 1);
      await other.space('default').write(['job', 1]);
      await taken;
    });
    t.true(call <= 4 && all <= 7, `${call} and ${all}, with the write`);
  });
}
