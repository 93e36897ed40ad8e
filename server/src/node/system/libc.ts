/** Calls functions of the C library that Node.js does not offer, with the package koffi. */
import { createRequire } from 'node:module';

/** The part of koffi's interface that is used here. */
interface Koffi {
  load(library: null): { func(prototype: string): (...args: number[]) => number };
  errno(): number;
}

/**
 * Finds a function by its C prototype. The result returns 0, or `errno` if the function returned -1.
 * Throws if the C library has no such function, or if koffi has no binary for this system.
 */
export function libcFunction(prototype: string): (...args: number[]) => number {
  // Not an import, because a server in memory needs no native code.
  const koffi = createRequire(import.meta.resolve('koffi'))('koffi') as Koffi;
  const call = koffi.load(null).func(prototype);
  return (...args) => (call(...args) === -1 ? koffi.errno() : 0);
}
