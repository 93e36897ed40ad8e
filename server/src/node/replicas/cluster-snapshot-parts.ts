import type { Cancel, Clock } from '../../base/environment.ts';
import type { PartitionId, Term } from '../../base/ids.ts';
import type { SnapshotBegun } from '../../schema/gen/coordination.ts';
import type { OpenSnapshot } from '../storage/open-snapshot.ts';
import type { Storage } from '../storage/storage.ts';
import type { HostLife } from './ports/host-life.ts';
import type { Groups } from './raft-groups/groups.ts';
import { wholeChunks } from './snapshots/snapshot-records.ts';
import type { Snapshotter } from './snapshots/snapshotter.ts';
import type { Dispatcher } from './turn-loop/dispatcher.ts';
import type { TurnLoop } from './turn-loop/turn-loop.ts';

/**
 * How long the answers of this node's leaders can wait until all nodes have begun a snapshot, in ms.
 * Usually they wait for one round trip between the nodes.
 */
const heldMsMax = 500;
/** How long a node keeps a snapshot after the last `keep`, in ms. */
const keptMs = 30_000;

/** This node's part of a snapshot of the cluster. */
interface Taken {
  readonly parts: ReadonlyMap<
    PartitionId,
    { readonly epoch: Term; readonly file: Promise<OpenSnapshot | undefined> }
  >;
  /** Whether answers still wait for the other nodes. */
  isHolding: boolean;
  cancelLate: Cancel;
}

interface Parts {
  readonly life: Pick<HostLife, 'isServing'>;
  readonly groups: Pick<Groups, 'partitions' | 'partition'>;
  readonly snapshotter: Pick<Snapshotter, 'begin' | 'giveUp' | 'hasBegun'>;
  readonly dispatcher: Pick<Dispatcher, 'hold' | 'release'>;
  readonly storage: Pick<Storage, 'files'>;
  readonly loop: Pick<TurnLoop, 'wake'>;
}

/**
 * Snapshots of all partitions at one instant, for backups. DESIGN.md explains why they are
 * consistent.
 */
export class ClusterSnapshotParts {
  readonly #clock: Clock;
  readonly #parts: Parts;
  readonly #taken = new Map<number, Taken>();

  /** The newest snapshot. Earlier ones are already written. */
  #newest = 0;

  constructor(clock: Clock, parts: Parts) {
    this.#clock = clock;
    this.#parts = parts;
  }

  /**
   * Begins snapshots of the partitions that this node leads, and returns them. From now on, their
   * leaders send nothing until `keep`. Returns undefined while an earlier snapshot is being written.
   */
  begin(snapshot: number): Omit<SnapshotBegun, 'kind'> | undefined {
    const { life, groups, snapshotter, dispatcher } = this.#parts;
    const isBusy =
      this.#taken.get(this.#newest)?.isHolding === true ||
      groups.partitions.some(({ id }) => snapshotter.hasBegun(id));
    if (isBusy || !life.isServing || this.#taken.has(snapshot)) return undefined;
    const parts = new Map();
    let layout = 0;
    for (const group of groups.partitions) {
      const { partition, epoch } = group;
      if (epoch === undefined || !group.canSnapshot) continue;
      const file = snapshotter.begin(group);
      // Avoid an unhandled rejection. Callers that read this part still get the error.
      file.catch(() => undefined);
      parts.set(partition, { epoch, file });
      layout = Math.max(layout, group.state.family.layout);
    }
    this.#newest = snapshot;
    dispatcher.hold();
    const cancelLate = this.#clock.after(heldMsMax, () => this.end(snapshot));
    this.#taken.set(snapshot, { parts, isHolding: true, cancelLate });
    return { partitions: [...parts.keys()], layout: layout || undefined };
  }

  /**
   * Keeps a snapshot for another 30 s. The first call must come when all nodes have begun the
   * snapshot. It passes true only if this node has sent nothing until then, and has led all its
   * partitions.
   */
  keep(snapshot: number, answer: (isKept: boolean) => void): void {
    const taken = this.#taken.get(snapshot);
    if (taken === undefined) {
      answer(false);
      return;
    }
    taken.cancelLate();
    taken.cancelLate = this.#clock.after(keptMs, () => this.end(snapshot));
    if (taken.isHolding) {
      this.#release(taken);
      this.#confirm(taken, answer);
    } else answer(true);
  }

  /** Frees a snapshot. Reads that have begun can continue. */
  end(snapshot: number): void {
    const taken = this.#taken.get(snapshot);
    if (taken === undefined) return;
    this.#taken.delete(snapshot);
    taken.cancelLate();
    this.#release(taken);
    for (const [partition, { file }] of taken.parts) {
      if (snapshot === this.#newest) this.#parts.snapshotter.giveUp(partition);
      file.then(
        (opened) => opened?.close(),
        () => undefined,
      );
    }
  }

  endAll(): void {
    for (const snapshot of [...this.#taken.keys()]) this.end(snapshot);
  }

  /**
   * Returns the chunks of a partition when they are written, see `OpenSnapshot.chunks`. `ended`: this
   * node does not have the snapshot. `not-led`: another node has this partition of the snapshot.
   */
  async chunksOf(
    snapshot: number,
    partition: PartitionId,
  ): Promise<AsyncGenerator<Uint8Array, void, undefined> | 'not-led' | 'ended'> {
    const taken = this.#taken.get(snapshot);
    const part = taken?.parts.get(partition);
    if (taken !== undefined && part === undefined) return 'not-led';
    const file = await part?.file;
    if (file === undefined || !this.#taken.has(snapshot)) return 'ended';
    return wholeChunks(file, this.#parts.storage.files);
  }

  #release(taken: Taken): void {
    if (!taken.isHolding) return;
    taken.isHolding = false;
    this.#parts.dispatcher.release();
  }

  /** Passes true if this node still leads the partitions, in the same epochs. */
  #confirm({ parts }: Taken, answer: (isSound: boolean) => void): void {
    let left = parts.size;
    let isSound = true;
    const heard = (isLeader: boolean): void => {
      isSound &&= isLeader;
      left -= 1;
      if (left === 0) answer(isSound);
    };
    if (left === 0) answer(true);
    for (const [partition, { epoch }] of parts) {
      const group = this.#parts.groups.partition(partition);
      if (group?.epoch === epoch) group.readIndex((index) => heard(index !== undefined));
      else heard(false);
      this.#parts.loop.wake(group);
    }
  }
}
