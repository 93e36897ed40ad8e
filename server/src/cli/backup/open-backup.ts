/** Opens a backup and verifies the checksums of all its files. */

import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { DecodeError } from '@tuplet/proto';
import { present } from '../../base/assert.ts';
import { BackupError } from '../../base/backup-error.ts';
import { FormatError } from '../../base/format-error.ts';
import type { PartitionId } from '../../base/ids.ts';
import { decodeMessage } from '../../base/wire-fields.ts';
import { Lineage } from '../../core/cluster/lineage.ts';
import { TupleReader } from '../../core/partition/snapshot/tuple-reader.ts';
import type { Restore } from '../../node/replicas/ports/host-options.ts';
import { type ClusterMapState, readClusterMapState } from '../../schema/gen/map.ts';
import { decodeManifest, type GroupFile, type Manifest, manifestName } from './manifest.ts';
import { restoredMapOf } from './restored-map.ts';

const readBytes = 262_144;

/** A verified backup. */
interface Backup {
  readonly manifest: Manifest;
  readonly restore: Restore;
}

/** Opens a backup and verifies all its files. Rejects with BackupError. */
export async function openBackup(folder: string): Promise<Backup> {
  try {
    return await opened(folder);
  } catch (error) {
    if (error instanceof BackupError) throw error;
    const isOdd = [DecodeError, FormatError].some((each) => error instanceof each);
    if (!isOdd && !(error instanceof Error && 'code' in error)) throw error;
    const message = error instanceof Error ? error.message : String(error);
    throw new BackupError(`${folder}: ${message}`, { cause: error });
  }
}

async function opened(folder: string): Promise<Backup> {
  const bytes = await readFile(join(folder, manifestName)).catch((cause: Error) => {
    const message = `${folder} is not a complete backup: cannot read ${manifestName}`;
    throw new BackupError(`${message}: ${cause.message}`, { cause });
  });
  const manifest = decodeManifest(bytes);
  const [mapFile, ...partitions] = manifest.groups;
  const map = await readMapFile(folder, present(mapFile, 'the manifest must list the map'));
  for (const file of partitions) {
    // Find tuples that this version cannot load before a cluster is bootstrapped.
    const reader = new TupleReader({ begun: () => undefined, tuple: () => undefined });
    await checkFile(folder, file, (chunk) => reader.add(chunk));
    reader.finish();
  }
  const { groups } = new Lineage(map.partitions, map);
  if (
    map.clusterId !== manifest.clusterId ||
    `${groups}` !== `${partitions.map(({ group }) => group)}`
  )
    throw new BackupError(
      `${folder}: the cluster map and ${manifestName} are from different clusters`,
    );
  const ageMs = Date.now() - Date.parse(manifest.takenAt);
  if (Number.isNaN(ageMs))
    throw new BackupError(`${folder}: takenAt in ${manifestName} is not a time`);
  const restored = restoredMapOf(map, createHash('sha256').update(bytes).digest('hex'), ageMs);
  return {
    manifest,
    restore: {
      map: restored,
      partitions: map.partitions,
      // Verify the file again, because the folder may have been replaced by another backup since.
      chunksOf: (partition: PartitionId) =>
        checkedChunks(
          folder,
          present(
            partitions.find(({ group }) => group === partition),
            'the manifest must list all partitions',
          ),
        ),
    },
  };
}

async function readMapFile(folder: string, file: GroupFile): Promise<ClusterMapState> {
  const chunks: Uint8Array[] = [];
  await checkFile(folder, file, (chunk) => chunks.push(chunk));
  return decodeMessage(readClusterMapState, Buffer.concat(chunks));
}

async function checkFile(
  folder: string,
  file: GroupFile,
  see: (chunk: Buffer) => void,
): Promise<void> {
  try {
    for await (const chunk of checkedChunks(folder, file)) see(chunk);
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
    const path = join(folder, file.file);
    throw new BackupError(`${path} is damaged: ${error.message}`, { cause: error });
  }
}

/** Yields the bytes of a file. If it throws BackupError at the end, discard them all. */
async function* checkedChunks(
  folder: string,
  { file, bytes, sha256 }: GroupFile,
): AsyncGenerator<Buffer, void, undefined> {
  const path = join(folder, file);
  const hash = createHash('sha256');
  let count = 0;
  for await (const chunk of createReadStream(path, { highWaterMark: readBytes })) {
    hash.update(chunk);
    count += chunk.length;
    yield chunk;
  }
  if (count !== bytes || hash.digest('hex') !== sha256)
    throw new BackupError(`${path} is damaged: its size or SHA-256 differs from ${manifestName}`);
}
