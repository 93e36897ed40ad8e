/** The order of waiters (semantics 16.2), and a linked list that keeps it. */

/** What decides the place of a waiter. */
export interface Ranked {
  /** Higher ones come first. */
  readonly priority: number;
  /** When its job was written, or when the call began to wait, by the partition's clock. */
  readonly sinceMs: number;
  /** If two have the same time, the lower one comes first. */
  readonly serial: number;
}

export function isBefore(one: Ranked, other: Ranked): boolean {
  if (one.priority !== other.priority) return one.priority > other.priority;
  return one.sinceMs === other.sinceMs ? one.serial < other.serial : one.sinceMs < other.sinceMs;
}

export interface InTurn extends Ranked {
  /** Its virtual time, if its definition is fair. Only the turns of rivals can be compared. */
  readonly turn?: number | undefined;
}

/** Like `isBefore`, for rivals. */
export function isEarlier(one: InTurn, other: InTurn): boolean {
  const lead = one.priority === other.priority ? (other.turn ?? 0) - (one.turn ?? 0) : 0;
  // Sums of 1 / weight are not exact.
  return Math.abs(lead) > 1e-9 ? lead > 0 : isBefore(one, other);
}

/** For `sort`. */
export function compareRanked(one: Ranked, other: Ranked): number {
  return isBefore(one, other) ? -1 : Number(isBefore(other, one));
}

/** The place of an item in a list. */
export interface Link<Item> {
  readonly item: Item;
  previous: Link<Item> | undefined;
  next: Link<Item> | undefined;
}

export class RankedList<Item extends Ranked> {
  first: Link<Item> | undefined = undefined;
  #last: Link<Item> | undefined = undefined;
  /** The last link that was inserted into the middle. The next one often belongs next to it. */
  #near: Link<Item> | undefined = undefined;

  /**
   * New items belong at the end, and returning ones near the start. After a change of leader, the calls of a router
   * arrive together. So the search runs from both ends and from the last inserted link at the same time.
   */
  insert(link: Link<Item>): void {
    const { item } = link;
    let before = this.#last;
    let after = this.first;
    let near = this.#near;
    while (before !== undefined && after !== undefined) {
      if (!isBefore(item, before.item)) {
        this.#link(before, link, before.next);
        return;
      }
      if (isBefore(item, after.item)) {
        this.#link(after.previous, link, after);
        return;
      }
      if (near !== undefined) {
        const isBehind = !isBefore(item, near.item);
        const { next } = near;
        if (isBehind && next !== undefined && isBefore(item, next.item)) {
          this.#link(near, link, next);
          return;
        }
        near = isBehind ? next : near.previous;
      }
      before = before.previous;
      after = after.next;
    }
    this.#link(undefined, link, undefined);
  }

  remove(link: Link<Item>): void {
    const { previous, next } = link;
    if (this.#near === link) this.#near = previous ?? next;
    if (previous === undefined) this.first = next;
    else previous.next = next;
    if (next === undefined) this.#last = previous;
    else next.previous = previous;
  }

  *[Symbol.iterator](): IterableIterator<Item> {
    for (let link = this.first; link !== undefined; link = link.next) yield link.item;
  }

  #link(previous: Link<Item> | undefined, link: Link<Item>, next: Link<Item> | undefined): void {
    link.previous = previous;
    link.next = next;
    if (previous === undefined) this.first = link;
    else previous.next = link;
    if (next === undefined) this.#last = link;
    else next.previous = link;
    if (previous !== undefined && next !== undefined) this.#near = link;
  }
}
