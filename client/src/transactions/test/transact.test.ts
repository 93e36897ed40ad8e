/** The loop of a transaction, with servers that the tests play. */
import { mock } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { type ErrorReason, encodeTuple, encodeValue, type Value } from '@tuplet/proto';
import { StoredTuple, type TransactionInit } from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import { errorFor, type TupletError } from '../../base/error.ts';
import type { CallOptions } from '../../base/options.ts';
import { SpaceCalls } from '../../calls/space-calls.ts';
import { Space } from '../../space.ts';
import { t as m } from '../../tuples/template.ts';
import { type Committer, transact } from '../transact.ts';
import type { Transaction } from '../transaction.ts';

interface Sent {
  readonly name: string;
  readonly request: object;
  readonly transaction: TransactionInit;
  readonly options: CallOptions | undefined;
  readonly waitMs: number;
}

/** The tuples that a read finds, the place that it gets instead, or the error of a call. */
type Answer = readonly Value[][] | Uint8Array | TupletError;

const none = new Uint8Array();
const result = { kind: 'sum', value: encodeValue(4) };

/** Gives the next of its answers to each call, and then finds nothing. A check is the number of its call. */
class FakeClient {
  readonly location = { name: 'servers' };
  readonly sent: Sent[] = [];
  readonly space: Space = this.open('bank');
  readonly answers: (Answer | Promise<Answer>)[] = [];

  open(name: string): Space {
    return new Space(this as never, undefined as never, { name, isKnown: true } as never, false);
  }

  async send<Result>(
    name: string,
    request: object,
    options: CallOptions | undefined,
    read: (response: never, operation: never) => Result,
    waitMs = 0,
  ): Promise<Result> {
    const { transaction = {} } = request as { transaction?: TransactionInit };
    const check = Uint8Array.of(this.sent.length);
    this.sent.push({ name, request, transaction, options, waitMs });
    const answer = await (this.answers.shift() ?? []);
    if (answer instanceof Error) throw answer;
    if (answer instanceof Uint8Array)
      return read({ found: [], check: none, place: answer } as never, undefined as never);
    const found = answer.map((tuple) =>
      StoredTuple.decode(StoredTuple.encode({ tuple: encodeTuple(tuple) })),
    );
    return read(
      { found, count: found.length, check, place: none, result } as never,
      undefined as never,
    );
  }

  /** The place of each call, or 0. */
  get places(): number[] {
    return this.sent.map(({ transaction }) => transaction.place?.[0] ?? 0);
  }

  /** Each call as its name, the kinds of its changes, and its checks. */
  get story(): string[] {
    return this.sent.map(({ name, transaction: { changes = [], checks = [] } }) =>
      [name, ...changes.map(({ kind }) => kind?.kind), ...checks.map(String)].join(' '),
    );
  }
}

mock.method(
  SpaceCalls.prototype,
  'send',
  function send(this: SpaceCalls, ...call: Parameters<FakeClient['send']>) {
    return (this.host as unknown as FakeClient).send(...call);
  },
);

function answering(...answers: FakeClient['answers']): FakeClient {
  const client = new FakeClient();
  client.answers.push(...answers);
  return client;
}

const failure = (reason: ErrorReason, field?: string) => errorFor(reason, 'why', { field });
const conflict = failure('CONFLICT');
const place = (number: number) => Uint8Array.of(number);
const mustWait = (number: number) =>
  errorFor('MUST_WAIT', 'why', { field: 'transaction.changes[0]', place: place(number) });
const seat = ['seat', m.int] as const;

test('reads carry the earlier changes and checks, and one commit has them all [15.2, 15.13]', async (t) => {
  const client = answering([['seat', 4]]);
  const result = await client.space.transact(async (tx) => {
    tx.put(['a', 1]);
    const [, number] = await tx.take(seat);
    await tx.count(seat);
    tx.write(['b', number]);
    return number;
  });
  t.is(result, 4);
  t.deepEqual(client.story, ['read put', 'count put take 0', 'commit put take write 0 1']);
});

test('a transaction without reads and changes sends nothing', async (t) => {
  const client = answering();
  t.is(await client.space.transact(() => 5), 5);
  t.deepEqual(client.story, []);
});

test('a take sees a parallel one, so that both cannot get the same tuple', async (t) => {
  const client = answering([['seat', 1]], [['seat', 2]]);
  await client.space.transact((tx) => Promise.all([tx.take(seat), tx.take(seat)]));
  t.deepEqual(client.story, ['read', 'read take 0', 'commit take take 0 1']);
});

test('after a conflict, the function runs again with the same id and nothing of its last run [15.3]', async (t) => {
  const client = answering([], conflict, conflict, [['seat', 1]]);
  const result = await client.space.transact(async (tx) => {
    tx.write(['a']);
    return await tx.count(seat).catch(() => 'the function has seen a conflict');
  });
  t.is(result, 1);
  t.deepEqual(client.story, [
    'count write',
    'commit write 0',
    'count write',
    'count write',
    'commit write 3',
  ]);
  const transactions = client.sent.map(({ transaction }) => transaction);
  t.deepEqual(
    transactions.map(({ conflicts }) => conflicts),
    [0, 0, 1, 2, 2],
  );
  t.is(new Set(transactions.map(({ id }) => id)).size, 1);
});

test('the error of a discarded run never reaches the caller [15.3]', async (t) => {
  const client = answering([], conflict, [['seat', 1]]);
  const result = await client.space.transact(async (tx) => {
    tx.write(['a']);
    if ((await tx.count(seat)) === 0) throw new Error('an outdated read');
    return 'done';
  });
  t.is(result, 'done');
  t.deepEqual(client.story, ['count write', 'commit 0', 'count write', 'commit write 2']);
});

test('if the function throws after valid reads, the caller gets that error, and nothing changes [15.1]', async (t) => {
  const client = answering();
  const error = new Error('too little money');
  const transaction = client.space.transact(async (tx) => {
    await tx.count(seat);
    tx.write(['a']);
    throw error;
  });
  await t.throwsAsync(transaction, { is: error });
  t.deepEqual(client.story, ['count', 'commit 0']);
});

test('a function that returns before its read has an answer changes nothing', async (t) => {
  const client = answering(turn([]));
  let read: Promise<number> | undefined;
  const transaction = client.space.transact((tx) => {
    read = tx.count(seat);
    tx.write(['a']);
  });
  const error = await t.throwsAsync(transaction, { message: /await each read/ });
  t.like(error, { reason: 'REQUEST_INVALID', definite: true });
  t.like(await t.throwsAsync(read as Promise<number>), { reason: 'RUN_DISCARDED' });
  t.deepEqual(client.story, ['count']);
});

test('a take that is not awaited causes no unhandled rejection if it fails later', async (t) => {
  const client = answering(turn(conflict));
  await t.throwsAsync(
    client.space.transact((tx) => void tx.take(seat)),
    { message: /await each read/ },
  );
  await turn();
  t.deepEqual(client.story, ['read']);
});

test('`tx` cannot be used after its function has ended', async (t) => {
  const client = answering();
  const [tx] = await client.space.transact((each) => [each] as [Transaction]);
  t.throws(() => tx.write(['a']), { message: /^write: the transaction has ended/ });
  await t.throwsAsync(tx.count(seat), { message: /^count: the transaction has ended/ });
  t.deepEqual(client.story, []);
});

test('a run that catches its wait is discarded, and the function runs again when its reads have changed [15.10, 15.13]', async (t) => {
  const client = answering([], conflict, [['seat', 7]]);
  const ends: unknown[] = [];
  await client.space.transact(async (tx) => {
    tx.write(['a']);
    try {
      ends.push(await tx.take(seat));
    } catch (error) {
      ends.push((error as TupletError).reason);
    } finally {
      ends.push('finally');
    }
  });
  t.deepEqual(ends, ['RUN_DISCARDED', 'finally', ['seat', 7], 'finally']);
  t.deepEqual(client.story, ['read write', 'commit 0', 'read write', 'commit write take 2']);
  t.deepEqual(
    client.sent.map(({ waitMs }) => waitMs),
    [0, Number.POSITIVE_INFINITY, 0, 0],
  );
  t.is(client.sent[2]?.transaction.conflicts, 0, 'a wait is no conflict');
});

test('a take of too few tuples waits, and its error names the template after `waitMs` [15.10]', async (t) => {
  const client = answering([['seat', 1]]);
  const transaction = client.space.transact((tx) => tx.takeMany(seat, { min: 2 }), {
    waitMs: 60_000,
  });
  const error = await t.throwsAsync<TupletError>(transaction, {
    message: /waited for 60000 ms, .* or a limit of their definition/,
  });
  t.is(error.reason, 'TUPLE_MISSING');
  t.is(error.condition, seat);
  t.deepEqual(client.story, ['read', 'read take 0', 'commit 0 1']);
  const { waitMs = 0 } = client.sent[2] ?? {};
  t.true(waitMs > 0 && waitMs <= 60_000);
});

test('only the verbs that can wait say so, with the number of tuples that they lack', async (t) => {
  const client = answering(...Array(8).fill([['seat', 1]]));
  await client.space.transact(async (tx) => {
    await tx.read(seat);
    await tx.take(seat);
    await tx.readIfExists(seat);
    await tx.takeIfExists(seat);
    await tx.readMany(seat);
    await tx.takeMany(seat, { limit: 2 });
    await tx.takeMany(seat, { min: 2 });
  });
  t.like(
    client.sent.map(({ request }) => request),
    [1, 1, 0, 0, 0, 0, 2, 1, 0].map((min) => ({ min, willWait: min > 0 })),
  );
});

test('a transaction waits with its place, and keeps the latest one through conflicts', async (t) => {
  const found = [['seat', 1]];
  const client = answering(place(7), conflict, found, conflict, place(8), conflict, found);
  await client.space.transact((tx) => tx.take(seat));
  t.deepEqual(client.story.slice(0, 2), ['read', 'commit']);
  t.like(client.sent[1]?.request, { awaitConflict: true });
  t.deepEqual(client.places, [0, 7, 7, 7, 7, 8, 8, 8]);
});

test('`retry` waits without the place of an earlier run, but keeps it', async (t) => {
  const found = [['seat', 1]];
  const client = answering(place(7), conflict, found, conflict, [['seat', 2]]);
  await client.space.transact(async (tx) => (await tx.read(seat))[1] === 2 || tx.retry());
  t.deepEqual(client.places, [0, 7, 7, 0, 7, 7]);
});

test('after MUST_WAIT, a transaction waits with its checks and that place, and runs again', async (t) => {
  const client = answering([], mustWait(7), conflict);
  await client.space.transact(async (tx) => {
    await tx.count(seat);
    tx.increment(seat, 1, -1, { wait: true });
  });
  t.deepEqual(client.story, [
    'count',
    'commit increment 0',
    'commit 0',
    'count',
    'commit increment 3',
  ]);
  t.deepEqual(client.places, [0, 0, 7, 7, 7]);
  t.like(client.sent[1]?.transaction.changes, [{ kind: { value: { willWait: true } } }]);
});

test('a job waits without its worker, and starts with the place of its claim', async (t) => {
  const sent: unknown[] = [];
  const left = new Error('the job waits');
  const committer: Committer = {
    place: place(6),
    firstChange: 0,
    commit: (transaction) => Promise.reject(sent.push(transaction.place) && mustWait(7)),
    wait: (wait) => Promise.reject(sent.push(wait) && left),
  };
  await t.throwsAsync(
    transact({} as SpaceCalls, () => {}, {}, committer),
    { is: left },
  );
  t.deepEqual(sent, [place(6), { checks: [], place: place(7) }]);
});

test.serial(
  'at the end of its wait, a transaction runs once more, and then gives up',
  async (t) => {
    const pass = handClock(t);
    const late = turn()
      .then(() => pass(60_000))
      .then(() => conflict);
    const client = answering(mustWait(7), late, mustWait(7));
    const transaction = client.space.transact((tx) => tx.increment(seat, 1, -1, { wait: true }), {
      waitMs: 60_000,
    });
    t.like(await t.throwsAsync(transaction), { reason: 'TUPLE_MISSING', condition: seat });
    t.deepEqual(
      client.sent.map(({ waitMs }) => waitMs),
      [0, 60_000, 0, 0],
    );
    t.is(client.sent[2]?.transaction.conflicts, 0);
    t.like(client.sent[3]?.request, { awaitConflict: true });
  },
);

test('an increment of the space that waits returns the sum, or undefined after `waitMs`', async (t) => {
  const client = answering(mustWait(7), conflict);
  t.is(await client.space.increment(seat, 1, -1, { wait: true }), 4);
  t.deepEqual(client.places, [0, 7, 7]);
  t.is(await answering(mustWait(7)).space.increment(seat, 1, -1, { waitMs: 0 }), undefined);
});

test('`takeMany` without a limit continues until no match is left', async (t) => {
  const client = answering(Array(1_000).fill(['seat', 1]), [['seat', 2]]);
  t.is((await client.space.transact((tx) => tx.takeMany(seat))).length, 1_001);
  t.deepEqual(client.story, [
    'read',
    'read take 0',
    'read take take 0 1',
    'commit take take 0 1 2',
  ]);
  const { space } = answering(...Array(11).fill(Array(1_000).fill(['seat', 1])));
  await t.throwsAsync(
    space.transact((tx) => tx.takeMany(seat)),
    { message: /more than 10000 tuples match; pass a limit/ },
  );
});

test('an option of the whole transaction in a call of `tx` says where it belongs', async (t) => {
  await t.throwsAsync(
    answering().space.transact((tx) => tx.take(seat, { waitMs: 5 } as never)),
    { message: /waitMs belongs to the whole transaction: .*transact\(run, { waitMs }\)/ },
  );
});

test('`retry` without a read is rejected, because it would wait forever', async (t) => {
  await t.throwsAsync(
    answering().space.transact((tx) => tx.retry()),
    { message: /read first/ },
  );
});

test('the error of a change has the template or the tuple that the program has passed [15.4]', async (t) => {
  const conditions = [
    ['name', 'ann'],
    ['stock', m.atLeast(1)],
  ] as const;
  for (const [at, reason] of (['KEY_EXISTS', 'CONDITION_FAILED'] as const).entries()) {
    const client = answering(failure(reason, `transaction.changes[${at + 1}]`));
    const transaction = client.space.transact((tx) => {
      tx.delete('a', 1);
      tx.write(conditions[0]);
      tx.increment(conditions[1], 1, -1);
    });
    const error = await t.throwsAsync<TupletError>(transaction);
    t.is(error.reason, reason);
    t.is(error.condition, conditions[at]);
    t.is(client.sent.length, 1);
  }
});

test('a commit with an unknown outcome is not repeated', async (t) => {
  const client = answering(failure('OUTCOME_UNKNOWN'));
  const error = await t.throwsAsync(client.space.transact((tx) => tx.write(['a'])));
  t.like(error, { reason: 'OUTCOME_UNKNOWN', definite: false });
  t.deepEqual(client.story, ['commit write']);
});

test('a call of the space inside its transaction is rejected, also after an await [15.11]', async (t) => {
  const client = answering();
  const { space } = client;
  const sameSpace = client.open('bank');
  const mistakes: Record<string, () => unknown> = {
    write: () => space.write(['a']),
    put: () => sameSpace.put(['a', 1]),
    get: () => space.get('a', 1),
    take: () => space.take(seat),
    claim: () => space.claim(seat),
    increment: () => space.increment(seat, 1),
    readEach: () => space.readEach(seat).next(),
    transact: () => space.transact(() => {}),
  };
  for (const [name, mistake] of Object.entries(mistakes)) {
    const transaction = space.transact(async (tx) => {
      tx.write(['a']);
      await turn();
      await mistake();
    });
    const message = new RegExp(`space\\.${name} was called inside a transaction.* use \`tx\``);
    t.like(await t.throwsAsync(transaction, { message }, name), { reason: 'REQUEST_INVALID' });
  }
  t.deepEqual(client.story, []);
});

test('other spaces, other tasks and later callbacks can make calls while a transaction runs', async (t) => {
  const client = answering();
  const counts: Promise<number>[] = [];
  const transaction = client.space.transact(async () => {
    counts.push(client.open('other').count(seat));
    await turn();
    counts.push(turn().then(() => client.space.count(seat)));
  });
  counts.push(client.space.count(seat));
  await transaction;
  t.deepEqual(await Promise.all(counts), [0, 0, 0]);
});

/** Stops the clock of `performance`. Returns a function that moves it by some ms. */
function handClock(t: ExecutionContext): (ms: number) => void {
  let nowMs = 0;
  const now = mock.method(performance, 'now', () => nowMs);
  t.teardown(() => now.mock.restore());
  return (ms) => {
    nowMs += ms;
  };
}

test.serial(
  'a transaction that still conflicts at its timeout says what to do [15.11]',
  async (t) => {
    const pass = handClock(t);
    const client = answering(
      conflict,
      conflict,
      turn()
        .then(() => pass(400))
        .then(() => conflict),
    );
    const transaction = client.space.transact(
      (tx) => {
        pass(300);
        tx.write(['a']);
      },
      { timeoutMs: 1_000 },
    );
    const error = await t.throwsAsync(transaction, {
      message: /after 3 conflicts: why; .*tx\.increment/,
    });
    t.like(error, { reason: 'CONFLICT', definite: true });
    t.deepEqual(
      client.sent.map(({ options }) => options?.timeoutMs),
      [700, 400, 100],
    );
  },
);

test.serial('a function that outlasts the timeout commits nothing [15.11]', async (t) => {
  const pass = handClock(t);
  const client = answering();
  const transaction = client.space.transact((tx) => {
    tx.write(['a']);
    pass(30_000);
  });
  t.like(await t.throwsAsync(transaction), { code: 'DEADLINE_EXCEEDED', definite: true });
  t.deepEqual(client.story, []);
});

test.serial(
  'a wait renews the default timeout, but not one that the program has passed',
  async (t) => {
    const pass = handClock(t);
    const waitLong = (options: CallOptions): Promise<unknown> => {
      const changed = turn()
        .then(() => pass(60_000))
        .then(() => conflict);
      return answering([], changed, [['seat', 1]]).space.transact((tx) => tx.take(seat), options);
    };
    t.deepEqual(await waitLong({}), ['seat', 1]);
    t.like(await t.throwsAsync(waitLong({ timeoutMs: 50_000 })), {
      code: 'DEADLINE_EXCEEDED',
      definite: true,
    });
  },
);

test('the signal of a transaction reaches its reads, its wait and its commit', async (t) => {
  const client = answering([], conflict, [['seat', 1]]);
  const { signal } = new AbortController();
  await client.space.transact((tx) => tx.take(seat), { signal });
  t.deepEqual(
    client.sent.map(({ options }) => options?.signal === signal),
    [true, true, true, true],
  );
});

test('after the end of its wait, a transaction gets holds, so that it ends [15.10]', async (t) => {
  const client = answering([], conflict);
  const waiting = client.space.transact((tx) => tx.take(seat), { waitMs: 0 });
  await t.throwsAsync(waiting, { message: /too few tuples/ });
  t.is(client.sent.at(-1)?.transaction.conflicts, 1);
});

test.serial(
  'waiting for room does not count towards the timeout of a job [10.4, 15.3]',
  async (t) => {
    const now = mock.method(performance, 'now', () => 0);
    t.teardown(() => now.mock.restore());
    let commits = 0;
    const commit = async (): Promise<void> => {
      await turn();
      commits += 1;
      now.mock.mockImplementation(() => commits * 60_000);
      if (commits < 3) throw conflict;
    };
    const wait = (): Promise<never> => new Promise(() => {});
    await transact({} as SpaceCalls, () => {}, {}, { commit, wait, firstChange: 1 });
    t.is(commits, 3);
  },
);
