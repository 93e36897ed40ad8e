import type { PartitionId } from '../../src/base/ids.ts';
import { isJoint } from '../../src/core/raft/configuration.ts';
import type { RunRecord } from '../run-record.ts';
import type { Tap } from '../tap.ts';
import type { Cluster } from './cluster.ts';
import type { ClusterNode } from './cluster-node.ts';

/**
 * Lets the tap read every replica once in each life of its node, and counts the installed
 * snapshots.
 */
export class ReplicaTaps {
  readonly #tap: Tap;
  readonly #record: RunRecord;
  readonly #cluster: Cluster;
  /** Replicas that the tap reads: node, life, partition, replica. */
  readonly #tapped = new Set<string>();
  readonly #installed = new Map<string, number>();

  constructor(tap: Tap, record: RunRecord, cluster: Cluster) {
    this.#tap = tap;
    this.#record = record;
    this.#cluster = cluster;
  }

  /**
   * New replicas appear when a group is bootstrapped, at membership changes, and in each new life.
   */
  poll(node: ClusterNode): void {
    const { host } = node;
    if (host === undefined) return;
    const rewound = node.rewound.splice(0);
    for (const _ of rewound) this.#record.count('a former leader took back its entries');
    for (const partition of node.partitionsHere()) {
      const replica = host.replicaOf(partition);
      const key = `${node.id}/${node.lives}/${partition}/${replica?.id}`;
      if (rewound.includes(partition)) this.#installed.set(key, host.installedCount(partition));
      this.#countInstalled(key, partition, host.installedCount(partition));
      if (this.#tapped.has(key)) continue;
      this.#tapped.add(key);
      this.#tap.attachReplica(host, partition);
    }
  }

  #countInstalled(key: string, partition: PartitionId, count: number): void {
    if (count === (this.#installed.get(key) ?? 0)) return;
    this.#installed.set(key, count);
    this.#record.count('a snapshot was installed');
    const leader = this.#cluster.leaderOf(partition)?.host?.replicaOf(partition);
    if (leader !== undefined && isJoint(leader.configuration)) {
      this.#record.count('a snapshot was installed during a joint change');
    }
  }
}
