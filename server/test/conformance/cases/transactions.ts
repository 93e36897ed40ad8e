/** Cases for transactions: alone, as the end of a job, and as a step. */
import { setTimeout as pause } from 'node:timers/promises';
import { t as m, metaOf } from '@tuplet/client';
import type { Remote, RemoteRun } from '../driver.ts';
import { allowMistake, done, type Features, type Fixture, job, template } from '../fixture.ts';

const pens = { tag: 'stock', key: 'pen' };
const stocks = { template: ['stock', '...'] };
export const stock = (count: number): readonly [string, string, number] => ['stock', 'pen', count];
const seat = ['seat', 7] as const;
/** A driver catches ordinary exceptions with `catch`. That must not swallow a wait or a conflict. */
const anySeat = { template: ['seat', '?'], catch: true };

/** Connects a client, and stores the stock of pens under a unique key. */
export async function connectWithStock(f: Fixture, count: number): Promise<Remote> {
  await f.space.define('stock', { key: 1, unique: true });
  await f.space.put(stock(count));
  return f.connect();
}

/** Sends a command that has a transaction, with `body` as its function. */
export function transact(
  on: Remote,
  body: (tx: RemoteRun) => Promise<unknown>,
  op = 'transact',
  args = {},
): Remote {
  return on.send(op, args).serve('transaction', body);
}

async function takeSeat(tx: RemoteRun): Promise<string> {
  return ((await tx.call('tx.take', anySeat)) as unknown[]).join(' ');
}

/** Reads the number of pens. */
async function pensIn(tx: RemoteRun): Promise<unknown> {
  return ((await tx.call('tx.get', pens)) as unknown[])[2];
}

/** Sends a command whose transaction reads nothing, and waits for the only run of its function. */
async function begin(on: Remote, op = 'transact', args = {}): Promise<[Remote, RemoteRun]> {
  const command = on.send(op, args);
  return [command, await command.run('transaction')];
}

export const transactionFeatures: Features = {
  transactions: {
    async 'reads see the changes of their transaction, and other clients only after its commit'(
      t,
      f,
    ) {
      const client = await connectWithStock(f, 5);
      await f.space.writeMany([seat, ['stock', 'cap', 1]]);
      const ink = ['stock', 'ink', 9];
      const transaction = transact(client, async (tx) => {
        await tx.call('tx.put', { tuple: stock(4) });
        await tx.call('tx.increment', { template: ['stock', 'pen', '?'], field: 2, delta: -1 });
        await tx.call('tx.delete', { tag: 'stock', key: 'cap' });
        await tx.call('tx.writeMany', { tuples: [ink, done] });
        t.deepEqual(await tx.call('tx.take', anySeat), seat);
        t.is(await tx.call('tx.takeIfExists', anySeat), null);
        t.deepEqual(await tx.call('tx.get', pens), stock(3));
        t.deepEqual(await tx.call('tx.getMany', { tag: 'stock', keys: ['cap', 'ink'] }), [
          null,
          ink,
        ]);
        const highest = { ...stocks, orderBy: 2, descending: true };
        t.deepEqual(await tx.call('tx.read', highest), ink);
        t.deepEqual(await tx.call('tx.readMany', highest), [ink, stock(3)]);
        t.is(await tx.call('tx.count', stocks), 2);
        for (const [op, value] of Object.entries({ sum: 12, min: 3, max: 9 }))
          t.is(await tx.call(`tx.${op}`, { ...stocks, field: 2 }), value);
        await f.expect([stock(5), seat, ['stock', 'cap', 1]], 'ready');
        return 'sold';
      });
      t.is(await transaction.value(), 'sold');
      f.expectRuns(transaction, 'transaction', 1);
      await f.expect([stock(3), ink, done]);
    },

    async 'a long transaction sees all its earlier changes, and commits them at once'(t, f) {
      const client = await connectWithStock(f, 0);
      const items = Array.from({ length: 100 }, (_, at) => ['stock', at, at] as const);
      const transaction = transact(client, async (tx) => {
        for (const [at, item] of items.entries()) {
          t.is(await pensIn(tx), at);
          await tx.call('tx.put', { tuple: stock(at + 1) });
          await tx.call('tx.put', { tuple: item });
          // The SDK has flushed most of these puts, and no longer sends them with a read.
          const key = Math.floor(at / 2);
          t.deepEqual(await tx.call('tx.get', { tag: 'stock', key }), items[key]);
        }
        t.is(await tx.call('tx.count', stocks), items.length + 1);
        await f.expect([stock(0)]);
      });
      await transaction.value();
      t.is(await f.space.count(['stock', m.rest]), items.length + 1);
      t.deepEqual(await f.space.getMany('stock', ['pen', ...items.keys()]), [stock(100), ...items]);
    },

    async 'a long transaction runs again if its first read has changed'(t, f) {
      const client = await connectWithStock(f, 5);
      let runs = 0;
      const transaction = transact(client, async (tx) => {
        runs += 1;
        const pens = await pensIn(tx);
        for (let key = 0; key < 40; key += 1) await tx.call('tx.get', { tag: 'stock', key });
        if (runs === 1) await f.space.put(stock(6));
        await tx.call('tx.write', { tuple: ['seen', pens] });
      });
      await transaction.value();
      t.is(runs, 2);
      await f.expect([stock(6), ['seen', 6]]);
    },

    async 'a long transaction that throws changes nothing'(t, f) {
      const transaction = transact(await connectWithStock(f, 0), async (tx) => {
        for (let at = 0; at < 40; at += 1) {
          t.is(await pensIn(tx), at);
          await tx.call('tx.put', { tuple: stock(at + 1) });
        }
        throw new Error('too many pens');
      });
      await t.throwsAsync(transaction.value(), { message: /too many pens/ });
      await f.expect([stock(0)]);
    },

    async '`tx.update` sets a field at the commit'(t, f) {
      const transaction = transact(await connectWithStock(f, 5), async (tx) => {
        await tx.call('tx.update', { template: stock(5), field: 2, value: 7 });
        t.is(await pensIn(tx), 7);
        await f.expect([stock(5)]);
      });
      await transaction.value();
      await f.expect([stock(7)]);
    },

    async '`tx.cancel` counts each job once, and cancels it at the commit'(t, f) {
      const { client, worker, run } = await f.startJob({ onDead: true });
      const cancel = (tx: Remote) => tx.call('tx.cancel', { template, reason: 'refund' });
      const twice = async (tx: Remote) => `${await cancel(tx)} ${await cancel(tx)}`;
      const failing = transact(client, (tx) => twice(tx).then((all) => Promise.reject(all)));
      await t.throwsAsync(failing.value(), { message: /1 0/ });
      t.is(await transact(client, twice).value(), '1 0');
      t.is(await transact(client, twice).value(), '0 0');
      await run.next('interrupted');
      run.return();
      const ending = await worker.run('dead');
      t.is(ending.event.reason, 'refund');
      ending.return([done]);
      await f.expect([done]);
    },

    async 'a function that throws changes nothing'(t, f) {
      const transaction = transact(await connectWithStock(f, 5), async (tx) => {
        await tx.call('tx.get', pens);
        await tx.call('tx.put', { tuple: stock(4) });
        throw new Error('no paper');
      });
      await t.throwsAsync(transaction.value(), { message: /no paper/ });
      await f.expect([stock(5)]);
    },

    async 'the function runs again if a tuple that it has read changes'(t, f) {
      const transaction = transact(await connectWithStock(f, 5), async (tx) => {
        const count = await pensIn(tx);
        if (count === 5) await f.space.put(stock(9));
        await tx.call('tx.put', { tuple: count === 5 ? ['stock', 'lost', 0] : stock(8) });
        return `saw ${count}`;
      });
      t.is(await transaction.value(), 'saw 9');
      f.expectRuns(transaction, 'transaction', 2);
      await f.expect([stock(8)]);
    },

    async 'the function runs again if a tuple appears that it has not found'(_, f) {
      const transaction = transact(await f.connect(), async (tx) => {
        if ((await tx.call('tx.readIfExists', anySeat)) !== null) return;
        await f.space.write(seat);
        await tx.call('tx.write', { tuple: seat });
      });
      await transaction.value();
      f.expectRuns(transaction, 'transaction', 2);
      await f.expect([seat]);
    },

    async 'an exception after an outdated read does not reach the caller'(t, f) {
      const transaction = transact(await connectWithStock(f, 0), async (tx) => {
        if ((await pensIn(tx)) === 1) return 'sold';
        await f.space.put(stock(1));
        throw new Error('sold out');
      });
      t.is(await transaction.value(), 'sold');
    },

    async 'a failed condition changes nothing, and the error names it'(t, f) {
      const client = await connectWithStock(f, 0);
      for (const [reason, op, args] of [
        ['CONDITION_FAILED', 'tx.increment', { template: stock(1), field: 2, delta: -1 }],
        ['CONDITION_FAILED', 'tx.update', { template: stock(1), field: 2, value: 0 }],
        ['KEY_EXISTS', 'tx.write', { tuple: stock(1) }],
      ] as const) {
        const [transaction, tx] = await begin(client);
        await tx.call('tx.write', { tuple: done });
        await tx.call(op, args);
        tx.return();
        t.like((await transaction.next('answer')).error, { reason, condition: stock(1) });
      }
      await f.expect([stock(0)]);
    },

    async '`tx.take` waits for a match, and locks nothing meanwhile'(t, f) {
      await f.space.write(job);
      const transaction = transact(await f.connect(), async (tx) => {
        t.deepEqual(await tx.call('tx.takeMany', { template, min: 1 }), [job]);
        t.deepEqual(await tx.call('tx.take', anySeat), seat);
      });
      await f.until(async () => transaction.received('transaction').length > 0, true);
      await allowMistake();
      await f.expect([job], 'ready');
      f.expectRuns(transaction, 'transaction', 1);
      await f.space.write(seat);
      await transaction.value();
      await f.expect([]);
    },

    async '`tx.retry` waits until something changes that the function has read'(t, f) {
      let isWaiting = false;
      const transaction = transact(await connectWithStock(f, 0), async (tx) => {
        if ((await pensIn(tx)) === 1) return 'sold';
        isWaiting = true;
        return tx.call('tx.retry', { catch: true });
      });
      await f.until(async () => isWaiting, true);
      await allowMistake();
      f.expectRuns(transaction, 'transaction', 1);
      await f.space.put(stock(1));
      t.is(await transaction.value(), 'sold');
    },

    async '`tx.read` waits for a match, and leaves it in the space'(t, f) {
      const readSeat = (tx: Remote) => tx.call('tx.read', { template: seat });
      const client = await f.connect();
      const late = transact(client, readSeat, 'transact', { waitMs: 300 });
      t.like((await late.next('answer')).error, { reason: 'TUPLE_MISSING', condition: seat });
      const transaction = transact(client, readSeat);
      await f.space.write(seat);
      t.deepEqual(await transaction.value(), seat);
      await f.expect([seat]);
    },

    async 'after `waitMs`, a transaction fails with TUPLE_MISSING'(t, f) {
      await f.space.write(seat);
      const takeTwo = (tx: Remote) => tx.call('tx.takeMany', { template: seat, min: 2 });
      const transaction = transact(await f.connect(), takeTwo, 'transact', { waitMs: 300 });
      const { error } = await transaction.next('answer');
      t.like(error, { reason: 'TUPLE_MISSING', condition: seat });
      await f.expect([seat], 'ready');
    },

    async 'a call of the space inside its transaction is an error'(t, f) {
      const client = await f.connect();
      const [transaction, tx] = await begin(client);
      t.is(await tx.reject('write', { ...client.address, tuple: job }), 'REQUEST_INVALID');
      await t.throwsAsync(transaction.value(), { message: /tx/ });
      await f.expect([]);
    },

    async 'a commit whose answer is lost happens once'(_, f) {
      const transaction = transact(await connectWithStock(f, 5), async (tx) => {
        await tx.call('tx.get', pens);
        await tx.call('tx.increment', { template: ['stock', 'pen', '?'], field: 2, delta: -1 });
        // A repeated run needs its answers.
        if (transaction.received('transaction').length === 1) f.proxy.dropAnswers();
      });
      // After a split or a merge, the lost answer can also be a conflict.
      await Promise.race([f.expect([stock(4)]), pause(5_000)]);
      f.proxy.cut();
      await transaction.value();
      await f.expect([stock(4)]);
    },
  },

  'transactions of jobs': {
    async 'a conflict repeats the function of `claim.complete`, but not the handler'(t, f) {
      const { worker, run } = await f.startJob({}, await connectWithStock(f, 5));
      const sell = async (tx: RemoteRun): Promise<string> => {
        const count = await pensIn(tx);
        if (count === 5) await f.space.put(stock(9));
        await tx.call('tx.put', { tuple: stock(Number(count) - 1) });
        return `saw ${count}`;
      };
      t.is(await transact(run, sell, 'claim.complete').value(), 'saw 9');
      await f.expect([stock(8)]);
      run.return();
      await worker.call('close');
      t.is(worker.received('handler').length, 1);
      t.deepEqual(worker.received('failure'), []);
    },

    async 'the tuples that the function of `claim.complete` returns are written'(_, f) {
      const { run } = await f.startJob();
      const [completion, tx] = await begin(run, 'claim.complete');
      await tx.call('tx.write', { tuple: seat });
      tx.return([done]);
      await completion.value();
      run.return();
      await f.expect([seat, done]);
    },

    async 'a step or an end of a claim inside a transaction is an error'(t, f) {
      await f.space.write(job);
      const claim = await (await f.connect()).create('claim', { template });
      const [completion, tx] = await begin(claim, 'claim.complete');
      const args = { ...claim.address, name: 'charge', reason: 'busy', results: [], catch: true };
      for (const op of ['step', 'transact', 'complete', 'fail', 'release'])
        t.is(await tx.reject(`claim.${op}`, args), 'REQUEST_INVALID', op);
      tx.return([done]);
      await completion.value();
      await f.expect([done]);
    },

    async 'after a failed condition, the claim continues, also on a new connection'(t, f) {
      const { worker, run } = await f.startJob({}, await connectWithStock(f, 0));
      const [completion, tx] = await begin(run, 'claim.complete', { catch: true });
      await tx.call('tx.increment', { template: stock(1), field: 2, delta: -1 });
      await tx.call('tx.write', { tuple: ['ship', 1] });
      tx.return();
      const { error } = await completion.next('answer');
      t.like(error, { reason: 'CONDITION_FAILED', condition: stock(1) });
      f.proxy.cut();
      await allowMistake();
      await f.expect([job], 'claimed');
      await f.space.delete('stock', 'pen');
      await f.finishOnlyRun(worker, run);
    },

    async 'a job fails if another record has the key of a returned tuple'(t, f) {
      const { worker, run } = await f.startJob({ maxErrors: 1 }, await connectWithStock(f, 5));
      run.return([done, stock(4)]);
      t.regex((await worker.next('failure')).message ?? '', /tx\.put/);
      await f.expect([job], 'dead');
      await f.expect([job, stock(5)]);
    },

    async 'a job can return its own record, which keeps its id'(t, f) {
      const client = await connectWithStock(f, 5);
      const id = async () => metaOf(await f.space.get('stock', 'pen'))?.id;
      const before = await id();
      (await (await client.create('worker', { template: stock(5) })).run()).return([stock(4)]);
      await f.expect([stock(4)], 'ready');
      t.is(await id(), before);
    },

    async 'a job that waits in a transaction frees its worker, and counts no failure'(t, f) {
      const worker = await f.serveJob(async (run) => {
        t.deepEqual(run.failures, { errors: 0, crashes: 0 });
        if (run.tuples[0]?.[1] === 1)
          await transact(run, takeSeat, 'claim.complete', { catch: true }).value();
      });
      await f.expect([job], 'waiting');
      await f.space.write(['job', 2]);
      await f.expect([job]);
      await f.space.write(seat);
      await f.expect([]);
      f.expectRuns(worker, 'handler', 3);
      t.deepEqual(worker.received('failure'), []);
    },

    async 'a claim without a worker stays open while its transaction waits'(_, f) {
      await f.space.write(job);
      const claim = await (await f.connect()).create('claim', { template });
      const completion = transact(claim, takeSeat, 'claim.complete');
      await f.until(async () => completion.received('transaction').length > 0, true);
      await allowMistake();
      await f.expect([job], 'claimed');
      await f.space.write(seat);
      await completion.value();
      await f.expect([]);
    },

    async '`tx.complete` ends another claim in the same commit'(_, f) {
      const { client, worker, run } = await f.startJob();
      await f.space.write(seat);
      const claim = await client.create('claim', { template: seat });
      const [completion, tx] = await begin(run, 'claim.complete');
      await tx.call('tx.complete', { claim: claim.address.on });
      await tx.call('tx.write', { tuple: done });
      await f.expect([job, seat], 'claimed');
      tx.return();
      await completion.value();
      await f.expect([done]);
      run.return();
      await worker.call('close');
    },

    async '`claim.transact` can wait, commits with its result, and is skipped by a retry'(t, f) {
      const worker = await f.serveJob(async (run) => {
        const step = transact(run, takeSeat, 'claim.transact', { name: 'hold', catch: true });
        t.is(await step.value(), 'seat 7');
        if (run.event.jobs?.[0]?.errors === 0) run.throw('busy', { retryInMs: 1 });
        else t.deepEqual(step.received('transaction'), []);
        return [done];
      });
      await f.expect([job], 'waiting');
      await f.space.writeMany([seat, seat]);
      await f.expect([seat, done]);
      f.expectRuns(worker, 'handler', 3);
    },

    async 'after a failed condition in `claim.transact`, other steps can follow'(t, f) {
      const { worker, run } = await f.startJob();
      const [step, tx] = await begin(run, 'claim.transact', { name: 'hold', catch: true });
      await tx.call('tx.increment', { template: seat, field: 1, delta: -1 });
      tx.return();
      t.like((await step.next('answer')).error, { reason: 'CONDITION_FAILED', condition: seat });
      (await run.send('claim.step', { name: 'apologize' }).run('step')).return('sent');
      await f.finishOnlyRun(worker, run);
    },

    async 'a retry gets the record that a step has put'(t, f) {
      const worker = await (await connectWithStock(f, 5)).create('worker', stocks);
      const run = await worker.run();
      const [step, tx] = await begin(run, 'claim.transact', { name: 'save' });
      await tx.call('tx.put', { tuple: stock(4) });
      tx.return();
      await step.value();
      run.throw('busy', { retryInMs: 1 });
      const second = await worker.run();
      t.deepEqual(second.tuples, [stock(4)]);
      second.return([done]);
      await f.expect([done]);
    },

    async 'a cancelled job commits nothing, and goes to `onDead`'(t, f) {
      const { worker, run } = await f.startJob({ onDead: true });
      const [, tx] = await begin(run, 'claim.transact', { name: 'hold' });
      await tx.call('tx.write', { tuple: seat });
      await f.space.cancel(job, { reason: 'refund' });
      tx.return();
      (await worker.run('dead')).return([done]);
      await f.expect([done]);
      t.deepEqual(worker.received('failure'), []);
    },
  },

  debouncing: {
    async 'each `put` with a delay postpones the job, up to `maxDelayMs`'(_, f) {
      const client = await connectWithStock(f, 5);
      await client.call('put', { tuple: stock(4), delayMs: 1_000 });
      await client.call('put', { tuple: stock(3), delayMs: 600_000 });
      await pause(1_500);
      await f.expect([stock(3)], 'delayed');
      await client.call('put', { tuple: stock(2), delayMs: 600_000, maxDelayMs: 300 });
      await f.expect([stock(2)], 'ready');
    },

    async 'a running job finishes, and then starts over with the new tuple'(t, f) {
      const client = await connectWithStock(f, 5);
      const worker = await client.create('worker', stocks);
      const run = await worker.run();
      await client.call('put', { tuple: stock(4), delayMs: 0 });
      run.return([done]);
      const second = await worker.run();
      t.deepEqual(second.tuples, [stock(4)]);
      second.return();
      await f.expect([done]);
    },

    async 'a job with a step is retried with its old tuple, and then starts over'(t, f) {
      const worker = await (await connectWithStock(f, 5)).create('worker', stocks);
      const run = await worker.run();
      const step = run.send('claim.step', { name: 'debit' });
      (await step.run('step')).return('debited 5');
      await step.value();
      await f.space.put(stock(4), { delayMs: 0 });
      run.throw('busy', { retryInMs: 1 });
      const retry = await worker.run();
      t.deepEqual(retry.tuples, [stock(5)]);
      t.is(await retry.call('claim.step', { name: 'debit' }), 'debited 5');
      retry.return([done]);
      const next = await worker.run();
      t.deepEqual(next.tuples, [stock(4)]);
      (await next.send('claim.step', { name: 'debit' }).run('step')).return('debited 4');
      next.return();
      await f.expect([done]);
    },

    async 'the idempotency key is the same in a retry, and new after a debounced put'(t, f) {
      const worker = await (await connectWithStock(f, 5)).create('worker', stocks);
      const run = await worker.run();
      const key = await run.call('claim.idempotencyKey');
      t.regex(String(key), /^\d+-\d+$/);
      run.throw('busy', { retryInMs: 1 });
      const retry = await worker.run();
      t.is(await retry.call('claim.idempotencyKey'), key);
      await f.space.put(stock(4), { delayMs: 0 });
      retry.return();
      const next = await worker.run();
      t.not(await next.call('claim.idempotencyKey'), key);
      next.return();
    },
  },
};
