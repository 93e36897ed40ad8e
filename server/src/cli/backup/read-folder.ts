/** Reads the contents of a cluster from the data folder of one of its servers, without a server. */

import { statSync } from 'node:fs';
import { BackupError } from '../../base/backup-error.ts';
import { type Disk, DiskError } from '../../base/environment.ts';
import { FormatError } from '../../base/format-error.ts';
import type { GroupId, LogIndex, PartitionId, TupleId } from '../../base/ids.ts';
import { decodeMessage } from '../../base/wire-fields.ts';
import { ancestry, Lineage } from '../../core/cluster/lineage.ts';
import { partitionIds } from '../../core/cluster/partition-ids.ts';
import { mapGroup } from '../../core/cluster/placement-table.ts';
import { removeTuple } from '../../core/partition/jobs/job-life.ts';
import { PartitionState } from '../../core/partition/partition-state.ts';
import { SnapshotCut } from '../../core/partition/snapshot/snapshot.ts';
import { addContents } from '../../core/partition/splits/merge.ts';
import { checkFolderFormat } from '../../lifecycle/folder-format.ts';
import { folderOf, otherProcessesIn } from '../../lifecycle/process-folders.ts';
import {
  completeSplit,
  loadLastCopy,
  RecoveredState,
} from '../../node/replicas/recovery/recover-replicas.ts';
import { spilledIn } from '../../node/replicas/repair/file-records.ts';
import { withRecords } from '../../node/replicas/snapshots/snapshot-records.ts';
import { FileDamaged, SnapshotDamaged } from '../../node/storage/damage.ts';
import { FileStore, unpackRecord } from '../../node/storage/file-store.ts';
import { type KeptGroup, NothingToSurvey, survey } from '../../node/storage/survey-folder.ts';
import { HostDisk } from '../../node/system/disk.ts';
import type { Split } from '../../schema/gen/map.ts';
import { readChildContents } from '../../schema/gen/snapshot.ts';
import {
  type ClusterRead,
  type ClusterReader,
  type GroupRead,
  mergesOf,
  readPartition,
  withMap,
} from './read-cluster.ts';

/** Errors that concern the data folder. Those of the reader can concern other files. */
const folderErrors = [DiskError, FileDamaged, FormatError, NothingToSurvey, SnapshotDamaged];

/**
 * Reads the map and all partitions. Changes nothing in the folder. `onLoss` is called with what is
 * certainly missing, and can throw. Missing partitions are then empty. Rejects with BackupError and
 * any error of the callbacks.
 */
export async function readFolder(
  folder: string,
  onLoss: (what: string) => void,
  reader: ClusterReader,
): Promise<ClusterRead> {
  const folders = [1, ...otherProcessesIn(folder)].map((process) => folderOf(folder, process));
  try {
    return await inDataFolders(folders, (disks) => readGroups(disks, folder, onLoss, reader));
  } catch (error) {
    if (!folderErrors.some((each) => error instanceof each)) throw error;
    const { message } = error as Error;
    const isUsed = error instanceof DiskError && error.kind === 'locked';
    const text = isUsed ? `${message}; stop it first` : `data folder ${folder}: ${message}`;
    throw new BackupError(text, { cause: error });
  }
}

async function readGroups(
  disks: readonly Disk[],
  folder: string,
  onLoss: (what: string) => void,
  reader: ClusterReader,
): Promise<ClusterRead> {
  const { kept, damage } = await surveyAll(disks);
  const stores = await Promise.all(disks.map((disk) => FileStore.open(disk)));
  /** Each process has its own files. A missing group needs none. */
  const filesOf = (group: GroupId): FileStore =>
    stores[Math.max(0, disks.indexOf(kept.get(group)?.disk as Disk))] as FileStore;
  const load = async (group: GroupId): Promise<RecoveredState> => {
    const found = kept.get(group);
    if (found === undefined) return new RecoveredState();
    return await loadLastCopy(found.disk, found, (at) => filesOf(group).read(at), onLoss);
  };
  const known = (await load(mapGroup)).map.state();
  const { epoch, nextSpaceId } = known;
  if (known.partitions === 0)
    throw new BackupError(`${folder} has no cluster map: use the folder of another node`);
  const lineage = new Lineage(known.partitions, known);
  // The parent still has the tuples of a child, unless its snapshot is newer than the split.
  const isInParent = (partition: PartitionId): boolean =>
    lineage.splits.some(
      ({ parent, child, index }) =>
        child === partition && kept.has(parent) && (kept.get(parent)?.snapshot?.index ?? 0) < index,
    );
  const { length: count } = lineage.partitions;
  const missing = lineage.partitions.filter((each) => !kept.has(each) && !isInParent(each));
  const losses = [
    ...(missing.length === 0
      ? []
      : [`${missing.length} of ${count} partitions are missing (${missing.join(', ')})`]),
    ...(damage === undefined ? [] : [damage]),
  ];
  if (losses.length > 0) onLoss(losses.join('; '));
  const groups: GroupRead[] = [];
  let homeless = 0;
  // Each parent says which children it has, because the replicas and the map can each lack changes of the others.
  const unread: Unread[] = partitionIds(known.partitions).map((partition) => ({ partition }));
  const readNext = async (next: Unread): Promise<void> => {
    const { partition, split, divided, hasMerged } = next;
    const recovered = await load(partition);
    const own = recovered.states.get(partition);
    // The replica of a child can be empty, or belong to another partition with its number.
    const isOwn = own !== undefined && own.family.birth?.layout === split?.layout;
    if (hasMerged && !(isOwn && own.family.closing)) return;
    const { state, files } = (isOwn ? undefined : divided) ?? {
      state: isOwn ? own : emptyState(next, lineage, epoch),
      files: filesOf(partition),
    };
    if (!hasMerged) reopen(state, onLoss);
    catchUp(recovered, state, lineage);
    unread.push(...childrenOf(state, recovered, files));
    // After the level was lowered, some of the data can still need the higher one.
    const level = Math.max(state.level, recovered.pastOf(partition).dataLevel);
    const loss = removeDamaged(state, files);
    if (loss !== undefined) onLoss(loss);
    const chunks = withRecords(chunksOf(state, level, reader.signal), files);
    const read = await readPartition(partition, chunks, { ...reader, onLoss });
    groups.push(read);
    await reader.end?.(read, Math.max(count, groups.length, unread.length));
    for (const [id, tuples] of read.bySpace) if (id >= nextSpaceId) homeless += tuples;
  };
  // This loop also visits the children that it adds.
  for (const next of unread) await readNext(next);
  for (const { split, removal } of mergesOf(known, groups))
    if (removal === undefined && !groups.some(({ group }) => group === split.child))
      await readNext({ partition: split.child, split, hasMerged: true });
  // The map of this node can be older than its partitions.
  if (homeless > 0) onLoss(`${homeless} tuples are in spaces that this node does not know yet`);
  return await withMap(known, groups, reader);
}

/** A partition that is still to be read. */
interface Unread {
  readonly partition: PartitionId;
  /** The split that has created it. */
  readonly split?: Split;
  /** Its state at that split, if that has come out of its parent's log. */
  readonly divided?: { readonly state: PartitionState; readonly files: FileStore } | undefined;
  /** Whether its parent has its tuples, so that only its history is wanted. */
  readonly hasMerged?: boolean;
}

function childrenOf(
  { family }: PartitionState,
  { states }: RecoveredState,
  files: FileStore,
): Unread[] {
  return family.children.map((split) => {
    const state = states.get(split.child);
    return { partition: split.child, split, divided: state && { state, files } };
  });
}

/** Applies the splits that the map has and the replica lacks, up to the first merge that the replica lacks. */
function catchUp(recovered: RecoveredState, state: PartitionState, lineage: Lineage): void {
  const { partition, family } = state;
  const isLacking = (change: { readonly layout: number }, { parent }: Split): boolean =>
    parent === partition && change.layout > family.layout;
  const merge = lineage.merges.find((each) => isLacking(each, each.split));
  for (const split of lineage.splits) {
    if (!isLacking(split, split) || split.layout > (merge?.layout ?? split.layout)) continue;
    state.tupleCounter = Math.max(state.tupleCounter, split.counter);
    family.addChild(split);
    state.division = { split, voters: [] };
    completeSplit(recovered, state);
  }
}

/** Gives a closed child its contents back, because the replica of its parent lacks their merge. */
function reopen(state: PartitionState, onLoss: (what: string) => void): void {
  const { partition, family, outbox } = state;
  const { split } = family.closing ?? {};
  if (split === undefined) return;
  const { closed, number = 0 } = outbox.to(split.parent).at(-1) ?? {};
  family.merges = family.merges.slice(0, -1);
  outbox.delivered(split.parent, number);
  if (closed !== undefined)
    addContents(state, decodeMessage(readChildContents, closed.contents), closed.merge);
  else
    onLoss(
      `partition ${partition} has merged into ${split.parent}, whose replica here lacks its tuples`,
    );
}

/** The groups of all processes of a server. A group that was moving has two copies: the newer one counts. */
async function surveyAll(disks: readonly Disk[]): Promise<{
  readonly kept: ReadonlyMap<GroupId, KeptGroup & { readonly disk: Disk }>;
  readonly damage: string | undefined;
}> {
  const kept = new Map<GroupId, KeptGroup & { readonly disk: Disk }>();
  let damage: string | undefined;
  for (const disk of disks) {
    const found = await survey(disk).catch((error: unknown) => {
      // The partitions of this process are reported as missing, if it had any.
      if (disks.length > 1 && error instanceof NothingToSurvey) return undefined;
      throw error;
    });
    damage ??= found?.damage;
    for (const [group, copy] of found?.kept ?? []) {
      const other = kept.get(group);
      if (other === undefined || isNewer(copy, other)) kept.set(group, { ...copy, disk });
    }
  }
  return { kept, damage };
}

/** Compares the ends of two logs, as Raft does for a vote (Ongaro 2014, 3.6.1). */
function isNewer(one: KeptGroup, other: KeptGroup): boolean {
  const endOf = ({ entries, snapshot }: KeptGroup) =>
    entries.at(-1) ?? snapshot ?? { term: 0, index: 0 };
  const [its, others] = [endOf(one), endOf(other)];
  return its.term === others.term ? its.index > others.index : its.term > others.term;
}

/** Locks data folders while `run` uses them. */
function inDataFolders<Result>(
  [folder, ...others]: readonly string[],
  run: (disks: readonly Disk[]) => Promise<Result>,
): Promise<Result> {
  if (folder === undefined) return run([]);
  return inDataFolder(folder, (disk) => inDataFolders(others, (disks) => run([disk, ...disks])));
}

/** Removes what cannot be read from the files. Returns a text about the tuples, if there are any. */
function removeDamaged(state: PartitionState, files: FileStore): string | undefined {
  let count = 0;
  let first: FileDamaged | undefined;
  for (const spilled of spilledIn(state)) {
    const records = spilled?.addresses.map((address) => files.peek(address)) ?? [];
    const damage = records.find((record) => record instanceof FileDamaged);
    if (spilled === undefined || damage === undefined) continue;
    const [contents] = records;
    // Of a block, only the filter may be damaged.
    if (contents instanceof Uint8Array) spilled.restore(unpackRecord(contents));
    else if (spilled.abandon !== undefined) spilled.abandon();
    else {
      first ??= damage;
      count += 1;
      removeTuple(state, state.tuples.rowOf(spilled.key.id as TupleId));
    }
  }
  return first && `partition ${state.partition} has lost ${count} of its tuples: ${first.message}`;
}

/** Locks a data folder while `run` uses it. Rejects if the folder is missing or in use. */
async function inDataFolder<Result>(
  folder: string,
  run: (disk: HostDisk) => Promise<Result>,
): Promise<Result> {
  const place = statSync(folder, { throwIfNoEntry: false });
  if (place?.isDirectory() !== true)
    throw new NothingToSurvey(
      place === undefined ? 'the folder does not exist' : 'it is not a folder',
    );
  const disk = await HostDisk.open(folder);
  await checkFolderFormat(disk);
  const release = await disk.lock();
  try {
    return await run(disk);
  } finally {
    release();
    disk.close();
  }
}

function* chunksOf(
  state: PartitionState,
  level: number,
  signal: AbortSignal,
): Generator<Uint8Array> {
  const cut = new SnapshotCut(state, level);
  for (let chunk = cut.next(); chunk !== undefined; chunk = cut.next()) {
    signal.throwIfAborted();
    yield chunk;
  }
}

/**
 * An empty partition in place of a missing one. Its ids, revisions and outbox message numbers continue above
 * those that the missing one has assigned, because clients and other partitions may know them: each
 * restore raises them and the epoch by the same number.
 */
function emptyState({ partition, split }: Unread, lineage: Lineage, epoch: number): PartitionState {
  const earlier = split === undefined ? [] : [...ancestry(lineage.splits, split.parent), split];
  const line = earlier.map(({ parent }) => parent);
  const known = lineage.splits.filter(
    ({ parent, layout }) =>
      parent === partition || (line.includes(parent) && layout < (split?.layout ?? 0)),
  );
  const splits = [...known, ...(split ? [split] : [])].sort(
    (one, other) => one.layout - other.layout,
  );
  const state = new PartitionState({ partition, splits });
  const merges = lineage.merges.filter((merge) => merge.split.parent === partition);
  const counter = Math.max(0, ...[...splits, ...merges].map((each) => each.counter)) + epoch;
  // The log of a restored partition continues at this index, so it cannot be 0.
  state.appliedIndex = (1 + counter) as LogIndex;
  state.revisionOffset = splits.length + merges.length > 0 ? 0 : undefined;
  state.tupleCounter = counter;
  state.sessionCounter = epoch;
  state.outbox.skipNumbers(counter);
  return state;
}
