import { encodeValue, fieldPaths, type Value } from '@tuplet/proto';
import test from 'ava';
import type { AtomicChange, Statement } from '../../../schema/gen/log.ts';
import { statement } from '../../../schema/test/testing-atomic.ts';
import {
  any,
  define,
  mutate,
  newGroup,
  newTuple,
  noQuotas,
  operation,
  put,
  type TestingPartition,
  take,
  template,
  testSlot,
  testSpace,
  withSession,
} from './testing-bed.ts';

function withRecords(...records: readonly (readonly Value[])[]): TestingPartition {
  const group = newGroup();
  define(group, 'record', { isUnique: true, index: fieldPaths.slice(2, 3) });
  for (const record of records) put(group, newTuple('record', ...record));
  return group;
}

function changeOf(statements: readonly Statement[], isWork = false): AtomicChange {
  const place = { space: testSpace, slot: testSlot, tupleBytesMax: 2 ** 20 };
  return { kind: 'atomic', ...place, statements, isWork };
}

function send(group: TestingPartition, statements: readonly Statement[], isWork = false): void {
  group.receive(1, mutate(group, undefined, changeOf(statements, isWork)));
}

/** Why the calls so far were rejected, or `done`. */
function outcomes(group: TestingPartition): string[] {
  group.settle();
  return group.said.splice(0).map(({ message }) => {
    const result = message.kind === 'result' ? message.result : undefined;
    const why = result?.kind === 'unchanged' ? result.rejection : message;
    return why !== undefined && 'reason' in why ? `${why.reason} ${why.message}` : 'done';
  });
}

function run(group: TestingPartition, statements: readonly Statement[], isWork = false): string {
  send(group, statements, isWork);
  return outcomes(group).join();
}

const setTo = (value: Value) => ({
  set: [{ field: 2, source: undefined, value: encodeValue(value), statement: 0, copiedField: 0 }],
});
const copyTo = (field: number) => ({
  computed: [{ field, source: 'copy', value: undefined, statement: 0, copiedField: 3 } as const],
});

test('a full node accepts calls that add nothing, and work that fits into the reserve [7.22]', (t) => {
  const group = withRecords([1, 0], [2, 0]);
  group.full = 'memory';
  const add = [statement('put', ['record', 3, 0])];
  t.regex(run(group, add), /^MEMORY_FULL/);
  t.is(run(group, [statement('delete', ['record', 2]), ...add]), 'done');
  t.is(run(group, [statement('put', ['record', 4, 0])], true), 'done');
  group.usedReserveBytes = group.state.limits.workReserveBytes;
  t.regex(run(group, [statement('put', ['record', 5, 0])], true), /^MEMORY_FULL/);
  t.is(run(group, [statement('update', ['record', 1], setTo(1))]), 'done');
});

test('a disk without a reserve only accepts calls that write no tuple [7.22]', (t) => {
  const group = withRecords([1, 0]);
  group.full = 'disk';
  group.usedReserveBytes = Number.POSITIVE_INFINITY;
  t.regex(run(group, [statement('put', ['record', 1, 1])]), /^DISK_FULL/);
  t.is(run(group, [statement('read', ['record', 1])]), 'done');
  t.is(run(group, [statement('delete', ['record', 1])]), 'done');
});

test('an entry that would add more than its trial is checked again [7.22]', (t) => {
  const group = withRecords([1, 0]);
  group.full = 'memory';
  send(group, [statement('delete', ['record', 1])]);
  send(group, [statement('put', ['record', 1, 1])]);
  t.regex(outcomes(group).join(), /^done,MEMORY_FULL/);
  t.is(group.state.tuples.count, 0);
});

test('results that are much larger than in their trial keep the budget of the space [7.22, 10.13]', (t) => {
  const group = withRecords();
  const session = withSession(group);
  group.map.quotas = new Map([[testSpace, { ...noQuotas, bytesMax: 2e6 }]]);
  send(group, [statement('put', ['record', 1, 0, new Uint8Array(1e6)])]);
  const statements = [
    statement('read', ['record', 1], { fields: 4 }),
    statement('delete', ['record', 2]),
  ];
  for (let sequence = 1; sequence <= 40; sequence += 1)
    group.receive(1, mutate(group, operation(session, sequence), changeOf(statements)));
  t.regex(outcomes(group).join(), /SESSION_BUSY/);
  t.true(group.state.heldFor(testSpace) < 18e6);
});

test('the tuples that puts replace count as touched [7.21]', (t) => {
  const keys = Array.from({ length: 34 }, (_, key) => key);
  const group = withRecords(...keys.map((key) => [key, 0, new Uint8Array(1e6)]));
  const puts = keys.map((key) => statement('put', ['record', key]));
  t.regex(run(group, puts), /^REQUEST_TOO_LARGE .* touch more than/);
  t.is(run(group, puts.slice(1)), 'done');
});

test('a small call cannot make replicas encode many copies of a large value as keys [7.21]', (t) => {
  const group = withRecords([1, 0, 'x'.repeat(800_000)]);
  for (const copy of [
    (_: number) => statement('read', ['record', null], copyTo(1)),
    (key: number) => statement('put', ['record', key, null], copyTo(2)),
    (key: number) => statement('update', ['record', key], { set: copyTo(2).computed }),
  ]) {
    run(group, [statement('put', ['record', 4, 0])]);
    const copies = [statement('read', ['record', 1]), ...[2, 3, 4].map(copy)];
    t.regex(run(group, copies), /^REQUEST_TOO_LARGE .* keys and indexes/);
    t.is(run(group, copies.slice(0, -1)), 'done');
  }
});

test('calls that change a tuple without a pause do not keep it from takes and increments [7.17]', (t) => {
  const matching = template('record', 1, any);
  const delta = encodeValue(1);
  const increment = {
    kind: 'increment',
    space: testSpace,
    template: matching,
    field: 2,
    delta,
  } as const;
  for (const kind of ['take', 'increment']) {
    const group = withRecords([1, 0]);
    const first = operation(withSession(group), 1);
    const change = (): void => send(group, [statement('put', ['record', 1, 0])]);
    change();
    group.receive(
      2,
      kind === 'take' ? take(group, first, matching) : mutate(group, first, increment),
    );
    // Another call is always in flight.
    for (let turn = 0; turn < 12; turn += 1) {
      change();
      group.commit(1);
    }
    t.true(
      group.said.some(({ to }) => to === 2),
      kind,
    );
    if (kind === 'increment') t.is(outcomes(group).length, 14);
  }
});
