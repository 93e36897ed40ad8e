/** Reads and writes `manifest.json`, the description of a backup. */

import { BackupError } from '../../base/backup-error.ts';
import {
  dataFormat,
  exportAdvice,
  FormatError,
  formatsText,
  opensFormat,
} from '../../base/format-error.ts';

/** Name of the manifest in the backup's folder. */
export const manifestName = 'manifest.json';

/** A file with the snapshot of one group. */
export interface GroupFile {
  /** 0: the cluster map. Otherwise the number of the partition. */
  readonly group: number;
  readonly file: string;
  readonly bytes: number;
  /** 64 lower-case hex digits. */
  readonly sha256: string;
  /** Log index of the last entry in the snapshot. */
  readonly index: number;
  /** Timestamp of that entry in milliseconds. */
  readonly timestampMs: number;
}

/** Summary of one space. */
interface SpaceContents {
  readonly name: string;
  readonly id: number;
  readonly tuples: number;
}

/** The contents of `manifest.json`. */
export interface Manifest {
  readonly clusterId: string;
  /** Version of the server that wrote the backup. */
  readonly version: string;
  /** When the backup was completed, in ISO 8601. */
  readonly takenAt: string;
  readonly partitions: number;
  /** Sorted by group, the map first. */
  readonly groups: readonly GroupFile[];
  /** Sorted by name. */
  readonly spaces: readonly SpaceContents[];
  readonly tuples: number;
}

/** Encodes the manifest as the bytes of its file. */
export function encodeManifest(manifest: Manifest): Uint8Array {
  return Buffer.from(`${JSON.stringify({ format: dataFormat, ...manifest }, undefined, 2)}\n`);
}

/** Decodes the output of `encodeManifest`. Throws BackupError or FormatError. */
export function decodeManifest(bytes: Uint8Array): Manifest {
  let content: Partial<Manifest> & { readonly format?: unknown };
  try {
    content = Object(JSON.parse(Buffer.from(bytes).toString('utf8')));
  } catch (error) {
    throw new BackupError(`${manifestName} is not valid JSON`, { cause: error });
  }
  const { format, ...found } = content;
  if (!opensFormat(format))
    throw new FormatError({
      what: 'backup',
      found: `format ${String(format)}`,
      read: formatsText,
      fix: `to keep the data, restore it with version ${found.version} (\`tuplet serve --restore\`), ${exportAdvice}`,
    });
  const { partitions = 0, groups = [] } = found;
  // Accept only names of files in the same folder. Their SHA-256 shows any other mistake.
  const isWhole =
    groups.length === partitions + 1 &&
    groups[0]?.group === 0 &&
    groups.every(({ file }) => /^[a-z0-9-]+\.snapshot$/.test(file));
  if (isWhole) return found as Manifest;
  throw new BackupError(
    `${manifestName} is incomplete: it must list the cluster map and every partition`,
  );
}
