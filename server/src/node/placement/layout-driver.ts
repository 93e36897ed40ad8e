/**
 * Carries out the pending split or merge of the cluster map, as far as this node leads its partitions (protocol Y1, M1).
 * Also removes closed partitions (M8).
 */

import type { Cancel, Clock } from '../../base/environment.ts';
import { every } from '../../base/every.ts';
import type { PartitionId } from '../../base/ids.ts';
import type { ClusterView } from '../../core/cluster/cluster-view.ts';
import type { PartitionState } from '../../core/partition/partition-state.ts';
import type { Cut, EndChangeCommand, PendingChange, Removal } from '../../schema/gen/map.ts';
import type { PartitionHost } from '../replicas/partition-host.ts';
import type { MapPort } from '../replicas/raft-groups/map-port.ts';

/** How often a step is repeated, in ms. */
const retryMs = 100;
/** How often a node checks whether its closed partitions can go, in ms. */
const removalMs = 2_000;

interface LayoutDriverOptions {
  readonly clock: Clock;
  readonly host: Pick<
    PartitionHost,
    'map' | 'epochOf' | 'stateOfPartition' | 'changeLayout' | 'isObsolete' | 'replicaOf'
  > & {
    readonly replicas: Pick<PartitionHost['replicas'], 'remove'>;
    readonly dispatcher: Pick<PartitionHost['dispatcher'], 'resendTo'>;
  };
  /** Tells when leaders have changed. */
  readonly directory: Pick<ClusterView, 'onChange'>;
  /** Changes the map on the node that leads it. */
  readonly change: MapPort['change'];
}

export class LayoutDriver {
  readonly #options: LayoutDriverOptions;
  readonly #cancels: readonly Cancel[];
  #cancelRetry: Cancel = () => undefined;
  /** The newest layout that the leaders on this node were told about. */
  #layout = 0;
  #state: 'idle' | 'reporting' | 'closed' = 'idle';

  constructor(options: LayoutDriverOptions) {
    this.#options = options;
    const { clock, host, directory } = options;
    // Calls wait during a change, so each step follows the last one at once.
    const soon = (): void => {
      if (host.map.cluster.pendingChange !== undefined) clock.soon(() => this.#poll());
    };
    this.#cancels = [
      host.map.onChange(() => this.#announceLayout()),
      host.map.onChange(soon),
      directory.onChange(soon),
      every(clock, removalMs, () => this.#removeObsolete()),
    ];
    soon();
  }

  close(): void {
    this.#state = 'closed';
    for (const cancel of [...this.#cancels, this.#cancelRetry]) cancel();
  }

  /** Until now, the leaders have addressed their messages with an older layout. */
  #announceLayout(): void {
    const { map, dispatcher } = this.#options.host;
    const { layout, splits, merges } = map.cluster.lineage;
    const changes = [
      ...splits,
      ...merges.map((merge) => ({ ...merge.split, layout: merge.layout })),
    ];
    for (const { parent, child } of changes.filter((each) => each.layout > this.#layout))
      for (const partition of [parent, child]) dispatcher.resendTo(partition);
    this.#layout = layout;
  }

  #poll(): void {
    const { clock, host } = this.#options;
    const { pendingChange: pending, lineage } = host.map.cluster;
    this.#cancelRetry();
    if (pending === undefined || this.#state === 'closed') return;
    this.#cancelRetry = clock.after(retryMs, () => this.#poll());
    if (this.#state !== 'idle') return;
    if (pending.cut === undefined) this.#merge(pending, lineage.layout + 1);
    else this.#split(pending, pending.cut, lineage.layout + 1);
  }

  #split({ attempt, parent, child }: PendingChange, cut: Cut, layout: number): void {
    const { host } = this.#options;
    const { cluster } = host.map;
    // A child with a leader is on the disks of a majority.
    const split = this.#ledState(child)?.family.birth;
    const state = this.#ledState(parent);
    if (split?.layout === layout) this.#report({ attempt, split });
    else if (state !== undefined && state.changeAttempt < attempt) {
      const voters = cluster.placement(parent)?.replicas.map(({ replica }) => replica) ?? [];
      const earlier = cluster.lineage.mergeOf(child);
      host.changeLayout(parent, { kind: 'split', attempt, child, cut, voters, layout, earlier });
    } else if (state !== undefined && state.family.layout < layout)
      this.#report({ attempt, split: undefined });
  }

  #merge({ attempt, parent, child }: PendingChange, layout: number): void {
    const merge = this.#ledState(parent)?.family.merges.find((each) => each.layout === layout);
    const state = this.#ledState(child);
    if (merge !== undefined) this.#report({ attempt, split: undefined, merge });
    else if (state !== undefined && state.changeAttempt < attempt)
      this.#options.host.changeLayout(child, {
        kind: 'close',
        attempt,
        layout,
        contents: undefined,
      });
    else if (state !== undefined && state.family.closing === undefined)
      this.#report({ attempt, split: undefined });
  }

  #removeObsolete(): void {
    const { host, change } = this.#options;
    for (const { split, layout, timestampMs, removal } of host.map.cluster.lineage.merges) {
      const { child: partition } = split;
      const term = host.epochOf(partition);
      if (removal !== undefined) this.#bury(partition, removal);
      else if (term !== undefined && host.isObsolete(partition, timestampMs))
        change({ kind: 'remove-partition', partition, layout, term }, () => undefined);
    }
  }

  /** Deletes this node's replica of a removed partition. A new partition can already have its number. */
  #bury(partition: PartitionId, { nextReplica }: Removal): void {
    const { host } = this.#options;
    if (host.map.cluster.lineage.groups.includes(partition)) return;
    const { id = nextReplica } = host.replicaOf(partition) ?? {};
    if (id < nextReplica) void host.replicas.remove(partition);
  }

  /** Undefined unless this node leads the partition. */
  #ledState(partition: PartitionId): PartitionState | undefined {
    const { host } = this.#options;
    return host.epochOf(partition) === undefined ? undefined : host.stateOfPartition(partition);
  }

  #report(outcome: Omit<EndChangeCommand, 'kind'>): void {
    this.#state = 'reporting';
    this.#options.change({ kind: 'end-change', ...outcome }, () => {
      if (this.#state === 'reporting') this.#state = 'idle';
    });
  }
}
