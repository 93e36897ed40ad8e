/** Counts how many bytes of values were read. It replaces a clock where code must be deterministic. */

export interface Meter {
  readonly bytes: number;
  add(bytes: number): void;
}

/** For callers that need not limit their work. */
export const noMeter: Meter = { bytes: 0, add: () => {} };

/** Reading less than this of a value costs nothing extra. */
const readBytesMin = 64;

/** Counts that this many bytes of a value were read or encoded. */
export function countBytes(meter: Meter, count: number): void {
  if (count >= readBytesMin) meter.add(count);
}
