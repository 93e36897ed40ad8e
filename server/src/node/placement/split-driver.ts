/** Carries out the pending split of the cluster map, as far as this node leads its partitions (protocol Y1). */

import type { Cancel, Clock } from '../../base/environment.ts';
import type { ClusterView } from '../../core/cluster/cluster-view.ts';
import type { PendingSplit, Split } from '../../schema/gen/map.ts';
import type { MapPort } from '../groups/map-port.ts';
import type { PartitionHost } from '../host/partition-host.ts';

/** How often a step is repeated, in ms. */
const retryMs = 100;

interface SplitDriverOptions {
  readonly clock: Clock;
  readonly host: Pick<PartitionHost, 'map' | 'epochOf' | 'stateOfPartition' | 'split'>;
  /** Tells when leaders have changed. */
  readonly directory: Pick<ClusterView, 'onChange'>;
  /** Changes the map on the node that leads it. */
  readonly change: MapPort['change'];
}

export class SplitDriver {
  readonly #options: SplitDriverOptions;
  readonly #cancels: readonly Cancel[];
  #cancelRetry: Cancel = () => undefined;
  #state: 'idle' | 'reporting' | 'closed' = 'idle';

  constructor(options: SplitDriverOptions) {
    this.#options = options;
    const { clock, host, directory } = options;
    // Calls wait during a split, so each step follows the last one at once.
    const soon = (): void => {
      if (host.map.cluster.pendingSplit !== undefined) clock.soon(() => this.#poll());
    };
    this.#cancels = [host.map.onChange(soon), directory.onChange(soon)];
    soon();
  }

  close(): void {
    this.#state = 'closed';
    for (const cancel of [...this.#cancels, this.#cancelRetry]) cancel();
  }

  #poll(): void {
    const { clock, host } = this.#options;
    const { pendingSplit } = host.map.cluster;
    this.#cancelRetry();
    if (pendingSplit === undefined || this.#state === 'closed') return;
    this.#cancelRetry = clock.after(retryMs, () => this.#poll());
    if (this.#state === 'idle') this.#step(pendingSplit);
  }

  #step({ attempt, parent, child, cut }: PendingSplit): void {
    const { host } = this.#options;
    // A child with a leader is on the disks of a majority.
    if (host.epochOf(child) !== undefined) {
      const { splits } = host.stateOfPartition(child).family;
      this.#report(
        attempt,
        splits.find((split) => split.child === child),
      );
    } else if (host.epochOf(parent) !== undefined) {
      const { splitAttempt, family } = host.stateOfPartition(parent);
      const voters =
        host.map.cluster.placement(parent)?.replicas.map(({ replica }) => replica) ?? [];
      if (splitAttempt < attempt)
        host.split(parent, { kind: 'split', attempt, child, cut, voters });
      else if (family.newestChild < child) this.#report(attempt, undefined);
    }
  }

  #report(attempt: PendingSplit['attempt'], split: Split | undefined): void {
    this.#state = 'reporting';
    this.#options.change({ kind: 'end-split', attempt, split }, () => {
      if (this.#state === 'reporting') this.#state = 'idle';
    });
  }
}
