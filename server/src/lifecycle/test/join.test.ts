import test, { type ExecutionContext } from 'ava';
import { Prng } from '../../../test/prng.ts';
import { dataFormat } from '../../base/format-error.ts';
import type { NodeId } from '../../base/ids.ts';
import type { JoinOutcome } from '../../node/network/connections/join-request.ts';
import { standingClock } from '../../node/replicas/raft-groups/test/testing-groups.ts';
import { MemoryDisk } from '../../node/system/memory-disk.ts';
import type { JoinRequest } from '../../schema/gen/peer.ts';
import { readNodeIdentity, writeNodeIdentity } from '../identity.ts';
import { begun, expelled, type JoinOptions, join } from '../join.ts';

const answer = {
  cluster: 'c'.repeat(32),
  node: 4 as NodeId,
  nodes: [{ node: 1 as NodeId, address: 'a:1' }],
};
const taken: JoinOutcome = { kind: 'joined', answer };

/** Options for the only initial member. */
const bootstrapper: NonNullable<JoinOptions['bootstrapper']> = {
  open: async () => undefined,
  bootstrapped: (key) => ({
    joined: { cluster: '', node: 1 as NodeId, nodes: [{ node: 1 as NodeId, address: 'me:3' }] },
    initialMembers: [{ node: 1 as NodeId, key }],
  }),
  close: async () => undefined,
};

/** Joins with seeds that give these answers, and records what they were asked. */
function joining(
  disk: MemoryDisk,
  outcomes: readonly JoinOutcome[],
): { readonly options: JoinOptions; readonly asked: { seed: string; request: JoinRequest }[] } {
  const asked: { seed: string; request: JoinRequest }[] = [];
  const left = [...outcomes];
  const options: JoinOptions = {
    disk,
    clock: {
      ...standingClock,
      after: (_ms, run) => {
        queueMicrotask(run);
        return () => undefined;
      },
    },
    random: new Prng(1, 'join'),
    seeds: ['a:1', 'b:2'],
    describe: (key) => ({ name: `node-${key.slice(0, 4)}`, zone: '', peerAddress: 'me:3' }),
    ask: async (seed, request) => {
      asked.push({ seed, request });
      return left.shift() ?? taken;
    },
    onWaiting: () => undefined,
  };
  return { options, asked };
}

test('a node asks one seed after the other until it is accepted, always with the same key', async (t) => {
  const disk = new MemoryDisk();
  const away: JoinOutcome = { kind: 'unavailable', message: 'nobody leads' };
  const { options, asked } = joining(disk, [away, away, away]);
  t.deepEqual((await join(options)).joined, answer);
  t.deepEqual(
    asked.map(({ seed }) => seed),
    ['a:1', 'b:2', 'a:1', 'b:2'],
  );
  t.is(new Set(asked.map(({ request }) => request.key)).size, 1);
  t.regex(asked[0]?.request.key ?? '', /^[0-9a-f]{32}$/);
  // A second start does not ask again.
  const again = joining(disk, []);
  t.deepEqual((await join(again.options)).joined, answer);
  t.deepEqual(again.asked, []);
});

test('a node that crashed before the answer came asks again with the same key', async (t) => {
  const disk = new MemoryDisk();
  const rejected: JoinOutcome = { kind: 'rejected', message: 'the name is taken' };
  const first = joining(disk, [rejected]);
  await t.throwsAsync(join(first.options), {
    message: /a:1 rejected this node: the name is taken/,
  });
  const second = joining(disk, []);
  await join({ ...second.options, random: new Prng(2, 'another') });
  t.is(second.asked[0]?.request.key, first.asked[0]?.request.key);
});

async function withLog(t: ExecutionContext, identity: 'none' | 'begun'): Promise<MemoryDisk> {
  const disk = new MemoryDisk();
  if (identity === 'begun') {
    const joined = await join(joining(disk, []).options);
    await begun(disk, joined);
    t.true((await readNodeIdentity(disk))?.isBegun);
  }
  return disk;
}

test('a node that has lost its log does not return under its old identity', async (t) => {
  const disk = await withLog(t, 'begun');
  const lost = { message: /the data of node 4 is lost/ };
  await t.throwsAsync(join(joining(disk, []).options), lost);
  await disk.create('log/identity');
  await t.throwsAsync(join(joining(disk, []).options), lost, 'a node with a lost log stays lost');
});

test('a removed node does not ask to join again', async (t) => {
  const disk = new MemoryDisk();
  const why = 'node 4 was removed from the cluster';
  await expelled(disk, await join(joining(disk, []).options), why);
  const { options, asked } = joining(disk, []);
  await t.throwsAsync(join(options), { message: why });
  t.deepEqual(asked, []);
});

test('a single node with data can neither join a cluster nor wait to bootstrap one', async (t) => {
  const disk = await withLog(t, 'none');
  await disk.create('log/identity');
  const { options, asked } = joining(disk, []);
  const waitsForOthers = { ...bootstrapper, bootstrapped: () => undefined };
  for (const each of [options, { ...options, bootstrapper: waitsForOthers }])
    await t.throwsAsync(join(each), { message: /belongs to a single node/ });
  t.deepEqual(asked, []);
});

test('a single node becomes the only initial member, and does not change until its log was checked', async (t) => {
  const disk = await withLog(t, 'none');
  await disk.create('log/identity');
  const { options, asked } = joining(disk, []);
  const first = await join({ ...options, bootstrapper });
  t.is(first.joined.node, 1 as NodeId);
  t.is(await readNodeIdentity(disk), undefined);
  await disk.create('log/000000000001');
  await begun(disk, first);
  // It is now an initial member, even if it is started with the options to join.
  t.like(await join(options), { key: first.key, joined: first.joined, isBegun: true });
  t.deepEqual(asked, []);
});

test('an identity that is unreadable or of another format is rejected', async (t) => {
  const disk = new MemoryDisk();
  await writeNodeIdentity(disk, { key: 'a'.repeat(32), isBegun: false });
  t.deepEqual(await readNodeIdentity(disk), {
    format: dataFormat,
    key: 'a'.repeat(32),
    isBegun: false,
  } as never);
  const texts: readonly (readonly [string, RegExp])[] = [
    ['{"format":2,"key":"x"}', /identity/],
    [`{"format":${dataFormat},"key":"x"}`, /no valid node key/],
    ['{"form', /is damaged/],
  ];
  for (const [text, message] of texts) {
    await disk.remove('node.json');
    const file = await disk.create('node.json');
    await file.write(0, new TextEncoder().encode(text));
    await t.throwsAsync(readNodeIdentity(disk), { message });
  }
});
