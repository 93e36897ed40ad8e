/** Fills and drains the disks of some nodes. Partitions must accept writes whenever most of their replicas have room. */

import type { PartitionId, RouterId } from '../../src/base/ids.ts';
import { votersOf } from '../../src/core/raft/configuration.ts';
import type { FromLeader } from '../../src/schema/gen/coordination.ts';
import type { Prng } from '../../test/prng.ts';
import { TestRouter } from '../host-world.ts';
import type { RunRecord } from '../run-record.ts';
import type { Scheduler } from '../scheduler.ts';
import type { Cluster } from './cluster.ts';
import type { ClusterNode } from './cluster-node.ts';

/** First router id, above those of gateways and observers. */
const routerIds = 2_000_000;
const rounds = 2;
/** Number of writes to each partition that surely reach the end of a full disk: some segments of the log. */
const writesMax = 80;
const bulk = 'x'.repeat(4_000);
/** Lease of these tuples, in ms. It is short, so that they free their space again. */
const leaseMs = 2_000;
/** Time until the cluster must have reacted to full or drained disks, in ms. */
const effectMs = 12_000;
/** Time limit of one write, in ms: enough for an election and delayed messages. */
const writeMsMax = 5_000;

/** What a trial needs from its world. */
export interface RoomTrialOptions {
  readonly cluster: Cluster;
  readonly record: RunRecord;
  readonly scheduler: Scheduler;
  readonly random: Prng;
  readonly partitions: readonly PartitionId[];
}

/** Runs the trial. No other fault may happen meanwhile. */
export class RoomTrial {
  readonly #options: RoomTrialOptions;
  #routers = 0;

  constructor(options: RoomTrialOptions) {
    this.#options = options;
  }

  async run(): Promise<void> {
    const { cluster, record, random, partitions } = this.#options;
    for (let round = 0; round < rounds && !record.hasFailed; round += 1) {
      const nodes = cluster.nodes.filter(({ host }) => host !== undefined);
      const leader = cluster.leaderOf(random.pick(partitions));
      const full = new Set(random.chance(1, 3) ? nodes.filter(() => random.chance(1, 2)) : []);
      if (leader !== undefined) full.add(leader);
      for (const { disk } of full) disk.capacityBytes = disk.usedBytes() + random.below(4_096);
      await this.#fill(full);
      await this.#pass(effectMs);
      await this.#judge(full);
      for (const { disk } of full) disk.capacityBytes = Number.POSITIVE_INFINITY;
      await this.#pass(effectMs);
      await this.#judge(new Set());
    }
  }

  /** Writes until the full disks have rejected data. */
  async #fill(full: ReadonlySet<ClusterNode>): Promise<void> {
    const { partitions, record } = this.#options;
    const isMet = (): boolean => [...full].every(({ host }) => host?.full !== undefined);
    for (let each = 0; each < writesMax && !isMet(); each += 1)
      for (const partition of partitions) await this.#write(partition);
    if (isMet()) record.count('the disks of some nodes were full');
  }

  async #judge(full: ReadonlySet<ClusterNode>): Promise<void> {
    const { cluster, record, partitions } = this.#options;
    for (const partition of partitions) {
      let answer = await this.#write(partition);
      if (answer === 'NO_LEADER') {
        // Expired tuples had made room, and a disk is full again only now. Until another replica
        // leads, or until it is certain that none can, callers retry.
        await this.#pass(effectMs);
        answer = await this.#write(partition);
      }
      const configuration = cluster.leaderOf(partition)?.host?.replicaOf(partition)?.configuration;
      const voters = configuration === undefined ? [] : votersOf(configuration);
      const withRoom = voters.filter((voter) => {
        const node = cluster.nodeOf(partition, voter);
        return node?.host !== undefined && !full.has(node);
      });
      const isShort = 2 * withRoom.length <= voters.length;
      record.note(`room ${partition} ${withRoom.length}/${voters.length} ${answer}`);
      if (answer === 'result') continue;
      if (isShort && answer === 'DISK_FULL') record.count('a full disk rejected a write');
      else {
        const message = `partition ${partition} has room on ${withRoom.length} of ${voters.length} voters, but answers a write with ${answer}`;
        record.say('room', message);
      }
    }
  }

  /** Writes a tuple outside of the recorded history. Resolves with the kind of the answer, or the reason of an error. */
  async #write(partition: PartitionId): Promise<string> {
    const { cluster, scheduler } = this.#options;
    const endUs = scheduler.nowUs + writeMsMax * 1_000;
    let last = 'nothing';
    while (scheduler.nowUs < endUs) {
      const host = cluster.leaderOf(partition)?.host;
      if (host?.epochOf(partition) === undefined) {
        await this.#pass(10);
        continue;
      }
      this.#routers += 1;
      const router = new TestRouter(host, (routerIds + this.#routers) as RouterId);
      router.detach = host.dispatcher.attach(router);
      const call = router.write(partition, [bulk], { leaseMs });
      const answer = (): FromLeader | undefined => router.last(call);
      await scheduler.run(
        endUs,
        () => answer() !== undefined || host.epochOf(partition) === undefined,
      );
      router.detach();
      const found = answer();
      if (found?.kind === 'rejected') return found.reason;
      if (found?.kind === 'result') return found.kind;
      last = found?.kind ?? 'nothing';
    }
    return last;
  }

  async #pass(ms: number): Promise<void> {
    const { scheduler } = this.#options;
    await scheduler.run(scheduler.nowUs + ms * 1_000);
  }
}
