/** Cases for transactions and increments that wait for their turn. */
import type { Remote, RemoteRun } from '../driver.ts';
import { allowMistake, done, type Features, type Fixture, job } from '../fixture.ts';
import { connectWithStock, stock, transact } from './transactions.ts';

const seats = (...numbers: number[]) => numbers.map((number) => ['seat', number] as const);

/** The arguments of an increment that subtracts this many pens, if they are there. */
function sale(amount: unknown): object {
  return { template: ['stock', 'pen', `>=${amount}`], field: 2, delta: -Number(amount) };
}

/** Starts a worker for `['job', amount]`, which waits for that many pens and writes `['done', amount]`. */
async function startSeller(client: Remote): Promise<Remote> {
  const worker = await client.create('worker', { template: ['job', '...'], concurrency: 4 });
  return worker.serve('handler', async (run) => {
    const [, amount, ...others] = run.tuples[0] ?? [];
    const sell = async (tx: RemoteRun): Promise<void> => {
      await tx.call('tx.increment', { ...sale(amount), wait: true });
      await tx.call('tx.write', { tuple: ['done', amount, ...others] });
    };
    await transact(run, sell, 'claim.complete', { catch: true }).value();
  });
}

/** Writes jobs one after the other, each when the earlier ones wait. */
async function enqueue(f: Fixture, jobs: readonly (readonly [string, ...number[]])[]) {
  for (const [at, each] of jobs.entries()) {
    await f.space.write(each);
    await f.expect(jobs.slice(0, at + 1), 'waiting');
  }
}

export const waitQueueFeatures: Features = {
  'wait queues': {
    async 'a job whose increment waits frees its worker, and runs again in its turn'(t, f) {
      const worker = await startSeller(await connectWithStock(f, 0));
      await enqueue(f, [['job', 3]]);
      await f.space.put(stock(2));
      await allowMistake();
      await f.space.put(stock(4));
      await f.expect([stock(1), ['done', 3]]);
      f.expectRuns(worker, 'handler', 2);
      t.deepEqual(worker.received('failure'), []);
    },

    async 'an increment can wait in `claim.transact`'(t, f) {
      await connectWithStock(f, 0);
      const borrow = (tx: Remote) => tx.call('tx.increment', { ...sale(1), wait: true });
      const worker = await f.serveJob(async (run) => {
        await transact(run, borrow, 'claim.transact', { name: 'borrow', catch: true }).value();
        return [done];
      });
      await f.expect([job], 'waiting');
      await f.space.put(stock(1));
      await f.expect([stock(0), done]);
      t.deepEqual(worker.received('failure'), []);
    },

    async 'an increment can wait in a call, which returns the sum'(t, f) {
      const client = await connectWithStock(f, 1);
      t.is(await client.call('increment', sale(2)), null);
      const increment = client.send('increment', { ...sale(2), wait: true });
      await allowMistake();
      await f.space.put(stock(7));
      t.is(await increment.value(), 5);
      t.is(await client.call('increment', { ...sale(2), waitMs: 0 }), 3);
    },

    async 'an increment that times out or is cancelled changes nothing'(t, f) {
      const client = await connectWithStock(f, 0);
      const last = { template: stock(1), field: 2, delta: -1, wait: true };
      const sell = (tx: Remote) => tx.call('tx.increment', last);
      for (const waitMs of [0, 300]) {
        t.is(await client.call('increment', { ...sale(1), waitMs }), null);
        const { error } = await transact(client, sell, 'transact', { waitMs }).next('answer');
        t.like(error, { reason: 'TUPLE_MISSING', condition: stock(1) });
      }
      const increment = client.send('increment', last);
      await allowMistake();
      await increment.call('abort');
      await t.throwsAsync(increment.value());
      await f.space.put(stock(1));
      await allowMistake();
      await f.expect([stock(1)]);
    },

    async 'a delivery wakes only the waiting job with the highest priority'(_, f) {
      await f.space.define('job', { priority: 2 });
      const worker = await startSeller(await connectWithStock(f, 0));
      const [low, high, middle] = [
        ['job', 1, 1],
        ['job', 1, 9],
        ['job', 1, 5],
      ] as const;
      await enqueue(f, [low, high, middle]);
      await f.space.put(stock(1));
      await f.expect([stock(0), low, middle, ['done', 1, 9]]);
      await f.space.put(stock(1));
      await f.expect([stock(0), low, ['done', 1, 9], ['done', 1, 5]]);
      f.expectRuns(worker, 'handler', 5);
    },

    async 'a small request passes a large one that does not fit'(_, f) {
      await startSeller(await connectWithStock(f, 1));
      await enqueue(f, [['job', 3]]);
      await f.space.write(job);
      await f.expect([stock(0), ['job', 3], done]);
    },

    async 'with `overtake: false`, it waits behind the large one'(t, f) {
      const client = await f.connect();
      const tags = ['stock'];
      const definition = { key: 1, unique: true, overtake: false };
      await client.call('define', { tags, definition });
      t.deepEqual(await f.space.definitions(), [{ tags, ...definition, version: 1 }]);
      await f.space.put(stock(1));
      await startSeller(client);
      await enqueue(f, [['job', 3], job]);
      await f.space.put(stock(3));
      await f.expect([stock(0), job, ['done', 3]]);
      await f.space.put(stock(1));
      await f.expect([stock(0), done, ['done', 3]]);
    },

    async '`tx.takeMany` with `min` runs again only when there are enough'(t, f) {
      await f.space.writeMany(seats(1));
      const takeThree = async (tx: Remote) =>
        String(await tx.call('tx.takeMany', { template: ['seat', '?'], min: 3, limit: 3 }));
      const transaction = transact(await f.connect(), takeThree);
      await f.until(async () => transaction.received('transaction').length > 0, true);
      await allowMistake();
      await f.space.writeMany(seats(2));
      await allowMistake();
      await f.space.writeMany(seats(3, 4));
      t.is(await transaction.value(), String(seats(1, 2, 3)));
      f.expectRuns(transaction, 'transaction', 2);
      await f.expect(seats(4));
    },

    async '`tx.takeMany` without a limit takes all matches'(t, f) {
      await f.space.writeMany(seats(...Array(1_000).keys()));
      await f.space.writeMany(seats(1_000));
      const client = await f.connect();
      const takeAll = async (tx: Remote) =>
        String(((await tx.call('tx.takeMany', { template: ['seat', '?'], min: 2 })) as []).length);
      t.is(await transact(client, takeAll).value(), '1001');
      await f.expect([]);
    },
  },
};
