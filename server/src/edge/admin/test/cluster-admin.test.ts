import { NodeState } from '@tuplet/proto/contract';
import test from 'ava';
import type { NodeId } from '../../../base/ids.ts';
import { nodeIdMax } from '../../../base/limits.ts';
import { Lineage } from '../../../core/cluster/lineage.ts';
import type { MapCommand } from '../../../schema/gen/map.ts';
import type { AdminPorts } from '../admin.ts';
import { type ClusterPorts, clusterMethods } from '../cluster-admin.ts';

const client = { caller: undefined, changed: () => undefined };

/** `catchUp` updates this node's copy of the map, and returns whether the map has a leader. */
function portsOf(cluster: object, catchUp = () => true): AdminPorts {
  const spaces = { checkMap: (run: (isSeen: boolean) => void) => run(catchUp()) };
  return { cluster: cluster as ClusterPorts, spaces } as AdminPorts;
}

test('an invalid node number is rejected locally, because messages between nodes cannot contain it', async (t) => {
  const placed: MapCommand[] = [];
  const ports = portsOf({
    peerTransport: {
      reachable: () => new Set<NodeId>(),
      change: (command: MapCommand) => void placed.push(command),
    },
  });
  const set = (node: number) =>
    clusterMethods.setNodeState({ node, state: NodeState.DRAINING }, ports, client);
  for (const node of [0, nodeIdMax + 1, 2 ** 32])
    t.like(await t.throwsAsync(set(node)), { failure: { reason: 'NODE_NOT_FOUND' } });
  void set(nodeIdMax);
  t.is(placed.length, 1);
});

test('nodes are described with their version and clock difference', async (t) => {
  let nowMs = 100_000;
  const wallMs = new Map([
    [1, 100_000],
    [2, 112_000],
    [3, 97_000],
    [4, 100_300],
  ]);
  const nodes = [...wallMs.keys()].map((id) => ({ id, peerAddress: '', clientAddress: '' }));
  const ports = portsOf({
    clock: { wallMs: () => nowMs, monotonicMs: () => nowMs, after: () => () => undefined },
    map: { nodes: () => [...nodes, { id: 5 }], placements: () => [] },
    peerTransport: {
      reachable: () => new Set([1, 2, 3, 4]),
      directory: { self: 1, nodes: () => [], fullOf: () => undefined },
    },
    hearsOthers: () => true,
    // Answers take half a second.
    statusOf: (node: NodeId, answer: (status: object) => void) => {
      nowMs = 100_500;
      const none = { groups: [], spaces: [], tags: [], sessions: [], waiting: [] };
      answer({ ...none, version: `1.0.${node}`, wallMs: wallMs.get(node) });
    },
  });
  const request = { withSpaces: false, withWaiting: false, sessions: [] };
  const described = await clusterMethods.describeCluster(request, ports, client);
  t.deepEqual(
    described.nodes?.map(({ version, clockOffMs }) => [version, clockOffMs]),
    [
      ['1.0.1', 0],
      ['1.0.2', 11_500],
      ['1.0.3', 2_999],
      ['1.0.4', 0],
      ['', 0],
    ],
  );
});

test('while a leadership moves, its partition is not described as without a leader', async (t) => {
  let [asked, nowMs, answerMs] = [0, 0, 1];
  const placement = { group: 1, replicas: [{ replica: 1, node: 1, role: 'voter' }] };
  const ports = portsOf({
    clock: {
      wallMs: () => nowMs,
      monotonicMs: () => nowMs,
      after: (ms: number, run: () => void) => {
        nowMs += ms;
        run();
      },
    },
    map: { nodes: () => [], placements: () => [placement], lineage: new Lineage(1) },
    peerTransport: { reachable: () => new Set([1]), directory: { self: 1 } },
    nodeOf: () => 1,
    statusOf: (_node: NodeId, answer: (status: object) => void) => {
      asked += 1;
      nowMs += answerMs;
      const led = { group: 1, term: 2, committed: 5, replicas: [] };
      answer({
        groups: asked < 3 ? [] : [led],
        spaces: [],
        tags: [],
        sessions: [],
        waiting: [],
        wallMs: 0,
      });
    },
  });
  const request = { withSpaces: false, withWaiting: false, sessions: [] };
  const { groups } = await clusterMethods.describeCluster(request, ports, client);
  t.deepEqual([asked, groups?.map(({ leader }) => leader)], [3, [1]]);
  // While a node does not answer, the caller gets what is known.
  [asked, answerMs] = [0, 1_000];
  await clusterMethods.describeCluster(request, ports, client);
  t.is(asked, 1);
});

test('the level of a cluster is kept if it is named, and can rise again after an upgrade', async (t) => {
  const commands: MapCommand[] = [];
  const map = { level: 12, isLevelHeld: false, nodes: () => [{ state: 'member', levelMax: 12 }] };
  const change = (command: MapCommand, done: (outcome: object) => void): void => {
    commands.push(command);
    if (command.kind === 'set-level') map.isLevelHeld = command.held;
    done({ kind: 'done' });
  };
  const reachable = () => new Set<NodeId>();
  const clock = { wallMs: () => 0 };
  const ports = portsOf({ map, peerTransport: { change, reachable }, clock, levelMaxOf: () => 12 });
  for (const level of [0, 12, 12, 0])
    t.deepEqual(await clusterMethods.setLevel({ level }, ports, client), { level: 12 });
  t.deepEqual(commands, [
    { kind: 'set-level', level: 12, held: true },
    { kind: 'set-level', level: 12, held: false },
  ]);
});

test('an upgrade never lowers the level, even if a node has an older version', async (t) => {
  const map = { level: 13, isLevelHeld: false, nodes: () => [{ state: 'member', levelMax: 12 }] };
  const ports = portsOf({
    map,
    peerTransport: { change: () => t.fail() },
    levelMaxOf: () => undefined,
  });
  t.deepEqual(await clusterMethods.setLevel({ level: 0 }, ports, client), { level: 13 });
});

test('the level does not rise until the map has the version that each node runs', async (t) => {
  const record = { id: 1, name: 'node-1', state: 'member', levelMax: 15 };
  const map = { level: 15, isLevelHeld: false, nodes: () => [record] };
  const change = (_: MapCommand, done: (outcome: object) => void): void => done({ kind: 'done' });
  let runs = 16;
  const ports = portsOf({ map, peerTransport: { change }, levelMaxOf: () => runs });
  const set = async (level: number) => await clusterMethods.setLevel({ level }, ports, client);
  for (const level of [0, 16])
    t.like(await t.throwsAsync(set(level)), { failure: { reason: 'NO_LEADER' } });
  record.levelMax = 16;
  t.deepEqual(await set(0), { level: 16 });
  // The node has gone back to the version before.
  runs = 15;
  t.like(await t.throwsAsync(set(0)), { failure: { reason: 'NO_LEADER' } });
});

test('a node with an outdated map sets the level, and answers when it has applied that', async (t) => {
  const map = { level: 16, isLevelHeld: false, nodes: () => [{ state: 'member', levelMax: 16 }] };
  let committed = { level: 15, isLevelHeld: true };
  const change = (command: MapCommand, done: (outcome: object) => void): void => {
    if (command.kind === 'set-level')
      committed = { level: command.level, isLevelHeld: command.held };
    done({ kind: 'done' });
  };
  let hasLeader = false;
  const ports = portsOf({ map, peerTransport: { change }, levelMaxOf: () => 16 }, () => {
    if (hasLeader) Object.assign(map, committed);
    return hasLeader;
  });
  const set = async () => await clusterMethods.setLevel({ level: 0 }, ports, client);
  t.like(await t.throwsAsync(set()), { failure: { reason: 'NO_LEADER' } });
  hasLeader = true;
  t.deepEqual(await set(), { level: 16 });
  t.deepEqual([committed.level, map.level], [16, 16]);
});

test('a leadership is not transferred to a full node', async (t) => {
  const ports = portsOf({
    map: { placement: () => ({ replicas: [{ node: 2, replica: 5, role: 'voter' }] }) },
    peerTransport: { directory: { fullOf: () => 'disk' } },
  });
  const transfer = clusterMethods.transferLeadership({ group: 1, node: 2 }, ports, client);
  const message = 'node 2 cannot become a leader while its disk is full';
  t.like(await t.throwsAsync(transfer), { failure: { reason: 'DISK_FULL', message } });
});

test('if a partition cannot skip its entries, the error names those that others have skipped', async (t) => {
  const acceptLoss = async (partition: number) =>
    partition === 1 ? { skipped: '1 write' } : { reason: 'NO_LEADER', message: 'no answer' };
  const ports = portsOf({ map: { lineage: new Lineage(2) }, peerTransport: { acceptLoss } });
  t.like(await t.throwsAsync(clusterMethods.acceptLoss({ skipEntries: true }, ports, client)), {
    failure: { reason: 'NO_LEADER', message: '1 write; no answer' },
  });
});
