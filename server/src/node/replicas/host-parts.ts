/** Creates and connects the parts of a host, without starting them. */

import { rethrow } from '../../base/assert.ts';
import { CallMemory } from '../../base/call-memory.ts';
import { limits } from '../../base/limits.ts';
import type { PartitionState } from '../../core/partition/partition-state.ts';
import { budgetOf } from '../../core/partition-leader/context/space-budgets.ts';
import type { Storage } from '../storage/storage.ts';
import { logSegmentBytes } from '../storage/write-ahead-log.ts';
import { FullNode } from './capacity/full-disk-or-memory.ts';
import { Quotas } from './capacity/space-quotas.ts';
import { ClusterSnapshotParts } from './cluster-snapshot-parts.ts';
import { GroupMaker } from './group-maker.ts';
import { GroupStarter, mapStart } from './group-starter.ts';
import { LocalReplicas } from './local-replicas.ts';
import { HostLife } from './ports/host-life.ts';
import type { HostOptions } from './ports/host-options.ts';
import type { Peers } from './ports/peers.ts';
import { type AnyGroup, Groups } from './raft-groups/groups.ts';
import type { MapHooks } from './raft-groups/map-group.ts';
import { HostMapPort } from './raft-groups/map-port.ts';
import type { PartitionHooks } from './raft-groups/partition-group.ts';
import { Payloads } from './raft-groups/payloads.ts';
import type { OpenedData } from './recovery/recover-replicas.ts';
import { Rewinder } from './recovery/rewinder.ts';
import { Repairer } from './repair/repairer.ts';
import { Scrubber } from './repair/scrubber.ts';
import { SnapshotInstaller } from './snapshots/snapshot-installer.ts';
import type { SnapshotSender } from './snapshots/snapshot-sender.ts';
import { Snapshotter } from './snapshots/snapshotter.ts';
import { Eraser } from './spill/erase-deleted-data.ts';
import { Spiller } from './spill/spiller.ts';
import { Splitter } from './splitter.ts';
import { AttachedRouters } from './turn-loop/attached-routers.ts';
import { Dispatcher } from './turn-loop/dispatcher.ts';
import { MemoryCompactor } from './turn-loop/memory-compactor.ts';
import { TurnLoop } from './turn-loop/turn-loop.ts';

export interface HostParts {
  readonly storage: Storage;
  readonly life: HostLife;
  readonly loop: TurnLoop;
  readonly groups: Groups;
  readonly map: HostMapPort;
  readonly installer: SnapshotInstaller;
  readonly snapshotter: Snapshotter;
  readonly snapshotSender: SnapshotSender;
  readonly spiller: Spiller;
  readonly repairer: Repairer;
  readonly rewinder: Rewinder;
  readonly scrubber: Scrubber;
  readonly eraser: Eraser;
  readonly dispatcher: Dispatcher;
  readonly replicas: LocalReplicas;
  readonly splitter: Splitter;
  readonly room: FullNode;
  readonly quotas: Quotas;
  readonly callMemory: CallMemory;
  readonly starter: GroupStarter;
  readonly payloads: Payloads;
  readonly routers: AttachedRouters;
  readonly compactor: MemoryCompactor;
  readonly clusterSnapshots: ClusterSnapshotParts;
  /** How many bytes of events each partition keeps for `notify`. */
  eventBytesMax(): number;
  /** See `PartitionHost.connect`. */
  connect(peers: Peers): void;
}

/**
 * Each part gets only parts that were created before it. To reach a later one, usually to wake the
 * loop, it gets a callback, which no constructor calls.
 */
// biome-ignore lint/complexity/noExcessiveLinesPerFunction: the order of all parts belongs in one place.
export function createHostParts(given: HostOptions, data: OpenedData): HostParts {
  // `connect` can set `peers` later, so no part may keep its value.
  const options = { ...given };
  const { clock, onEvent, stateLimits = {}, segmentBytes = logSegmentBytes } = options;
  const { storage, recovered } = data;
  const { map: cluster } = recovered;
  const nowMs = (): number => loop.nowMs;
  const wake = (group?: AnyGroup): void => loop.wake(group);
  const isServing = (): boolean => life.isServing;
  // All replicas must get the same limit, so it depends on the splits that the state knows.
  const eventBytesMax = (state?: PartitionState): number => {
    const { allEventsBytesMax = Number.POSITIVE_INFINITY } = options;
    const { initialPartitions, groups } = cluster.lineage;
    const children = state?.family.splits.map(({ child }) => child);
    const known = children ? Math.max(initialPartitions, ...children) : groups.length;
    const fittingBytes = Math.floor(allEventsBytesMax / known);
    return Math.min(stateLimits.eventBytesMax ?? limits.eventBytesMax, fittingBytes);
  };

  const life = new HostLife({
    onFatal: (error) => options.onFatal(error),
    onEnd: () => {
      loop.stop();
      scrubber.cancel();
      maker.close();
    },
  });
  const routers = new AttachedRouters();
  const payloads = new Payloads({ isKept: options.peers !== undefined });
  const room: FullNode = new FullNode({
    fullNow: () => {
      if (storage.reserveState() !== 'ok') return 'disk';
      return options.isMemoryFull?.() ? 'memory' : undefined;
    },
    onFull: (full) => options.onEvent?.({ kind: 'full', full }),
    logRoomBytes: () => storage.log.roomBytes(),
    segmentBytes,
    groups: () => groups.all,
    states: () => groups.partitions.map(({ state }) => state),
    get peers() {
      return options.peers;
    },
    onWarning: (message) => options.onWarning?.(message),
  });
  const quotas: Quotas = new Quotas({
    cluster,
    groups: () => groups.partitions,
    nowMs,
    get peers() {
      return options.peers;
    },
  });
  const callMemory = new CallMemory({
    usableBytes: () => options.usableMemoryBytes ?? Number.POSITIVE_INFINITY,
    isFull: () => room.full === 'memory',
    budgetBytes: (space) => budgetOf(cluster.quotas.get(space)),
  });

  // The groups.
  const hooks: PartitionHooks = {
    send: (to, message) => routers.send(to, message),
    sendLocal: (message) => routers.sendLocal(message),
    sendLeader: (to, message) => dispatcher.sendLeader(to, message),
    room,
    memoryText: options.memoryText,
    eventBytesMax,
    damaged: storage.files.damaged,
    quotas,
    callMemory,
    map: cluster,
    serving: (partition, epoch) => {
      routers.announce(partition, epoch);
      starter.checkStarted();
    },
    onBug: (effect, error) => {
      (options.onBug ?? rethrow)(effect, error);
      starter.checkStarted();
    },
    divide: (group) => splitter.divide(group),
    onChangeFailed: (partition, change, why) =>
      onEvent?.({ kind: 'change-failed', partition, change, why }),
    lost: (tuple, space) => {
      const message = `tuple ${tuple} of space ${cluster.spaceById(space)?.name ?? space} is lost`;
      onEvent?.({ kind: 'loss', of: 'tuple', message });
    },
    sessionEnded: (partition, session, client) =>
      onEvent?.({ kind: 'session-ended', partition, session, client }),
    steppedDown: (partition, epoch) => options.peers?.steppedDown(partition, epoch),
  };
  const mapHooks: MapHooks = {
    admitsData: () => room.fullFor(groups.map) !== 'disk',
    wake: () => wake(groups.map),
    serving: () => {
      starter.mapServes();
      map.serves();
    },
    bootstrapped: () => starter.clusterBootstrapped(),
  };
  const maker = new GroupMaker(options, { recovered, payloads, storage, hooks, isServing });
  const groups = new Groups(maker.map(mapStart(options, recovered), mapHooks));
  const map = new HostMapPort(groups.map, { isServing, nowMs });

  // The work that the loop does between turns.
  const eraser = new Eraser(options, { storage, groups, life });
  const spiller = new Spiller(options, { storage, groups, life, eraser });
  const repairer = new Repairer(options, { storage, groups, life, wake });
  const compactor = new MemoryCompactor(clock, groups.partitions);
  const snapshotter = new Snapshotter(options, { storage, groups, life, eraser });
  const installer = new SnapshotInstaller(options, { storage, life, snapshotter, wake });
  const rewinder = new Rewinder(options, { storage, groups, life, snapshotter, wake });
  const work = { eraser, spiller, repairer, rewinder, compactor, snapshotter, installer };
  const loop = new TurnLoop(options, { storage, payloads, routers, groups, room, quotas, ...work });

  // The parts that use the loop.
  const running = { storage, life, groups, loop, ...work };
  const dispatcher = new Dispatcher({ life, groups, routers, loop }, options);
  const scrubber = new Scrubber(options, { ...running, wake });
  const clusterSnapshots = new ClusterSnapshotParts(clock, { ...running, dispatcher });
  const replicas = new LocalReplicas(running, maker);
  const splitter = new Splitter(options, { ...running, replicas }, recovered);
  const starter = new GroupStarter(options, { ...running, replicas }, recovered);

  return {
    ...running,
    map,
    routers,
    payloads,
    room,
    quotas,
    callMemory,
    dispatcher,
    scrubber,
    clusterSnapshots,
    replicas,
    splitter,
    starter,
    snapshotSender: maker.snapshotSender,
    eventBytesMax,
    connect: (peers) => {
      options.peers = peers;
      payloads.keep();
      for (const group of groups.all) group.payloads = payloads.ofGroup();
      peers.roomChanged(room.full);
    },
  };
}
