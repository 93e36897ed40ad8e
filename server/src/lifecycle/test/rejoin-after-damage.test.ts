import test from 'ava';
import { Prng } from '../../../test/prng.ts';
import { dataFormat } from '../../base/format-error.ts';
import type { NodeId } from '../../base/ids.ts';
import { descriptionOf, PlannedCluster } from '../../core/cluster/test/testing-placement.ts';
import type { JoinOutcome } from '../../node/network/connections/join-request.ts';
import { standingClock } from '../../node/replicas/raft-groups/test/testing-groups.ts';
import { MemoryDisk } from '../../node/system/memory-disk.ts';
import type { JoinRequest } from '../../schema/gen/peer.ts';
import { levels } from '../../schema/levels.ts';
import { readNodeIdentity, writeNodeIdentity } from '../identity.ts';
import { type JoinOptions, join } from '../join.ts';
import { rejoin, rejoinProblem } from '../rejoin-after-damage.ts';

const two = 2 as NodeId;
const joined = { cluster: 'c'.repeat(32), node: two, nodes: [] };

/** The folder of node 2, whose seed gives this answer. */
async function damagedNode(outcome: JoinOutcome) {
  const disk = new MemoryDisk();
  await writeNodeIdentity(disk, { key: 'f'.repeat(32), joined, isBegun: true });
  await disk.create('log/identity');
  const asked: JoinRequest[] = [];
  const options: JoinOptions = {
    disk,
    clock: standingClock,
    random: new Prng(1, 'rejoin'),
    seeds: ['a:1'],
    describe: () => ({ name: 'b', zone: '', peerAddress: 'b:1' }),
    ask: async (_seed, request) => {
      asked.push(request);
      return outcome;
    },
    onWaiting: () => undefined,
  };
  return { disk, options, asked };
}

test('a damaged node deletes its data only after the cluster has given it a new number [4.31]', async (t) => {
  const answer = { ...joined, node: 4 as NodeId };
  const { disk, options, asked } = await damagedNode({ kind: 'joined', answer });
  t.true(await rejoin(options, 'the log is damaged'));
  t.like(asked[0], { replaces: 2, key: '0'.repeat(32) });
  t.like(await join(options), { joined: answer, replaces: 2 });
  t.deepEqual(await disk.list('log'), []);
});

test('a damaged node that the cluster rejects changes nothing [4.31]', async (t) => {
  const { disk, options } = await damagedNode({ kind: 'rejected', message: 'no majority' });
  const before = await readNodeIdentity(disk);
  t.false(await rejoin(options, 'the log is damaged'));
  t.deepEqual(await readNodeIdentity(disk), before);
  t.deepEqual(await disk.list('log'), ['identity']);
});

test('a damaged node is admitted only if each of its groups has a running majority without it [4.31]', (t) => {
  const verdict = (replicas: number, reachable: readonly number[], address?: string) => {
    const { map } = new PlannedCluster(['', '', ''], 3, replicas);
    const peerAddress = address ?? map.node(two)?.peerAddress ?? '';
    const request = {
      key: '',
      name: '',
      zone: '',
      initialMember: 0,
      ...levels,
      format: dataFormat,
      peerAddress,
    };
    return rejoinProblem(map, new Set(reachable as NodeId[]), { ...request, replaces: two });
  };
  t.is(verdict(3, [1, 3]), undefined);
  t.true('unavailable' in (verdict(3, [1]) ?? {}));
  t.true('unavailable' in (verdict(3, [1, 2, 3]) ?? {}));
  t.like(verdict(1, [1, 3]), { reason: 'NOT_ADMITTED' });
  t.like(verdict(3, [1, 3], 'elsewhere:1'), { reason: 'NOT_ADMITTED' });
});

test('the node that replaces a damaged one gets its name, once', (t) => {
  const cluster = new PlannedCluster(['', '', ''], 3, 3);
  const name = cluster.map.node(two)?.name;
  const command = { kind: 'add-node', key: '1'.repeat(32), ...descriptionOf(4, '') } as const;
  for (let tries = 0; tries < 2; tries += 1) cluster.apply({ ...command, replaces: two });
  t.like(cluster.map.nodes().slice(1), [
    { name: `${name}.damaged-2`, state: 'gone' },
    { id: 3 },
    { id: 4, name, state: 'member' },
  ]);
  t.is(cluster.map.nodes().length, 4);
});
