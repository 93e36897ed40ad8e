import test from 'ava';
import type { ReaderOperation } from '../../../../schema/gen/coordination.ts';
import type { SpaceRecord } from '../../../../schema/gen/map.ts';
import { Lineage } from '../../../cluster/lineage.ts';
import {
  newGroup,
  newTuple,
  noQuotas,
  put,
  type TestingPartition,
  testSpace,
} from '../../test/testing-bed.ts';

function ask(group: TestingPartition, request: ReaderOperation): void {
  const asked = { call: 1, space: testSpace, user: undefined, cancelled: false };
  group.receive(1, { kind: 'reader-call', ...asked, request });
}

function create(group: TestingPartition, name: string): void {
  const options = { name, id: 1, template: undefined, kinds: 2 };
  ask(group, { kind: 'create', options, slots: undefined });
}

test('a full node creates no reader, but opens and removes those that exist [12.1]', (t) => {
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

test('the readers of a space with a quota get a share of its budget [12.6]', (t) => {
  const group = newGroup(1);
  group.map.lineage = new Lineage(16);
  group.map.quotas = new Map([[testSpace, { ...noQuotas, bytesMax: 2e6 }]]);
  create(group, 'it');
  const limit = (): number | undefined => {
    group.commit();
    group.pass(10);
    group.commit();
    return group.state.readers.spaces.get(testSpace)?.bytesMax;
  };
  t.is(limit(), 2 ** 20);
});

test('readers take turns, so that one with many events does not hold up another', (t) => {
  const group = newGroup(1, { batchBytesMax: 1_000 });
  const space = {
    id: testSpace,
    routingName: 'jobs',
    settings: {},
  } as unknown as SpaceRecord;
  Object.assign(group.map, { spaceById: () => space });
  for (const name of ['first', 'second']) create(group, name);
  group.settle();
  const left: string[] = [];
  const readers = [...(group.state.readers.spaces.get(testSpace)?.readers.values() ?? [])];
  group.inFlightMax = 1;
  group.onApplied = () => left.push(readers.map(({ count }) => count).join());
  put(group, ...[1, 2].map(() => newTuple('job', new Uint8Array(1_000))));
  group.settle();
  t.deepEqual(left, ['2,2', '1,2', '1,1', '0,1', '0,0']);
});
