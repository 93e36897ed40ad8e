/** Divides the state of a partition after the entry of a split, and creates this node's replica of the child. */

import { DiskError } from '../../base/environment.ts';
import type { PartitionId } from '../../base/ids.ts';
import { turnSliceMs } from '../../base/limits.ts';
import { childReplica } from '../../core/cluster/placements.ts';
import type { PartitionState } from '../../core/partition/partition-state.ts';
import { divide } from '../../core/partition/splits/division.ts';
import type { Division } from '../../core/partition/splits/split-parts.ts';
import type { PartitionGroup } from '../groups/partition-group.ts';
import type { RecoveredState } from '../recovery/recovery.ts';
import { storeFirstState } from '../recovery/restoring.ts';
import { diskFullRetryMs } from '../storage/segments.ts';
import type { HostOptions } from './host-options.ts';
import type { HostParts } from './host-parts.ts';

/**
 * How long a division runs between two turns, in ms. Calls for its partition wait meanwhile, so it gets more
 * time than the other partitions together.
 */
const divisionSliceMs = 4 * turnSliceMs;

type SplitterParts = Pick<
  HostParts,
  'life' | 'storage' | 'groups' | 'replicas' | 'loop' | 'spiller'
>;

export class Splitter {
  readonly #options: HostOptions;
  readonly #parts: SplitterParts;
  readonly #recovered: RecoveredState;
  /** The running splits, with their children. After a restart, two can have the same child, because numbers are reused. */
  readonly #running = new Map<Promise<void>, PartitionId>();

  constructor(options: HostOptions, parts: SplitterParts, recovered: RecoveredState) {
    this.#options = options;
    this.#parts = parts;
    this.#recovered = recovered;
  }

  isCreating(child: PartitionId): boolean {
    return [...this.#running.values()].includes(child);
  }

  /** Call it when the state of a group has a `division`. */
  divide(parent: PartitionGroup): void {
    const { division } = parent.state;
    if (division === undefined) return;
    const { child } = division.split;
    parent.unstoredChildren += 1;
    const running: Promise<void> = this.#run(parent, division)
      .catch((error: Error) => this.#parts.life.fail(error))
      .finally(() => {
        parent.unstoredChildren -= 1;
        this.#running.delete(running);
      });
    this.#running.set(running, child);
  }

  /** Resolves when no split is running. Call it when the host is ending. */
  async stop(): Promise<void> {
    await Promise.all(this.#running.keys());
  }

  async #run(parent: PartitionGroup, division: Division): Promise<void> {
    const { storage, spiller, loop } = this.#parts;
    const { state, replica } = parent;
    const { child } = division.split;
    const position = division.voters.indexOf(replica.id);
    const id = childReplica(position, division.removal);
    const isWanted = position >= 0 && this.#lacks(child, id);
    // M8: this node's map may not know yet that an earlier partition with this number was removed.
    if (isWanted) await this.#parts.replicas.removeOlder(child, id);
    // From now on, no tuple of the parent moves to another file.
    await spiller.idle(parent);
    const files = new Map<number, number>();
    const held = new Set<number>();
    const release = storage.files.hold(held);
    try {
      for (const number of isWanted ? [...state.tuples.fileNumbers] : []) {
        const linked = await this.#withRoom(() => storage.files.link(number, child, held));
        if (linked === undefined) return;
        files.set(number, linked);
      }
      const divided = await this.#divide(parent, state, divide(state, division, files));
      parent.moved = true;
      loop.wake(parent);
      // A replica that could not read a key may have divided wrongly. Its child then gets a snapshot later.
      if (divided !== undefined && isWanted && (!state.isTainted || replica.isAlone))
        await this.#create(divided, id, division);
    } finally {
      release();
    }
  }

  /** Whether this node must still create the child. It has it already if it replays the entry after a restart. */
  #lacks(child: PartitionId, replica: number): boolean {
    const { storage, groups, replicas } = this.#parts;
    // The map can publish the split before this node applies its entry. The child then gets a snapshot from its leader.
    if (replicas.isJoining(child, replica)) return false;
    const known = storage.log.replicaOf(child);
    if (known === undefined || known.replica < replica) return true;
    return (
      known.state === 'living' && known.replica === replica && groups.partition(child) === undefined
    );
  }

  /** Resolves with undefined if the parent's state has been replaced or removed meanwhile. */
  async #divide(
    parent: PartitionGroup,
    state: PartitionState,
    steps: Generator<void, PartitionState>,
  ): Promise<PartitionState | undefined> {
    const { clock } = this.#options;
    while (this.#parts.life.runs && parent.state === state && !parent.isRemoved) {
      const endMs = clock.monotonicMs() + divisionSliceMs;
      let step = steps.next();
      while (!step.done && clock.monotonicMs() < endMs) step = steps.next();
      if (step.done) return step.value;
      await new Promise<void>((resolve) => clock.soon(resolve));
    }
    return undefined;
  }

  async #create(
    state: PartitionState,
    replica: number,
    { voters, removal }: Division,
  ): Promise<void> {
    const initialMembers = voters.map((_, position) => childReplica(position, removal));
    const { storage, life, replicas, loop } = this.#parts;
    const { partition } = state;
    const around = { storage, clock: this.#options.clock, isEnding: () => life.isEnding };
    const stored = await this.#withRoom(() =>
      storeFirstState(
        state,
        { partition, replica, initialMembers, term: removal?.nextTerm },
        around,
      ),
    );
    if (stored === undefined || life.isEnding) return;
    this.#recovered.states.set(partition, state);
    const group = replicas.add(stored);
    if (group.replica.isAlone) group.replica.campaign();
    else loop.electLeaders();
    loop.wakeAll();
  }

  /** Repeats a step while the disk is full. Resolves with undefined if the host is ending. */
  async #withRoom<Result>(step: () => Promise<Result>): Promise<Result | undefined> {
    while (!this.#parts.life.isEnding) {
      try {
        return await step();
      } catch (error) {
        if (!(error instanceof DiskError && error.kind === 'full')) throw error;
      }
      await new Promise<void>((resolve) => this.#options.clock.after(diskFullRetryMs, resolve));
    }
    return undefined;
  }
}
