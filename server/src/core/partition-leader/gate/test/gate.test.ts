import { decodeTuple, encodeTuple } from '@tuplet/proto';
import test from 'ava';
import { present } from '../../../../base/assert.ts';
import {
  deletion,
  incrementing,
  numbered,
  putting,
} from '../../../partition/test/testing-changes.ts';
import {
  any,
  define,
  mutate,
  newGroup,
  newTuple,
  put,
  read,
  type TestingPartition,
  template,
  testSpace,
  transaction,
  write,
} from '../../test/testing-bed.ts';

/** A partition with the accounts `a` and `b`, and the id of `a`. */
function withAccounts(partition = 1) {
  const group = newGroup(partition);
  define(group, 'account', { isUnique: true });
  const [id] = put(group, newTuple('account', 'a', 0), newTuple('account', 'b', 0));
  return { group, id: present(id, 'the account exists') };
}

function set(group: TestingPartition, key: string, value: number): void {
  group.receive(2, mutate(group, undefined, transaction(putting(newTuple('account', key, value)))));
}

function get(group: TestingPartition, key: string): void {
  const keys = [encodeTuple(['account', key])];
  group.receive(1, { kind: 'get', call: 1, space: testSpace, keys });
}

/** Removes the answers of reads, and returns their tuples. */
function found(group: TestingPartition): string[] {
  return group
    .take('found')
    .map(({ tuples }) => tuples.map(({ bytes }) => decodeTuple(bytes).join(' ')).join());
}

test('L3: each call builds on those in flight, and is answered when its own command is durable', (t) => {
  const { group } = withAccounts();
  const increment = transaction(incrementing(template('account', 'a', any), 2, 1));
  for (const call of [1, 2, 3]) group.receive(1, mutate(group, undefined, increment, { call }));
  t.is(group.pending.length, 3);
  t.deepEqual(group.said, []);
  group.commit(2);
  t.deepEqual(
    group.take('result').map(({ call }) => call),
    [1, 2],
  );
  group.elect();
  t.deepEqual(group.said, [], 'the third one is lost');
  get(group, 'a');
  t.deepEqual(found(group), ['account a 2']);
});

test('L3: a get of a record that nobody changes does not wait for other writes', (t) => {
  const { group } = withAccounts();
  set(group, 'a', 1);
  set(group, 'new', 1);
  group.receive(2, write(group, undefined, newTuple('job', 1)));
  get(group, 'b');
  get(group, 'absent');
  t.deepEqual(found(group), ['account b 0', '']);
  t.is(group.pending.length, 3);
});

test('L3: a get of a record that is changed, written or removed waits until that is durable', (t) => {
  const { group, id } = withAccounts();
  const changes = [
    ['a', () => set(group, 'a', 1), 'account a 1'],
    ['new', () => set(group, 'new', 2), 'account new 2'],
    ['a', () => group.receive(2, mutate(group, undefined, deletion(id))), ''],
  ] as const;
  for (const [key, change, expected] of changes) {
    change();
    // Ticks let the leader forget changes, but only durable ones.
    group.pass(100);
    get(group, key);
    t.deepEqual(found(group), []);
    group.commit();
    t.deepEqual(found(group), [expected]);
  }
});

test('L3: a search waits for the changes of its tag, or without a tag for those of its space', (t) => {
  const { group } = withAccounts();
  put(group, newTuple('job', 1, 1));
  set(group, 'a', 1);
  group.receive(1, read(1, template('job', any, any)));
  t.deepEqual(found(group), ['job 1 1']);
  group.receive(1, read(2, template('account', 'a', any)));
  group.receive(1, read(3, template(any, 'a', any)));
  t.deepEqual(found(group), []);
  group.commit();
  t.deepEqual(found(group), ['account a 1', 'account a 1']);
});

test('L3: a vote leaves when its intent is durable, and never if the leadership ends first', (t) => {
  for (const isLost of [false, true]) {
    const [home, other] = [withAccounts(1).group, withAccounts(2).group];
    const changes = numbered([putting(newTuple('account', 'a', 1))]);
    const parts = [home, other].map(({ partition }) => ({ partition, changes, reads: [] }));
    home.receive(1, mutate(home, undefined, { kind: 'commit', space: testSpace, age: 1, parts }));
    for (const { message } of home.between.splice(0)) other.receiveLeader(message);
    t.is(other.state.intents.count, 1);
    t.deepEqual(other.between, []);
    if (isLost) other.elect();
    other.commit();
    t.is(other.between.length, isLost ? 0 : 1);
  }
});

test('a commit in one partition logs no PREPARE, even after a search while other commands are in flight', (t) => {
  const { group } = withAccounts();
  const reading = { age: 1, conflicts: 0, changes: [], takes: false };
  group.receive(1, read(1, template('account', any, 0), { transaction: reading, waitEnded: true }));
  const reads = group.take('found').flatMap((answer) => answer.read ?? []);
  t.is(reads.length, 1);
  group.receive(2, write(group, undefined, newTuple('job', 1)));
  const change = transaction(putting(newTuple('account', 'a', 1)));
  const parts = change.parts.map((part) => ({ ...part, reads }));
  group.receive(1, mutate(group, undefined, { ...change, parts }));
  t.like(group.proposed, [{ kind: 'write' }, { kind: 'commit', veto: undefined }]);
  t.is(group.commit(), 2);
  t.like(group.take('result').at(-1), { result: { kind: 'committed' } });
});
