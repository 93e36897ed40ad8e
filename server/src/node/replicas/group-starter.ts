import { blockCount } from '@tuplet/proto';
import { type GroupId, type LogIndex, type PartitionId, randomId } from '../../base/ids.ts';
import { bootstrapLearners } from '../../core/cluster/machines.ts';
import { partitionIds } from '../../core/cluster/partition-ids.ts';
import { mapGroup } from '../../core/cluster/placement-table.ts';
import type { LogWrite } from '../storage/entry.ts';
import type { Storage } from '../storage/storage.ts';
import type { GroupStart } from './group-maker.ts';
import type { LocalReplicas } from './local-replicas.ts';
import type { HostLife } from './ports/host-life.ts';
import type { Bootstrap, HostOptions, Restore } from './ports/host-options.ts';
import { noPast } from './raft-groups/group.ts';
import type { Groups } from './raft-groups/groups.ts';
import { MapGroup } from './raft-groups/map-group.ts';
import type { PartitionGroup } from './raft-groups/partition-group.ts';
import type { ReplicaStart } from './raft-groups/replica.ts';
import {
  bootstrapPast,
  bootstrapStart,
  bootstrapWrite,
  joiningStart,
  joiningWrite,
  lone,
} from './recovery/bootstrap.ts';
import type { RecoveredState } from './recovery/recover-replicas.ts';
import { isUnrestored, restorePartition, restoreProblem } from './recovery/restore-replica.ts';
import type { TurnLoop } from './turn-loop/turn-loop.ts';

/**
 * Returns the initial state of group 0. It comes from disk or from a new cluster. It is empty if
 * other nodes created the cluster.
 */
export function mapStart(options: HostOptions, recovered: RecoveredState): GroupStart {
  const start = recovered.replicas.get(mapGroup);
  if (start !== undefined) return { start, past: recovered.pastOf(mapGroup) };
  const { bootstrap = lone, ifEmpty } = options;
  const { replica } = bootstrap;
  if (ifEmpty === 'join') return { start: joiningStart(mapGroup, replica), past: noPast };
  const learners = bootstrapLearners(bootstrap.initialMembers);
  return {
    start: bootstrapStart(mapGroup, replica, mapInitialMembers(bootstrap), learners),
    past: bootstrapPast,
  };
}

function mapInitialMembers({ initialMembers }: Bootstrap): readonly number[] {
  return initialMembers.map(({ id }) => id);
}

interface GroupStarterParts {
  readonly life: HostLife;
  readonly storage: Storage;
  readonly groups: Groups;
  readonly replicas: LocalReplicas;
  readonly loop: TurnLoop;
}

/**
 * Creates the groups that a node starts with. Group 0 comes first, because it contains the list of
 * partitions. The partitions follow: those on disk, and in a new cluster those that this node
 * creates, empty or from a backup.
 */
export class GroupStarter {
  readonly #options: HostOptions;
  readonly #bootstrap: Bootstrap;
  readonly #parts: GroupStarterParts;
  readonly #recovered: RecoveredState;
  readonly #isEmpty: boolean;
  #hasPartitions = false;
  #wasRestored = false;
  #restoring: Promise<void> = Promise.resolve();
  #whenServing: (() => void) | undefined;

  constructor(options: HostOptions, parts: GroupStarterParts, recovered: RecoveredState) {
    this.#options = options;
    this.#bootstrap = options.bootstrap ?? lone;
    this.#parts = parts;
    this.#recovered = recovered;
    this.#isEmpty = !recovered.replicas.has(mapGroup);
  }

  /** Whether this start found an empty disk and created a new cluster. */
  get isNew(): boolean {
    return this.#isEmpty && this.#options.ifEmpty !== 'join';
  }

  /**
   * Whether `restore` was ignored, because the data on this disk already comes from that backup.
   */
  get wasRestored(): boolean {
    return this.#wasRestored;
  }

  /** Whether this node has the cluster map and all replicas that it needs at the start. */
  get hasPartitions(): boolean {
    return this.#hasPartitions;
  }

  /** Resolves when all partitions are restored from the backup. */
  get restored(): Promise<void> {
    return this.#restoring;
  }

  /**
   * Resolves when the host can serve. On a single node, that is when all groups serve. Rejects if
   * the host fails or is closed before.
   */
  async run(): Promise<void> {
    const { map } = this.#parts.groups;
    this.#recovered.forget(mapGroup);
    const { replica } = this.#bootstrap;
    if (this.isNew) {
      const learners = bootstrapLearners(this.#bootstrap.initialMembers);
      await this.#durable(
        bootstrapWrite(mapGroup, replica, this.#initialMembersOf(mapGroup), learners),
      );
      this.#passBootstrap(map);
    } else if (this.#isEmpty) await this.#durable(joiningWrite(mapGroup, replica));
    if (map.map.bootstrapped)
      await this.#parts.life.step((resolve) => this.#makePartitions(resolve));
    if (this.#isAlone) {
      await this.#parts.life.step((resolve) => {
        this.#whenServing = resolve;
        for (const { replica } of this.#parts.groups.all) replica.campaign();
        this.#parts.loop.wakeAll();
      });
    }
    this.#parts.life.serve();
    this.#parts.loop.startTicks();
  }

  /** Call it when group 0 starts to serve on this node. */
  mapServes(): void {
    if (this.#parts.groups.map.map.bootstrapped) this.checkStarted();
    else this.#foundCluster();
  }

  /** Call it when this node has applied the log entry that creates the cluster. */
  clusterBootstrapped(): void {
    this.#makePartitions(() => this.checkStarted());
  }

  /** Call it when a partition starts to serve on this node, or stops. The start may be waiting for it. */
  checkStarted(): void {
    const { map, partitions } = this.#parts.groups;
    if (this.#whenServing === undefined || map.epoch === undefined) return;
    if (partitions.length < map.map.lineage.groups.length) return;
    if (partitions.some((group) => group.epoch === undefined && !group.state.isStopped)) return;
    this.#whenServing();
    this.#whenServing = undefined;
  }

  /** Whether this node has the only replica of every group. */
  get #isAlone(): boolean {
    return this.#options.peers === undefined;
  }

  #durable(write: LogWrite): Promise<void> {
    return this.#parts.life.step((resolve) => this.#parts.storage.log.append([write], resolve));
  }

  #foundCluster(): void {
    const { initialMembers, replicaCount } = this.#bootstrap;
    const { random, restore, partitionsDefault = initialMembers.length } = this.#options;
    const { partitions = restore?.partitions ?? Math.min(partitionsDefault, blockCount) } =
      this.#options;
    const clusterId = randomId(random);
    const command = {
      ...({ kind: 'bootstrap', clusterId, partitions, replicaCount, initialMembers } as const),
      spreads: (this.#options.partitions ?? 1) > 1 || undefined,
      ...(restore === undefined ? {} : { restored: restore.map }),
    };
    this.#parts.groups.map.call(command, this.#parts.loop.nowMs, () => undefined);
  }

  /** Creates this node's replicas of the partitions, from disk or new. */
  #makePartitions(made: () => void): void {
    const { lineage, backup } = this.#parts.groups.map.map;
    const { replicas, buried } = this.#recovered;
    const bootstrapped: PartitionId[] = [];
    const isRemoved = (partition: PartitionId): boolean => !lineage.groups.includes(partition);
    // This node's map may not have the child of a split yet.
    for (const partition of partitionIds(Math.max(...lineage.groups, ...replicas.keys()))) {
      const start = replicas.get(partition);
      if (start !== undefined && !this.#isUnrestored(start))
        this.#parts.replicas.add({ start, past: this.#recovered.pastOf(partition) });
      else if (!buried.has(partition) && this.#bootstraps(partition) && !isRemoved(partition))
        bootstrapped.push(partition);
    }
    const { restore } = this.#options;
    const problem = restoreProblem(backup, restore?.map.backup, bootstrapped.length > 0);
    this.#wasRestored = restore !== undefined && !this.#isEmpty && bootstrapped.length === 0;
    if (problem !== undefined) this.#parts.life.fail(problem);
    else if (restore === undefined || bootstrapped.length === 0) this.#foundAll(bootstrapped, made);
    else {
      this.#restoring = this.#restoreAll(bootstrapped, restore).then(
        () => this.#made(made),
        (error: unknown) =>
          this.#parts.life.fail(error instanceof Error ? error : new Error(String(error))),
      );
    }
  }

  #made(made: () => void): void {
    if (this.#parts.life.isEnding) return;
    this.#hasPartitions = true;
    // The other nodes are connected already, because the cluster map has a leader.
    if (this.#parts.life.isServing && !this.#isAlone) this.#parts.loop.electLeaders();
    made();
  }

  /** Restores partitions from a backup, one after the other to save memory. */
  async #restoreAll(partitions: readonly PartitionId[], restore: Restore): Promise<void> {
    const { replica } = this.#bootstrap;
    const { clock, stateLimits = {} } = this.#options;
    const isEnding = (): boolean => this.#parts.life.isEnding;
    // Each node has computed its own number. All replicas must use the one that the map has committed.
    const { idsSkipped } = this.#parts.groups.map.map;
    const around = {
      storage: this.#parts.storage,
      clock,
      limits: stateLimits,
      restore,
      idsSkipped,
      isEnding,
    };
    for (const partition of partitions) {
      const initialMembers = this.#initialMembersOf(partition);
      const restored = await restorePartition({ partition, replica, initialMembers }, around);
      if (restored === undefined || isEnding()) return;
      this.#recovered.states.set(partition, restored.state);
      const group = this.#parts.replicas.add(restored);
      if (this.#isAlone) group.replica.campaign();
      this.#parts.loop.wakeAll();
    }
  }

  #foundAll(bootstrapped: readonly PartitionId[], made: () => void): void {
    const { replica } = this.#bootstrap;
    const writes = bootstrapped.map((partition) =>
      bootstrapWrite(partition, replica, this.#initialMembersOf(partition)),
    );
    this.#parts.storage.log.append(writes, () => {
      if (!this.#parts.life.runs) return;
      for (const partition of bootstrapped) {
        const start = bootstrapStart(partition, replica, this.#initialMembersOf(partition));
        const group = this.#parts.replicas.add({ start, past: bootstrapPast });
        this.#passBootstrap(group);
        if (this.#isAlone) group.replica.campaign();
      }
      this.#parts.loop.wakeAll();
      this.#made(made);
    });
  }

  /**
   * Marks the first log entries of a group as applied. They list its replicas and do not change the
   * state machine.
   */
  #passBootstrap(group: MapGroup | PartitionGroup): void {
    const state = group instanceof MapGroup ? group.map : group.state;
    for (const at of this.#initialMembersOf(group.id).keys()) state.pass((at + 1) as LogIndex);
  }

  /**
   * Whether a crash interrupted a restore or a split: the replica exists, but does not contain its first state.
   */
  #isUnrestored(start: ReplicaStart): boolean {
    const { initialPartitions } = this.#parts.groups.map.map.lineage;
    const isChild = start.group > initialPartitions && start.id !== this.#bootstrap.replica;
    if (isChild) return isUnrestored(start) && start.log.hardState.term === 0;
    const isFirst = start.id === this.#bootstrap.replica && this.#bootstraps(start.group);
    return this.#parts.groups.map.map.backup !== '' && isFirst && isUnrestored(start);
  }

  #bootstraps(group: GroupId): boolean {
    return this.#initialMembersOf(group).includes(this.#bootstrap.replica);
  }

  /**
   * Ids of a group's first replicas. They never change, so an initial member that starts late
   * creates the same group as the others.
   */
  #initialMembersOf(group: GroupId): readonly number[] {
    if (group === mapGroup) return mapInitialMembers(this.#bootstrap);
    return (
      this.#bootstrap.replicasOf?.(group) ?? this.#parts.groups.map.map.initialMembersOf(group)
    );
  }
}
