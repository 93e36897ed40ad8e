/** Compresses the records of files with Brotli. */
import { brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib';

/** At quality 1, text shrinks as much as with deflate at level 1, in a third of the time. */
export function compress(bytes: Uint8Array): Uint8Array {
  const params = { [constants.BROTLI_PARAM_QUALITY]: 1, [constants.BROTLI_PARAM_LGWIN]: 18 };
  return brotliCompressSync(bytes, { params });
}

/** Returns undefined if the data is invalid, or would need more than `bytesMax`. */
export function decompress(data: Uint8Array, bytesMax: number): Uint8Array | undefined {
  // One more byte, because a full buffer makes Node.js allocate another one.
  const chunkSize = Math.max(bytesMax + 1, constants.Z_MIN_CHUNK);
  try {
    return brotliDecompressSync(data, { maxOutputLength: bytesMax, chunkSize });
  } catch {
    return undefined;
  }
}
