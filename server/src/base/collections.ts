/**
 * Replaces two idioms that are slow in V8. In Node.js 20, `{ ...a, b }` makes a new hidden class each time, and
 * `Array.prototype.flatMap` has no fast path. The lint keeps both out of the folders that each call passes through.
 */

type Merged<Base, More> = Base extends unknown ? Omit<Base, keyof More> & More : never;

/** Like `{ ...base, ...more }`. */
export function merge<Base extends object, const More extends object>(
  base: Base,
  more: More,
): Merged<Base, More> {
  return Object.assign({}, base, more) as never;
}

/** Like `items.flatMap(map)`. */
export function flatMap<Item, Each>(
  items: Iterable<Item>,
  map: (item: Item, at: number) => Each | readonly Each[],
): Each[] {
  const all: Each[] = [];
  let at = 0;
  for (const item of items) {
    const part = map(item, at++);
    if (!Array.isArray(part)) all.push(part as Each);
    else for (const each of part) all.push(each);
  }
  return all;
}
