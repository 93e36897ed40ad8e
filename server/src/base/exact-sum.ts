/** Adds up numbers exactly, and rounds only the result. So a sum does not depend on the order or the places of its tuples. */
import { intOf, type Value } from '@tuplet/proto';

/** Each finite float is a whole multiple of 2^-1074. */
const unitBits = 1_074n;
/** Enough for the sum of 2^64 floats, in units. */
const unitsBytes = 272;

/** See PartialSum in coordination.proto. */
interface PartialSum {
  readonly units: Uint8Array;
  readonly isFloat: boolean;
  readonly hasInfinity: boolean;
  readonly hasNegativeInfinity: boolean;
}

export class ExactSum {
  // The sum is these four together. A bigint for each number would be slow.
  #small = 0;
  #large = 0n;
  /** Floats whose bits do not overlap, the smallest first (Shewchuk 1997, as in Python's `fsum`). */
  readonly #partials: number[] = [];
  #units = 0n;
  #isFloat = false;
  /** 0, an infinity or NaN. */
  #infinite = 0;

  add(number: number | bigint): void {
    if (typeof number === 'bigint') this.#large += number;
    else if (Number.isSafeInteger(number) && Number.isSafeInteger(this.#small + number))
      this.#small += number;
    else if (Number.isInteger(number)) {
      this.#large += BigInt(number);
      this.#isFloat ||= Math.abs(number) > 2 ** 63;
    } else if (Number.isFinite(number)) this.#addFraction(number);
    else this.#infinite += number;
  }

  /** Numbers with a fraction are below 2^52, so this cannot overflow. */
  #addFraction(number: number): void {
    const partials = this.#partials;
    let [sum, count] = [number, 0];
    for (const partial of partials) {
      const rounded = sum + partial;
      // The error of that addition (Knuth 4.2.2, theorem B).
      const added = rounded - sum;
      const error = sum - (rounded - added) + (partial - added);
      if (error !== 0) partials[count++] = error;
      sum = rounded;
    }
    partials[count] = sum;
    partials.length = count + 1;
    this.#isFloat = true;
  }

  /** The sum so far, for `addPart`. */
  get part(): PartialSum {
    const hex = BigInt.asUintN(8 * unitsBytes, this.#allUnits()).toString(16);
    return {
      units: Uint8Array.from(Buffer.from(hex.padStart(2 * unitsBytes, '0'), 'hex')),
      isFloat: this.#isFloat,
      // Both are true for NaN.
      hasInfinity: !(this.#infinite <= 0),
      hasNegativeInfinity: !(this.#infinite >= 0),
    };
  }

  addPart({ units, isFloat, hasInfinity, hasNegativeInfinity }: PartialSum): void {
    this.#units += BigInt.asIntN(8 * unitsBytes, BigInt(`0x${Buffer.from(units).toString('hex')}`));
    this.#isFloat ||= isFloat;
    if (hasInfinity) this.#infinite += Number.POSITIVE_INFINITY;
    if (hasNegativeInfinity) this.#infinite += Number.NEGATIVE_INFINITY;
  }

  /** An int if all numbers were whole and their sum fits, otherwise the nearest float. */
  get value(): Value {
    if (this.#infinite !== 0) return this.#infinite;
    const units = this.#allUnits();
    const whole = units >> unitBits;
    if (!this.#isFloat && BigInt.asIntN(64, whole) === whole) return intOf(whole);
    return units < 0n ? -nearestFloat(-units) : nearestFloat(units);
  }

  #allUnits(): bigint {
    const whole = (this.#large + BigInt(this.#small)) << unitBits;
    return this.#partials.reduce((sum, partial) => sum + unitsOf(partial), whole + this.#units);
  }
}

function unitsOf(float: number): bigint {
  let [scaled, bits] = [float, unitBits];
  for (; !Number.isInteger(scaled); bits -= 1n) scaled *= 2;
  return BigInt(scaled) << bits;
}

/** For units that are not negative. */
function nearestFloat(units: bigint): number {
  const dropped = BigInt(Math.max(0, units.toString(2).length - 64));
  const kept = units >> dropped;
  // The last bit says whether anything was dropped, so that only a real tie is rounded to even.
  const isCut = kept << dropped !== units;
  return Number(isCut ? kept | 1n : kept) * 2 ** Number(dropped - unitBits);
}
