/** Calls functions of the C library that Node.js does not offer, with the package koffi. */
import { promisify } from 'node:util';
import { installedRequire } from './installation.ts';

/** The part of koffi's interface that is used here. */
interface Koffi {
  load(library: null): { func(prototype: string): KoffiFunction };
  errno(): number;
}

interface KoffiFunction {
  (...args: number[]): number;
  async(...args: unknown[]): void;
}

/** Not an import, because a server in memory needs no native code. */
function loadKoffi(): Koffi {
  return installedRequire()('#koffi') as Koffi;
}

/**
 * Finds a function by its C prototype. The result returns 0, or `errno` if the function returned -1.
 * Throws if the C library has no such function, or if koffi has no binary for this system.
 */
export function libcFunction(prototype: string): (...args: number[]) => number {
  const koffi = loadKoffi();
  const call = koffi.load(null).func(prototype);
  return (...args) => (call(...args) === -1 ? koffi.errno() : 0);
}

/** Like `libcFunction`, for one that can block. It runs in a thread of the pool, and resolves with its success. */
export function pooledLibcFunction(prototype: string): (...args: number[]) => Promise<boolean> {
  const call: (...args: number[]) => Promise<unknown> = promisify(
    loadKoffi().load(null).func(prototype).async,
  );
  return async (...args) => (await call(...args)) !== -1;
}
