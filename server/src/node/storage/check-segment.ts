/** Checks a segment of a log that is in use, a little at a time. */
import { type Disk, DiskError, type DiskFile } from '../../base/environment.ts';
import { LogDamaged } from './damage.ts';
import { frameAt, frameBytesAt } from './frame.ts';
import { segmentName } from './segments.ts';

/** Size of one read in bytes, unless a frame is larger. */
const readBytes = 256 * 1_024;

/** What the log has written to a segment. */
export interface ExpectedSegment {
  readonly number: number;
  /** The offset after its last durable frame. */
  readonly end: number;
  /** Minimum size of the file in bytes. */
  readonly bytes: number;
  /** See `seedOf`. */
  readonly seed: number;
}

/** Yields the size of each read in bytes. Returns the first damage, or undefined if there is none. */
export async function* checkSegment(
  disk: Disk,
  { number, end, bytes: bytesMin, seed }: ExpectedSegment,
): AsyncGenerator<number, LogDamaged | undefined> {
  const name = segmentName(number);
  let offset = 0;
  let file: DiskFile | undefined;
  const damaged = (what: string): LogDamaged => new LogDamaged(what, { file: name, offset });
  try {
    file = await disk.open(name);
    const size = await file.size();
    if (size < bytesMin) return damaged(`a segment has ${size} bytes, expected ${bytesMin}`);
    for (let wanted = readBytes; offset < end;) {
      const bytes = await file.read(offset, Math.min(wanted, end - offset));
      yield bytes.length;
      const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
      let at = 0;
      for (let frame = frameAt(bytes, view, 0, seed); frame !== undefined;) {
        at = frame.end;
        frame = frameAt(bytes, view, at, seed);
      }
      // Either the next frame is larger than what was read, or it is damaged.
      const frameBytes = frameBytesAt(view, at);
      if (at === 0 && (frameBytes <= wanted || offset + frameBytes > end))
        return damaged('a frame that was durable cannot be read');
      offset += at;
      wanted = at === 0 ? frameBytes : readBytes;
    }
    return undefined;
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    return damaged(`a segment cannot be read: ${error.message}`);
  } finally {
    await file?.close();
  }
}
