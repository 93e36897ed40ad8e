import { assert, present } from '../../base/assert.ts';
import type { PartitionId } from '../../base/ids.ts';
import { frameBytesMax } from '../../base/limits.ts';
import { mapGroup } from '../../core/cluster/placement-table.ts';
import { type Message, MessageKind } from '../../core/raft/message.ts';
import type { Role } from '../../core/raft/state.ts';
import type { Storage } from '../storage/storage.ts';
import { logSegmentBytes } from '../storage/write-ahead-log.ts';
import type { HostOptions } from './ports/host-options.ts';
import type { Peers } from './ports/peers.ts';
import type { GroupPast, GroupSurroundings } from './raft-groups/group.ts';
import type { AnyGroup } from './raft-groups/groups.ts';
import type { InboxTotal } from './raft-groups/inbox.ts';
import { MapGroup, type MapHooks } from './raft-groups/map-group.ts';
import { PartitionGroup, type PartitionHooks } from './raft-groups/partition-group.ts';
import type { Payloads } from './raft-groups/payloads.ts';
import { Replica, type ReplicaStart } from './raft-groups/replica.ts';
import type { RecoveredState } from './recovery/recover-replicas.ts';
import { SnapshotSender } from './snapshots/snapshot-sender.ts';

/** Maximum number of a partition's commands in flight. Above this, messages wait in the partition's inbox. */
const inFlightCommandsMax = 8_192;
/**
 * Maximum size of the pending proposals of a partition, in bytes. Several writes of the largest
 * size.
 */
const inFlightBytesMax = 32 * 1_024 * 1_024;
assert(
  logSegmentBytes >= inFlightBytesMax + 2 * frameBytesMax,
  'the uncommitted entries of a group must fit into a segment',
);

/** The start state of a replica and the `GroupPast` of its group. */
export interface GroupStart {
  readonly start: ReplicaStart;
  readonly past: GroupPast;
}

/**
 * Creates the groups of a node, and limits the proposals in flight. Each has a Raft replica and the
 * recovered state machine.
 */
export class GroupMaker {
  readonly #options: HostOptions;
  readonly #recovered: RecoveredState;
  readonly #payloads: Payloads;
  readonly #hooks: PartitionHooks;
  readonly snapshotSender: SnapshotSender;

  constructor(
    options: HostOptions,
    parts: {
      recovered: RecoveredState;
      payloads: Payloads;
      storage: Storage;
      /** Callbacks for all partitions. */
      hooks: PartitionHooks;
      /** Whether the host runs its groups. */
      isServing: () => boolean;
    },
  ) {
    const { clock, onEvent } = options;
    const { payloads, storage, isServing } = parts;
    const { snapshots, files } = storage;
    this.#options = options;
    this.#recovered = parts.recovered;
    this.#payloads = payloads;
    this.#hooks = parts.hooks;
    const peers = (): Peers => present(options.peers, 'a single node must send no snapshots');
    this.snapshotSender = new SnapshotSender({
      clock,
      snapshots,
      files,
      peers,
      isServing,
      onEvent,
    });
  }

  /** Stops the timers for snapshots. Call it when the host has ended. */
  close(): void {
    this.snapshotSender.close();
  }

  #around(): GroupSurroundings {
    const { clock, countsLongOutage, onLongOutage } = this.#options;
    const { map } = this.#recovered;
    return {
      payloads: this.#payloads.ofGroup(),
      wallMs: () => clock.wallMs(),
      countsLongOutage,
      onLongOutage,
      map,
    };
  }

  /** Creates group 0. */
  map({ start, past }: GroupStart, hooks: MapHooks): MapGroup {
    const group: MapGroup = new MapGroup(this.#recovered.map, {
      replica: this.#replica(start, () => group),
      past,
      around: this.#around(),
      hooks,
    });
    return group;
  }

  partition({ start, past }: GroupStart, inboxTotal: InboxTotal): PartitionGroup {
    const partition = start.group as PartitionId;
    const group: PartitionGroup = new PartitionGroup({
      replica: this.#replica(start, () => group),
      around: this.#around(),
      state: this.#recovered.stateOfPartition(partition),
      past,
      hooks: this.#hooks,
      pipeline: { commands: inFlightCommandsMax, bytes: inFlightBytesMax },
      inboxTotal,
      hashesCuts: this.#options.hashesCuts ?? false,
    });
    // Drop this reference, so that the old state can be freed when a snapshot replaces it.
    this.#recovered.forget(partition);
    return group;
  }

  #replica(start: ReplicaStart, group: () => AnyGroup): Replica {
    const { random, raft, onEvent } = this.#options;
    const ports = {
      send: (message: Message) => this.#send(group(), message),
      roleChanged: (role: Role, lead: number) => {
        const { id, replica } = group();
        onEvent?.({ kind: 'role', group: id, role, lead, term: replica.term });
      },
      contradicted: () => onEvent?.({ kind: 'contradiction', group: group().id }),
    };
    // The map sends entries and commit indexes at once, because nodes wait until their own replica has
    // applied a change. No call waits until a follower of a partition has applied an entry.
    const isPartition = start.group !== mapGroup;
    return new Replica(start, ports, {
      lazyCommits: isPartition,
      thrifty: isPartition,
      ...raft,
      random,
    });
  }

  #send(group: AnyGroup, message: Message): void {
    const { peers, clock } = this.#options;
    if (message.kind === MessageKind.voteAnswer) message.wallMs = Math.floor(clock.wallMs());
    // Clients that read events from this replica wait for the commit index.
    if (message.kind === MessageKind.appendAnswer) message.wantsCommits = group.observers.size > 0;
    // A snapshot for this replica can leave out the large tuples that it has already applied.
    if (message.kind === MessageKind.heartbeatAnswer) {
      message.soundIndex = group.soundIndex;
      message.soundRevision = group.durableRevision;
      message.isDamaged = group.isDamaged;
      message.taintedIndex = group.isTainted ? group.soundIndex + 1 : 0;
    }
    if (message.snapshot === null) peers?.send(group.id, message);
    else void this.snapshotSender.send(group, message);
  }
}
