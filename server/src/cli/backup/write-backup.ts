/** Writes a backup to a folder: a file for each group, and then the manifest. */
import { type FileHandle, open, readdir, rm, rmdir } from 'node:fs/promises';
import { join } from 'node:path';
import { BackupError } from '../../base/backup-error.ts';
import { removesTuple } from '../../core/partition/jobs/apply-effects.ts';
import { fileMode, makeFolders, syncFile } from '../../node/system/make-folders.ts';
import { version } from '../../node/system/version.ts';
import { encodeManifest, type GroupFile, type Manifest, manifestName } from './manifest.ts';
import { createFile } from './new-file.ts';
import {
  type ClusterRead,
  type ClusterReader,
  committedIntents,
  type GroupRead,
  undelivered,
} from './read-cluster.ts';
import { restoredMapOf } from './restored-map.ts';

/**
 * Name of the manifest while the backup is being written. Creating it first keeps other backups out
 * of the folder.
 */
const unfinishedName = `${manifestName}.new`;

/** `readCluster` or `readFolder`. */
type Read = (reader: ClusterReader) => Promise<ClusterRead>;

export interface WriteBackupOptions {
  /** The folder for the backup (created if missing). It must be empty. */
  readonly folder: string;
  readonly signal: AbortSignal;
  /** See ClusterReader. */
  readonly progress?: (() => void) | undefined;
  /** Called after each partition, and after the map. */
  readonly onGroup: (read: GroupRead, partitions: number) => void;
}

/**
 * Writes a backup of the data that `read` passes. It is valid only once its manifest exists, which is
 * written last. Rejects with BackupError and the errors of `read`, and then leaves no files.
 */
export async function writeBackup(read: Read, options: WriteBackupOptions): Promise<Manifest> {
  const { folder } = options;
  const isNew = await makeFolders(folder);
  const rejection = `the folder ${folder} has an unfinished backup: if no other backup is writing it, delete it first`;
  const path = join(folder, manifestName);
  return await createFile(path, join(folder, unfinishedName), rejection, async (file) => {
    const old = (await readdir(folder)).filter((name) => name !== unfinishedName);
    if (old.length > 0)
      throw new BackupError(`the folder ${folder} is not empty: choose an empty or a new one`);
    try {
      const manifest = await writeGroups(read, options);
      await file.writeFile(encodeManifest(manifest));
      return manifest;
    } catch (error) {
      for (const name of await readdir(folder)) await rm(join(folder, name));
      if (isNew) await rmdir(folder);
      throw error;
    }
  });
}

/** Writes a file for each group. All of them are durable when it resolves. */
async function writeGroups(
  read: Read,
  { folder, signal, progress, onGroup }: WriteBackupOptions,
): Promise<Manifest> {
  let file: FileHandle | undefined;
  try {
    const { map, groups } = await read({
      signal,
      progress,
      begin: async (group) => {
        await file?.close();
        file = await open(join(folder, fileOf(group)), 'w', fileMode);
      },
      add: async (chunk) => {
        await file?.writeFile(chunk);
      },
      end: async (group, partitions) => {
        if (file !== undefined) await syncFile(file);
        onGroup(group, partitions);
      },
    });
    // Check now that the map can be restored, rather than when the backup is needed.
    restoredMapOf(map, '0'.repeat(64));
    const outboxMessages = undelivered(groups);
    const intents = committedIntents(groups);
    const spaces = map.spaces.map(({ name, id }) => {
      let tuples = groups.reduce((sum, { bySpace }) => sum + (bySpace.get(id) ?? 0), 0);
      const own = outboxMessages.filter(({ space }) => space === id);
      for (const { tuples: added } of own) tuples += added.length;
      const effects = intents.flatMap((intent) => (intent.space === id ? intent.effects : []));
      for (const effect of effects)
        tuples += Number(effect.kind === 'insert') - Number(removesTuple(effect));
      return { name, id: Number(id), tuples };
    });
    return {
      clusterId: map.clusterId,
      version,
      takenAt: new Date().toISOString(),
      partitions: groups.length - 1,
      groups: groups.map(groupFileOf),
      spaces: spaces.sort((one, other) => (one.name < other.name ? -1 : 1)),
      tuples: spaces.reduce((sum, { tuples }) => sum + tuples, 0),
    };
  } finally {
    await file?.close();
  }
}

function groupFileOf({ group, bytes, sha256, index, timestampMs }: GroupRead): GroupFile {
  return { group, file: fileOf(group), bytes, sha256, index, timestampMs: timestampMs };
}

function fileOf(group: number): string {
  return group === 0 ? 'map.snapshot' : `partition-${String(group).padStart(3, '0')}.snapshot`;
}
