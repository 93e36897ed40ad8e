import type { ClusterDescription, ClusterNode, NodeState } from '@tuplet/client/admin';
import test from 'ava';
import { startHouse } from '../../../../test/contract/house.ts';
import { runCommand } from '../../../../test/process/command.ts';
import type { Session } from '../../connection/client-command.ts';
import { emptied, setState } from '../cluster-commands.ts';
import { lower, raise } from '../upgrade-commands.ts';

/** Waits for a node to be empty that shows these states, one per check. The last one repeats. */
async function waited(
  states: readonly NodeState[],
  replicas: number,
): Promise<number | 'for too long'> {
  const signal = AbortSignal.timeout(10_000);
  const node = { node: 2, name: 'node-2', state: 'draining', alarms: [] } as unknown as ClusterNode;
  const groups = Array.from({ length: replicas }, (_, at) => ({
    group: at + 1,
    leader: 1,
    replicas: [{ node: 2, role: 'voter' }],
  }));
  let polls = 0;
  const describeCluster = async (): Promise<ClusterDescription> => {
    const state = states[polls] ?? states.at(-1);
    polls += 1;
    return {
      nodes: [{ ...node, state }],
      groups,
      closedGroups: [],
      replicaCount: 3,
    } as unknown as ClusterDescription;
  };
  const session = {
    client: { admin: { describeCluster } },
    format: 'table',
    signal,
    progress: () => undefined,
    print: () => undefined,
    show: () => undefined,
  };
  const code = await emptied(session as unknown as Session, { name: 'node-2', nodes: [node] }, '2');
  return signal.aborted ? 'for too long' : code;
}

test('waiting for a node to be empty ends if the node becomes a member again', async (t) => {
  t.is(await waited(['member', 'draining', 'member'], 4), 1);
});

test('a node without replicas counts as empty once it is draining, even if that is seen late', async (t) => {
  t.is(await waited(['member', 'draining'], 0), 0);
});

test('if the drain of a machine is rejected for its last node, all its nodes stay members', async (t) => {
  const states: NodeState[] = [];
  const setNodeState = async (node: number, state: NodeState): Promise<void> => {
    if (node === 2) throw new Error('no room');
    states.push(state);
  };
  const session = { client: { admin: { setNodeState } } } as unknown as Session;
  const nodes = [1, 2].map((node) => ({ node, state: 'member' })) as [ClusterNode, ClusterNode];
  const described = { nodes, groups: [], closedGroups: [] } as unknown as ClusterDescription;
  await t.throwsAsync(setState(session, described, { name: 'db-1', nodes }, 'draining'));
  t.deepEqual(states, ['draining', 'member']);
});

test('a rejected drain reports its own error, even if its rollback fails', async (t) => {
  const setNodeState = async (node: number, state: NodeState): Promise<void> => {
    if (node === 2) throw new Error('no room');
    if (state === 'member') throw new Error('no leader');
  };
  const session = { client: { admin: { setNodeState } } } as unknown as Session;
  const nodes = [1, 2].map((node) => ({ node, name: `node-${node}`, state: 'member' })) as [
    ClusterNode,
    ClusterNode,
  ];
  const described = { nodes, groups: [], closedGroups: [] } as unknown as ClusterDescription;
  await t.throwsAsync(setState(session, described, { name: 'db-1', nodes }, 'draining'), {
    message: 'no room',
  });
});

/** Runs an upgrade from level 15. `levelsOfLast`: what the map has for node-2, each time it is read. */
async function upgraded(levelsOfLast: number[]): Promise<[number, string]> {
  let levelMax = 15;
  const admin = {
    setLevel: async () => levelMax,
    describeCluster: async () => {
      levelMax = levelsOfLast.shift() ?? levelMax;
      const node = { state: 'member', machine: '' };
      return {
        nodes: [
          { ...node, node: 1, name: 'node-1', levelMax: 16 },
          { ...node, node: 2, name: 'node-2', levelMax },
        ],
      };
    },
  };
  let shown = '';
  const show = (_: object, text: string): void => {
    shown += text;
  };
  const session = { client: { admin }, signal: AbortSignal.timeout(60_000), show };
  return [await raise(session as unknown as Session, 15), shown];
}

test('an upgrade waits for a node that has just restarted with the new version', async (t) => {
  t.deepEqual(await upgraded([15, 16]), [0, 'the cluster now has level 16']);
});

test('an upgrade fails with the names of the nodes that keep the old version', async (t) => {
  const text = 'the cluster has level 15; for level 16, first upgrade node-2';
  t.deepEqual(await upgraded([]), [1, text]);
});

test('a downgrade does not raise the level', async (t) => {
  const { node } = await startHouse(t);
  const args = ['cluster', 'downgrade', '--to', '99', '--server', `tuplet://${node.address}`];
  const { code, said } = await runCommand(args);
  t.is(code, 1);
  t.regex(said.join('\n'), /already lower than 99: to raise it, run `tuplet cluster upgrade`/);
});

test.serial(
  'a downgrade that waits says which tuple needs the higher level, and continues without it',
  async (t) => {
    const write = process.stderr.write;
    t.teardown(() => {
      process.stderr.write = write;
    });
    let said = '';
    process.stderr.write = (text: string | Uint8Array) => {
      said += text;
      return true;
    };
    const dataLevels = [17, 17, 16];
    const admin = {
      setLevel: async () => 16,
      describeCluster: async () => ({
        nodes: [{ name: 'node-1', state: 'member', dataLevel: dataLevels.shift() ?? 16 }],
      }),
    };
    const shown: string[] = [];
    const session = {
      client: { admin },
      signal: AbortSignal.timeout(60_000),
      progress: () => undefined,
      show: (_: object, text: string) => shown.push(text),
    };
    await lower(session as unknown as Session, 16);
    t.regex(said, /waiting for the data of node-1\n/);
    t.regex(shown.join(), /the cluster has level 16: each node can now run/);
  },
);

test('a node that has all replicas is not drained or replaced', async (t) => {
  const { node } = await startHouse(t);
  for (const command of ['drain', 'replace']) {
    const args = ['cluster', command, '1', '--server', `tuplet://${node.address}`];
    const { code, said } = await runCommand(args);
    t.is(code, 1);
    t.regex(said.join('\n'), /no other node can take over the replicas of .*tuplet cluster add/);
  }
});
