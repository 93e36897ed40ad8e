import type { Cancel, Clock } from '../../../base/environment.ts';
import type { GroupId } from '../../../base/ids.ts';
import { Message, MessageKind } from '../../../core/raft/message.ts';
import type { ReplicaStatus } from '../../../schema/gen/coordination.ts';
import type { FileStore } from '../../storage/file-store.ts';
import type { SnapshotStore } from '../../storage/snapshots.ts';
import type { HostOptions } from '../ports/host-options.ts';
import type { Peers } from '../ports/peers.ts';
import type { AnyGroup } from '../raft-groups/groups.ts';
import { type AppliedThere, withRecords } from './snapshot-records.ts';

/** Minimum speed at which a follower writes and loads a snapshot, in bytes per ms. */
const snapshotLoadedBytesMs = 5_000;
/**
 * A follower must acknowledge a snapshot within this time after it has arrived, in ms, plus the
 * time to load it at `snapshotLoadedBytesMs`. Otherwise the leader treats the snapshot as lost.
 */
const snapshotLostMs = 10_000;
/**
 * If a snapshot did not fit on a follower's disk, the leader waits this many times longer before it
 * sends the same one again.
 */
const snapshotFullWaits = 5;

interface SenderOptions {
  readonly clock: Clock;
  readonly snapshots: Pick<SnapshotStore, 'newest' | 'chunksOf'>;
  readonly files: Pick<FileStore, 'record'>;
  readonly peers: () => Pick<Peers, 'sendSnapshot' | 'roomAt'>;
  /** Whether the host runs its groups. */
  readonly isServing: () => boolean;
  readonly onEvent?: HostOptions['onEvent'];
}

/**
 * Sends snapshots from leaders on this node to followers, one at a time to each follower. Tells the
 * Raft core if a snapshot was lost or has timed out, because the follower gets nothing else until
 * then.
 */
export class SnapshotSender {
  readonly #options: SenderOptions;
  /** Running transfers by group and replica. The function stops tracking the transfer. */
  readonly #sending = new Map<string, Cancel>();
  /**
   * Up to which index the last transfer to each follower has left out tuples. If the follower has not
   * moved since, it may lack one of them, so the next transfer is complete.
   */
  readonly #tried = new Map<string, number>();
  /** For each running transfer to a tainted follower: the entry that it could not apply. */
  readonly #repairing = new Map<string, number>();
  /** How far the running transfers have come. */
  readonly #progress = new Map<string, { bytes: number; readonly beganMs: number }>();

  constructor(options: SenderOptions) {
    this.#options = options;
  }

  /** How far the transfer to a follower has come. Undefined if none is running. */
  progressOf(
    group: GroupId,
    to: number,
  ): Pick<ReplicaStatus, 'copiedBytes' | 'copyMs'> | undefined {
    const sent = this.#progress.get(`${group}/${to}`);
    return (
      sent && {
        copiedBytes: sent.bytes,
        copyMs: Math.floor(this.#options.clock.monotonicMs() - sent.beganMs),
      }
    );
  }

  /** Stops all timers, which would keep the process running. */
  close(): void {
    for (const forget of this.#sending.values()) forget();
  }

  /**
   * Call it with each answer to a heartbeat. If that follower has a tainted state, sends it a snapshot
   * that includes the entry which it could not apply. Raft does not know of this, because the log of the
   * follower is complete.
   */
  onHeartbeatAnswer(group: AnyGroup, { from, term, taintedIndex }: Message): void {
    const { replica } = group;
    const key = `${group.id}/${from}`;
    const isWanted = taintedIndex > 0 && replica.leads && term === replica.term;
    if (!isWanted || group.soundIndex < taintedIndex || this.#repairing.get(key) === taintedIndex)
      return;
    const snapshot = replica.log.snapshot(taintedIndex);
    if (snapshot === null) return;
    const message = new Message(MessageKind.snapshot, replica.id, from, term);
    message.snapshot = snapshot;
    void this.send(group, message);
    this.#repairing.set(key, taintedIndex);
  }

  /** Sends the group's newest snapshot with the message that belongs to it. */
  async send(group: AnyGroup, message: Message): Promise<void> {
    const key = `${group.id}/${message.to}`;
    const { clock, snapshots, peers, isServing, onEvent } = this.#options;
    this.#sending.get(key)?.();
    let cancelLate: Cancel = () => undefined;
    const forget = (): void => {
      cancelLate();
      if (this.#sending.get(key) !== forget) return;
      this.#sending.delete(key);
      this.#repairing.delete(key);
      this.#progress.delete(key);
    };
    const lost = (): void => {
      forget();
      if (isServing()) group.replica.reportSnapshot(message.to, false);
    };
    this.#sending.set(key, forget);
    const progress = { bytes: 0, beganMs: clock.monotonicMs() };
    this.#progress.set(key, progress);
    const { index: known = 0, revision = 0 } = group.appliedThere.get(message.to) ?? {};
    const applied = this.#tried.get(key) === known ? 0 : known;
    this.#tried.set(key, applied);
    const there = { index: applied, revision: group.revisionKnownAt(applied, revision) };
    const chunks = this.#chunksOf(group.id, message, there, (size) => {
      progress.bytes += size;
    });
    // The file is damaged or was deleted. The host will write a new snapshot.
    const end = await peers()
      .sendSnapshot(group.id, message, chunks)
      .catch(() => 'lost');
    const { bytes } = progress;
    const sent = { kind: 'snapshot-sent', group: group.id, to: message.to } as const;
    onEvent?.({ ...sent, bytes, isLost: end === 'lost' });
    // A newer transfer to the same follower has replaced this one.
    if (this.#sending.get(key) !== forget) return;
    // The follower has stored the records while it received them.
    const loadBytes = Math.min(bytes, snapshots.newest(group.id)?.bytes ?? bytes);
    const wait = (more: number): void => {
      cancelLate = clock.after(snapshotLostMs + loadBytes / snapshotLoadedBytesMs, () => {
        if (more > 0 && this.#isTooLarge(group, message)) wait(more - 1);
        else lost();
      });
    };
    if (end === 'lost') lost();
    // Start the timer only now, because the follower cannot answer before it has received
    // everything.
    else wait(snapshotFullWaits);
  }

  /**
   * Whether the last snapshot for this follower did not fit on its disk, and there is no newer one.
   */
  #isTooLarge({ id }: AnyGroup, { to, snapshot }: Message): boolean {
    const { peers, snapshots } = this.#options;
    return (
      peers().roomAt(id, to) === 'disk' && snapshots.newest(id)?.mark.index === snapshot?.index
    );
  }

  /**
   * Opens the file when the transfer starts, and reads it as fast as the follower receives it. Many
   * followers can need a snapshot at the same time.
   */
  async *#chunksOf(
    group: GroupId,
    { snapshot }: Message,
    appliedThere: AppliedThere,
    read: (bytes: number) => void,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const { snapshots, files } = this.#options;
    const newest = snapshots.newest(group);
    if (newest?.mark.index !== snapshot?.index)
      throw new Error('a newer snapshot has replaced this one');
    const stored = snapshots.chunksOf(group);
    const chunks = newest?.files?.size ? withRecords(stored, files, appliedThere) : stored;
    for await (const chunk of chunks) {
      read(chunk.length);
      yield chunk;
    }
  }
}
