/** Attaches hidden data to the tuples that programs get. */

/** A constructor that returns its argument. A subclass then adds its private fields to `target`. */
const Host = function host(target: object): object {
  return target;
} as unknown as new (
  target: object,
) => object;

/** Like a WeakMap in which each key is set once. */
export interface Mark<Data> {
  set(target: object, data: Data): void;
  get(target: unknown): Data | undefined;
}

/**
 * Stores its data in a private field of the target. Copies do not have it, and it is invisible when properties are
 * listed or compared. A non-enumerable property would cost ten times as much.
 */
export function newMark<Data>(): Mark<Data> {
  return class Marked extends Host {
    #data: Data | undefined;

    static set(target: object, data: Data): void {
      new Marked(target).#data = data;
    }

    static get(value: unknown): Data | undefined {
      const target: object = Object(value);
      return #data in target ? target.#data : undefined;
    }
  };
}
