import { connect, type Space, type Transaction, t } from '@tuplet/client';
import { partitionOfId } from '@tuplet/proto';
import { startTupletNodes } from '../cluster/tuplet.ts';
import { Latency } from '../latency.ts';
import { MeasuredServer } from '../server-process.ts';
import { type Measured, run } from '../workload.ts';
import { accounts, anyAccount, jobs, type Lanes, type Ledger, twoAccounts } from './ledger.ts';

/** Tags whose tuples are in three different partitions. */
const [here, there, job] = ['account', 'other-account', 'job'];

/** Tuplet with 16 partitions. All lanes share a client. */
export async function startTupletLedger(folder: string, nodes: number): Promise<Ledger> {
  const options = { arguments: ['--partitions', '16'] };
  const servers =
    nodes === 1
      ? [await MeasuredServer.start(folder, options)]
      : await startTupletNodes(folder, { nodes, ...options });
  const client = await connect(`tuplet://${servers.map(({ address }) => address).join(',')}`);
  const space = client.space('default');
  await fill(space);
  return {
    name: 'tuplet',
    durable: nodes === 1 ? 'on disk' : 'on the disks of a majority',
    transactions: ['one partition', 'two partitions', 'job'],
    run: (transaction, load) => {
      if (transaction === 'job') return work(space, load);
      const { lanes, seconds } = load;
      return run({ clients: [space], seconds, pace: { lanes } }, (own) =>
        transfer(own, transaction === 'two partitions'),
      );
    },
    close: async () => {
      await client.close();
      await Promise.all(servers.map((server) => server.close()));
    },
  };
}

async function fill(space: Space): Promise<void> {
  for (const tag of [here, there]) await space.define(tag, { key: 1, unique: true });
  const numbers = Array.from({ length: accounts }, (_, at) => at);
  const written = await Promise.all([
    space.writeMany(numbers.map((at) => [here, at, 0])),
    space.writeMany(numbers.map((at) => [there, at, 0])),
    space.writeMany(Array.from({ length: jobs }, () => [job, anyAccount()])),
  ]);
  const partitions = new Set(written.flat().map(partitionOfId));
  if (partitions.size !== written.length) throw new Error('two of the tags share a partition');
}

async function transfer(space: Space, isApart: boolean): Promise<void> {
  const half = accounts / 2;
  const [from, to] = isApart ? [anyAccount(0, half), anyAccount(half)] : twoAccounts();
  const other = isApart ? there : here;
  await space.transact(async (tx) => {
    const [left, right] = await Promise.all([balanceOf(tx, here, from), balanceOf(tx, other, to)]);
    tx.put([here, from, left - 1]);
    tx.put([other, to, right + 1]);
  });
}

async function balanceOf(tx: Transaction, tag: string, account: number): Promise<number> {
  const found = await tx.get(tag, account);
  if (found === undefined) throw new Error(`there is no ${tag} ${account}`);
  return Number(found[2]);
}

async function work(space: Space, { lanes, seconds }: Lanes): Promise<Measured> {
  const latency = new Latency();
  /** When the jobs of all lanes have started, the oldest first. */
  const starts: number[] = [];
  let operations = 0;
  const began = performance.now();
  const worker = space.worker(
    [job, t.int],
    async ([, account], claim) => {
      const now = performance.now();
      // A lane takes its next job when the last one has ended.
      if (starts.length === lanes) latency.record(now - (starts.shift() ?? now));
      starts.push(now);
      await claim.complete(async (tx) => {
        tx.put([here, account, (await balanceOf(tx, here, account)) + 1]);
        tx.write([job, anyAccount()]);
      });
      operations += 1;
    },
    { concurrency: lanes },
  );
  await new Promise((resolve) => setTimeout(resolve, seconds * 1_000));
  await worker.close();
  return { operations, seconds: (performance.now() - began) / 1_000, latency };
}
