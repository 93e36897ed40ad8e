import test from 'ava';
import { Prng } from '../../../../../test/prng.ts';
import { compareRanked } from '../ranked-list.ts';
import { RankedTree, TreeNode } from '../ranked-tree.ts';

interface Item {
  priority: number;
  readonly sinceMs: number;
  readonly serial: number;
  readonly least: number;
}

test('a tree finds the same first item as a sorted list, under any changes', (t) => {
  const prng = new Prng(1, 'tree');
  const tree = new RankedTree<Item>();
  const nodes: TreeNode<Item>[] = [];
  for (let serial = 0; serial < 3_000; serial += 1) {
    const [old] = prng.below(5) < 2 ? nodes.splice(prng.below(nodes.length + 1), 1) : [];
    if (old !== undefined) {
      old.item.priority = prng.below(3);
      tree.remove(old);
    }
    if (old === undefined || prng.below(4) === 0) {
      const item = { priority: prng.below(3), sinceMs: prng.below(50), serial };
      const node = old ?? new TreeNode({ ...item, least: prng.below(200) });
      nodes.push(node);
      tree.insert(node);
    }
    const supply = prng.below(20);
    const accepts = (item: Item): boolean => item.serial % 3 > 0;
    const sorted = nodes.map(({ item }) => item).sort(compareRanked);
    t.is(
      tree.first(accepts, ({ least }) => least > supply),
      sorted.find((item) => item.least <= supply && accepts(item)),
    );
  }
});

test('the only item that fits is found among 100,000 with fewer than 200 questions', (t) => {
  const tree = new RankedTree<Item>();
  for (let serial = 0; serial < 100_000; serial += 1)
    tree.insert(new TreeNode({ priority: 0, sinceMs: 0, serial, least: 100_000 - serial }));
  let questions = 0;
  const lacks = ({ least }: Item): boolean => {
    questions += 1;
    return least > 1;
  };
  t.is(tree.first(() => true, lacks)?.least, 1);
  t.true(questions < 200, `it has asked ${questions}`);
});
