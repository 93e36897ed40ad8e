/**
 * Keeps waiters in their order, and finds the first one that a number is enough for in logarithmic time. It is a treap
 * (Seidel and Aragon 1996) in which each node knows the most modest item below it.
 */
import { type InTurn, isEarlier } from './ranked-list.ts';

export interface TreeItem extends InTurn {
  /** The least number that can be enough for it. All items of a tree have one, or none has. */
  readonly least?: number | bigint | undefined;
}

/** The place of an item in a tree. Only the tree sets its fields. */
export class TreeNode<Item> {
  readonly item: Item;
  parent: TreeNode<Item> | undefined = undefined;
  left: TreeNode<Item> | undefined = undefined;
  right: TreeNode<Item> | undefined = undefined;
  /** Random. A node is heavier than those below it. */
  weight = 0;
  modest: Item;

  constructor(item: Item) {
    this.item = item;
    this.modest = item;
  }
}

export class RankedTree<Item extends TreeItem> {
  #root: TreeNode<Item> | undefined = undefined;
  #seed = 1;

  get isEmpty(): boolean {
    return this.#root === undefined;
  }

  insert(node: TreeNode<Item>): void {
    // Park and Miller 1988. V8 stores 30 bits without extra memory.
    this.#seed = (this.#seed * 48_271) % 0x3fff_ffdd;
    node.weight = this.#seed;
    node.parent = node.left = node.right = undefined;
    for (let at = this.#root; at !== undefined;) {
      const side = isEarlier(node.item, at.item) ? 'left' : 'right';
      node.parent = at;
      at = at[side];
      if (at === undefined) node.parent[side] = node;
    }
    this.#root ??= node;
    while (node.parent !== undefined && node.parent.weight < node.weight)
      this.#lift(node, node.parent);
    updateUpwards(node);
  }

  /** The rank of its item can have changed since it was inserted. */
  remove(node: TreeNode<Item>): void {
    while (node.left !== undefined && node.right !== undefined)
      this.#lift(node.left.weight > node.right.weight ? node.left : node.right, node);
    this.#replace(node, node.left ?? node.right);
    updateUpwards(node.parent);
  }

  /** The first item that `accepts`. If `lacks` is true of an item, it must be true of all that are less modest. */
  first(accepts: (item: Item) => boolean, lacks?: (item: Item) => boolean): Item | undefined {
    return firstBelow(this.#root, accepts, lacks);
  }

  /** The items that `accepts`, in order. */
  filter(accepts: (item: Item) => boolean): Item[] {
    const found: Item[] = [];
    this.first((item) => {
      if (accepts(item)) found.push(item);
      return false;
    });
    return found;
  }

  /** Rotates a node above its parent. */
  #lift(node: TreeNode<Item>, parent: TreeNode<Item>): void {
    const side = parent.left === node ? 'left' : 'right';
    const inner = side === 'left' ? 'right' : 'left';
    const moved = node[inner];
    this.#replace(parent, node);
    parent[side] = moved;
    if (moved !== undefined) moved.parent = parent;
    node[inner] = parent;
    parent.parent = node;
    update(parent);
  }

  #replace(old: TreeNode<Item>, node: TreeNode<Item> | undefined): void {
    const { parent } = old;
    if (parent === undefined) this.#root = node;
    else parent[parent.left === old ? 'left' : 'right'] = node;
    if (node !== undefined) node.parent = parent;
  }
}

function firstBelow<Item>(
  node: TreeNode<Item> | undefined,
  accepts: (item: Item) => boolean,
  lacks: ((item: Item) => boolean) | undefined,
): Item | undefined {
  if (node === undefined || lacks?.(node.modest)) return undefined;
  const earlier = firstBelow(node.left, accepts, lacks);
  if (earlier !== undefined) return earlier;
  const { item } = node;
  if ((item === node.modest || !lacks?.(item)) && accepts(item)) return item;
  return firstBelow(node.right, accepts, lacks);
}

function update<Item extends TreeItem>(node: TreeNode<Item>): void {
  node.modest = moreModest(moreModest(node.item, node.left?.modest), node.right?.modest);
}

function updateUpwards<Item extends TreeItem>(first: TreeNode<Item> | undefined): void {
  for (let node = first; node !== undefined; node = node.parent) update(node);
}

function moreModest<Item extends TreeItem>(one: Item, other: Item | undefined): Item {
  return other !== undefined && (other.least ?? 0) < (one.least ?? 0) ? other : one;
}
