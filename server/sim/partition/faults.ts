/** Faults of a cluster's nodes, disks, network and clients. */

import { unreachable } from '../../src/base/assert.ts';
import type { PartitionId } from '../../src/base/ids.ts';
import { raftTickMs } from '../../src/base/limits.ts';
import { votersOf } from '../../src/core/raft/configuration.ts';
import { spillingOf } from '../spilling.ts';
import type { ClusterNode } from './cluster-node.ts';
import { type ClusterFaultKind, clusterFaultKinds, electionMs } from './settings.ts';
import type { ClusterWorld } from './world.ts';

/** Time between the arrival of onlookers and the isolation of their gateway. */
const onlookBeforeMs = 300;

/** Causes one fault, drawn by the weights of the run. */
export function inflict(world: ClusterWorld): void {
  const { faults } = world.settings;
  const total = clusterFaultKinds.reduce((sum, kind) => sum + faults[kind], 0);
  let at = world.random.below(total);
  for (const kind of clusterFaultKinds) {
    at -= faults[kind];
    if (at >= 0) continue;
    strike(world, kind);
    return;
  }
}

/** Causes a fault of one node, or of its disk or links. */
export function strikeNode(world: ClusterWorld, node: ClusterNode): void {
  const { random, machines } = world;
  const choice = random.below(10);
  if (choice < 3) crashOne(world, node);
  else if (choice < 5) machines.crashBeforeSync(node, random.between(5, 4_000));
  else if (choice < 6) machines.stop(node, random.between(5, 2_000));
  else random.pick([isolate, isolate, pause, fullDisk, hangDisk])(world, node);
}

function strike(world: ClusterWorld, kind: ClusterFaultKind): void {
  switch (kind) {
    case 'crash':
      crashOne(world, world.cluster.pickAlive());
      return;
    case 'crash-leader':
      crashOne(world, leaderOfSome(world)?.node);
      return;
    case 'crash-before-sync':
      crashBeforeSync(world);
      return;
    case 'stop':
      stopOne(world);
      return;
    case 'stop machine':
      stopMachine(world);
      return;
    case 'pause-node':
      pause(world, world.cluster.pickAlive());
      return;
    case 'split':
      split(world);
      return;
    case 'cut one way':
      cutOneWay(world, world.random.between(100, 5 * electionMs));
      return;
    case 'isolate leader':
      isolate(world, leaderOfSome(world)?.node);
      return;
    case 'isolate leader with its clients':
      isolateWithClients(world);
      return;
    case 'break link':
      breakLink(world);
      return;
    case 'transfer':
      if (transfer(world)) world.record.count('a leadership was transferred');
      return;
    case 'transfer under a split':
      transferUnderSplit(world);
      return;
    case 'change':
      world.membership.change();
      return;
    case 'slow-disk':
      slowDisk(world);
      return;
    case 'hang-disk':
      hangDisk(world, anyOrLeader(world));
      return;
    case 'damage-file':
      damageFile(world);
      return;
    case 'space':
      world.changeSpaces();
      return;
    case 'full-disk':
      fullDisk(world, world.cluster.pickAlive());
      return;
    case 'disk-error':
      failDisk(world);
      return;
    case 'kill-gateway':
      killGateway(world);
      return;
    default:
      strikeClient(world, kind);
  }
}

type ClientFault = Extract<
  ClusterFaultKind,
  'kill-client' | 'pause-client' | 'pause-client-beyond-lease' | 'break' | 'stall' | 'cancel'
>;

function strikeClient(world: ClusterWorld, kind: ClientFault): void {
  const { random, record, crowd, network } = world;
  const chosen = crowd.pick(random);
  if (chosen === undefined) return;
  const { process } = chosen.client;
  switch (kind) {
    case 'kill-client':
      chosen.client.kill();
      network.processGone(process);
      record.fault('client killed', 0, process.name);
      crowd.replace(chosen, random.between(1, 500));
      return;
    case 'pause-client':
    case 'pause-client-beyond-lease': {
      const { leaseMs } = world.settings.base;
      const isLong = kind === 'pause-client-beyond-lease';
      const forMs = isLong ? Math.ceil(leaseMs * 1.3) : random.between(20, 900);
      process.pause(forMs);
      record.recorder.fault('pause', { process: process.name, forMs });
      record.count('client paused');
      if (isLong) record.count('client paused beyond its lease');
      return;
    }
    case 'break':
      if (network.breakOne(process)) record.fault('connection broken', 2_000, process.name);
      return;
    case 'stall': {
      const forMs = random.between(50, 3_000);
      if (network.stallOne(process, forMs)) {
        record.fault('connection stalled', forMs, process.name);
      }
      return;
    }
    case 'cancel':
      chosen.client.cancelOne(random);
      return;
    default:
      unreachable(kind);
  }
}

function transferUnderSplit(world: ClusterWorld): void {
  split(world);
  if (transfer(world)) world.record.count('a transfer under a split');
}

function failDisk({ random, record, cluster }: ClusterWorld): void {
  record.fault('disk error', 8_000);
  cluster.pickAlive()?.disk.failNext(random.pick(['write', 'sync']), 'io');
}

/**
 * Flips a bit in a file with tuples or finished jobs, or removes the file. Only the first two nodes have such
 * disks, so that a third replica is intact.
 */
function damageFile({ random, record, cluster, settings, membership }: ClusterWorld): void {
  // With the default pause, the run would end before a scrubber finds the damage.
  if (spillingOf(settings.base.seed).scrubPauseMs === undefined) return;
  const { disk, host } = random.pick(cluster.nodes.slice(0, 2));
  const names = disk
    .files()
    .filter((name) => name.startsWith('files/') && disk.contents(name)?.length);
  if (names.length === 0) return;
  const name = random.pick(names);
  const replica = host?.replicaOf(Number(/\d+/.exec(name)) as PartitionId);
  if (replica === undefined || replica.configuration.voters.length < 3) return;
  if (!membership.keepCopies()) return;
  if (random.chance(1, 4)) disk.loseFile(name);
  else disk.flipBit(name, random.below(disk.contents(name)?.length ?? 0), 0);
  record.fault('file damaged', 8_000);
}

function crashOne(world: ClusterWorld, node: ClusterNode | undefined): void {
  const { random } = world;
  if (node === undefined) return;
  world.machines.crash(node, random.chance(2, 3) ? 'power' : 'process', random.between(5, 4_000));
}

function crashBeforeSync(world: ClusterWorld): void {
  const { random } = world;
  const node = anyOrLeader(world);
  if (node !== undefined) world.machines.crashBeforeSync(node, random.between(5, 4_000));
}

function killGateway({ cluster, machines, random }: ClusterWorld): void {
  const node = cluster.pickAlive();
  if (node !== undefined) machines.killGateway(node, random.between(5, 800));
}

function stopOne(world: ClusterWorld): void {
  const { random } = world;
  const node = anyOrLeader(world);
  if (node !== undefined) world.machines.stop(node, random.between(5, 2_000));
}

/** All nodes of a machine stop at once: its power fails, or an operator shuts it down. */
function stopMachine({ random, record, settings, cluster, machines }: ClusterWorld): void {
  const machine = random.pick(settings.machines);
  const nodes = cluster.nodes.filter(
    ({ id, alive }) => alive && settings.machines[id - 1] === machine,
  );
  const isClean = random.chance(1, 3);
  const downMs = random.between(5, 4_000);
  if (nodes.length > 1) record.count('all nodes of a machine stopped at once');
  for (const node of nodes) {
    if (isClean) machines.stop(node, downMs);
    else machines.crash(node, 'power', downMs);
  }
}

/** Up to five election timeouts. */
function pause(world: ClusterWorld, node: ClusterNode | undefined): void {
  const { random, record } = world;
  if (node === undefined) return;
  const forMs = random.between(20, random.pick([400, 2_000, 5 * electionMs]));
  world.machines.pause(node, forMs);
  record.fault('node paused', forMs + 6_000);
  if (forMs > 2 * electionMs) record.count('node paused beyond an election timeout');
}

/** Cuts some nodes off from the others. */
function split(world: ClusterWorld): void {
  const { random, record, cluster, wires } = world;
  const { nodes } = cluster;
  if (nodes.length < 2) return;
  const forMs = random.between(100, 5 * electionMs);
  const side = new Set(nodes.filter(() => random.chance(1, 2)));
  if (side.size === 0 || side.size === nodes.length) return;
  for (const one of nodes) {
    for (const other of nodes) {
      if (side.has(one) !== side.has(other)) wires.cut(one.id, other.id, forMs);
    }
  }
  record.fault('network split', forMs + 6_000);
}

function cutOneWay(world: ClusterWorld, forMs: number): void {
  const { random, record, cluster, wires } = world;
  const from = random.pick(cluster.nodes);
  const to = random.pick(cluster.nodes);
  if (from === to) return;
  wires.cut(from.id, to.id, forMs);
  record.fault('link cut one way', forMs + 6_000);
}

function isolate(world: ClusterWorld, node: ClusterNode | undefined): void {
  const { random, record, cluster, wires } = world;
  if (node === undefined) return;
  const forMs = random.between(500, 5 * electionMs);
  for (const other of cluster.nodes) {
    if (other === node) continue;
    wires.cut(node.id, other.id, forMs);
    if (random.chance(2, 3)) wires.cut(other.id, node.id, forMs);
  }
  record.fault('leader isolated', forMs + 6_000);
}

/**
 * Isolates a leader together with the clients of its gateway. The others elect a new leader and
 * continue, so clients here must not read old state.
 */
function isolateWithClients(world: ClusterWorld): void {
  const { random, record, cluster, wires } = world;
  const leader = leaderOfSome(world);
  if (leader === undefined) return;
  const { node, partition } = leader;
  if (successorsOf(world, node, partition).length === 0) return;
  const forMs = random.between(3 * electionMs, 5 * electionMs);
  world.onlook(node, partition, onlookBeforeMs + forMs);
  world.after(onlookBeforeMs, () => {
    const successors = successorsOf(world, node, partition);
    if (cluster.leaderOf(partition) !== node || successors.length === 0) return;
    for (const other of cluster.nodes) {
      if (other === node) continue;
      wires.cut(node.id, other.id, forMs);
      wires.cut(other.id, node.id, forMs);
    }
    record.fault('leader isolated with its clients', forMs + 6_000);
    // As early as possible: an old leader that checks its quorum soon steps down.
    const successor = random.pick(successors);
    world.after(random.between(1.15 * electionMs, 1.4 * electionMs), () => {
      if (!successor.isPaused) successor.host?.replicaOf(partition)?.campaign();
    });
  });
}

/**
 * The other voters, if they run, can reach each other and are a majority: one of them can be
 * elected.
 */
function successorsOf(
  { cluster }: ClusterWorld,
  leader: ClusterNode,
  partition: PartitionId,
): ClusterNode[] {
  const configuration = leader.host?.replicaOf(partition)?.configuration;
  if (configuration === undefined) return [];
  const voters = votersOf(configuration);
  const others = voters
    .map((voter) => cluster.nodeOf(partition, voter))
    .filter((node): node is ClusterNode => node?.host !== undefined && node !== leader)
    .filter((node) => !node.isPaused);
  const heard = others.filter((one) => others.every((other) => !cluster.isCut(one, other)));
  return 2 * heard.length > voters.length ? heard : [];
}

/** Breaks the links between a node's routers and another node, whose leaders continue. */
function breakLink(world: ClusterWorld): void {
  const { random, record, cluster } = world;
  const at = random.pick(cluster.nodes);
  const node = leaderOfSome(world)?.node;
  if (node === undefined || node === at) return;
  const forMs = random.between(1, 500);
  cluster.breakLinks(at, node, forMs * 1_000);
  record.fault('link broken', forMs + 1_000);
}

function transfer(world: ClusterWorld): boolean {
  const { random } = world;
  const leader = leaderOfSome(world);
  if (leader === undefined) return false;
  const { node, partition } = leader;
  const replica = node.host?.replicaOf(partition);
  if (replica === undefined) return false;
  const others = votersOf(replica.configuration).filter((id) => id !== replica.id);
  if (others.length === 0) return false;
  node.host?.handOver(partition, random.pick(others));
  return true;
}

function slowDisk(world: ClusterWorld): void {
  const { random, record } = world;
  const node = world.cluster.pickAlive();
  if (node === undefined) return;
  const forMs = random.between(100, 3_000);
  node.disk.faults.slowSync = 0.3;
  record.fault('slow sync', forMs + 6_000);
  world.after(forMs, () => {
    node.disk.faults.slowSync = 0;
  });
}

/** Both shorter and longer than the time after which a leader transfers its leadership. */
function hangDisk(world: ClusterWorld, node: ClusterNode | undefined): void {
  const { random, record } = world;
  if (node === undefined) return;
  const forMs = random.between(200, 40 * raftTickMs);
  node.disk.hang();
  record.fault('disk hung', forMs + 6_000);
  world.after(forMs, () => node.disk.answer());
}

function fullDisk(world: ClusterWorld, node: ClusterNode | undefined): void {
  const { random, record } = world;
  if (node === undefined || Number.isFinite(node.disk.capacityBytes)) return;
  const forMs = random.between(200, 4_000);
  node.disk.capacityBytes = node.disk.usedBytes() + random.below(4_096);
  record.fault('disk full', forMs + 6_000);
  world.after(forMs, () => {
    node.disk.capacityBytes = Number.POSITIVE_INFINITY;
  });
}

function anyOrLeader(world: ClusterWorld): ClusterNode | undefined {
  return world.random.chance(1, 2) ? world.cluster.pickAlive() : leaderOfSome(world)?.node;
}

function leaderOfSome(
  world: ClusterWorld,
): { readonly node: ClusterNode; readonly partition: PartitionId } | undefined {
  const { random, partitions, cluster } = world;
  const partition = random.between(1, partitions.length) as PartitionId;
  const node = cluster.leaderOf(partition);
  return node === undefined ? undefined : { node, partition };
}
