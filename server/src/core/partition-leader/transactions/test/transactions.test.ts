/** Transactions between the leaders of two partitions, with each message under the control of the test. */

import { decodeTuple, encodeTuple, fieldPaths, type Template, type Value } from '@tuplet/proto';
import test from 'ava';
import { present } from '../../../../base/assert.ts';
import type { SpaceId, TimestampMs, TupleId } from '../../../../base/ids.ts';
import { agesPerMs, type StateLimits } from '../../../../base/limits.ts';
import { toByteString } from '../../../../schema/fields.ts';
import type { Query, Reading, RequestedPart } from '../../../../schema/gen/coordination.ts';
import type { Command, Need, Place, ReadId } from '../../../../schema/gen/log.ts';
import type { Merge } from '../../../../schema/gen/map.ts';
import { describeRejection } from '../../../../schema/rejections.ts';
import { comparedBytes } from '../../../partition/store/test/testing-meter.ts';
import {
  deleting,
  deletion,
  incrementing,
  numbered,
  putting,
  type TestChange,
  writing,
} from '../../../partition/test/testing-changes.ts';
import { Search } from '../../search/search.ts';
import {
  any,
  define,
  deliverBetween,
  handed,
  mutate,
  newGroup,
  newTuple,
  operation,
  put,
  query,
  range,
  read,
  type TestingPartition,
  take,
  template,
  testSpace,
  withSession,
  write,
} from '../../test/testing-bed.ts';
import { headStartMs } from '../../waiting-transactions/reruns.ts';

const accounts = template('account', any, any);

/** Two partitions. Each has the account `a` with 0. */
function newPair(): [TestingPartition, TestingPartition] {
  const [here, there] = [newGroup(1), newGroup(2)];
  for (const group of [here, there]) {
    define(group, 'account', { isUnique: true });
    put(group, newTuple('account', 'a', 0));
  }
  return [here, there];
}

function setting(value: number, key = 'a'): TestChange {
  return putting(newTuple('account', key, value));
}

function part(
  { partition }: TestingPartition,
  changes: TestChange[],
  ...reads: ReadId[]
): RequestedPart {
  return { partition, changes: numbered(changes), reads };
}

/** Sends a transaction to its home. Its age is also its call and its request id. */
function commit(home: TestingPartition, age: number, ...parts: RequestedPart[]): void {
  const request = {
    kind: 'request',
    requestId: `${age}`.padStart(16, '0'),
    space: testSpace,
  } as const;
  const change = { kind: 'commit', space: testSpace, age, parts } as const;
  home.receive(1, mutate(home, undefined, change, { call: age, operation: request }));
  home.settle();
}

/** Delivers the messages that one partition has sent to another so far. */
function send(from: TestingPartition, to: TestingPartition): void {
  for (const sent of from.between.splice(0))
    if (sent.to === to.partition) to.receiveLeader(sent.message);
    else from.between.push(sent);
  to.settle();
}

function pass(ms: number, ...groups: TestingPartition[]): void {
  for (let left = ms; left > 0; left -= 50) {
    for (const group of groups) group.pass(50);
    deliverBetween(...groups);
  }
}

/** Removes the answers of commits, and returns each with its call. */
function answers(group: TestingPartition): string[] {
  const results = group.take('result').map(({ call, result }) => {
    const rejection = result.kind === 'unchanged' ? result.rejection : undefined;
    return `${call} ${rejection ? describeRejection(rejection).reason : result.kind}`;
  });
  return [...results, ...group.take('rejected').map(({ call, reason }) => `${call} ${reason}`)];
}

/** Asks for an account, inside a transaction or outside. */
function ask(group: TestingPartition, reading?: Partial<Reading>, key = 'a'): void {
  const transaction = reading && { age: 1, conflicts: 0, changes: [], takes: false, ...reading };
  const keys = [encodeTuple(['account', key])];
  group.receive(1, { kind: 'get', call: 900, space: testSpace, keys, transaction });
  group.settle();
}

function checkOf(group: TestingPartition, reading: Partial<Reading> = {}, key = 'a'): ReadId {
  ask(group, reading, key);
  return present(group.take('found')[0]?.read, 'the read has a check');
}

function found(group: TestingPartition): Value[] {
  return group
    .take('found')
    .flatMap(({ tuples }) => tuples.map(({ bytes }) => decodeTuple(bytes)[2] ?? null));
}

function balances(...groups: TestingPartition[]): Value[] {
  return groups.flatMap((group) => {
    ask(group);
    return found(group);
  });
}

/** Transaction 10 sets both accounts to 1. `there` has prepared, and its vote is on its way. */
function prepared(): [TestingPartition, TestingPartition] {
  const [here, there] = newPair();
  commit(here, 10, part(here, [setting(1)]), part(there, [setting(1)]));
  send(here, there);
  return [here, there];
}

/** Lets the map of `group` show that `home` has merged, after it had reached this counter. */
function learnMerge(group: TestingPartition, home: TestingPartition, counter: number): void {
  const split = { parent: 3, child: home.partition, cut: { slot: 0 }, layout: 1 };
  const merge = { split, layout: 2, counter } as Merge;
  group.map.lineage = group.map.lineage.with({ merges: [merge] });
}

test('M5: an intent ends although its home has merged and is gone [15.1]', (t) => {
  const [here, there] = prepared();
  there.pass(40_000);
  t.true(present(there.leader, 'it leads').stats().oldestIntentMs > 39_000);
  learnMerge(there, here, here.state.revision + 1);
  there.pass(300);
  there.settle();
  t.deepEqual(balances(there), [0]);
  t.is(there.leader?.stats().oldestIntentMs, 0);
});

test('M8: an intent stays if only an earlier partition with the number of its home has merged [15.1]', (t) => {
  const [here, there] = newPair();
  learnMerge(there, here, here.state.revision);
  here.elect();
  commit(here, 10, part(here, [setting(1)]), part(there, [setting(1)]));
  send(here, there);
  there.pass(300);
  deliverBetween(here, there);
  t.deepEqual(balances(here, there), [1, 1]);
});

test('T14: a commit is answered when its home has applied it [15.1]', (t) => {
  const [here, there] = prepared();
  send(there, here);
  t.deepEqual(answers(here), ['10 committed']);
  deliverBetween(here, there);
  t.deepEqual(balances(here, there), [1, 1]);
});

test('T4: a get, a take and a put wait for an intent [15.1]', (t) => {
  const [here, there] = prepared();
  send(there, here);
  ask(there);
  there.receive(1, take(there, operation(withSession(there), 1), template('account', 'a', 0)));
  commit(there, 20, part(there, [incrementing(template('account', 'a', any), 2, 5)]));
  t.deepEqual(there.kinds(), []);
  deliverBetween(here, there);
  t.deepEqual(found(there), [6]);
  t.deepEqual(answers(there), ['20 committed'], 'the take does not get the old contents');
  t.deepEqual(balances(there), [6]);
});

test('T4: a read does not answer "nothing" while an intent may have added a match [15.1]', (t) => {
  const [here, there] = newPair();
  commit(here, 10, part(here, [setting(1)]), part(there, [writing(newTuple('mail', 1, 7))]));
  send(here, there);
  send(there, here);
  there.receive(1, read(5, template('mail', any, any), { waitEnded: true }));
  there.settle();
  t.deepEqual(there.kinds(), []);
  deliverBetween(here, there);
  t.deepEqual(found(there), [7]);
});

/** No index serves it, so a search reads all mails. */
const urgentMails = template('mail', any, { kind: 'list-of', matcher: range(1, 1) });

const byKey = { field: present(fieldPaths[1], 'a key is a field'), isDescending: false };

/** A partition with mails that are not urgent. They are records, so an intent does not lock their tag. */
function withMails(count: number): TestingPartition {
  const group = newGroup(2, { searchSliceRows: 8 });
  define(group, 'mail', { isUnique: true });
  put(group, ...Array.from({ length: count }, (_, at) => newTuple('mail', 100 + at, [0])));
  return group;
}

/** Each asks for all urgent mails. */
const listings = {
  count: { kind: 'count', call: 5, space: testSpace, template: urgentMails, states: ['ready'] },
  read: read(5, urgentMails, { query: query(urgentMails, { max: 100 }), waitEnded: true }),
} as const;

/** Lets the searches run, and returns how many mails the listing has seen. Undefined if it still waits. */
function listed(group: TestingPartition): number | undefined {
  do group.settle();
  while (group.leader?.hasSlices);
  return group.take('counted')[0]?.count ?? group.take('found')[0]?.tuples.length;
}

/** Lets a new home commit an urgent mail. Its outcome is on its way. */
function mailFrom(partition: number, there: TestingPartition): TestingPartition {
  const home = newGroup(partition);
  const age = there.state.timestampMs * agesPerMs + partition;
  const mail = writing(newTuple('mail', partition, [1]));
  commit(home, age, part(home, [writing(newTuple('sent'))]), part(there, [mail]));
  send(home, there);
  send(there, home);
  return home;
}

for (const [name, listing] of Object.entries(listings))
  for (const [search, bystanders] of Object.entries({ short: 1, long: 100 })) {
    test(`T4: a ${search} ${name} does not see a write without the commit before it [4.2]`, (t) => {
      const there = withMails(bystanders);
      const first = mailFrom(1, there);
      there.receive(1, listing);
      t.is(listed(there), undefined);
      const second = mailFrom(3, there);
      put(there, newTuple('mail', 0, [1]));
      send(first, there);
      t.is(listed(there), undefined);
      send(second, there);
      t.is(listed(there), 3);
    });

    test(`T4: overlapping commits do not starve a ${search} ${name} [3.13]`, (t) => {
      const there = withMails(bystanders);
      let home = mailFrom(3, there);
      there.receive(1, listing);
      while (listed(there) === undefined && home.partition < 20) {
        const next = mailFrom(home.partition + 1, there);
        send(there, home);
        send(home, there);
        home = next;
      }
      t.true(home.partition < 10);
    });
  }

for (const [name, listing] of Object.entries(listings))
  test(`T4: commits beside many writes do not starve a long ${name} [3.13]`, (t) => {
    const there = withMails(100);
    let home = mailFrom(3, there);
    there.receive(1, listing);
    while (listed(there) === undefined && home.partition < 20) {
      const next = mailFrom(home.partition + 1, there);
      const [first, flags] = [1_000 * next.partition, Array(500).fill(1)];
      put(
        there,
        ...Array.from({ length: 20 }, (_, at) => newTuple('mail', first + at, [...flags, 0])),
      );
      send(there, home);
      send(home, there);
      home = next;
    }
    t.true(home.partition < 10);
  });

test('T4: a sorted read that has waited does not return a tuple that was never first [3.39]', (t) => {
  const there = withMails(1);
  put(there, newTuple('mail', 0, [1]));
  const home = newGroup(3);
  commit(
    home,
    3,
    part(home, [writing(newTuple('sent'))]),
    part(there, [writing(newTuple('mail', 3, [1]))]),
  );
  send(home, there);
  there.receive(1, read(5, urgentMails, { query: query(urgentMails, { order: byKey }) }));
  put(there, newTuple('mail', 1, [1]));
  for (const key of [1, 0]) commit(there, 10 + key, part(there, [deleting('mail', key)]));
  home.elect();
  pass(1_500, there, home);
  t.is(there.state.intents.count, 0);
  t.deepEqual(there.take('found'), []);
});

test('T8: a paused search that begins again with a new index misses no change', (t) => {
  const there = newGroup(2);
  define(there, 'mail', { isUnique: true });
  for (let first = 100; first < 40_000; first += 1_000)
    put(there, ...Array.from({ length: 1_000 }, (_, at) => newTuple('mail', first + at, [0])));
  put(there, newTuple('mail', 1, [1]), newTuple('mail', 3, [1]));
  const age = there.state.timestampMs * agesPerMs;
  const attempt = (conflicts: number): void => {
    const transaction = { age, conflicts, changes: [], takes: false, procedure: 77 };
    const sorted = query(urgentMails, { order: byKey, max: 10 });
    there.receive(
      1,
      read(5 + conflicts, urgentMails, { query: sorted, waitEnded: true, transaction }),
    );
  };
  const propose = (message: Parameters<typeof there.receive>[1]): void => {
    there.receive(1, message);
    there.leader?.flush();
  };
  attempt(0);
  t.is(listed(there), 2);

  propose(
    mutate(there, undefined, {
      kind: 'write',
      space: testSpace,
      tuples: [newTuple('mail', 4, [1])],
    }),
  );
  attempt(1);
  const parts = [part(there, [deleting('mail', 1)])];
  propose(mutate(there, undefined, { kind: 'commit', space: testSpace, age: age - 1, parts }));
  propose(
    mutate(there, undefined, {
      kind: 'write',
      space: 2 as SpaceId,
      tuples: [newTuple('secret', 42)],
    }),
  );
  pass(2_500, there);
  do there.settle();
  while (there.leader?.hasSlices);
  const keys = there.take('found')[0]?.tuples.map(({ bytes }) => decodeTuple(bytes)[1]);
  t.deepEqual(keys, [3, 4]);
});

test('a long sorted read does not return a tuple that was never first [3.39]', (t) => {
  const there = withMails(1_000);
  put(there, newTuple('mail', 0, [1]));
  there.receive(1, read(5, urgentMails, { query: query(urgentMails, { order: byKey }) }));
  put(there, newTuple('mail', 1, [1]));
  for (const key of [1, 0]) commit(there, 10 + key, part(there, [deleting('mail', key)]));
  t.is(listed(there), undefined);
});

test('a sorted read does not return the second of two tuples that are taken at once [3.39]', (t) => {
  const there = withMails(1);
  const session = withSession(there);
  there.receive(1, read(50, urgentMails, { query: query(urgentMails, { order: byKey }) }));
  for (const id of [1, 2]) there.receive(1, take(there, operation(session, id), urgentMails));
  put(there, newTuple('mail', 2, [1]), newTuple('mail', 1, [1]));
  t.is(listed(there), undefined);
});

test('T4: a read that waits for an intent is woken by a tuple that comes and goes [3.27]', (t) => {
  const there = withMails(1);
  put(there, newTuple('mail', 1, [1]));
  const home = newGroup(3);
  commit(home, 3, part(home, [writing(newTuple('sent'))]), part(there, [deleting('mail', 1)]));
  send(home, there);
  there.receive(1, read(5, urgentMails));
  put(there, newTuple('mail', 2, [1]));
  commit(there, 10, part(there, [deleting('mail', 2)]));
  deliverBetween(home, there);
  t.is(listed(there), 1);
});

test('T4: the search of a cancelled read no longer follows changes', (t) => {
  const there = withMails(100);
  const searches = () => [...there.state.tuples.observers].filter((each) => each instanceof Search);
  mailFrom(1, there);
  there.receive(1, listings.read);
  listed(there);
  t.is(searches().length, 1);
  there.receive(1, { kind: 'cancel-read', call: listings.read.call });
  t.is(searches().length, 0);
});

/** A partition where the listing has met intents twice, and still waits. */
function withReservation(listing: (typeof listings)[keyof typeof listings]): TestingPartition {
  const there = withMails(1);
  const first = mailFrom(1, there);
  there.receive(1, listing);
  mailFrom(3, there);
  send(first, there);
  return there;
}

for (const [name, listing] of Object.entries(listings)) {
  test(`T4: a ${name} that waits for a silent home delays no write of one partition [3.13]`, (t) => {
    const there = withReservation(listing);
    t.is(put(there, newTuple('mail', 0, [1])).length, 1);
  });

  test(`T4: a ${name} delays new intents only until it is cancelled [3.13]`, (t) => {
    const there = withReservation(listing);
    mailFrom(4, there);
    t.is(there.state.intents.count, 1);
    there.receive(1, { kind: 'cancel-read', call: listing.call });
    there.settle();
    t.is(there.state.intents.count, 2);
  });
}

test('T14: overlapping commits do not starve a take of the newest tuple [3.27]', (t) => {
  const there = withMails(1);
  const order = { field: present(fieldPaths[1], 'a key is a field'), isDescending: true };
  const newest = { query: query(urgentMails, { order }) };
  there.receive(1, take(there, operation(withSession(there), 1), urgentMails, newest));
  let home = mailFrom(3, there);
  while (there.take('result').length === 0 && home.partition < 20) {
    const next = mailFrom(home.partition + 1, there);
    put(there, newTuple('mail', 200 + next.partition, [1]));
    send(home, there);
    home = next;
  }
  t.true(home.partition < 10);
});

for (const [name, listing] of Object.entries(listings))
  test(`a ${name} that waits while its space is dropped does not find it empty [3.28]`, (t) => {
    const there = withMails(1);
    const home = mailFrom(1, there);
    there.receive(1, listing);
    there.receive(1, { kind: 'drop-space', call: 6, space: testSpace });
    deliverBetween(home, there);
    t.deepEqual(answers(there), ['5 STALE_MAP']);
  });

test('T4: a long count does not see a write without a commit that came during its search [4.2]', (t) => {
  const there = withMails(1_000);
  there.receive(1, listings.count);
  const home = mailFrom(1, there);
  put(there, newTuple('mail', 0, [1]));
  t.is(listed(there), undefined);
  send(home, there);
  t.is(listed(there), 2);
});

test('T4: a take gets a tuple again after the abort of its intent [15.3]', (t) => {
  const [here, there] = prepared();
  there.receive(1, take(there, operation(withSession(there), 1), accounts));
  here.elect();
  pass(1_000, here, there);
  t.deepEqual(
    there
      .take('result')
      .flatMap(handed)
      .map(({ bytes }) => decodeTuple(bytes)[2]),
    [0],
  );
});

test('T5: a new leader of the home aborts the attempts of the old one when it is asked [15.1]', (t) => {
  const [here, there] = prepared();
  here.elect();
  pass(1_000, here, there);
  t.is(there.state.intents.count, 0);
  t.deepEqual(balances(here, there), [0, 0]);
});

for (const kept of [0, 1])
  test(`T5: after a leader change, an intent ${kept ? 'commits if the log has' : 'aborts if the log has lost'} the commit [15.1]`, (t) => {
    const [here, there] = prepared();
    for (const { message } of there.between.splice(0)) here.receiveLeader(message);
    t.like(here.proposed, [{ kind: 'commit' }]);
    here.elect(kept);
    there.elect();
    // The query overtakes the outcome.
    there.pass(1_000);
    pass(1_000, here, there);
    t.deepEqual(balances(here, there), [kept, kept]);
    commit(
      here,
      10,
      part(here, [setting(1)]),
      part(there, [incrementing(template('account', 'a', any), 2, 1)]),
    );
    pass(1_000, here, there);
    t.deepEqual(answers(here), ['10 committed']);
    t.deepEqual(balances(here, there), [1, 1], 'the retry commits only if the first call did not');
  });

test('T5: an intent does not time out while its home is silent [15.1]', (t) => {
  const [here, there] = prepared();
  send(there, here);
  there.pass(60_000);
  there.settle();
  t.is(there.state.intents.count, 1);
  deliverBetween(here, there);
  t.deepEqual(balances(here, there), [1, 1]);
});

test('T5: a request to prepare that arrives after the abort leaves no intent for long', (t) => {
  const [here, there] = newPair();
  commit(here, 10, part(here, [setting(1)]), part(there, [setting(1)]));
  const late = here.between.splice(0);
  here.pass(3_500);
  here.between.splice(0);
  pass(500, here, there);
  t.deepEqual(answers(here), ['10 NO_LEADER']);
  here.between.push(...late);
  send(here, there);
  t.is(there.state.intents.count, 1);
  pass(1_000, here, there);
  t.deepEqual(balances(here, there), [0, 0]);
});

test('T3: a new leader of a participant votes for the intent of the old one', (t) => {
  const [here, there] = prepared();
  there.between.splice(0);
  there.elect();
  pass(1_000, here, there);
  t.deepEqual(answers(here), ['10 committed']);
  t.deepEqual(balances(here, there), [1, 1]);
});

test('T6: a veto of another partition changes nothing, and a late copy gets it again [15.4]', (t) => {
  const [here, there] = newPair();
  const parts = [
    part(here, [setting(1)]),
    part(there, [incrementing(template('account', 'a', 5), 2, 1)]),
  ];
  commit(here, 10, ...parts);
  deliverBetween(here, there);
  commit(there, 20, part(there, [setting(5)]));
  commit(here, 10, ...parts);
  deliverBetween(here, there);
  t.deepEqual(answers(here), ['10 CONDITION_FAILED', '10 CONDITION_FAILED']);
  t.deepEqual(balances(here, there), [0, 5]);
});

for (const key of ['a', 'absent'])
  test(`T1: a commit conflicts if another one has set the key "${key}" that it has read [15.2]`, (t) => {
    const [here, there] = newPair();
    const check = checkOf(there, {}, key);
    commit(there, 20, part(there, [setting(5, key)]));
    commit(here, 10, part(here, [setting(1)]), part(there, [], check));
    deliverBetween(here, there);
    t.deepEqual(answers(here), ['10 CONFLICT']);
    t.deepEqual(balances(here), [0]);
  });

test('T1: a new leader knows no reads, so their transactions conflict [15.3]', (t) => {
  const [here] = newPair();
  const check = checkOf(here);
  here.elect();
  checkOf(here);
  commit(here, 10, part(here, [setting(1)], check));
  t.deepEqual(answers(here), ['10 CONFLICT']);
});

test('T1: of two transactions that each read what the other one sets, only one commits [15.1]', (t) => {
  const [here, there] = newPair();
  const checks = [checkOf(there, { age: 10 }), checkOf(here, { age: 20 })] as const;
  commit(here, 10, part(here, [setting(1)]), part(there, [], checks[0]));
  commit(there, 20, part(there, [setting(1)]), part(here, [], checks[1]));
  pass(1_000, here, there);
  t.deepEqual([...answers(here), ...answers(there)], ['10 committed', '20 CONFLICT']);
  t.deepEqual(balances(here, there), [1, 0]);
});

test('T10: of two transactions that each have what the other one needs, the older one goes first [15.3]', (t) => {
  const [here, there] = newPair();
  commit(here, 20, part(here, [setting(20)]), part(there, [setting(20)]));
  commit(there, 10, part(there, [setting(10)]), part(here, [setting(10)]));
  // No time passes, so no timeout can end the deadlock.
  deliverBetween(here, there);
  t.deepEqual([...answers(there), ...answers(here)], ['10 committed', '20 committed']);
  t.deepEqual(balances(here, there), [20, 20]);
});

test('T10: two transactions of the same age do not wait for each other [15.3]', (t) => {
  const [here, there] = newPair();
  commit(here, 10, part(here, [setting(1)]), part(there, [setting(1)]));
  commit(there, 10, part(there, [setting(2)]), part(here, [setting(2)]));
  deliverBetween(here, there);
  t.deepEqual([...answers(here), ...answers(there)], ['10 committed', '10 committed']);
  t.deepEqual(balances(here, there), [2, 2]);
});

test('T10: a wounded transaction cannot keep an older take waiting by preparing again [15.3]', (t) => {
  const [here, there] = newPair();
  commit(here, 20, part(here, [setting(1)]), part(there, [writing(newTuple('clamp', 1))]));
  send(here, there);
  const transaction = { age: 10, conflicts: 0, changes: [], takes: true };
  const search = {
    query: query(template('clamp', any)),
    states: ['ready'],
    waitEnded: true,
  } as const;
  there.receive(1, { kind: 'read', call: 900, ...search, transaction });
  there.settle();
  // Each wound arrives before the vote, as it does if a third partition is slower.
  for (let round = 0; round < 4; round += 1) {
    for (const { message } of there.between.splice(0))
      if (message.kind !== 'vote') here.receiveLeader(message);
    here.settle();
    send(here, there);
  }
  t.is(there.take('found').length, 1);
  pass(2_000, here, there);
  t.deepEqual(answers(here), ['20 committed']);
});

test('T10: later reads cannot keep wounding a commit from a client whose clock is ahead [15.3]', (t) => {
  const [here, there] = newPair();
  const ageOfNow = (): number => there.state.timestampMs * agesPerMs;
  const future = ageOfNow() + 3_600_000 * agesPerMs;
  commit(here, future, part(here, [setting(1)]), part(there, [setting(1)]));
  const woundsIt = (age: number): boolean => {
    send(here, there);
    there.between.splice(0);
    ask(there, { age });
    return there.between.some(({ message }) => message.kind === 'outcome-query');
  };
  t.true(woundsIt(ageOfNow()));
  // The abort, and its confirmation.
  send(there, here);
  send(here, there);
  send(there, here);
  t.false(woundsIt(ageOfNow() + 1_000 * agesPerMs));
  t.is(there.state.intents.count, 1);
});

test('T10: a newer transaction waits for an intent, and does not wound it [15.3]', (t) => {
  const [here, there] = prepared();
  commit(there, 20, part(there, [setting(20)]));
  t.deepEqual(
    there.between.map(({ message }) => message.kind),
    ['vote'],
  );
  deliverBetween(here, there);
  t.deepEqual(balances(here, there), [1, 20]);
});

test('T11: after a conflict, a read keeps newer transactions away until its commit [15.3]', (t) => {
  const [here] = newPair();
  const check = checkOf(here, { age: 10, conflicts: 1 });
  commit(here, 20, part(here, [setting(20)]));
  t.deepEqual(answers(here), []);
  commit(here, 10, part(here, [setting(10)], check));
  t.deepEqual(answers(here), ['10 committed', '20 committed']);
});

test('T11: a reservation does not delay an older transaction [15.3]', (t) => {
  const [here] = newPair();
  checkOf(here, { age: 20, conflicts: 1 });
  commit(here, 10, part(here, [setting(10)]));
  t.deepEqual(answers(here), ['10 committed']);
});

test('T11: a transaction that an older one has overtaken is next, and overtakes nobody [15.3]', (t) => {
  const [here] = newPair();
  checkOf(here, { age: 20, conflicts: 1, beginsRerun: true });
  commit(here, 30, part(here, [setting(30)]));
  commit(here, 10, part(here, [setting(10)]));
  const again = checkOf(here, { age: 20, conflicts: 2, beginsRerun: true });
  t.deepEqual(answers(here), ['10 committed']);
  commit(here, 20, part(here, [setting(20)], again));
  t.deepEqual(answers(here), ['20 committed', '30 committed']);
});

test('T11: a later read that is overtaken keeps no turn, because the next run may not repeat it [15.3]', (t) => {
  const [here] = newPair();
  checkOf(here, { age: 20, conflicts: 1 });
  for (const age of [30, 10]) commit(here, age, part(here, [setting(age)]));
  t.deepEqual(answers(here), ['10 committed', '30 committed']);
});

test('T11: the reservation of a client that hangs lapses after 200 ms [15.3]', (t) => {
  const [here] = newPair();
  const check = checkOf(here, { age: 10, conflicts: 1 });
  commit(here, 20, part(here, [setting(20)]));
  pass(150, here);
  t.deepEqual(answers(here), []);
  pass(50, here);
  commit(here, 10, part(here, [setting(10)], check));
  t.deepEqual(answers(here), ['20 committed', '10 CONFLICT']);
});

test("T8: after a slow attempt, the reservation of a router's own read lasts twice as long [15.3]", (t) => {
  const [here] = newPair();
  checkOf(here, { age: 10, conflicts: 1, lastAttemptMs: 3_000 });
  commit(here, 20, part(here, [setting(20)]));
  pass(5_900, here);
  t.deepEqual(answers(here), []);
  pass(100, here);
  t.deepEqual(answers(here), ['20 committed']);
});

test('Q8: a waiting transaction is answered when one of its reads changes [16.1]', (t) => {
  const [here] = newPair();
  const reads = [checkOf(here)];
  here.receive(1, { kind: 'validate', call: 5, space: testSpace, age: 10, reads, waits: true });
  commit(here, 20, part(here, [setting(1, 'other')]));
  here.pass(60_000);
  t.deepEqual(answers(here), ['20 committed']);
  commit(here, 30, part(here, [setting(1)]));
  t.deepEqual(answers(here), ['30 committed', '5 CONFLICT']);
});

function needOf({ bytes, start, end }: Template, count = 1): Need {
  return { template: toByteString(bytes.subarray(start, end)), count, takes: true };
}

/** Lets a call wait. Its number is also its age. */
function waitFor(group: TestingPartition, call: number, need: Need, ...reads: ReadId[]): Place {
  const place = { owner: call, isJob: false, sinceMs: call, need };
  const wait = { call, space: testSpace, age: call, reads, waits: true, place };
  group.receive(1, { kind: 'validate', ...wait });
  return place;
}

test('Q6: a waiter that was woken for one thing does not overtake at another [16.4]', (t) => {
  const here = newGroup(1);
  for (const tag of ['gpu', 'seat']) define(here, tag, { key: [], forbidsOvertaking: true });
  waitFor(here, 5, needOf(template('gpu'), 2));
  const place = waitFor(here, 6, needOf(template('seat')));
  put(here, newTuple('gpu'), newTuple('seat'));
  t.deepEqual(answers(here), ['6 CONFLICT']);
  const transaction = { age: 6, conflicts: 0, changes: [], takes: true, willWait: true, place };
  const counts = ['seat', 'gpu'].map((tag) => {
    here.receive(1, read(7, template(tag), { transaction }));
    here.settle();
    return found(here).length;
  });
  t.deepEqual(counts, [1, 0]);
});

test('Q3: an older transaction that has not waited leaves a woken waiter the tuple that it has found [16.5]', (t) => {
  const here = newGroup(1);
  const place = waitFor(here, 6, needOf(template('seat')));
  put(here, newTuple('seat'));
  t.deepEqual(answers(here), ['6 CONFLICT']);
  const newcomer = { age: 1, conflicts: 0, changes: [], takes: true };
  const transaction = { ...newcomer, age: 6, willWait: true, place };
  here.receive(1, read(7, template('seat'), { transaction }));
  here.receive(1, read(8, template('seat'), { transaction: newcomer }));
  here.settle();
  const reads = here.take('found').flatMap((answer) => answer.read ?? []);
  const keep = { call: 9, space: testSpace, age: 6, reads, waits: false, keepsReservations: true };
  here.receive(1, { kind: 'validate', ...keep });
  here.settle();
  t.deepEqual([reads.length, answers(here)], [1, []]);
});

test('Q3: a newer transaction leaves a woken waiter its record, also after the clock was set back [16.5, 4.33]', (t) => {
  const [here] = newPair();
  const wakeAt = (timestampMs: number, call: number, key: string): void => {
    here.nowMs = timestampMs;
    here.state.timestampMs = timestampMs as TimestampMs;
    waitFor(here, call, { ...needOf(template('account', key, range(1))), takes: false });
    commit(here, 20 + call, part(here, [setting(1, key)]));
    t.true(answers(here).includes(`${call} CONFLICT`));
  };
  wakeAt(1_000_000, 5, 'b');
  wakeAt(2_000, 6, 'a');
  commit(here, 2_001 * agesPerMs, part(here, [setting(0)]));
  t.deepEqual(answers(here), []);
});

test('Q2: a woken waiter keeps its place although its read must wait beyond its turn [16.5]', (t) => {
  const [here] = newPair();
  const filled = template('account', 'a', range(1));
  const need = { ...needOf(filled), takes: false };
  const place = waitFor(here, 6, need);
  commit(here, 20, part(here, [setting(1)]));
  const check = checkOf(here, { age: 1, conflicts: 5 });
  const transaction = { age: 6, conflicts: 0, changes: [], takes: false, willWait: true, place };
  here.receive(1, read(8, filled, { transaction }));
  pass(1_200, here);
  commit(here, 1, part(here, [setting(0)], check));
  waitFor(here, 7, need);
  answers(here);
  commit(here, 30, part(here, [setting(1)]));
  t.deepEqual(answers(here), ['30 committed']);
});

function amountNeed(least: number, wanted = template('account', 'a', range(least))): Need {
  return { ...needOf(wanted), takes: false, amount: { field: 2, delta: -least }, isStrict: true };
}

/** Call 6 lacks its amount, and blocks call 7. It is woken, without a reservation. */
function wokenBlocker(
  by: 'a change' | 'another partition' = 'a change',
): [TestingPartition, Place] {
  const here = newGroup(1);
  define(here, 'account', { isUnique: true, forbidsOvertaking: true });
  put(here, newTuple('account', 'a', 1), newTuple('account', 'b', 0));
  const place = waitFor(here, 6, amountNeed(3), checkOf(here, { age: 6 }, 'b'));
  waitFor(here, 7, amountNeed(1));
  if (by === 'a change') commit(here, 20, part(here, [setting(1, 'b')]));
  else here.receive(1, { kind: 'cancel-read', call: 6, runsAgain: true });
  answers(here);
  return [here, place];
}

test('Q2: a woken call without a reservation blocks others while its read waits, but only for 8 s [16.5]', (t) => {
  const [here, place] = wokenBlocker();
  const there = newGroup(2);
  define(there, 'account', { isUnique: true });
  commit(there, 2, part(there, [setting(1)]), part(here, [setting(2, 'b')]));
  send(there, here);
  ask(here, { age: 6, place }, 'b');
  here.pass(1_200);
  t.deepEqual([found(here), answers(here)], [[], []]);
  pass(7_000, here, there);
  t.deepEqual(answers(here), ['7 CONFLICT']);
});

for (const by of ['a change', 'another partition'] as const)
  test(`Q2: a call that ${by} has woken stops blocking others when it waits with retry [16.5]`, (t) => {
    const [here, place] = wokenBlocker(by);
    const reads = [checkOf(here, { age: 6, place }, 'b')];
    here.receive(1, { kind: 'validate', call: 8, space: testSpace, age: 6, reads, waits: true });
    pass(100, here);
    t.deepEqual(answers(here), ['7 CONFLICT']);
  });

test('Q2: a woken call that returns after 8 s blocks others for at most 8 s more [16.5]', (t) => {
  const [here, place] = wokenBlocker();
  checkOf(here, { age: 6, place }, 'b');
  pass(8_100, here);
  t.deepEqual(answers(here), ['7 CONFLICT']);
  // Call 7 does not come for its amount.
  pass(1_100, here);
  checkOf(here, { age: 6, place }, 'b');
  waitFor(here, 9, amountNeed(1));
  pass(6_000, here);
  t.deepEqual(answers(here), []);
  pass(1_000, here);
  t.deepEqual(answers(here), ['9 CONFLICT']);
});

test('Q7: a woken call that is late loses its kept turn [16.5]', (t) => {
  const here = newGroup(1);
  define(here, 'account', { isUnique: true, forbidsOvertaking: true });
  put(here, newTuple('account', 'a', 1), newTuple('account', 'b', 0));
  const first = waitFor(here, 6, amountNeed(3));
  waitFor(here, 7, amountNeed(1));
  pass(20_000, here);
  commit(here, 20, part(here, [setting(3)]));
  checkOf(here, { age: 6, place: first });
  const need = amountNeed(1, template('account', 'b', range(1)));
  const place = { ...first, need, kept: [first.need] };
  const wait = { call: 8, space: testSpace, age: 6, reads: [], waits: true, place };
  here.receive(1, { kind: 'validate', ...wait });
  commit(here, 21, part(here, [setting(1, 'b')]));
  t.deepEqual(answers(here), ['20 committed', '21 committed', '6 CONFLICT', '8 CONFLICT']);
  pass(1_100, here);
  t.deepEqual(answers(here), ['7 CONFLICT']);
});

test('Q6: a new waiter finds a record that an earlier one no longer blocks [16.4]', (t) => {
  const here = newGroup(1);
  define(here, 'account', { isUnique: true, forbidsOvertaking: true });
  waitFor(here, 6, amountNeed(5, template('account', any, range(5), 'red')));
  put(here, ...Array.from({ length: 20 }, (_, key) => newTuple('account', key, 3, 'red')));
  commit(here, 20, part(here, [putting(newTuple('account', 4, 3, 'blue'))]));
  waitFor(here, 7, amountNeed(3, template('account', any, range(3), any)));
  pass(100, here);
  t.deepEqual(answers(here), ['20 committed', '7 CONFLICT']);
});

test('Q4: the readers of a record that forbids overtaking are woken one at a time [16.4]', (t) => {
  const here = newGroup(1);
  define(here, 'account', { isUnique: true, forbidsOvertaking: true });
  const [place] = [1, 2, 2, 1].map((amount, at) =>
    waitFor(here, 5 + at, { ...needOf(template('account', 'a', range(amount))), takes: false }),
  );
  put(here, newTuple('account', 'a', 4));
  t.deepEqual(answers(here), ['5 CONFLICT']);
  const parts = [part(here, [setting(3)])];
  const change = { kind: 'commit', space: testSpace, age: 5, parts, place } as const;
  here.receive(1, mutate(here, undefined, change, { call: 20 }));
  here.settle();
  // The third reader will lack its amount, and the last one must not get a reservation meanwhile.
  t.deepEqual(answers(here), ['20 committed', '6 CONFLICT']);
});

test('Q8: a change wakes a waiter although the one before it was woken already [16.1]', (t) => {
  const [here] = newPair();
  for (const call of [5, 6]) waitFor(here, call, needOf(template('seat')), checkOf(here));
  commit(here, 20, part(here, [writing(newTuple('seat'))]));
  t.deepEqual(answers(here), ['20 committed', '5 CONFLICT']);
  commit(here, 30, part(here, [setting(1)]));
  t.deepEqual(answers(here), ['30 committed', '6 CONFLICT']);
});

test('T4: a delete by id waits for an intent, and then removes the new contents [15.1]', (t) => {
  const [here, there] = prepared();
  const tuple: TupleId = there.state.tuples.idOf(there.state.tuples.oldest(testSpace));
  send(there, here);
  there.receive(1, mutate(there, undefined, deletion(tuple), { call: 5 }));
  there.settle();
  t.deepEqual(answers(there), []);
  deliverBetween(here, there);
  t.deepEqual(answers(there), ['5 cancelled']);
  t.deepEqual(balances(here, there), [1]);
});

/** Counts in a transaction, and returns the check. */
function counted(group: TestingPartition, wanted: Template, more: Partial<Reading> = {}): ReadId {
  const transaction = { age: 1, conflicts: 0, changes: [], takes: false, ...more };
  const message = { kind: 'count', call: 900, space: testSpace, states: [] } as const;
  group.receive(1, { ...message, template: wanted, transaction });
  do group.settle();
  while (group.leader?.hasSlices);
  return present(group.take('counted')[0]?.read, 'the count has a check');
}

/** How many bytes the leaders compare meanwhile. */
function comparedBy(run: () => void): number {
  const before = comparedBytes();
  run();
  return comparedBytes() - before;
}

/** Each of these templates reads the whole list of this tuple, and does not match. */
const document = newTuple('document', [...Array<number>(100_000).fill(0), 'end']);
const slowTemplates = Array.from({ length: 200 }, (_, at) =>
  template('document', { kind: 'list-of', matcher: range(0, at) }),
);
const comparedMax = 100_000_000;

test('T11: a change is compared with reservations only up to a limit [10.15]', (t) => {
  const [here] = newPair();
  for (const each of slowTemplates) counted(here, each, { conflicts: 1 });
  t.true(comparedBy(() => commit(here, 20, part(here, [writing(document)]))) < comparedMax);
});

test('T11: each pass of a `contains` counts against that limit [2.16]', (t) => {
  const [here] = newPair();
  const last = { kind: 'prefix', prefix: 'e' } as const;
  for (let at = 0; at < 200; at += 1) {
    const matchers = [...Array<typeof last>(7).fill(last), range(-1 - at, -1)];
    counted(here, template('document', { kind: 'contains', matchers }), { conflicts: 1 });
  }
  t.true(comparedBy(() => commit(here, 20, part(here, [writing(document)]))) < comparedMax);
});

test('T4: an intent is compared with handed tuples only up to a limit [10.15]', (t) => {
  const [here, there] = newPair();
  put(there, document);
  there.receive(1, take(there, operation(withSession(there), 1), template('document', any)));
  there.settle();
  const checks = slowTemplates.map((each) => counted(there, each));
  commit(here, 10, part(here, [setting(1)]), part(there, [], ...checks));
  t.true(comparedBy(() => send(here, there)) < comparedMax);
});

for (const tag of ['job', 'other'])
  test(`B1: a sweep misses no job while an intent has templates for the tag "${tag}" [5.29]`, (t) => {
    const [here, there] = newPair();
    put(there, ...Array.from({ length: 500 }, (_, at) => newTuple('job', at, 'x'.repeat(900))));
    const checks = Array.from({ length: 200 }, (_, at) =>
      counted(there, template(tag, -1 - at, any)),
    );
    commit(here, 10, part(here, [setting(1)]), part(there, [], ...checks));
    send(here, there);
    const selection = { space: testSpace, template: template('job', any, any), states: 255 };
    const change = { kind: 'delete', reason: 'no' } as const;
    there.receive(1, { kind: 'sweep', call: 5, round: 'only', selection, change });
    for (const _ of Array(100)) there.settle();
    pass(1_000, here, there);
    t.is(there.take('done').length, 1);
    t.is(
      there.take('counted').reduce((sum, { count }) => sum + count, 0),
      500,
    );
  });

test('T1: a commit checks both of two absent keys with the same hash [15.2]', (t) => {
  const [here] = newPair();
  define(here, 'u', { isUnique: true });
  const keys = ['name2389', 'name129374'].map((key) => encodeTuple(['u', key]));
  const transaction = { age: 1, conflicts: 0, changes: [], takes: false };
  here.receive(1, { kind: 'get', call: 900, space: testSpace, keys, transaction });
  here.settle();
  const check = present(here.take('found')[0]?.read, 'the read has a check');
  here.receive(1, write(here, undefined, newTuple('u', 'name2389')));
  commit(here, 10, part(here, [setting(1)], check));
  t.deepEqual(answers(here), ['1000000 written', '10 CONFLICT']);
});

/** Two transactions have read an account of `there`. One asks it to prepare now, and the other 120 ms later. */
function prepareAroundDeadline(here: TestingPartition, there: TestingPartition, key: string): void {
  const [first, second] = [checkOf(there, {}, key), checkOf(there, {}, key)];
  commit(here, 10, part(here, [setting(1)]), part(there, [], first));
  send(here, there);
  there.pass(120);
  there.settle();
  commit(here, 20, part(here, [setting(2, 'b')]), part(there, [], second));
  send(here, there);
}

test('T4: no new intent prolongs a lease that is only waiting for an intent [15.1]', (t) => {
  const [here, there] = newPair();
  put(there, { ...newTuple('account', 'leased', 0), leaseMs: 100 });
  prepareAroundDeadline(here, there, 'leased');
  pass(200, here, there);
  t.deepEqual(answers(here), ['10 committed', '20 CONFLICT']);
});

for (const place of ['the home', 'another partition'])
  test(`a commit gets a tuple of ${place} before the next claim does [15.6]`, (t) => {
    const [here, there] = newPair();
    const busy = place === 'the home' ? here : there;
    const session = withSession(busy);
    const claimed = query(accounts, {
      claim: { timeoutMs: undefined, failuresMax: 3, detached: false },
    });
    for (const at of [1, 2])
      busy.receive(1, take(busy, operation(session, at), accounts, { query: claimed }));
    busy.settle();
    const { id: tuple, revision } = present(
      busy.take('result').flatMap(handed)[0],
      'it is claimed',
    );
    commit(here, 10, part(here, [setting(1)]), part(there, [setting(1)]));
    pass(100, here, there);
    const claims = [{ tuple, revision, settlement: { kind: 'release', retryMs: 0 } }] as const;
    busy.receive(1, mutate(busy, undefined, { kind: 'settle', space: testSpace, claims }));
    deliverBetween(here, there);
    t.true(answers(here).includes('10 committed'));
  });

test('a transaction without room to wait runs again later, and keeps out no read [15.11]', (t) => {
  const [here] = newPair();
  const waitOf = (call: number): void => {
    const reads = [counted(here, template('text', call))];
    here.receive(1, { kind: 'validate', call, space: testSpace, age: 10, reads, waits: true });
  };
  here.limitCalls('waits', 20_000);
  for (let call = 1; call <= 20; call += 1) waitOf(call);
  t.deepEqual(answers(here), []);
  pass(5_000 + headStartMs, here);
  const woken = answers(here);
  t.true(woken.includes('20 CONFLICT') && !woken.includes('1 CONFLICT'));
});

test('open reads are refused beyond the memory of their space, except those of takes [10.17]', (t) => {
  const [here] = newPair();
  const check = checkOf(here);
  here.limitCalls('requests', here.callMemory.bytes.requests);
  ask(here, {});
  t.deepEqual(answers(here), ['900 WAITERS_EXHAUSTED']);
  takeIn(here, query(accounts), { age: 1 });
  t.is(here.take('found').length, 1);
  commit(here, 1, part(here, [setting(1, 'b')], check));
  t.deepEqual(answers(here), ['1 committed']);
  here.elect();
  t.deepEqual(here.callMemory.bytes, { waits: 0, requests: 0 });
});

test('the reads of a user that cannot write leave the memory of requests to the others [10.17]', (t) => {
  const [here] = newPair();
  ask(here, { readOnlyUser: 'guest' });
  here.limitCalls('requests', here.callMemory.bytes.requests);
  t.is(here.take('found').length, 1);
  ask(here, { readOnlyUser: 'guest' });
  t.deepEqual(answers(here), ['900 WAITERS_EXHAUSTED']);
  t.truthy(checkOf(here));
});

test('a commit that has read too many keys is rejected before its checks are collected [10.15]', (t) => {
  const here = newGroup(1, { entryWorkMax: 2_000 });
  define(here, 'account', { isUnique: true });
  const checks = ['b', 'c', 'd', 'e'].map((key) => checkOf(here, {}, key));
  const applied: Command[] = [];
  here.onApplied = (command) => applied.push(command);
  commit(here, 1, part(here, [setting(1)], ...checks));
  t.deepEqual(answers(here), ['1 REQUEST_TOO_LARGE']);
  t.like(applied, [{ kind: 'commit', effects: [], veto: { cause: 'too-much-work' } }]);
});

/** Twenty transactions wait for a job, and one is written. */
function oneJobForTwenty(limits: Partial<StateLimits> = {}): TestingPartition {
  const here = newGroup(1, limits);
  const need = { template: toByteString(template('job').bytes), count: 1, takes: true };
  for (let call = 1; call <= 20; call += 1) {
    const place = { owner: call, isJob: false, sinceMs: call, need };
    const waiting = { call, space: testSpace, age: call, reads: [], waits: true, place };
    here.receive(1, { kind: 'validate', ...waiting });
  }
  put(here, newTuple('job'));
  return here;
}

test('Q2: the next transaction is woken if the first one does not come for its tuple [16.5]', (t) => {
  const here = oneJobForTwenty();
  pass(900, here);
  t.deepEqual(answers(here), ['1 CONFLICT']);
  pass(200, here);
  t.is(answers(here)[0], '2 CONFLICT');
});

test('Q1: a tuple also wakes a transaction that its entry had no time to compare [16.3]', (t) => {
  const here = oneJobForTwenty({ comparedBytesMax: 0 });
  pass(100, here);
  t.deepEqual(answers(here), ['1 CONFLICT']);
});

test('searches for increments do not outdate each other forever [15.4]', (t) => {
  const here = newGroup(1, { searchSliceRows: 8 });
  put(here, ...Array.from({ length: 200 }, (_, at) => newTuple('bin', [at], 0)));
  const changes = [1_000, 2_000].flatMap((size) => [
    writing(newTuple('bin', [size], 0)),
    incrementing(template('bin', { kind: 'list-of', matcher: range(size, size) }, any), 2, 1),
  ]);
  commit(here, 10, part(here, changes));
  for (let turn = 0; turn < 2_000; turn += 1) put(here, newTuple('ping'));
  t.is(answers(here).length, 1);
});

test('T11: a take does not wait for a reservation of its own transaction [15.3]', (t) => {
  const [here] = newPair();
  counted(here, accounts, { conflicts: 1 });
  takeIn(here, query(accounts), { conflicts: 1 });
  t.deepEqual(found(here), [0]);
});

/** Sends a take of a transaction. */
function takeIn(group: TestingPartition, asked: Query, more: Partial<Reading>): void {
  const transaction = { age: 1, conflicts: 0, changes: [], takes: true, ...more };
  group.receive(1, read(5, asked.template, { query: asked, transaction }));
  group.settle();
}

/** Claims the account `a`. */
function claimIn(group: TestingPartition, timeoutMs?: number): void {
  const claim = { timeoutMs, failuresMax: 3, detached: false };
  const more = { query: query(accounts, { claim }) };
  group.receive(1, take(group, operation(withSession(group), 1), accounts, more));
  group.settle();
  group.take('result');
}

test('T11: all tuples of a take share one limit for their comparisons with reservations [10.15]', (t) => {
  const [here] = newPair();
  const small = newTuple('document', [...Array<number>(1_000).fill(0), 'end']);
  put(here, ...Array<typeof small>(100).fill(small));
  for (const each of slowTemplates) counted(here, each, { conflicts: 1 });
  const order = { field: present(fieldPaths[0], 'a tag is a field'), isDescending: false };
  const all = query(template('document', any), { max: 100, order });
  t.true(comparedBy(() => takeIn(here, all, { age: 2 })) < comparedMax);
});

test('T11: after a conflict, a take of too few tuples keeps new matches away [15.3]', (t) => {
  const [here] = newPair();
  takeIn(here, query(accounts, { max: 10 }), { conflicts: 1 });
  commit(here, 20, part(here, [setting(1, 'new')]));
  t.deepEqual(answers(here), []);
});

test('T6: a commit locks nothing while it waits for a claim in another partition [15.6]', (t) => {
  const [here, there] = newPair();
  const third = newGroup(3);
  claimIn(there);
  const far = part(third, [writing(newTuple('mail'))]);
  commit(here, 10, part(here, [setting(1)]), part(there, [setting(1)]), far);
  pass(300, here, there, third);
  t.deepEqual([answers(here), here.state.intents.count, third.state.intents.count], [[], 0, 0]);
});

test('T4: no new intent prolongs a claim that is only waiting for an intent [15.1]', (t) => {
  const [here, there] = newPair();
  claimIn(there, 100);
  prepareAroundDeadline(here, there, 'a');
  t.is(there.state.intents.count, 1);
});

test('T11: after a conflict, a take waits for the writes in flight [15.3]', (t) => {
  const [here] = newPair();
  here.receive(1, write(here, undefined, newTuple('account', 'new', 1)));
  takeIn(here, query(accounts, { max: 10 }), { conflicts: 1 });
  t.deepEqual(found(here), [0, 1]);
});

test('T11: reads that have waited for a reservation continue in several turns [10.15]', (t) => {
  const [here] = newPair();
  checkOf(here, { age: 1, conflicts: 1 });
  const keys = ['a', ...Array(999).keys()].map((key) => encodeTuple(['account', key]));
  const transaction = { age: 2, conflicts: 1, changes: [], takes: false };
  for (let call = 1; call <= 100; call += 1)
    here.receive(1, { kind: 'get', call, space: testSpace, keys, transaction });
  here.nowMs += 200;
  here.leader?.tick();
  t.true(here.said.length < 100);
  while (here.leader?.hasSlices) here.settle();
  t.is(here.said.length, 100);
});

test('T11: long templates are compared with those of reservations only up to a limit [10.15]', (t) => {
  const [here] = newPair();
  const long = (end: number): Template => template('text', 'x'.repeat(60_000), end);
  for (let end = 0; end < 100; end += 1) counted(here, long(end), { conflicts: 1 });
  // It would wait for the last reservation, if it got that far.
  t.truthy(counted(here, long(99), { age: 2, conflicts: 1 }));
});

test('T11: reservations that overlap do not starve a take [15.3]', (t) => {
  const [here] = newPair();
  counted(here, accounts, { age: 20, conflicts: 1 });
  here.receive(1, take(here, operation(withSession(here), 1), accounts));
  pass(100, here);
  t.deepEqual(answers(here), []);
  counted(here, template('account', 'a', any), { age: 10, conflicts: 9 });
  pass(150, here);
  t.deepEqual(answers(here), ['1 handed']);
});

for (const how of ['is cancelled', 'loses its router'])
  test(`T11: a waiting read that ${how} gets no reservation [15.3]`, (t) => {
    const [here] = newPair();
    checkOf(here, { age: 1, conflicts: 1 });
    ask(here, { age: 2, conflicts: 9 });
    if (how === 'is cancelled') here.receive(1, { kind: 'cancel-read', call: 900 });
    else here.leader?.routerGone(1);
    commit(here, 20, part(here, [setting(20)]));
    pass(250, here);
    t.deepEqual(answers(here), ['20 committed']);
  });

test('T11: a take that arrives while a read waits for its turn also waits for its reservation [15.3]', (t) => {
  const [here] = newPair();
  const session = withSession(here);
  const transaction = { age: 1, conflicts: 1, changes: [], takes: false };
  here.receive(1, write(here, undefined, newTuple('in flight')));
  here.receive(1, read(5, accounts, { transaction }));
  here.receive(1, take(here, operation(session, 1), accounts));
  here.settle();
  t.deepEqual([found(here), answers(here)], [[0], ['1000000 written']]);
  pass(250, here);
  t.deepEqual(answers(here), ['1 handed']);
});

test('for quotas, a tuple that another part removes makes room only once [10.10]', (t) => {
  for (const added of [[], [writing(newTuple('account', 'b', 0))]]) {
    const [here, there] = newPair();
    const mail = part(here, [writing(newTuple('mail'))]);
    commit(here, 10, mail, part(there, [deleting('account', 'a'), ...added]));
    deliverBetween(here, there);
    t.is(here.growth?.tuples, added.length);
  }
});

test('T6: a stale read is a conflict, even if a tuple of another partition stays busy [15.6]', (t) => {
  for (const [isStale, reason] of [
    [true, 'CONFLICT'],
    [false, 'TUPLE_BUSY'],
  ] as const) {
    const [here, there] = newPair();
    const check = checkOf(there);
    claimIn(here);
    if (isStale) commit(there, 5, part(there, [setting(5)]));
    commit(here, 10, part(here, [setting(1)]), part(there, [writing(newTuple('mail'))], check));
    pass(5_500, here, there);
    t.deepEqual(answers(here), [`10 ${reason}`]);
    t.deepEqual([there.state.intents.count, there.state.tuples.counts().ready], [0, 1]);
  }
});

test('T7: a commit without changes waits for an intent that would change its read', (t) => {
  const [here, there] = newPair();
  const reads = [checkOf(there)];
  commit(here, 1, part(here, [setting(1)]), part(there, [setting(1)]));
  send(here, there);
  there.receive(1, { kind: 'validate', call: 7, space: testSpace, age: 9, reads, waits: false });
  there.settle();
  t.deepEqual(answers(there), []);
  pass(2_000, here, there);
  t.deepEqual(answers(there), ['7 CONFLICT']);
});

test('T10: a transaction without changes does not wound two writers in turns [15.3]', (t) => {
  const [here, there] = newPair();
  const third = newGroup(3);
  const reads = [checkOf(there), checkOf(there, {}, 'b')];
  commit(here, 20, part(here, [setting(1)]), part(there, [setting(1)]));
  commit(third, 30, part(third, [writing(newTuple('mail'))]), part(there, [setting(1, 'b')]));
  for (const home of [here, third]) send(home, there);
  there.receive(1, { kind: 'validate', call: 7, space: testSpace, age: 1, reads, waits: false });
  there.settle();
  // Each wound arrives before the vote, as it does if a third partition is slower.
  for (let round = 0; round < 4; round += 1) {
    for (const { to, message } of there.between.splice(0))
      if (message.kind !== 'vote') (to === here.partition ? here : third).receiveLeader(message);
    for (const home of [here, third]) {
      home.settle();
      send(home, there);
    }
  }
  t.deepEqual(answers(there), ['7 CONFLICT']);
  pass(2_000, here, there, third);
  t.deepEqual([answers(here), answers(third)], [['20 committed'], ['30 committed']]);
});
