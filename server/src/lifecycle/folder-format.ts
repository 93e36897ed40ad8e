/** Rejects a data folder of another format, before anything in it is locked, created or repaired. */

import type { Disk } from '../base/environment.ts';
import { FormatError } from '../base/format-error.ts';
import { readIdentity } from '../node/storage/log-identity.ts';
import { checkSnapshotFormat } from '../node/storage/snapshot-file.ts';
import { snapshotFolder } from '../node/storage/snapshot-name.ts';
import { readNodeIdentity } from './identity.ts';

/** Only reads. Rejects with FormatError. */
export async function checkFolderFormat(disk: Disk): Promise<void> {
  // A single node has no `node.json`, and a node that is still joining has no log.
  for (const read of [readIdentity, readNodeIdentity, checkSnapshot]) {
    await read(disk).catch((error: unknown) => {
      // Damage is reported or repaired later, when the folder is locked.
      if (error instanceof FormatError) throw error;
    });
  }
}

/** If the log is lost, only a snapshot shows the format. */
async function checkSnapshot(disk: Disk): Promise<void> {
  const [name] = await disk.list(snapshotFolder);
  if (name !== undefined) await checkSnapshotFormat(disk, `${snapshotFolder}/${name}`);
}
