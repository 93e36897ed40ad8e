import test from 'ava';
import type { NodeId } from '../../base/ids.ts';
import { PlannedCluster } from '../../core/cluster/test/testing-placement.ts';
import { AddressBook } from '../address-book.ts';

const [one, two, three, four] = [1, 2, 3, 4] as NodeId[] as [NodeId, NodeId, NodeId, NodeId];

function inMap(node: number): string {
  return `node-${node}.example:7448`;
}

test('addresses come from the command line, the map and new nodes; a node without connections also tries those in --join', (t) => {
  const cluster = new PlannedCluster(['', '', ''], 4, 3);
  const addresses = new Map([[one, 'commanded:1']]);
  const book = new AddressBook(cluster.map, { addresses, isCommanded: true, seeds: ['seed:1'] });
  book.met(four, 'new:4');
  const named: readonly (readonly [NodeId, readonly string[]])[] = [
    [one, ['commanded:1', inMap(1)]],
    [two, [inMap(2)]],
    [three, [inMap(3)]],
    [four, ['new:4']],
  ];
  t.deepEqual(book.candidates(new Set([two])), new Map(named) as never);
  const all = named.map(([node, its]) => [node, [...its, 'seed:1']] as const);
  t.deepEqual(book.candidates(new Set()), new Map(all) as never);
  cluster.join();
  t.deepEqual(book.candidates(new Set([two])).get(four), [inMap(4)]);
});

test('a process that only reaches the others of its server still tries the addresses in --join for other servers', (t) => {
  const cluster = new PlannedCluster(['', '', ''], 4, 3);
  const start = { addresses: new Map(), isCommanded: false, seeds: ['seed:1'] };
  const book = new AddressBook(cluster.map, start, [{ key: '', node: two, address: 'moved:2' }]);
  const candidates = book.candidates(new Set([two]));
  t.deepEqual(candidates.get(two), ['moved:2', inMap(2)]);
  t.deepEqual(candidates.get(three), [inMap(3), 'seed:1']);
});
