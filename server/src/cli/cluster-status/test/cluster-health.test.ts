import type {
  ClusterDescription,
  ClusterNode,
  ClusterReplica,
  ReplicaRole,
} from '@tuplet/client/admin';
import test from 'ava';
import { sampleJson, showSample } from '../../commands/top-command.ts';
import { problemsOf, stopBlocker } from '../cluster-health.ts';
import { clusterJson, notCounted, showCluster } from '../cluster-status.ts';
import { numbersOf, unitCalled } from '../machines.ts';

const noCopy = { copiedBytes: 0, copyMs: 0 };

type Change = { -readonly [K in keyof ClusterDescription]: ClusterDescription[K] };

/** Three nodes with a replica each of 16 partitions. */
function cluster(
  nodes: Readonly<Record<number, Partial<ClusterNode>>> = {},
  replicas: Readonly<Record<number, Partial<ClusterReplica>>> = {},
): Change {
  return {
    clusterId: 'a'.repeat(32),
    replicaCount: 3,
    level: 17,
    dataFormat: 1,
    answeringNode: 1,
    closedGroups: [],
    nodes: [1, 2, 3].map((node) => ({
      ...{ node, name: `node-${node}`, zone: '', machine: '', state: 'member', reachable: true },
      ...{ peerAddress: `h${node}:7448`, clientAddress: `h${node}:7447` },
      ...{
        writesRejected: '',
        version: '1.0.0',
        clockOffMs: 0,
        uptimeMs: 90_000,
        alarms: [],
        calls: [],
        levelMin: 17,
        levelMax: 17,
        dataLevel: 17,
      },
      ...{ memoryUsedBytes: 5e8, memoryLimitBytes: 2e9 },
      ...{ diskAvailableBytes: 4e10, diskSizeBytes: 1e11 },
      ...nodes[node],
    })),
    spaces: [],
    waiting: [],
    sessions: [],
    groups: Array.from({ length: 17 }, (_, group) => ({
      ...{ group, leader: 1, term: 2, committed: 5_000, bytes: 4e6, tags: [] },
      replicas: [1, 2, 3].map((node) => ({
        ...{ replica: node, node, role: 'voter', match: 5_000, active: true, ...noCopy },
        ...replicas[node],
      })),
    })),
  };
}

test('warnings are listed with their fix, but do not make a cluster unhealthy', (t) => {
  const alarm = { kind: 'SLOW_FSYNC', message: 'the disk is slow', fix: 'use a faster disk' };
  const lines = showCluster(cluster({ 2: { alarms: [alarm] } }), { all: false }).split('\n');
  t.deepEqual(lines.slice(0, 3), [
    'healthy, but 1 alarm:',
    '- node-2: the disk is slow',
    '  -> use a faster disk',
  ]);
  t.regex(lines.join('\n'), /node-2 .* 1\.0\.0 +1m +25% +60% +h2:7447/);
});

test('an alarm that several nodes have is listed once', (t) => {
  const alarms = [{ kind: 'CPU_STARVED', message: 'not enough CPU', fix: 'add a node' }];
  const lines = showCluster(cluster({ 1: { alarms }, 3: { alarms } }), { all: false }).split('\n');
  t.deepEqual(lines.slice(0, 2), ['healthy, but 1 alarm:', '- node-1, node-3: not enough CPU']);
});

test('if a leader answers too late, the status does not claim that there is none', (t) => {
  const described = cluster({ 1: { uptimeMs: undefined } });
  described.groups = described.groups.map((group) =>
    group.group === 4 ? { ...group, leader: undefined } : group,
  );
  t.deepEqual(
    problemsOf(described).map(({ message }) => message),
    ['cannot tell the leader of partition 4: node-1 did not answer in time'],
  );
  t.regex(notCounted(described, 'tuples') ?? '', /not counted: node-1 did not answer in time/);
});

test('a full node is one problem, also while it accepts writes for a moment', (t) => {
  const alarms = [{ kind: 'MEMORY_FULL', message: 'the memory is full', fix: 'take tuples' }];
  const listed = (writesRejected: string): readonly string[] =>
    showCluster(cluster({ 2: { alarms, writesRejected } }), { all: false })
      .split('\n')
      .filter((line) => line.startsWith('- '));
  t.deepEqual(listed(''), ['- node-2 rejects writes: the memory is full']);
  t.deepEqual(listed('MEMORY_FULL'), ['- node-2 rejects writes: the memory is full']);
});

test('an alarm is a problem unless it is known to be only a warning', (t) => {
  const found = ['DISK_HUNG', 'NO_ROOM', 'OF_A_NEWER_SERVER', 'CLOCK_JUMP'].map((kind) =>
    kinds(cluster({ 2: { alarms: [{ kind, message: '', fix: '' }] } })),
  );
  t.deepEqual(found, [['ALARM'], ['NO_ROOM'], ['ALARM'], []]);
});

const lost = { reachable: false } as const;
const silent = { active: false } as const;

function kinds(described: ClusterDescription): readonly string[] {
  return problemsOf(described).map(({ kind }) => kind);
}

test('a cluster without problems is healthy, and any one node can be stopped', (t) => {
  t.deepEqual(problemsOf(cluster()), []);
  t.deepEqual(
    [1, 2, 3].map((node) => stopBlocker(cluster(), node)),
    [undefined, undefined, undefined],
  );
  const lines = showCluster(cluster(), { all: false }).split('\n');
  t.is(lines[0], 'healthy');
  t.regex(lines[1] ?? '', /^cluster a+: 16 partitions, 3 replicas of each, level 17$/);
});

test('full disks and full memory are problems, each with a fix', (t) => {
  const described = cluster({
    2: {
      writesRejected: 'DISK_FULL',
      alarms: [{ kind: 'DISK_FULL', message: '', fix: 'add 2 nodes' }],
    },
    3: { writesRejected: 'MEMORY_FULL' },
  });
  t.deepEqual(
    problemsOf(described).map(({ message }) => message),
    ['node-2 rejects writes: the disk is full', 'node-3 rejects writes: the memory is full'],
  );
  t.deepEqual(
    problemsOf(described).map(({ fix }) => fix),
    ['add 2 nodes', 'take tuples that are no longer needed'],
  );
});

test('an unreachable node is one problem, not one for each of its replicas', (t) => {
  const described = cluster({ 2: lost }, { 2: silent });
  t.deepEqual(problemsOf(described), [
    {
      kind: 'NODE_UNREACHABLE',
      message: 'node-2 is not reachable at h2:7448',
      fix: 'start or restart it; if it is lost for good, add a node first: tuplet cluster add',
    },
  ]);
  const reason = 'the cluster map and partitions 1-16 would lose their majority';
  t.deepEqual(
    [1, 2, 3].map((node) => stopBlocker(described, node)),
    [reason, undefined, reason],
  );
});

test('a node whose older copy was rejected is not just to be started again', (t) => {
  const alarm = { kind: 'OLD_COPY', message: 'node-2 was rejected', fix: '' };
  const described = cluster({ 1: { alarms: [alarm] }, 2: lost }, { 2: silent });
  t.regex(problemsOf(described)[0]?.fix ?? '', /^if an alarm says that its data is an older copy/);
});

test('a lost node is to be replaced only if enough other nodes are left', (t) => {
  const described = cluster({ 2: lost }, { 2: silent });
  described.nodes = [...described.nodes, ...cluster({ 3: { node: 4 } }).nodes.slice(2)];
  t.regex(problemsOf(described)[0]?.fix ?? '', /lost for good: tuplet cluster replace node-2$/);
});

test('a cluster is healthy only when a replaced node no longer counts in any partition', (t) => {
  const described = cluster({ 2: { ...lost, state: 'gone' } }, { 2: silent });
  described.nodes = [...described.nodes, ...cluster({ 3: { node: 4 } }).nodes.slice(2)];
  const [map, first, second, ...rest] = described.groups;
  if (map === undefined || first === undefined || second === undefined) return t.fail();
  const joined = (role: ReplicaRole): readonly ClusterReplica[] => [
    ...first.replicas.filter(({ node }) => node !== 2),
    { replica: 4, node: 4, role, match: 5_000, active: true, ...noCopy },
  ];
  const leaving = {
    replica: 2,
    node: 2,
    role: 'leaving',
    match: 0,
    active: false,
    ...noCopy,
  } as const;
  described.groups = [
    { ...map, replicas: joined('voter') },
    { ...first, replicas: joined('voter') },
    { ...second, replicas: [...joined('joining'), leaving] },
    ...rest,
  ];
  t.deepEqual(kinds(described), ['TOO_FEW_REPLICAS']);
  t.is(problemsOf(described)[0]?.message, 'partitions 2-16 have too few live replicas');
  described.groups = described.groups.map((group) => ({ ...group, replicas: joined('voter') }));
  t.deepEqual(problemsOf(described), []);
});

test('problems list partitions without a leader first, and name the cluster map separately', (t) => {
  const described = cluster({ 2: lost, 3: lost }, { 2: silent, 3: silent });
  described.groups = described.groups.map((group) => ({ ...group, leader: undefined }));
  t.deepEqual(kinds(described), ['CUT_OFF', 'NO_LEADER', 'NODE_UNREACHABLE', 'NODE_UNREACHABLE']);
  const [cutOff, leaderless] = problemsOf(described);
  t.regex(cutOff?.message ?? '', /^node-1, which gave this answer, cannot reach 2 of 3 nodes/);
  t.regex(cutOff?.fix ?? '', /tuplet cluster status -s tuplet:\/\/h2:7447,h3:7447$/);
  t.regex(leaderless?.message ?? '', /^the cluster map and partitions 1-16 have no leader/);
  t.regex(
    leaderless?.fix ?? '',
    /^start node-2, node-3.*lost for good.*tuplet backup --from-folder$/,
  );
});

test('a partition that elects a leader does not ask for the node that it can do without', (t) => {
  const described = cluster({ 2: lost }, { 2: silent });
  described.groups = described.groups.map((group) =>
    group.group === 4 ? { ...group, leader: undefined } : group,
  );
  t.regex(problemsOf(described)[0]?.fix ?? '', /^an election takes up to 3 s/);
  t.is(stopBlocker(described, 3), 'partition 4 has no leader');
});

test('a lagging or full replica does not count towards the majority that lets a node stop', (t) => {
  const lagging = cluster({}, { 3: { match: 100 } });
  t.deepEqual(kinds(lagging), ['REPLICA_BEHIND']);
  t.truthy(stopBlocker(lagging, 1));
  t.is(stopBlocker(lagging, 3), undefined);
  t.truthy(stopBlocker(cluster({ 3: { writesRejected: 'DISK_FULL' } }), 2));
  // Leaders still count the replicas of a node that was just lost as active.
  t.truthy(stopBlocker(cluster({ 3: lost }), 2));
});

test('while a replica moves, a node can stop only if old and new replicas keep a majority', (t) => {
  const described = cluster({}, { 3: { role: 'leaving' } });
  const joins = {
    replica: 4,
    node: 4,
    role: 'joining',
    match: 0,
    active: true,
    ...noCopy,
  } as const;
  described.groups = described.groups.map((group) => ({
    ...group,
    replicas: [...group.replicas, joins],
  }));
  t.deepEqual(problemsOf(described), []);
  t.truthy(stopBlocker(described, 1));
  t.is(stopBlocker(described, 3), undefined);
});

test('a single node is healthy, and cannot be stopped without an outage', (t) => {
  const described = cluster({ 1: { peerAddress: '' } });
  described.nodes = described.nodes.slice(0, 1);
  described.groups = described.groups.map(({ replicas, ...group }) => ({
    ...group,
    replicas: replicas.slice(0, 1),
  }));
  t.deepEqual(problemsOf(described), []);
  t.truthy(stopBlocker(described, 1));
});

test('a drain that cannot finish names the missing nodes, and an empty node can be removed', (t) => {
  const described = cluster({ 2: { state: 'draining' } });
  t.deepEqual(kinds(described), ['NO_ROOM']);
  described.groups = described.groups.map(({ replicas, ...group }) => ({
    ...group,
    replicas: replicas.filter(({ node }) => node !== 2),
  }));
  t.regex(
    showCluster(described, { all: false }),
    /node-2 is empty and can be removed: tuplet cluster remove node-2/,
  );
});

test('different versions and clocks are shown, but not as problems', (t) => {
  const described = cluster({ 2: { version: '1.1.0' }, 3: { clockOffMs: 12_300 } });
  t.deepEqual(problemsOf(described), []);
  const lines = showCluster(described, { all: false }).split('\n');
  t.deepEqual(lines.slice(2, 4), [
    'nodes run different versions: 1.0.0 on node-1, node-3; 1.1.0 on node-2; upgrade all of them',
    'clocks differ from that of node-1: node-3 by 12.3 s; check NTP on all nodes',
  ]);
});

test('the status names a machine with most replicas, unless all nodes are on it', (t) => {
  const beside = { 2: { peerAddress: 'h1:7458' } };
  t.is(
    showCluster(cluster(beside), { all: false }).split('\n')[2],
    'a failure of the machine h1 would stop partitions 1-16: use at least 3 machines; the replicas then move by themselves',
  );
  const together = cluster({ ...beside, 3: { peerAddress: 'h1:7468' } });
  t.notRegex(showCluster(together, { all: false }), /machine/);
});

test('JSON output has healthy, problems, and canStop for each node', (t) => {
  const json = JSON.parse(JSON.stringify(clusterJson(cluster({ 2: lost }, { 2: silent }))));
  t.false(json.healthy);
  t.is(json.problems[0].kind, 'NODE_UNREACHABLE');
  t.deepEqual(
    json.nodes.map(({ canStop }: { canStop: boolean }) => canStop),
    [false, true, false],
  );
});

/** As `cluster`, but machine `node-N` also has the node N + 3, with the replicas of partitions 9-16. */
function onMachines(changes: Readonly<Record<number, Partial<ClusterNode>>> = {}): Change {
  const described = cluster();
  const firsts = described.nodes.map((each) => ({ ...each, machine: each.name }));
  const seconds = firsts.map((each) => ({ ...each, node: each.node + 3, name: `${each.name}.2` }));
  described.nodes = [...firsts, ...seconds].map((each) => ({ ...each, ...changes[each.node] }));
  described.groups = described.groups.map((group) =>
    group.group < 9
      ? group
      : {
          ...group,
          leader: 4,
          replicas: group.replicas.map((each) => ({ ...each, node: each.node + 3 })),
        },
  );
  return described;
}

/** The rows of the table of nodes, up to CAN STOP. */
function rowsOf(described: ClusterDescription, everyNode = false): readonly string[] {
  const lines = showCluster(described, { all: false, everyNode }).split('\n');
  const rows = lines.slice(1 + lines.findIndex((line) => line.startsWith('NODE ')));
  return rows.map((row) => row.replace(/ +1\.0\.0 .*/, '').replaceAll(/ +/g, ' '));
}

test('a machine has one row, and its nodes have theirs only on request or with a problem', (t) => {
  t.deepEqual(rowsOf(onMachines()), [
    '2 nodes node-1 member 16 16 yes',
    '2 nodes node-2 member 16 0 yes',
    '2 nodes node-3 member 16 0 yes',
  ]);
  t.is(rowsOf(onMachines(), true).length, 9);
  t.deepEqual(rowsOf(onMachines({ 5: lost })), [
    '2 nodes node-1 member 16 16 no',
    '2 nodes node-2 member (1 of 2) 16 0 yes',
    '5 node-2.2 member, unreachable 8 0 -',
    '2 nodes node-3 member 16 0 no',
  ]);
});

test('a machine that is down or has an alarm is reported once', (t) => {
  const alarms = [{ kind: 'SLOW_FSYNC', message: 'the disk is slow', fix: '' }];
  const described = onMachines({ 2: lost, 5: lost, 3: { alarms }, 6: { alarms } });
  t.deepEqual(
    showCluster(described, { all: false })
      .split('\n')
      .filter((line) => line.startsWith('- ')),
    ['- machine node-2 is not reachable at h2:7448', '- machine node-3: the disk is slow'],
  );
  t.is(rowsOf(described).length, 3);
});

test('the name of a machine stands for all its nodes, and advice names a single node otherwise', (t) => {
  const called = (text: string): readonly number[] => numbersOf(unitCalled(onMachines(), text));
  t.deepEqual(['node-2', 'node-2.2', '2'].map(called), [[2, 5], [5], [2]]);
  t.regex(problemsOf(onMachines({ 2: lost }))[0]?.fix ?? '', /tuplet cluster replace 2$/);
});

test('a machine cannot be emptied without another one, but one of its nodes can', (t) => {
  const draining = { state: 'draining' } as const;
  t.deepEqual(kinds(onMachines({ 2: draining })), []);
  t.like(problemsOf(onMachines({ 2: draining, 5: draining })), [
    {
      message:
        'machine node-2 cannot be emptied: 3 replicas of each partition need 3 other machines, and there are 2',
    },
  ]);
});

test('top names a slow node, and says whether it can be stopped', (t) => {
  /** Ten syncs, each twice as long as those of the position before. */
  const syncs = (at: number) => ({
    calls: [
      { kind: 'sync', counts: Array.from({ length: 12 }, (_, each) => (each === at ? 10 : 0)) },
    ],
  });
  const nodes = { 1: syncs(2), 2: syncs(2), 3: syncs(8) };
  const before = { cluster: cluster(), atMs: 0 };
  const now = { cluster: cluster(nodes, { 3: { match: 1 } }), atMs: 2_000 };
  t.regex(
    showSample(before, { ...now, cluster: cluster(nodes) }),
    /\n1 problem:\n- node-3 is slow/,
  );
  t.regex(
    showSample(before, now),
    /CAN STOP.*\nnode-1 +member +- +no .*\n.*\nnode-3 +member +- +yes /,
  );
  t.like(sampleJson(before, now), {
    nodes: [{ slow: false, canStop: false }, { slow: false }, { slow: true, canStop: true }],
  });
});

test('the header has the closed partitions that the nodes count', (t) => {
  const described = cluster();
  described.closedGroups = described.groups.slice(15);
  described.groups = described.groups.slice(0, 15);
  t.regex(showCluster(described, { all: false }), /14 partitions and 2 closed .*member +16 +16 /s);
});
