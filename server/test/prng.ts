/**
 * Random numbers from a seed: sfc32 (Doty-Humphrey, PractRand) with 128 bits of state. The same
 * seed gives the same numbers on every machine and with every version of Node.js. Not for secrets.
 */
import { assert } from '../src/base/assert.ts';
import type { Random } from '../src/base/environment.ts';

const uint32Count = 2 ** 32;

/**
 * A sequence of random numbers. A sequence from `fork` does not depend on how many numbers this one
 * has returned.
 */
export class Prng implements Random {
  readonly #origin: readonly [number, number];
  #a: number;
  #b: number;
  #c: number;
  #counter: number;

  /**
   * `seed` is a safe integer, at least 0. Different labels give different sequences for the same
   * seed.
   */
  constructor(seed: number, label = '') {
    assert(Number.isSafeInteger(seed), 'a seed must be a safe integer');
    assert(seed >= 0, 'a seed must not be negative');
    const low = seed >>> 0;
    const high = Math.floor(seed / uint32Count) >>> 0;
    const name = hashLabel(label);
    this.#origin = [seed, name];
    this.#a = low;
    this.#b = high;
    this.#c = name;
    this.#counter = 1;
    // After 12 steps, every bit of the state depends on every bit of the seed. A few more do no
    // harm.
    for (let step = 0; step < 20; step++) this.uint32();
  }

  /** A random integer from 0 to 2^32-1. */
  uint32(): number {
    const result = (((this.#a + this.#b) | 0) + this.#counter) | 0;
    this.#counter = (this.#counter + 1) | 0;
    this.#a = this.#b ^ (this.#b >>> 9);
    this.#b = (this.#c + (this.#c << 3)) | 0;
    this.#c = (((this.#c << 21) | (this.#c >>> 11)) + result) | 0;
    return result >>> 0;
  }

  /**
   * A random integer from 0 to `count` - 1. `count` can be 1 to 2^32. The bias is below count /
   * 2^32.
   */
  below(count: number): number {
    assert(count >= 1, 'the count must be at least 1');
    assert(count <= uint32Count, 'the count must not exceed 2^32');
    return Math.floor((this.uint32() * count) / uint32Count);
  }

  /** A random integer from `low` to `high`, inclusive. */
  between(low: number, high: number): number {
    return low + this.below(high - low + 1);
  }

  /** Returns true with the probability `times` / `outOf`. */
  chance(times: number, outOf: number): boolean {
    return this.below(outOf) < times;
  }

  pick<T>(items: readonly T[]): T {
    const item = items[this.below(items.length)];
    assert(item !== undefined, 'the list must not be empty');
    return item;
  }

  /** Returns a new sequence with the same seed and another label. */
  fork(label: string): Prng {
    const [seed, name] = this.#origin;
    return new Prng(seed, `${name.toString(16)}/${label}`);
  }
}

/** Hashes a string with FNV-1a. */
function hashLabel(label: string): number {
  let hash = 0x811c9dc5;
  for (let at = 0; at < label.length; at++) {
    hash = Math.imul(hash ^ label.charCodeAt(at), 0x01000193);
  }
  return hash >>> 0;
}
