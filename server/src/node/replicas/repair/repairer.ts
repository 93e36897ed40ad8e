/**
 * Replaces damaged tuples and finished jobs by the copies of other replicas, and decides what is lost.
 * DESIGN.md describes the whole repair.
 */
import { manyMax } from '@tuplet/proto';
import type { Clock } from '../../../base/environment.ts';
import { placeAt } from '../../../base/file-address.ts';
import type { TupleId } from '../../../base/ids.ts';
import { tickMs } from '../../../base/limits.ts';
import type { PartitionState } from '../../../core/partition/partition-state.ts';
import { membersOf, votersOf } from '../../../core/raft/configuration.ts';
import type { Copy } from '../../../schema/gen/coordination.ts';
import { FileDamaged } from '../../storage/damage.ts';
import type { Storage } from '../../storage/storage.ts';
import type { HostLife } from '../ports/host-life.ts';
import type { HostOptions } from '../ports/host-options.ts';
import type { Groups } from '../raft-groups/groups.ts';
import type { PartitionGroup } from '../raft-groups/partition-group.ts';
import { largeMemoryBytesMax } from '../spill/spiller.ts';
import { blocksIn, copyOf, isCopyOf, type Spilled, spilledIn } from './file-records.ts';

/** Size of the copies in one answer, in bytes. Calls between the two nodes wait behind it. */
const batchBytes = 256 * 1_024;
/** Other work continues after this many items were listed, or after `batchBytes` were read. */
const sliceItems = 1_024;
/** How often the node looks for blocks that its replicas lack, in ms. */
const pollMs = 100;
/** Pause before the replicas are asked again for what they could not send, in ms. */
const againMs = 1_000;
/** For blocks, this pause doubles after each attempt, because nothing waits for them. Its maximum, in ms. */
const blocksAgainMsMax = 60_000;
/** How far the copies of tuples can be ahead of the node that writes them to files again, in bytes. */
const unspilledBytesMax = 16 * 1_024 * 1_024;
/** How far the copies of blocks can be ahead, in bytes. The disk must reserve room for a snapshot with them. */
const unspilledBlockBytesMax = 4 * 1_024 * 1_024;

interface RepairerParts {
  readonly storage: Storage;
  readonly groups: Groups;
  readonly life: HostLife;
  /** Schedules a turn of the loop. */
  wake(group?: PartitionGroup): void;
}

/** One attempt to repair the files of a replica. */
interface Attempt {
  readonly group: PartitionGroup;
  readonly state: PartitionState;
  readonly lostTuples: TupleId[];
  readonly retry: BlockRetry;
  lostJobs: number;
  restored: number;
  /** Whether a tuple is still damaged, although a replica may have it. */
  isOpen: boolean;
  /** Whether it has waited in vain for copies of blocks to reach the disk. */
  hasStalled: boolean;
}

/** The attempts to get the blocks that a state lacks. */
interface BlockRetry {
  againAtMs: number;
  pauseMs: number;
  /** The blocks that this state has given up, until it reports them as lost. */
  readonly unreported: Set<string>;
}

/** Repairs the partitions of a node. Each has at most one attempt at a time. */
export class Repairer {
  readonly #clock: Clock;
  readonly #options: HostOptions;
  readonly #parts: RepairerParts;
  readonly #running = new Set<PartitionGroup>();
  /** When each group can try its damaged files again. */
  readonly #againAtMs = new WeakMap<PartitionGroup, number>();
  readonly #retries = new WeakMap<PartitionState, BlockRetry>();
  #pollAtMs = 0;

  constructor(options: HostOptions, parts: RepairerParts) {
    this.#clock = options.clock;
    this.#options = options;
    this.#parts = parts;
  }

  /** Call it after each turn. */
  tick(nowMs: number): void {
    const { groups, storage } = this.#parts;
    if (storage.files.damaged.size === 0 && nowMs < this.#pollAtMs) return;
    this.#pollAtMs = nowMs + pollMs;
    for (const group of groups.partitions)
      if (nowMs >= this.#dueMs(group) && !this.#running.has(group)) this.#start(group);
  }

  /** When the next attempt can start. Infinity if the replica has no damaged file, and lacks no block. */
  #dueMs(group: PartitionGroup): number {
    if (this.#parts.storage.files.damaged.has(group.id)) return this.#againAtMs.get(group) ?? 0;
    if (!group.state.finished.isIncomplete) return Number.POSITIVE_INFINITY;
    return this.#retries.get(group.state)?.againAtMs ?? 0;
  }

  #start(group: PartitionGroup): void {
    this.#running.add(group);
    this.#repair(group)
      .catch((error: Error) => this.#parts.life.fail(error))
      .finally(() => this.#running.delete(group));
  }

  async #repair(group: PartitionGroup): Promise<void> {
    const { storage, wake } = this.#parts;
    const damages = new Map(storage.files.damaged.get(group.id));
    const [damage] = damages.values();
    if (damage !== undefined) {
      this.#options.onEvent?.({ kind: 'damage', message: damage.message });
      // The leader may have read the damaged data, so it must end before the damage does.
      group.settleRole(this.#clock.monotonicMs());
      wake(group);
    }
    const counts = { lostTuples: [], lostJobs: 0, restored: 0, isOpen: false, hasStalled: false };
    const { state } = group;
    const retry = this.#retries.get(state) ?? { againAtMs: 0, pauseMs: 0, unreported: new Set() };
    const attempt: Attempt = { group, state, retry, ...counts };
    for await (const batch of this.#damagedIn(attempt, damages)) await this.#fetch(attempt, batch);
    if (!this.#isCurrent(attempt)) return;
    if (attempt.isOpen) this.#againAtMs.set(group, this.#clock.monotonicMs() + againMs);
    else if (damage !== undefined) this.#finish(attempt, [...damages.keys()]);
    if (attempt.restored > 0) group.hasUnsavedCopies = true;
    const isFresh = damage !== undefined || attempt.restored > 0;
    retry.pauseMs = Math.min(Math.max(againMs, isFresh ? 0 : 2 * retry.pauseMs), blocksAgainMsMax);
    retry.againAtMs = this.#clock.monotonicMs() + retry.pauseMs;
    if (state.finished.isIncomplete) this.#retries.set(state, retry);
    else this.#retries.delete(state);
    this.#tell(attempt, damage);
  }

  /** Yields what cannot be read from these files, and the blocks that the replica lacks. */
  async *#damagedIn(
    attempt: Attempt,
    damages: ReadonlyMap<number, unknown>,
  ): AsyncGenerator<readonly Spilled[]> {
    const { files } = this.#parts.storage;
    const batch: Spilled[] = [];
    let [count, bytes] = [0, 0];
    for (const spilled of (damages.size > 0 ? spilledIn : blocksIn)(attempt.state)) {
      const suspect = spilled?.addresses.filter((at) => damages.has(placeAt(at).file)) ?? [];
      if (spilled !== undefined && (suspect.length > 0 || spilled.addresses.length === 0)) {
        const isIntact = suspect.every((at) => !(files.peek(at) instanceof FileDamaged));
        if (suspect.length === 0 || !isIntact) batch.push(spilled);
        bytes += spilled.size;
      }
      count += 1;
      if (count < sliceItems && bytes < batchBytes && batch.length < manyMax) continue;
      [count, bytes] = [0, 0];
      if (batch.length > 0) yield batch.splice(0);
      await this.#pause(attempt);
      if (!this.#isCurrent(attempt)) return;
    }
    if (batch.length > 0) yield batch;
  }

  /** Lets other work run, and waits until earlier copies have left the memory. */
  async #pause(attempt: Attempt): Promise<void> {
    await new Promise<void>((resolve) => this.#clock.soon(resolve));
    const { largeMemoryBytes = largeMemoryBytesMax } = this.#options;
    const { state } = attempt;
    const stallsAtMs = this.#clock.monotonicMs() + againMs;
    const isAhead = (): boolean =>
      state.tuples.largeBytes > largeMemoryBytes + unspilledBytesMax ||
      (!attempt.hasStalled && !this.#hasRoomForBlocks(state));
    while (attempt.restored > 0 && isAhead() && this.#isCurrent(attempt)) {
      this.#parts.wake();
      await new Promise<void>((resolve) => this.#clock.after(tickMs, resolve));
      attempt.hasStalled ||= this.#clock.monotonicMs() >= stallsAtMs;
    }
  }

  #hasRoomForBlocks({ finished }: PartitionState): boolean {
    if (this.#parts.storage.reserveState() !== 'ok') return false;
    const histories = [...finished.spaces.values()];
    return histories.every(({ unspilledBytes }) => unspilledBytes <= unspilledBlockBytesMax);
  }

  /** Asks one replica after the other, until all of a batch is restored. */
  async #fetch(attempt: Attempt, batch: readonly Spilled[]): Promise<void> {
    const { replica } = attempt.group;
    // The own copy of a block is enough if only its filter is damaged.
    const awaited = new Set([replica.id, ...votersOf(replica.configuration)]);
    // A learner can have a copy, but the partition does not wait for it.
    const sources = new Set([...awaited, ...membersOf(replica.configuration)]);
    const missing = new Set(batch);
    const mayExist = new Set<Spilled>();
    for (const source of sources) {
      // Without room, copies of blocks would stay in memory. A later attempt gets them.
      const skipsBlocks = source !== replica.id && !this.#hasRoomForBlocks(attempt.state);
      const asked = [...missing].filter(({ abandon }) => !skipsBlocks || abandon === undefined);
      if (skipsBlocks) for (const spilled of missing) if (spilled.abandon) mayExist.add(spilled);
      const copies = asked.length === 0 ? [] : await this.#copiesAt(attempt, source, asked);
      if (!this.#isCurrent(attempt)) return;
      for (const [at, spilled] of asked.entries()) {
        const copy = copies?.[at];
        if (copy !== undefined && isCopyOf(spilled, copy)) {
          spilled.restore(copy.contents.slice());
          missing.delete(spilled);
          attempt.restored += 1;
        } else if (copy?.isDamaged !== true && awaited.has(source)) mayExist.add(spilled);
      }
    }
    for (const spilled of missing) {
      // A history must not stop its partition. Later attempts ask for its blocks again.
      if (spilled.abandon !== undefined) {
        const { unreported } = attempt.retry;
        const name = `${spilled.key.space} ${spilled.key.id}`;
        if (spilled.addresses.length > 0) unreported.add(name);
        const count = spilled.abandon();
        if (!mayExist.has(spilled) && unreported.delete(name)) attempt.lostJobs += count;
      } else if (mayExist.has(spilled)) attempt.isOpen = true;
      else attempt.lostTuples.push(spilled.key.id as TupleId);
    }
  }

  async #copiesAt(
    { group, state }: Attempt,
    replica: number,
    wanted: readonly Spilled[],
  ): Promise<readonly Copy[] | undefined> {
    const keys = wanted.map(({ key }) => key);
    if (replica !== group.replica.id)
      return await this.#options.peers?.readCopies(group.partition, replica, keys);
    return keys.map((key) => copyOf(state, this.#parts.storage.files, key));
  }

  /** Lets the group work again, and replaces the snapshot that needs the damaged records. */
  #finish({ group, lostTuples }: Attempt, numbers: readonly number[]): void {
    const { storage, wake } = this.#parts;
    group.lost = [...new Set([...group.lost, ...lostTuples])];
    storage.files.repaired(group.id, numbers);
    storage.snapshots.condemn(group.id, numbers);
    group.repaired();
    wake(group);
  }

  #tell({ group, restored, lostJobs, isOpen }: Attempt, damage: FileDamaged | undefined): void {
    const { onWarning, onEvent } = this.#options;
    const what = `partition ${group.partition}`;
    const copied = `copied ${restored} tuples or blocks of finished jobs from other replicas`;
    if (lostJobs > 0)
      onEvent?.({
        kind: 'loss',
        of: 'history',
        message: `${what} has lost ${lostJobs} jobs of its histories`,
      });
    if (damage === undefined) return;
    const rest = isOpen ? '; waiting for a replica that has the rest' : '';
    onWarning?.(`${what}: ${damage.message}${restored > 0 ? `; ${copied}` : ''}${rest}`);
  }

  #isCurrent({ group, state }: Attempt): boolean {
    return this.#parts.life.runs && !group.isRemoved && group.state === state;
  }
}
