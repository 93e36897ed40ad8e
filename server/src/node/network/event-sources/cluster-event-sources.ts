import type { Clock } from '../../../base/environment.ts';
import type { GroupId, NodeId, PartitionId, SpaceId } from '../../../base/ids.ts';
import type { PartitionHost } from '../../replicas/partition-host.ts';
import type { EventHost } from '../requests/handlers.ts';
import type { PeerRpc } from '../requests/peer-rpc.ts';
import { ClusterEventReader, type EventsSources } from './cluster-event-reader.ts';
import type { EventSources } from './event-sources.ts';
import { type IndexAnswer, ReplicaAges } from './replica-ages.ts';

interface ReplicaReaderOptions {
  readonly self: NodeId;
  readonly clock: Clock;
  readonly host: EventHost & Pick<PartitionHost, 'map' | 'isObserved'>;
  readonly invoke: PeerRpc['invoke'];
  /** The node that leads a group, if it is known and reachable. */
  readonly leaderOf: (group: GroupId) => NodeId | undefined;
  readonly isLinked: (node: NodeId) => boolean;
}

/** Reads event logs from the best replica, on this node or on another. */
export class ClusterEventSources {
  readonly ages: ReplicaAges;
  readonly #options: ReplicaReaderOptions;

  constructor(options: ReplicaReaderOptions) {
    this.#options = options;
    const { clock, host } = options;
    this.ages = new ReplicaAges({
      clock,
      replicas: () => host.map.cluster.lineage.groups.filter((id) => host.isObserved(id)),
      stateOfPartition: (partition) => host.stateOfPartition(partition),
      invoke: (partition, answer) => this.#readIndex(partition, 'index', answer),
    });
  }

  /** The event logs of all partitions. */
  eventSources(): EventSources {
    const { clock, host, invoke } = this.#options;
    const sources: EventsSources = {
      clock,
      host,
      invoke,
      isOwn: (partition) =>
        this.#isOwn(partition) && host.hasReplica(partition) && this.#keepsUp(partition),
      isOnlyVoter: (partition) => this.#votersOf(partition).length === 1,
      others: (partition) => this.#others(partition),
      readRevision: (partition, answer, space) =>
        this.#readIndex(partition, 'revision', answer, space),
      onChange: (run) => host.map.onChange(run),
    };
    return {
      eventBytesMax: host.eventBytesMax,
      open: (...what) => new ClusterEventReader(sources, ...what),
      nowMs: () => clock.monotonicMs(),
    };
  }

  /** Asks the partition's leader for its committed index. */
  #readIndex(
    partition: PartitionId,
    field: 'index' | 'revision',
    answer: IndexAnswer,
    space?: SpaceId,
  ): void {
    const leader = this.#options.leaderOf(partition);
    if (leader === undefined) answer(undefined);
    else
      this.#options.invoke(leader, { kind: 'read-index', group: partition, space }, (found) =>
        answer(found?.[field]),
      );
  }

  /**
   * Whether the local replica can be read. It must be a voter, because only voters receive every
   * committed entry.
   */
  #isOwn(partition: PartitionId): boolean {
    return this.#votersOf(partition).includes(this.#options.self);
  }

  /** A leader without other voters needs no proof. A stream would wait for one until its next retry. */
  #keepsUp(partition: PartitionId): boolean {
    const { leaderOf, self } = this.#options;
    const leadsAlone = this.#votersOf(partition).length === 1 && leaderOf(partition) === self;
    return leadsAlone || this.ages.keepsUp(partition);
  }

  #votersOf(partition: PartitionId): readonly NodeId[] {
    const replicas = this.#options.host.map.cluster.placement(partition)?.replicas ?? [];
    return replicas.filter(({ role }) => role === 'voter').map(({ node }) => node);
  }

  /** Other reachable nodes with a voting replica, the leader first. */
  #others(partition: PartitionId): readonly NodeId[] {
    const { leaderOf, isLinked } = this.#options;
    const leader = leaderOf(partition);
    const linked = this.#votersOf(partition).filter(isLinked);
    return leader === undefined || !isLinked(leader)
      ? linked
      : [leader, ...linked.filter((node) => node !== leader)];
  }
}
