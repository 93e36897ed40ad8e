import { DecodeError, hash64 } from '@tuplet/proto';
import { assert, present } from '../../../base/assert.ts';
import { DiskError } from '../../../base/environment.ts';
import type { GroupId, LogIndex, Term } from '../../../base/ids.ts';
import { decodeMessage } from '../../../base/wire-fields.ts';
import { PartitionState } from '../../../core/partition/partition-state.ts';
import { SnapshotLoader } from '../../../core/partition/snapshot/snapshot-load.ts';
import { assertConfiguration } from '../../../core/raft/configuration.ts';
import { encodeConfiguration } from '../../../core/raft/configuration-codec.ts';
import type { Message, Snapshot } from '../../../core/raft/message.ts';
import { type ClusterMapState, readClusterMapState } from '../../../schema/gen/map.ts';
import type { SnapshotMark } from '../../storage/entry.ts';
import { FileWriter } from '../../storage/file-store.ts';
import type { SnapshotWriter } from '../../storage/snapshot-writer.ts';
import type { Storage } from '../../storage/storage.ts';
import type { HostLife } from '../ports/host-life.ts';
import type { HostOptions } from '../ports/host-options.ts';
import { noPast } from '../raft-groups/group.ts';
import type { AnyGroup } from '../raft-groups/groups.ts';
import { MapGroup } from '../raft-groups/map-group.ts';
import type { Installation } from '../raft-groups/replica.ts';
import { type Chunks, withAddresses } from './snapshot-records.ts';
import type { Snapshotter } from './snapshotter.ts';

/** A snapshot from the leader whose records are in files. */
interface Received {
  readonly chunks: readonly Uint8Array[];
  /** Holds these files until the snapshot is installed or discarded. */
  readonly records: FileWriter;
}

/** A snapshot from the leader that is loaded into memory and saved in a temporary file. */
interface Staged {
  readonly snapshot: Snapshot;
  readonly writer: SnapshotWriter;
  readonly records: FileWriter;
  readonly state: PartitionState | ClusterMapState;
  isInstalling: boolean;
}

interface InstallerParts {
  readonly storage: Storage;
  readonly life: HostLife;
  readonly snapshotter: Snapshotter;
  /** Requests a turn, because the Raft core has work. */
  wake(group: AnyGroup): void;
}

/**
 * Installs snapshots from leaders. Each one is first saved in a temporary file. If the Raft core
 * accepts it, the file gets its final name, the log gets a mark, and the snapshot replaces the
 * group's state.
 */
export class SnapshotInstaller {
  readonly #options: HostOptions;
  readonly #parts: InstallerParts;
  readonly #staged = new Map<GroupId, Staged>();
  /** The running step of each group: loading or installing a snapshot. */
  readonly #underWay = new Map<GroupId, Promise<void>>();
  /**
   * For each group, the newest snapshot that arrived while a step was running. Its sender waits for
   * an answer and sends nothing else.
   */
  readonly #next = new Map<GroupId, { readonly offer: () => void } & Received>();
  #isStopping = false;

  constructor(options: HostOptions, parts: InstallerParts) {
    this.#options = options;
    this.#parts = parts;
  }

  /** See `PartitionHost.receiveSnapshot`. */
  async receive(group: AnyGroup, message: Message, stream: Chunks): Promise<void> {
    const records = new FileWriter(this.#parts.storage.files, group.id);
    const isUseful = (message.snapshot?.index ?? 0) > group.soundIndex;
    const chunks: Uint8Array[] = [];
    // A loop that ends early must not close the stream, because its rest may have to be read.
    const rest = (async function* () {
      yield* stream;
    })();
    const open = { [Symbol.asyncIterator]: () => ({ next: () => rest.next() }) };
    try {
      const stored =
        group instanceof MapGroup || !isUseful
          ? open
          : withAddresses(open, records, this.#parts.storage, () => group.durableState);
      for await (const chunk of stored) {
        if (this.#isStopping) throw new Error('the node is shutting down');
        if (isUseful) chunks.push(chunk);
      }
    } catch (error) {
      records.close();
      if (error instanceof DecodeError) this.#tellUnreadable(group.id, error);
      if (error instanceof DecodeError || (error instanceof DiskError && error.kind === 'full')) {
        // The leader resends a lost snapshot at once, but one that has arrived only after a pause.
        for await (const chunk of rest) void chunk;
        return;
      }
      await rest.return();
      if (error instanceof DiskError && error.kind !== 'missing') this.#fail(error);
      throw error;
    }
    this.#offer(group, message, { chunks, records });
  }

  /**
   * Loads a snapshot, then passes its message to the Raft core. If the group is busy with another
   * one, only the newest waits.
   */
  #offer(group: AnyGroup, message: Message, received: Received): void {
    const snapshot = present(message.snapshot, 'the message must have a snapshot');
    const { id } = group;
    if (this.#isStopping || group.isRemoved) {
      received.records.close();
      return;
    }
    // The core has not decided about the loaded snapshot yet.
    if (this.#underWay.has(id) || (this.#staged.has(id) && group.replica.hasReady)) {
      this.#next.get(id)?.records.close();
      this.#next.set(id, { ...received, offer: () => this.#offer(group, message, received) });
      return;
    }
    // The snapshot is too old to be useful, so do not save it.
    if (snapshot.index <= group.soundIndex) {
      received.records.close();
      group.replica.step(message);
      this.#parts.wake(group);
    } else this.#begin(id, this.#take(group, message, { snapshot, ...received }));
  }

  /** Installs the snapshot that the core has accepted. Called repeatedly until it is done. */
  install(group: AnyGroup): void {
    if (this.#isStopping) return;
    const staged = this.#staged.get(group.id);
    const installation = present(group.replica.installation, 'there must be a snapshot to install');
    assert(
      staged?.snapshot === installation.snapshot,
      'the snapshot must be staged before it is installed',
    );
    if (staged.isInstalling) return;
    staged.isInstalling = true;
    this.#begin(group.id, this.#complete(group, staged, installation));
  }

  /** Stops the work for a group whose replica was removed. Resolves when it has stopped. */
  async drop(group: GroupId): Promise<void> {
    this.#next.get(group)?.records.close();
    this.#next.delete(group);
    await this.#underWay.get(group);
    await this.#giveUp(group);
  }

  /** Accepts and installs no more snapshots. Resolves when all work has stopped. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#underWay.values());
    for (const group of [...this.#staged.keys()]) await this.#giveUp(group);
  }

  /** Tracks a step of a group. It may already be finished when the next one starts. */
  #begin(group: GroupId, work: Promise<void>): void {
    const underWay = work
      .catch((error: unknown) => this.#fail(error))
      .finally(() => {
        if (this.#underWay.get(group) !== underWay) return;
        this.#underWay.delete(group);
        const next = this.#next.get(group);
        this.#next.delete(group);
        next?.offer();
      });
    this.#underWay.set(group, underWay);
  }

  async #take(
    group: AnyGroup,
    message: Message,
    { snapshot, chunks, records }: { readonly snapshot: Snapshot } & Received,
  ): Promise<void> {
    await this.#giveUp(group.id);
    // Save the file before the state uses memory, because the disk may be too full for it.
    const writer = await this.#write(group, snapshot, { chunks, records });
    const state = writer && (await this.#read(group, snapshot, chunks));
    if (writer === undefined || state === undefined) {
      await writer?.abort();
      records.close();
      return;
    }
    const staged = { snapshot, writer, records, state, isInstalling: false };
    this.#staged.set(group.id, staged);
    const { replica } = group;
    replica.step(message);
    this.#parts.wake(group);
    if (replica.log.incoming === snapshot) return;
    const isInLog = replica.log.term(snapshot.index) === snapshot.term;
    if (group.isTainted && isInLog && snapshot.index <= replica.log.appliable)
      await this.#replaceTainted(group, staged);
    // The snapshot is obsolete: there is a later term, or newer entries have arrived.
    else await this.#giveUp(group.id);
  }

  /** Installs a snapshot whose entries the log already has. Only the state is replaced. */
  async #replaceTainted(group: AnyGroup, staged: Staged): Promise<void> {
    const { snapshot, writer } = staged;
    // Otherwise the group might continue with its own state, because all replicas are tainted.
    group.isReplacing = true;
    await this.#parts.snapshotter.idle(group.id);
    const { bytes } = await writer.publish();
    await this.#parts.storage.log.save({ group: group.id, mark: markOf(group.id, snapshot) });
    group.isReplacing = false;
    await this.#use(group, staged, bytes, () => group.replica.skipTo(snapshot));
  }

  /**
   * Loads the state from a snapshot. Resolves with undefined if it cannot be read, for example
   * because the leader runs a newer version.
   */
  async #read(
    group: AnyGroup,
    { configuration }: Snapshot,
    chunks: readonly Uint8Array[],
  ): Promise<Staged['state'] | undefined> {
    try {
      assertConfiguration(configuration);
      if (group instanceof MapGroup)
        return decodeMessage(
          readClusterMapState,
          present(chunks[0], 'the snapshot of the map must be one chunk'),
        );
      const { clock, stateLimits = {} } = this.#options;
      const loader = new SnapshotLoader(stateLimits, (at) => this.#parts.storage.files.read(at));
      // Pause between chunks: a large snapshot takes seconds, and the node has other partitions to
      // serve.
      const pause = () => new Promise<void>((resolve) => clock.soon(resolve));
      for (const chunk of chunks) {
        loader.add(chunk);
        await pause();
      }
      while (loader.resume()) await pause();
      return loader.finish();
    } catch (error) {
      this.#tellUnreadable(group.id, error);
      return undefined;
    }
  }

  #tellUnreadable(group: GroupId, error: unknown): void {
    const why = error instanceof Error ? error.message : String(error);
    this.#options.onWarning?.(
      `cannot read a snapshot from the leader of group ${group}: ${why}; the leader will send it again`,
    );
  }

  /**
   * Saves the snapshot in a temporary file. Resolves with undefined if the disk is full. The leader
   * will resend it.
   */
  async #write(
    group: AnyGroup,
    snapshot: Snapshot,
    { chunks, records }: Received,
  ): Promise<SnapshotWriter | undefined> {
    const context = encodeConfiguration(snapshot.configuration);
    const files = this.#parts.storage.files.named(records.files);
    const origin = { replica: group.replica.id, context, files };
    const bytes = chunks.reduce((sum, chunk) => sum + chunk.length, 0);
    let writer: SnapshotWriter | undefined;
    try {
      writer = await this.#parts.storage.snapshots.begin(markOf(group.id, snapshot), origin, bytes);
      for (const chunk of chunks) await writer.add(chunk);
      const [first] = chunks;
      // The map is always a single chunk.
      const stateHash = group instanceof MapGroup && first !== undefined ? hash64(first) : 0n;
      await writer.seal(stateHash);
      return writer;
    } catch (error) {
      await writer?.abort();
      if (error instanceof DiskError && error.kind === 'full') return undefined;
      throw error;
    }
  }

  async #complete(
    group: AnyGroup,
    staged: Staged,
    { write, writtenCommit }: Installation,
  ): Promise<void> {
    const { writer, snapshot } = staged;
    const { log } = this.#parts.storage;
    // Otherwise the older mark of the group's own snapshot could follow the newer one in the log.
    await this.#parts.snapshotter.idle(group.id);
    // Save the term before the snapshot, because after a crash the log must not end in a later term
    // than the saved one. Do not save the new commit index yet.
    const { entries, hardState } = write;
    await log.save({ group: group.id, hardState: { ...hardState, commit: writtenCommit } });
    const { bytes } = await writer.publish();
    const mark = markOf(group.id, snapshot);
    await log.save({ group: group.id, mark, entries, hardState });
    await this.#use(group, staged, bytes, () => group.replica.installed());
  }

  /** Replaces the group's state by a snapshot whose file, of `bytes`, and mark are on disk. */
  async #use(
    group: AnyGroup,
    { records, state, snapshot }: Staged,
    bytes: number,
    tellRaft: () => void,
  ): Promise<void> {
    const snapshotBytes = state instanceof PartitionState ? state.stateBytes : bytes;
    const past = {
      ...noPast,
      snapshotBytes,
      appliedTerm: snapshot.term as Term,
      dataLevel: state instanceof PartitionState ? state.snapshotLevel : state.level,
    };
    if (group instanceof MapGroup) {
      assert(!(state instanceof PartitionState), 'the state of group 0 must be a map');
      group.replaceState(state, past);
    } else {
      assert(state instanceof PartitionState, 'the state of a partition must be a space');
      group.replaceState(state, past);
    }
    tellRaft();
    records.close();
    this.#staged.delete(group.id);
    this.#parts.wake(group);
    await this.#parts.storage.snapshots.retire(group.id);
  }

  /** Deletes the loaded snapshot of a group. */
  async #giveUp(group: GroupId): Promise<void> {
    const staged = this.#staged.get(group);
    this.#staged.delete(group);
    await staged?.writer.abort();
    staged?.records.close();
  }

  #fail(error: unknown): void {
    this.#parts.life.fail(error instanceof Error ? error : new Error(String(error)));
  }
}

function markOf(group: GroupId, { index, term }: Snapshot): SnapshotMark {
  return { group, index: index as LogIndex, term: term as Term };
}
