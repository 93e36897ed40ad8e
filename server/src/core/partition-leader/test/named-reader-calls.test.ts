import test from 'ava';
import type { ReaderOperation } from '../../../schema/gen/coordination.ts';
import { newGroup, noQuotas, type TestingPartition, testSpace } from './testing-bed.ts';

function ask(group: TestingPartition, request: ReaderOperation): void {
  const asked = { call: 1, space: testSpace, user: undefined, cancelled: false };
  group.receive(1, { kind: 'reader-call', ...asked, request });
}

function create(group: TestingPartition, name: string): void {
  const options = { name, id: 1, owner: undefined, template: undefined, kinds: 2 };
  ask(group, { kind: 'create', options, slots: undefined });
}

test('a full node creates no reader, but opens and removes those that exist [12.8]', (t) => {
  const group = newGroup(1);
  create(group, 'old');
  group.settle();
  group.kinds();
  group.full = 'disk';
  create(group, 'new');
  t.deepEqual(group.proposed, []);
  t.like(group.take('rejected'), [{ reason: 'DISK_FULL' }]);
  create(group, 'old');
  ask(group, { kind: 'delete', name: 'old', id: 1 });
  group.settle();
  t.deepEqual(group.kinds(), ['readers', 'readers']);
  t.is(group.state.readers.spaces.size, 0);
});

test('a limit that is changed back while its entry is in flight is not lost [12.6]', (t) => {
  const group = newGroup(1);
  const limit = (readerBytesMax: number): void => {
    group.map.quotas = new Map([[testSpace, { ...noQuotas, readerBytesMax }]]);
    group.pass(10);
  };
  limit(2 ** 30);
  create(group, 'it');
  group.settle();
  limit(2 ** 20);
  limit(2 ** 30);
  group.settle();
  group.pass(10);
  group.settle();
  t.is(group.state.readers.spaces.get(testSpace)?.bytesMax, 2 ** 30);
});

test('from level 17 on, the readers of a space with a quota get a share of its budget [12.6]', (t) => {
  const group = newGroup(1);
  group.map.level = 16;
  group.map.partitions = 16;
  group.map.quotas = new Map([[testSpace, { ...noQuotas, bytesMax: 2e6 }]]);
  create(group, 'it');
  const limit = (): number | undefined => {
    group.commit();
    group.pass(10);
    group.commit();
    return group.state.readers.spaces.get(testSpace)?.bytesMax;
  };
  t.is(limit(), 32 * 2 ** 20);
  group.map.level = 17;
  t.is(limit(), 2 ** 20);
});
