/** The command `tuplet` with two bugs, which tuples with certain words cause. */
import { TupleStore } from '../../src/core/partition/store/tuple-store.ts';

const { add } = TupleStore.prototype;

TupleStore.prototype.add = function (this: TupleStore, columns, bytes) {
  // The tuple is already stored, so the entry is half applied.
  const row = add.call(this, columns, bytes);
  const text = Buffer.from(bytes).toString();
  if (text.includes('throws')) throw new TypeError('a bug');
  while (text.includes('loops')) this.setState(row, 'delayed');
  return row;
};

// Otherwise the channel to the test would keep a stopped server alive.
process.channel?.unref();
await import('../../src/cli/main.ts');
