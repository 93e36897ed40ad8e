import { encodeValue, type Meter, type Value } from '@tuplet/proto';
import type { TupleId } from '../../../base/ids.ts';
import { incremented } from '../../partition/grid/increment.ts';

/** What an increment will add to a record. */
export interface Amount {
  readonly tuple: TupleId;
  readonly field: number;
  readonly delta: number;
}

interface Pending {
  count: number;
  /** By field. */
  readonly sums: Map<number, number>;
}

/**
 * Sums the increments that are reserved for woken waiters, as in escrow locking (O'Neil 1986). So a record can serve as many
 * waiters at once as it has room for.
 */
export class ReservedAmounts {
  readonly #byTuple = new Map<TupleId, Pending>();

  get size(): number {
    return this.#byTuple.size;
  }

  count({ tuple, field, delta }: Amount, by: 1 | -1): void {
    const pending = this.#byTuple.get(tuple) ?? { count: 0, sums: new Map() };
    pending.count += by;
    pending.sums.set(field, (pending.sums.get(field) ?? 0) + by * delta);
    if (pending.count > 0) this.#byTuple.set(tuple, pending);
    else this.#byTuple.delete(tuple);
  }

  /** A record as it will be after them. */
  after(tuple: TupleId, bytes: Uint8Array, meter: Meter): Uint8Array {
    let next = bytes;
    for (const [field, sum] of this.#byTuple.get(tuple)?.sums ?? [])
      next = plus(next, field, sum, meter);
    return next;
  }
}

/** A record after an increment. Unchanged if that would fail. */
export function plus(bytes: Uint8Array, field: number, delta: Value, meter: Meter): Uint8Array {
  if (delta === 0) return bytes;
  meter.add(bytes.length);
  const sum = incremented(bytes, field, encodeValue(delta));
  return 'bytes' in sum ? sum.bytes : bytes;
}
