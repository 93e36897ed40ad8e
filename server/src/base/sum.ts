/** Adds up numbers so that whole ones stay exact, however large their sum is. */
import { intOf, type Value } from '@tuplet/proto';

export class ExactSum {
  /** The whole numbers are these two together. A bigint for each one would be slow. */
  #small = 0;
  #large = 0n;
  /** Undefined if all numbers were whole. */
  #others: number | undefined;

  add(number: number | bigint): void {
    if (typeof number === 'bigint') this.#large += number;
    else if (!Number.isInteger(number) || Math.abs(number) > 2 ** 63)
      this.#others = (this.#others ?? 0) + number;
    else if (Number.isSafeInteger(number) && Number.isSafeInteger(this.#small + number))
      this.#small += number;
    else this.#large += BigInt(number);
  }

  /** Adds the `value` of another sum. A float beyond 2^53 may already be rounded, so the total becomes a float. */
  addSum(value: number | bigint): void {
    if (typeof value === 'bigint' || Number.isSafeInteger(value)) this.add(value);
    else this.#others = (this.#others ?? 0) + value;
  }

  /** An int if all numbers were whole and their sum fits, otherwise a float. */
  get value(): Value {
    const whole = this.#large + BigInt(this.#small);
    if (this.#others === undefined && BigInt.asIntN(64, whole) === whole) return intOf(whole);
    return Number(whole) + (this.#others ?? 0);
  }
}
