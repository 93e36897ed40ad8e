/** Reads files from a disk with unreadable sectors. */
import { DiskError, type DiskFile } from '../../base/environment.ts';

/** If one sector is unreadable, the whole page is, because the operating system reads pages. */
const pageBytes = 4096;

export interface ReadAround {
  /** The contents of the file. Unreadable pages contain the text `unreadable`. */
  readonly bytes: Uint8Array;
  /** The first unreadable page with the reason. Undefined if everything was readable. */
  readonly unreadable: { readonly offset: number; readonly why: string } | undefined;
}

/** Like `DiskFile.read`, but does not reject if the disk has lost data. */
export async function readAround(
  file: DiskFile,
  offset: number,
  size: number,
  scratch?: Uint8Array,
): Promise<ReadAround> {
  try {
    return { bytes: await file.read(offset, size, scratch), unreadable: undefined };
  } catch (error) {
    if (!isUnreadable(error)) throw error;
  }
  const bytes = new Uint8Array(Math.min(size, (await file.size()) - offset));
  // Do not use zeros: they could look like the contents of a tuple, or like the empty end of a
  // segment.
  Buffer.from(bytes.buffer).fill('unreadable ');
  let unreadable: ReadAround['unreadable'];
  for (let at = 0; at < bytes.length; at += pageBytes) {
    try {
      bytes.set(await file.read(offset + at, Math.min(pageBytes, bytes.length - at)), at);
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      unreadable ??= { offset: offset + at, why: error.message };
    }
  }
  return { bytes, unreadable };
}

/** Whether a read has failed because the disk has lost the data. */
export function isUnreadable(error: unknown): error is DiskError {
  return error instanceof DiskError && error.kind === 'io';
}
