/** Divides the state of a partition after the entry of a split, and creates this node's replica of the child. */

import { DiskError } from '../../base/environment.ts';
import { turnSliceMs } from '../../base/limits.ts';
import { childReplica } from '../../core/cluster/placement-table.ts';
import type { PartitionState } from '../../core/partition/partition-state.ts';
import { divide } from '../../core/partition/splits/division.ts';
import type { Division } from '../../core/partition/splits/split-parts.ts';
import { diskFullRetryMs } from '../storage/segments.ts';
import type { Storage } from '../storage/storage.ts';
import type { LocalReplicas } from './local-replicas.ts';
import type { HostLife } from './ports/host-life.ts';
import type { HostOptions } from './ports/host-options.ts';
import type { PartitionGroup } from './raft-groups/partition-group.ts';
import type { RecoveredState } from './recovery/recover-replicas.ts';
import { storeFirstState } from './recovery/restore-replica.ts';
import type { Spiller } from './spill/spiller.ts';
import type { TurnLoop } from './turn-loop/turn-loop.ts';

/**
 * How long a division runs between two turns, in ms. Calls for its partition wait meanwhile, so it gets more
 * time than the other partitions together.
 */
const divisionSliceMs = 4 * turnSliceMs;

interface SplitterParts {
  readonly life: HostLife;
  readonly storage: Storage;
  readonly replicas: LocalReplicas;
  readonly loop: TurnLoop;
  readonly spiller: Spiller;
}

interface SplitWork {
  /** The parent's state at the entry of the split. A snapshot can replace it at any time. */
  readonly state: PartitionState;
  readonly division: Division;
  /** The id of the child's replica, if this node must create it. */
  readonly childId: number | undefined;
}

export class Splitter {
  readonly #options: HostOptions;
  readonly #parts: SplitterParts;
  readonly #recovered: RecoveredState;
  readonly #running = new Set<Promise<void>>();

  constructor(options: HostOptions, parts: SplitterParts, recovered: RecoveredState) {
    this.#options = options;
    this.#parts = parts;
    this.#recovered = recovered;
  }

  /** Call it when the state of a group has a `division`. */
  divide(parent: PartitionGroup): void {
    const { division } = parent.state;
    if (division === undefined) return;
    parent.unstoredChildren += 1;
    const running: Promise<void> = this.#run(parent, division)
      .catch((error: Error) => this.#parts.life.fail(error))
      .finally(() => {
        parent.unstoredChildren -= 1;
        this.#running.delete(running);
      });
    this.#running.add(running);
  }

  /** Resolves when no split is running. Call it when the host is ending. */
  async stop(): Promise<void> {
    await Promise.all(this.#running);
  }

  /** Divides the parent, even if this node needs no child: after a restart, for example, it has the child already. */
  async #run(parent: PartitionGroup, division: Division): Promise<void> {
    const { state, replica } = parent;
    const position = division.voters.indexOf(replica.id);
    const id = childReplica(position, division.removal);
    const split = (childId?: number) => this.#split(parent, { state, division, childId });
    const hasDivided =
      position >= 0 &&
      (await this.#parts.replicas.createWith(division.split.child, id, () => split(id)));
    if (!hasDivided) await split();
  }

  async #split(parent: PartitionGroup, { state, division, childId }: SplitWork): Promise<void> {
    const { storage, spiller, loop } = this.#parts;
    const { child } = division.split;
    // From now on, no tuple of the parent moves to another file.
    await spiller.idle(parent);
    const files = new Map<number, number>();
    const held = new Set<number>();
    const release = storage.files.hold(held);
    try {
      for (const number of childId === undefined ? [] : [...state.tuples.fileNumbers]) {
        // The files of a replaced state may be gone.
        const linked = await this.#withRoom(async () =>
          isCurrent(parent, state) ? await storage.files.link(number, child, held) : undefined,
        );
        if (linked === undefined) return;
        files.set(number, linked);
      }
      const divided = await this.#divide(parent, state, divide(state, division, files));
      parent.moved = true;
      loop.wake(parent);
      if (divided === undefined || childId === undefined) return;
      // A replica that could not read a key may have divided wrongly. Its child then gets a snapshot later.
      if (!state.isTainted || parent.replica.isAlone)
        await this.#create(divided, childId, division);
    } finally {
      release();
    }
  }

  /** Resolves with undefined if the parent's state has been replaced or removed meanwhile. */
  async #divide(
    parent: PartitionGroup,
    state: PartitionState,
    steps: Generator<void, PartitionState>,
  ): Promise<PartitionState | undefined> {
    const { clock } = this.#options;
    while (this.#parts.life.runs && isCurrent(parent, state)) {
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

/** False if a snapshot has replaced this state of the group, or if the group has been removed. */
function isCurrent(group: PartitionGroup, state: PartitionState): boolean {
  return group.state === state && !group.isRemoved;
}
