import type { GroupId } from '../../base/ids.ts';
import { limits, logSegmentBytes } from '../../base/limits.ts';
import type { ClusterMap } from '../../core/cluster/cluster-map.ts';
import type { Full } from '../../schema/gen/coordination.ts';
import type { Storage } from '../storage/storage.ts';
import { Eraser } from './eraser.ts';
import { Filer } from './filer.ts';
import { FullNode } from './full-node.ts';
import { GroupMaker } from './group-maker.ts';
import { Groups } from './groups.ts';
import { HostLife } from './host-life.ts';
import type { HostOptions } from './host-options.ts';
import { Dispatcher } from './loop/dispatcher.ts';
import { MemoryCompactor } from './loop/memory-compactor.ts';
import { Payloads } from './loop/payloads.ts';
import { TurnLoop } from './loop/turn-loop.ts';
import type { MapHooks } from './map-group.ts';
import { HostMapPort } from './map-port.ts';
import type { PartitionHooks } from './partition-group.ts';
import { Quotas } from './quotas.ts';
import { Bootstrap, mapStart } from './recovery/bootstrap.ts';
import type { OpenedData } from './recovery/recovery.ts';
import { Repairer } from './repair/repairer.ts';
import { Scrubber } from './repair/scrubber.ts';
import { Replicas } from './replicas.ts';
import { Routers } from './routers.ts';
import { SnapshotInstaller } from './snapshots/snapshot-installer.ts';
import { ClusterSnapshotParts } from './snapshots/snapshot-parts.ts';
import type { SnapshotSender } from './snapshots/snapshot-sender.ts';
import { Snapshotter } from './snapshots/snapshotter.ts';

/** Creates and connects the parts of a host, without starting them. */
export class HostParts {
  readonly storage: Storage;
  readonly life: HostLife;
  readonly loop: TurnLoop;
  readonly groups: Groups;
  readonly map: HostMapPort;
  readonly installer: SnapshotInstaller;
  readonly snapshotter: Snapshotter;
  /** Undefined on a single node. */
  readonly snapshotSender: SnapshotSender | undefined;
  readonly filer: Filer;
  readonly repairer: Repairer;
  readonly scrubber: Scrubber;
  readonly eraser: Eraser;
  readonly dispatcher: Dispatcher;
  readonly replicas: Replicas;
  readonly room: FullNode;
  readonly quotas: Quotas;
  readonly bootstrap: Bootstrap;
  readonly payloads: Payloads;
  readonly routers: Routers = new Routers();
  readonly compactor: MemoryCompactor;
  readonly clusterSnapshots: ClusterSnapshotParts;
  readonly #options: HostOptions;

  constructor(options: HostOptions, { storage, recovered }: OpenedData) {
    const { clock, peers, segmentBytes = logSegmentBytes } = options;
    this.#options = options;
    this.storage = storage;
    this.life = new HostLife({
      onFatal: (error) => options.onFatal(error),
      onEnd: () => {
        this.loop.stop();
        this.scrubber.cancel();
        maker.close();
      },
    });
    this.payloads = new Payloads({ isKept: peers !== undefined });
    this.room = new FullNode({
      fullNow: () => this.#full(),
      logRoomBytes: () => storage.log.roomBytes(),
      segmentBytes,
      groups: () => this.groups.all,
      states: () => this.groups.partitions.map(({ space }) => space),
      peers,
      onWarning: (message) => options.onWarning?.(message),
    });
    this.quotas = new Quotas({
      cluster: recovered.map,
      groups: () => this.groups.partitions,
      nowMs: () => this.loop.nowMs,
      peers,
    });
    this.loop = new TurnLoop(options, this);
    this.dispatcher = new Dispatcher(this, peers);
    const maker = new GroupMaker(options, {
      recovered,
      payloads: this.payloads,
      storage,
      hooks: this.#partitionHooks(recovered.map),
      isServing: () => this.life.isServing,
    });
    this.groups = new Groups(maker.map(mapStart(options, recovered), this.#mapHooks()));
    this.map = new HostMapPort(this.groups.map, {
      isServing: () => this.life.isServing,
      nowMs: () => this.loop.nowMs,
    });
    this.installer = this.#makeInstaller();
    this.eraser = new Eraser(options, this);
    this.snapshotter = this.#makeSnapshotter();
    this.snapshotSender = maker.snapshotSender;
    this.filer = new Filer(options, this);
    this.repairer = new Repairer(options, this);
    this.scrubber = new Scrubber(options, this);
    this.compactor = new MemoryCompactor(clock, this.groups.partitions);
    this.clusterSnapshots = new ClusterSnapshotParts(clock, this);
    this.replicas = new Replicas(this, maker);
    this.bootstrap = new Bootstrap(options, this, recovered);
  }

  /** How many bytes of events each partition keeps for `notify`. */
  get historyBytesMax(): number {
    const { spaceLimits, allEventsBytesMax = Number.POSITIVE_INFINITY } = this.#options;
    const fittingBytes = Math.floor(allEventsBytesMax / this.map.cluster.partitions);
    return Math.min(spaceLimits?.historyBytesMax ?? limits.historyBytesMax, fittingBytes);
  }

  /** Reports that a leader has sent an entry that this version cannot read. */
  unreadable(group: GroupId, message: string): void {
    this.#options.onEvent?.({ kind: 'unreadable', group, message });
  }

  #makeInstaller(): SnapshotInstaller {
    return new SnapshotInstaller({
      clock: this.#options.clock,
      storage: this.storage,
      limits: this.#options.spaceLimits ?? {},
      quiet: (group) => this.snapshotter.idle(group),
      onFatal: (error) => this.life.fail(error),
      onWarning: (message) => this.#options.onWarning?.(message),
      wake: (group) => this.loop.wake(group),
    });
  }

  #makeSnapshotter(): Snapshotter {
    const { clock, segmentBytes = logSegmentBytes } = this.#options;
    return new Snapshotter({
      clock,
      storage: this.storage,
      eraser: this.eraser,
      segmentBytes,
      groups: () => this.groups.all,
      tailBytes: this.#options.snapshotTailBytes,
      tailsMemoryBytes: this.#options.snapshotTailsMemoryBytes,
      level: () => this.groups.map.map.level,
      isMemoryFull: () => this.#options.isMemoryFull?.() === true,
      onFatal: (error) => this.life.fail(error),
      onWarning: (message) => this.#options.onWarning?.(message),
      onEvent: this.#options.onEvent,
    });
  }

  #mapHooks(): MapHooks {
    return {
      admitsData: () => this.room.fullFor(this.groups.map) !== 'disk',
      wake: () => this.loop.wake(this.groups.map),
      serving: () => {
        this.bootstrap.mapServes();
        this.map.serves();
      },
      founded: () => this.bootstrap.clusterFounded(),
    };
  }

  #partitionHooks(map: ClusterMap): PartitionHooks {
    return {
      send: (to, message) => this.routers.send(to, message),
      sendLeader: this.dispatcher.sendLeader.bind(this.dispatcher),
      room: this.room,
      memoryText: this.#options.memoryText,
      historyBytesMax: () => this.historyBytesMax,
      damaged: this.storage.files.damaged,
      quotas: this.quotas,
      map,
      serving: (partition, epoch) => {
        this.routers.announce(partition, epoch);
        this.bootstrap.partitionServes();
      },
      lost: (tuple, space) => {
        const message = `tuple ${tuple} of space ${map.spaceById(space)?.name ?? space} is lost`;
        this.#options.onEvent?.({ kind: 'loss', of: 'tuple', message });
      },
      sessionEnded: (partition, session, client) =>
        this.#options.onEvent?.({ kind: 'session-ended', partition, session, client }),
      steppedDown: (partition, epoch) => this.#options.peers?.steppedDown(partition, epoch),
    };
  }

  #full(): Full | undefined {
    if (this.storage.reserveState() !== 'ok') return 'disk';
    return this.#options.isMemoryFull?.() === true ? 'memory' : undefined;
  }
}
