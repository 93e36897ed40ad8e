/**
 * Recovers a node's state from its files: loads the snapshots and applies all later entries that
 * are certainly committed. Raft decides about the rest of the log.
 */

import { hash64 } from '@tuplet/proto';
import { type BugListener, present, rethrow } from '../../../base/assert.ts';
import type { Clock, Disk } from '../../../base/environment.ts';
import { FormatError } from '../../../base/format-error.ts';
import type { GroupId, LogIndex, PartitionId } from '../../../base/ids.ts';
import { type StateLimits, turnSliceMs } from '../../../base/limits.ts';
import { decodeMessage } from '../../../base/wire-fields.ts';
import { ClusterMap } from '../../../core/cluster/cluster-map.ts';
import { mapGroup } from '../../../core/cluster/placement-table.ts';
import { PartitionState } from '../../../core/partition/partition-state.ts';
import { SnapshotLoader } from '../../../core/partition/snapshot/snapshot-load.ts';
import { stateHashOf } from '../../../core/partition/snapshot/state-hash.ts';
import { divide } from '../../../core/partition/splits/division.ts';
import { noFiles, type ReadRecord } from '../../../core/partition/store/file-references.ts';
import {
  type Configuration,
  emptyConfiguration,
  isAlone,
} from '../../../core/raft/configuration.ts';
import { decodeConfiguration } from '../../../core/raft/configuration-codec.ts';
import { type Entry, noBytes, type Snapshot } from '../../../core/raft/message.ts';
import { readClusterMapState, readMapEntry } from '../../../schema/gen/map.ts';
import { readCommands } from '../../../schema/log-payload.ts';
import type { RecoveredGroup } from '../../storage/entry.ts';
import { type FileStore, fileName } from '../../storage/file-store.ts';
import { withSnapshot } from '../../storage/find-snapshots.ts';
import type { SnapshotSummary } from '../../storage/snapshot-file.ts';
import { snapshotName } from '../../storage/snapshots.ts';
import { Storage, type StorageOptions } from '../../storage/storage.ts';
import type { KeptGroup } from '../../storage/survey-folder.ts';
import { StartError } from '../../system/start-error.ts';
import { applyOrStop } from '../raft-groups/failed-entries.ts';
import { type GroupPast, noPast } from '../raft-groups/group.ts';
import type { ReplicaStart } from '../raft-groups/replica.ts';
import { configurationAfter } from '../raft-groups/replica.ts';
import { Slice } from '../raft-groups/turn-slice.ts';
import { snapshotTailShare } from '../snapshots/snapshotter.ts';
import { findSkips, needsHost } from './peek-entries.ts';

/** An open data folder. */
export interface OpenedData {
  readonly storage: Storage;
  readonly recovered: RecoveredState;
}

/** The state of all groups after the recovery. */
export class RecoveredState {
  map: ClusterMap = new ClusterMap();
  readonly states: Map<PartitionId, PartitionState> = new Map();
  readonly pasts: Map<GroupId, GroupPast> = new Map();
  /** The replicas on this node. */
  readonly replicas: Map<GroupId, ReplicaStart> = new Map();
  /** Highest id of a removed replica, by group. */
  readonly buried: Map<GroupId, number> = new Map();
  /** Reads the node's files. It is set when the storage is open, after the snapshots were read. */
  read: ReadRecord = noFiles;
  readonly #limits: Partial<StateLimits>;

  constructor(limits: Partial<StateLimits> = {}) {
    this.#limits = limits;
  }

  /** Limits of each partition's state that replace those in `base/limits.ts`. */
  get limits(): Partial<StateLimits> {
    return this.#limits;
  }

  /** The recovered state of a partition, or an empty one. The caller may change it. */
  stateOfPartition(partition: PartitionId): PartitionState {
    const { limits, read } = this;
    return this.states.get(partition) ?? new PartitionState({ partition, limits, read });
  }

  /** Drops the reference to a recovered state, so that its memory can be freed. */
  forget(group: GroupId): void {
    this.states.delete(group as PartitionId);
    this.pasts.delete(group);
    this.replicas.delete(group);
  }

  pastOf(group: GroupId): GroupPast {
    return this.pasts.get(group) ?? noPast;
  }
}

interface OpenDataOptions extends Omit<StorageOptions, 'reading'> {
  readonly stateLimits?: Partial<StateLimits>;
  /** See `HostOptions`. */
  readonly onBug?: BugListener;
}

/**
 * Opens the log and the snapshots and applies them. If it fails, it releases everything and rejects
 * with LogDamaged, SnapshotDamaged, DiskError, FormatError or StartError.
 */
export async function openData(
  disk: Disk,
  clock: Clock,
  options: OpenDataOptions,
): Promise<OpenedData> {
  const state = new RecoveredState(options.stateLimits);
  const loading = new Map<GroupId, LoadingGroup>();
  const { storage, recovered, warnings } = await Storage.open(disk, clock, {
    ...options,
    reading: (mark) => {
      const one = loadingOf(mark.group, state);
      loading.set(mark.group, one);
      const file = snapshotName(mark);
      return (chunk) => inFile(file, () => one.add(chunk));
    },
  });
  state.read = (address) => storage.files.read(address);
  for (const warning of warnings) options.onWarning?.(warning);
  try {
    const slice = new Slice(clock);
    for (const group of recovered) {
      const { group: id, replica } = group;
      if (replica?.state !== 'living') {
        if (replica !== undefined) state.buried.set(id, replica.replica);
        continue;
      }
      const summary = storage.snapshots.newest(id);
      if (summary !== undefined) {
        const one = present(loading.get(id), 'the snapshot must be complete');
        inFile(snapshotName(summary.mark), () => one.finish(state, summary));
      } else if (id !== mapGroup)
        state.states.set(id as PartitionId, state.stateOfPartition(id as PartitionId));
      loading.delete(id);
      await replay({
        group,
        replica: replica.replica,
        summary,
        state,
        storage,
        slice,
        clock,
        onBug: options.onBug ?? rethrow,
      });
    }
    checkComplete(state);
    checkOnlyCopies(state, storage.files);
    return { storage, recovered: state };
  } catch (error) {
    await storage.close();
    throw error;
  }
}

/**
 * Loads a single group, and applies all its entries, even if this replica does not know whether they
 * were committed. For a group whose other replicas are lost: this one may have the last copy of an
 * acknowledged write. If an entry fails, calls `onLoss`, and returns the state before it.
 * Rejects with SnapshotDamaged, DiskError, FormatError or StartError.
 */
export async function loadLastCopy(
  disk: Disk,
  kept: KeptGroup,
  read: ReadRecord,
  onLoss: (what: string) => void,
): Promise<RecoveredState> {
  const { group, snapshot, entries } = kept;
  const state = new RecoveredState();
  state.read = read;
  if (snapshot !== undefined) {
    const one = loadingOf(group, state);
    const summary = await withSnapshot(disk, snapshot, (reader) =>
      reader.read(snapshot, (chunk) => one.add(chunk)),
    );
    one.finish(state, summary);
  } else if (group !== mapGroup)
    state.states.set(group as PartitionId, state.stateOfPartition(group as PartitionId));
  const partition = state.states.get(group as PartitionId);
  if (partition !== undefined) partition.skips = findSkips(partition, entries);
  const apply = applierOf(state, group, (effect) =>
    onLoss(`${effect}, so its entries from there on are missing`),
  );
  let dataLevel = levelOf(state, group);
  for (const [at, entry] of entries.entries())
    if (isNothing(entry)) apply(entry.index, undefined);
    else {
      dataLevel = Math.max(dataLevel, apply(entry.index, entry.payload));
      if (partition?.isStopped)
        return await loadLastCopy(disk, { ...kept, entries: entries.slice(0, at) }, read, onLoss);
      if (partition !== undefined) completeSplit(state, partition);
    }
  state.pasts.set(group, { ...noPast, dataLevel });
  return state;
}

/** Completes a split at once, if the last entry has begun one. The child shares the files of its parent. */
export function completeSplit({ states }: RecoveredState, parent: PartitionState): void {
  if (parent.division === undefined) return;
  const steps = divide(parent, parent.division, new Map());
  let step = steps.next();
  while (!step.done) step = steps.next();
  states.set(step.value.partition, step.value);
}

function inFile<T>(file: string, run: () => T): T {
  try {
    return run();
  } catch (error) {
    throw placed(error, file);
  }
}

/** Adds the file name to a format error. Returns other errors unchanged. */
function placed(error: unknown, file: string): unknown {
  return error instanceof FormatError ? new FormatError({ ...error.format, file }) : error;
}

/** A snapshot that is being read. It has no effect until it was read completely. */
interface LoadingGroup {
  add(chunk: Uint8Array): void;
  /** Makes the loaded data the state of the group. */
  finish(state: RecoveredState, summary: SnapshotSummary): void;
}

function loadingOf(group: GroupId, state: RecoveredState): LoadingGroup {
  return group === mapGroup ? new LoadingMap() : new LoadingState(state);
}

class LoadingMap implements LoadingGroup {
  #chunk: Uint8Array = new Uint8Array(0);

  add(chunk: Uint8Array): void {
    this.#chunk = chunk.slice();
  }

  finish(state: RecoveredState, { stateHash }: SnapshotSummary): void {
    checkHash(mapGroup, stateHash, hash64(this.#chunk));
    state.map = new ClusterMap(decodeMessage(readClusterMapState, this.#chunk));
  }
}

class LoadingState implements LoadingGroup {
  readonly #loader: SnapshotLoader;

  constructor(recovered: RecoveredState) {
    this.#loader = new SnapshotLoader(recovered.limits, (address) => recovered.read(address));
  }

  add(chunk: Uint8Array): void {
    this.#loader.add(chunk);
  }

  finish(recovered: RecoveredState, { mark, stateHash }: SnapshotSummary): void {
    const state = this.#loader.finish();
    const loaded = stateHash === 0n ? 0n : stateHashOf(state);
    if (state.files.misses === 0) checkHash(mark.group, stateHash, loaded);
    recovered.states.set(mark.group as PartitionId, state);
  }
}

/**
 * Throws if the loaded state differs from the saved one. That means that a change in the code has
 * changed how entries are applied.
 */
function checkHash(group: GroupId, written: bigint, loaded: bigint): void {
  if (written === BigInt.asUintN(64, loaded)) return;
  const message = `the state in the snapshot of group ${group} does not match its checksum`;
  throw new StartError('DATA_INCOMPLETE', message);
}

async function replay(options: {
  readonly group: RecoveredGroup;
  readonly replica: number;
  readonly summary: SnapshotSummary | undefined;
  readonly state: RecoveredState;
  readonly storage: Storage;
  readonly slice: Slice;
  readonly clock: Clock;
  readonly onBug: BugListener;
}): Promise<void> {
  const { group, replica, summary, state, storage, slice, clock } = options;
  const { group: id, hardState } = group;
  const apply = applierOf(state, id, options.onBug);
  const partition = state.states.get(id as PartitionId);
  let dataLevel = summary === undefined ? 0 : levelOf(state, id);
  const snapshot =
    summary === undefined ? null : inFile(snapshotName(summary.mark), () => snapshotOf(summary));
  const snapshotBytes =
    id === mapGroup ? (summary?.bytes ?? 0) : state.stateOfPartition(id as PartitionId).stateBytes;
  let configuration = snapshot?.configuration ?? emptyConfiguration;
  let tailBytes = 0;
  let applied = 0;
  const committed = committedEntries(group, configuration, replica, storage);
  if (partition !== undefined) partition.skips = findSkips(partition, committed);
  slice.begin(turnSliceMs);
  for (const entry of committed) {
    if (partition !== undefined && (partition.isTainted || needsHost(partition, entry))) break;
    try {
      if (entry.kind === 1) configuration = configurationAfter(configuration, entry);
      if (isNothing(entry)) apply(entry.index, undefined);
      else dataLevel = Math.max(dataLevel, apply(entry.index, entry.payload));
    } catch (error) {
      throw placed(error, storage.log.fileOf(id, entry.index));
    }
    tailBytes += entry.payload.length;
    applied += 1;
    if (!slice.over()) continue;
    // Pause, so that the process can react to a stop signal while it reads a long log.
    await new Promise<void>((resolve) => clock.soon(resolve));
    slice.begin(turnSliceMs);
  }
  const appliedTerm = group.entries[applied - 1]?.term ?? summary?.mark.term ?? 0;
  // The size of the log between the two snapshots is unknown. Assume the maximum for a busy group.
  const hasOlder = storage.snapshots.olderBytes(id) > 0;
  const olderTailBytes = hasOlder ? snapshotTailShare * snapshotBytes : 0;
  state.pasts.set(id, { tailBytes, olderTailBytes, snapshotBytes, appliedTerm, dataLevel });
  const appliedIndex = (group.base + applied) as LogIndex;
  // A single replica has no followers that could need applied entries.
  const alone = isAlone(configuration, replica);
  state.replicas.set(id, {
    group: id,
    id: replica,
    configuration,
    applied: appliedIndex,
    log: {
      hardState: { ...hardState, commit: Math.max(hardState.commit, appliedIndex) },
      baseIndex: alone ? appliedIndex : group.base,
      baseTerm: alone ? appliedTerm : (summary?.mark.term ?? 0),
      entries: group.entries.slice(alone ? applied : 0),
      snapshot,
    },
  });
}

/** While a replica is alone in its group, its whole log is committed, even beyond the saved commit index. */
function committedEntries(
  { group, entries, hardState }: RecoveredGroup,
  first: Configuration,
  replica: number,
  storage: Storage,
): readonly Entry[] {
  let configuration = first;
  for (const [at, entry] of entries.entries()) {
    if (entry.index > hardState.commit && !isAlone(configuration, replica))
      return entries.slice(0, at);
    if (entry.kind !== 1) continue;
    const file = storage.log.fileOf(group, entry.index);
    configuration = inFile(file, () => configurationAfter(configuration, entry));
  }
  return entries;
}

function snapshotOf({ mark, context }: SnapshotSummary): Snapshot {
  const { index, term } = mark;
  return { index, term, configuration: decodeConfiguration(context), payload: noBytes };
}

function levelOf({ map, states }: RecoveredState, group: GroupId): number {
  return group === mapGroup ? map.level : (states.get(group as PartitionId)?.snapshotLevel ?? 0);
}

/**
 * Returns a function that applies the next entry, and returns its level. Without a payload, it skips
 * the entry.
 */
function applierOf(
  state: RecoveredState,
  group: GroupId,
  onBug: BugListener,
): (index: LogIndex, payload: Uint8Array | undefined) => number {
  const machine = group === mapGroup ? state.map : state.stateOfPartition(group as PartitionId);
  return (index, payload) => {
    if (payload === undefined) {
      machine.pass(index);
      return 0;
    }
    if (machine instanceof ClusterMap) {
      const entry = decodeMessage(readMapEntry, payload);
      machine.apply(index, entry);
      return entry.level;
    }
    const commands = readCommands(payload);
    for (const [position, entry] of commands.entries())
      if (!machine.isStopped)
        applyOrStop(machine, index, entry, { map: state.map, onBug }, position > 0);
    return Math.max(...commands.map(({ level }) => level));
  };
}

/**
 * Whether an entry belongs to Raft itself: a change of replicas, or the empty entry at the start of
 * a term.
 */
function isNothing({ kind, payload }: Entry): boolean {
  return kind === 1 || payload.length === 0;
}

/**
 * Throws if a partition on disk is missing in the map, which means that the map was lost. There is
 * one exception: the entry that creates the cluster, or publishes a split, may not be committed here yet.
 * The leader will send it.
 */
function checkComplete({ map, replicas, states }: RecoveredState): void {
  const start = replicas.get(mapGroup);
  const isShared = start !== undefined && !isAlone(start.configuration, start.id);
  if (!map.bootstrapped && isShared) return;
  for (const partition of states.keys()) {
    const isPending = partition === map.pendingChange?.child || (isShared && map.bootstrapped);
    if (map.lineage.knows(partition) || isPending) continue;
    const message = map.bootstrapped
      ? `the data folder has partition ${partition}, but the cluster map has only ${map.lineage.groups.length}`
      : `the data folder has partition ${partition}, but no cluster map`;
    throw new StartError('DATA_INCOMPLETE', message);
  }
}

/**
 * Throws if a file is missing that has the only copies of tuples. An operator may only have forgotten to
 * move it, and the node would remove these tuples for good.
 */
function checkOnlyCopies({ replicas, states }: RecoveredState, files: FileStore): void {
  for (const [partition, { tuples }] of states) {
    const start = replicas.get(partition);
    if (start === undefined || !isAlone(start.configuration, start.id)) continue;
    for (const number of tuples.fileNumbers) {
      const file = files.all.get(number);
      if (file?.isMissing) throw new StartError('FILE_MISSING', `${fileName(file)} is missing`);
    }
  }
}
