/** Carries out the pending split of the cluster map, as far as this node leads its partitions (protocol Y1). */
import type { Cancel, Clock } from '../../base/environment.ts';
import { tickMs } from '../../base/limits.ts';
import type { PendingSplit, Split } from '../../schema/gen/map.ts';
import type { MapPort } from '../groups/map-port.ts';
import type { PartitionHost } from '../groups/partition-host.ts';

interface SplitDriverOptions {
  readonly clock: Clock;
  readonly host: Pick<PartitionHost, 'map' | 'epochOf' | 'stateOfPartition' | 'split'>;
  /** Changes the map on the node that leads it. */
  readonly change: MapPort['change'];
}

export class SplitDriver {
  readonly #options: SplitDriverOptions;
  readonly #cancelChange: Cancel;
  #cancelPoll: Cancel | undefined;
  #isReporting = false;

  constructor(options: SplitDriverOptions) {
    this.#options = options;
    this.#cancelChange = options.host.map.onChange(() => this.#pollIn(0));
    this.#pollIn(0);
  }

  close(): void {
    this.#cancelChange();
    this.#cancelPoll?.();
  }

  /** Calls wait during a split, so it looks often. */
  #pollIn(delayMs: number): void {
    const { clock, host } = this.#options;
    if (this.#cancelPoll !== undefined || host.map.cluster.pendingSplit === undefined) return;
    this.#cancelPoll = clock.after(delayMs, () => {
      this.#cancelPoll = undefined;
      const { pendingSplit } = host.map.cluster;
      if (pendingSplit !== undefined && !this.#isReporting) this.#step(pendingSplit);
      this.#pollIn(tickMs);
    });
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
    this.#isReporting = true;
    this.#options.change({ kind: 'end-split', attempt, split }, () => {
      this.#isReporting = false;
    });
  }
}
