/** The checksum for all files on disk. */
import { crc32 } from 'node:zlib';

/** CRC-32 (IEEE 802.3), continued from a seed. */
export const checksum: (bytes: Uint8Array, seed: number) => number = crc32;
