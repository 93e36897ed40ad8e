/** A call that begins after a commit sees it, even if its partition has not yet learned the outcome (protocol T14). */
import { setTimeout as pause } from 'node:timers/promises';
import { t as m, type Space, type Transaction } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { OutboxMessages } from '../../src/core/partition-leader/tuples/outbox-delivery.ts';
import { advanceUntil, type House, startHouse } from './house.ts';

const jobs = ['job', m.int, m.int] as const;
/** In real ms. A call that does not wait for the outcome ends much sooner. */
const heldMs = 100;

/** A commit of records is answered early without a lock on their tag. */
async function start(t: ExecutionContext, priority?: number): Promise<House> {
  const needsOneLayout = 'after a split between keys, the order of records is inexact';
  const house = await startHouse(t, { needsOneLayout });
  await house.space.define('job', { key: 1, unique: true, ...(priority && { priority }) });
  return house;
}

/** Commits changes whose home is elsewhere, and begins a call while their outcome is held back. */
async function rightAfter<Result>(
  t: ExecutionContext,
  { node, space, server }: House,
  change: (tx: Transaction) => unknown,
  call: () => Promise<Result>,
): Promise<Result> {
  await space.write(['ledger', 0]);
  const { receive } = OutboxMessages.prototype;
  const held: (() => void)[] = [];
  const release = (): void => {
    OutboxMessages.prototype.receive = receive;
    for (const run of held.splice(0)) run();
  };
  t.teardown(release);
  let result: Result | undefined;
  const run = async (): Promise<void> => {
    OutboxMessages.prototype.receive = function (message) {
      // The next attempt of the transaction would wait for the intent of an aborted one.
      if (message.outboxMessages.every(({ resolution }) => resolution?.commits === false))
        receive.call(this, message);
      else held.push(() => receive.call(this, message));
    };
    await space.transact(async (tx) => {
      await change(tx);
      tx.increment(['ledger', m.int], 1);
    });
    const calling = call();
    await Promise.race([calling, pause(heldMs)]);
    release();
    result = await advanceUntil(node, calling);
  };
  await (server.withoutChurn?.(run) ?? run());
  return result as Result;
}

const takes: Record<string, (space: Space) => Promise<unknown>> = {
  take: (space) => space.take(jobs),
  takeIfExists: (space) => space.takeIfExists(jobs),
  claim: async (space) => (await space.claim(jobs)).tuple,
  'take of any tag': (space) => space.take([m.string, m.int, m.int]),
  'take in a transaction': (space) => space.transact((tx) => tx.take(jobs)),
};

for (const [name, take] of Object.entries(takes)) {
  test.serial(`${name} gets the tuple of a commit before a newer one [15.1]`, async (t) => {
    const house = await start(t);
    const { space } = house;
    const later = (): Promise<unknown> => space.write(['job', 2, 0]).then(() => take(space));
    t.deepEqual(await rightAfter(t, house, (tx) => tx.write(['job', 1, 0]), later), ['job', 1, 0]);
  });

  test.serial(`${name} gets the urgent job of a commit before an older one [15.1]`, async (t) => {
    const house = await start(t, 2);
    const { space } = house;
    await space.write(['job', 1, 0]);
    const write = (tx: Transaction): void => tx.write(['job', 2, 9]);
    t.deepEqual(await rightAfter(t, house, write, () => take(space)), ['job', 2, 9]);
  });

  test.serial(`${name} does not pass a record that a commit has changed [15.1]`, async (t) => {
    const house = await start(t);
    const { space } = house;
    await space.writeMany([1, 2].map((id) => ['job', id, 0]));
    const put = (tx: Transaction): void => tx.put(['job', 1, 5]);
    t.deepEqual(await rightAfter(t, house, put, () => take(space)), ['job', 1, 5]);
  });
}

test.serial('a waiting take gets the tuple of a commit before a newer one [15.1]', async (t) => {
  const house = await start(t);
  const { space, node } = house;
  const taking = space.take(jobs);
  await node.advance(20);
  const later = (): Promise<unknown> => space.write(['job', 2, 0]).then(() => taking);
  t.deepEqual(await rightAfter(t, house, (tx) => tx.write(['job', 1, 0]), later), ['job', 1, 0]);
});

for (const priority of [undefined, 2])
  test.serial(
    `a waiting take gets the record that a commit has made a match, by ${priority ? 'priority' : 'age'} [15.1]`,
    async (t) => {
      const house = await start(t, priority);
      const { space, node } = house;
      await space.write(['job', 1, 0]);
      const taking = space.take(['job', m.int, m.atLeast(1)]);
      await node.advance(20);
      const later = (): Promise<unknown> => space.write(['job', 2, 1]).then(() => taking);
      t.deepEqual(await rightAfter(t, house, (tx) => tx.put(['job', 1, 9]), later), ['job', 1, 9]);
    },
  );

test.serial(
  'a waiting take gets the urgent job of a commit before an older record [15.1]',
  async (t) => {
    const house = await start(t, 2);
    const { space, node } = house;
    await space.write(['job', 1, 0]);
    const taking = space.take(['job', m.int, m.atLeast(1)]);
    await node.advance(20);
    const later = (): Promise<unknown> => space.put(['job', 1, 1]).then(() => taking);
    t.deepEqual(await rightAfter(t, house, (tx) => tx.write(['job', 2, 9]), later), ['job', 2, 9]);
  },
);

test.serial(
  'a waiting claim gets the urgent job of a commit when a limit admits one [7.11]',
  async (t) => {
    const needsOneLayout = 'it holds back the messages that a merge needs';
    const house = await startHouse(t, { needsOneLayout });
    const { space, node } = house;
    await space.define('job', { key: 1, unique: true, priority: 2, concurrency: { total: 1 } });
    await space.writeMany([1, 2].map((id) => ['job', id, 0]));
    const running = await space.claim(jobs);
    const waiting = space.claim(jobs);
    await node.advance(20);
    const later = (): Promise<unknown> =>
      running.complete().then(async () => (await waiting).tuple);
    t.deepEqual(await rightAfter(t, house, (tx) => tx.write(['job', 3, 9]), later), ['job', 3, 9]);
  },
);

/** Each returns the number of jobs that it sees. */
const listings: Record<string, (house: House) => Promise<number>> = {
  count: ({ space }) => space.count(jobs),
  readMany: async ({ space }) => (await space.readMany(jobs)).length,
  takeMany: async ({ space }) => (await space.takeMany(jobs)).length,
  delete: ({ space }) => space.delete(jobs),
  async readEach({ space }) {
    let count = 0;
    for await (const _ of space.readEach(jobs)) count += 1;
    return count;
  },
  async view({ space }) {
    await using view = await space.view(jobs);
    return view.size;
  },
  async describeCluster({ client, space }) {
    const { spaces } = await client.admin.describeCluster({ withSpaces: true });
    const { tags = [] } = spaces.find(({ name }) => name === space.name) ?? {};
    return tags.find(({ tag }) => tag === 'job')?.records ?? 0;
  },
};

for (const [name, list] of Object.entries(listings))
  test.serial(`${name} includes the tuple of a commit [15.1]`, async (t) => {
    const house = await start(t);
    await house.space.write(['job', 1, 0]);
    const write = (tx: Transaction): void => tx.write(['job', 2, 0]);
    t.is(await rightAfter(t, house, write, () => list(house)), 2);
  });

test.serial('the history has the job that a commit has completed [15.1]', async (t) => {
  const house = await start(t);
  const { space, client } = house;
  await client.admin.setSpaceQuotas(space.name, { keepDone: '1d' });
  await space.write(['job', 1, 0]);
  const claim = await space.claim(jobs);
  const search = async (): Promise<unknown> => {
    for await (const { tuple } of space.jobs.history(jobs)) return tuple;
    return undefined;
  };
  t.deepEqual(await rightAfter(t, house, (tx) => tx.complete(claim), search), ['job', 1, 0]);
});

test.serial('a new named reader gets no event of an earlier commit [15.1]', async (t) => {
  const house = await start(t);
  const { space, node } = house;
  const create = (): Promise<void> => space.readers.create('audit', jobs);
  await rightAfter(t, house, (tx) => tx.write(['job', 1, 0]), create);
  await node.advance(1_000);
  t.is(await space.count(['tuplet/event', 'audit', m.rest]), 0);
});

for (const [name, definition] of Object.entries({
  'without a key': {},
  'with an equal key': { key: 2 },
  'of a tag that cannot split': { key: 1, unique: true, split: false },
}))
  test.serial(
    `the event of a commit comes before that of a later write ${name} [8.4]`,
    async (t) => {
      const house = await startHouse(t);
      const { space } = house;
      await space.define('job', definition);
      const events = space.notify(['job', m.int, 0]);
      await events.ready;
      const write = (tx: Transaction): void => tx.write(['job', 1, 0]);
      await rightAfter(t, house, write, () => space.write(['job', 2, 0]));
      t.like((await events[Symbol.asyncIterator]().next()).value, { tuple: ['job', 1, 0] });
    },
  );

test.serial('the event of a record comes first for a named reader, too [12.3]', async (t) => {
  const house = await start(t);
  const { space } = house;
  await space.readers.create('audit', jobs, { kinds: ['written'] });
  await rightAfter(
    t,
    house,
    (tx) => tx.write(['job', 1, 0]),
    () => space.write(['job', 2, 0]),
  );
  const events = ['tuplet/event', 'audit', m.any, m.list(...jobs), m.rest] as const;
  t.deepEqual((await advanceUntil(house.node, space.take(events)))[3], ['job', 1, 0]);
});

test.serial(
  'the completion of a job is answered before its partition has the outcome [15.1]',
  async (t) => {
    const house = await startHouse(t);
    const { space } = house;
    await space.write(['job', 1, 0]);
    const claim = await space.claim(jobs);
    const finish = (tx: Transaction): void => {
      tx.complete(claim);
      tx.write(['result', 1]);
    };
    const tags = () => space.readMany([m.oneOf('job', 'result'), m.rest]);
    t.deepEqual(await rightAfter(t, house, finish, tags), [['result', 1]]);
  },
);

test.serial('concurrent commits keep the order of their events [8.4]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['ledger', 0]);
  const events = space.notify(jobs);
  await events.ready;
  const rounds = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9];
  const writeAll = async (writer: number): Promise<void> => {
    for (const round of rounds) {
      await space.transact((tx) => {
        tx.increment(['ledger', m.int], 1);
        tx.write(['job', writer, 2 * round]);
      });
      await space.write(['job', writer, 2 * round + 1]);
    }
  };
  const writers = [0, 1, 2];
  await Promise.all(writers.map(writeAll));
  const next = writers.map(() => 0);
  for await (const { tuple } of events) {
    const [writer, number] = [Number(tuple[1]), Number(tuple[2])];
    t.is(number, next[writer] ?? 0);
    next[writer] = number + 1;
    if (next.every((count) => count === 2 * rounds.length)) break;
  }
});

const reads: Record<string, readonly [(space: Space) => Promise<unknown>, unknown]> = {
  read: [(space) => space.read(jobs), ['job', 1, 0]],
  readMany: [
    (space) => space.readMany(jobs, { min: 2 }),
    [
      ['job', 1, 0],
      ['job', 2, 0],
    ],
  ],
  'a sorted read': [(space) => space.readIfExists(jobs, { orderBy: 1 }), ['job', 1, 0]],
  min: [(space) => space.min(jobs, 1), 1],
};

for (const [name, [read, expected]] of Object.entries(reads))
  test.serial(`${name} sees a commit, although a later write wakes it [15.1]`, async (t) => {
    const house = await start(t);
    const { space } = house;
    await space.write(['job', 0, 0]);
    const replace = (tx: Transaction): void => {
      tx.delete('job', 0);
      tx.write(['job', 1, 0]);
    };
    const found = await rightAfter(t, house, replace, async () => {
      const reading = read(space);
      await pause(heldMs / 4);
      await space.write(['job', 2, 0]);
      return reading;
    });
    t.deepEqual(found, expected);
  });

test.serial('a waiting read gets the tuple of a commit before a newer one [15.1]', async (t) => {
  const house = await start(t);
  const { space, node } = house;
  const reading = space.read(jobs);
  await space.count(jobs);
  await rightAfter(
    t,
    house,
    (tx) => tx.write(['job', 1, 0]),
    () => space.write(['job', 2, 0]),
  );
  t.deepEqual(await advanceUntil(node, reading), ['job', 1, 0]);
});

test.serial('a waiting take gets its match before the next change removes it [3.27]', async (t) => {
  const house = await start(t);
  const { space, node } = house;
  await space.write(['job', 1, 0]);
  const waiting = space.take(['job', 1, 1]);
  await space.count(jobs);
  const deleted = await rightAfter(
    t,
    house,
    (tx) => tx.put(['job', 1, 1]),
    () => space.delete('job', 1),
  );
  t.is(deleted, 0);
  t.deepEqual(await advanceUntil(node, waiting), ['job', 1, 1]);
});

test.serial('a loop of commits does not starve a take of their tuples [3.27]', async (t) => {
  const { space, node } = await startHouse(t);
  await space.write(['ledger', 0]);
  let isTaken = false;
  const waiting = space.take(jobs).then(() => {
    isTaken = true;
  });
  let commits = 0;
  for (; !isTaken && commits < 50; commits += 1)
    await advanceUntil(
      node,
      space.transact((tx) => {
        tx.increment(['ledger', m.int], 1);
        tx.write(['job', commits, 0]);
      }),
    );
  await waiting;
  t.true(commits < 10, `${commits} commits`);
});

test.serial('an increment changes the oldest match after a commit [3.11]', async (t) => {
  const house = await startHouse(t);
  const { space } = house;
  await space.writeMany([
    ['job', 1, 0],
    ['job', 2, 5],
  ]);
  const raise = (tx: Transaction): void => tx.increment(['job', 1, m.int], 2, 7);
  t.is(
    await rightAfter(t, house, raise, () => space.increment(['job', m.int, m.atLeast(5)], 2)),
    8,
  );
});

test.serial('a redrive finds the job that a commit has repaired [5.29]', async (t) => {
  const house = await start(t);
  const { space } = house;
  await space.write(['job', 1, 0]);
  await (await space.claim(jobs)).fail('no luck', { retry: false });
  const repair = (tx: Transaction): void => tx.put(['job', 1, 1]);
  t.is(await rightAfter(t, house, repair, () => space.jobs.redrive(['job', m.int, 1])), 1);
});
