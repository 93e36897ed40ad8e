/** Adds up all meters of this thread, for tests that cannot reach them, or that have several. */
import { ComparisonMeter } from '../comparison-meter.ts';

let total = 0;

for (const name of ['add', 'addOutsideLimit', 'refund'] as const) {
  const method = ComparisonMeter.prototype[name];
  ComparisonMeter.prototype[name] = function (this: ComparisonMeter, bytes: number): void {
    total += name === 'refund' ? -bytes : bytes;
    method.call(this, bytes);
  };
}

/** Compare it before and after. */
export function comparedBytes(): number {
  return total;
}
