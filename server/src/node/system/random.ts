/** Random numbers from the operating system. */
import { randomFillSync } from 'node:crypto';
import type { Random } from '../../base/environment.ts';

const pool = new Uint32Array(256);
let used = pool.length;

/** Cryptographically secure, so that salts cannot be guessed. */
export const hostRandom: Random = {
  uint32(): number {
    if (used === pool.length) {
      randomFillSync(pool);
      used = 0;
    }
    return pool[used++] ?? 0;
  },
};
