/** Everything that programs can import from `tuplet`: the SDK, and `open`. */
export * from '@tuplet/client';
export { type OpenOptions, type OpenSpace, open } from './embedded/open.ts';
