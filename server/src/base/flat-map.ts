/**
 * `Array.prototype.flatMap` has no fast path in V8, and takes more than twice as long as this loop. The lint keeps it out
 * of the folders that each call passes through.
 */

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
