import type { Client } from 'pg';
import { query, startPostgres } from '../postgres.ts';
import { run } from '../workload.ts';
import { accounts, anyAccount, jobs, type Ledger, twoAccounts } from './ledger.ts';

/** PostgreSQL, with a connection for each lane. Undefined if it is not installed. */
export async function startPostgresLedger(
  folder: string,
  nodes: number,
): Promise<Ledger | undefined> {
  const postgres = await startPostgres(folder, nodes, tables);
  if (postgres === undefined) return undefined;
  const { durable, open, close } = postgres;
  return {
    name: 'postgresql',
    durable,
    transactions: ['one partition', 'job'],
    run: async (transaction, { lanes, seconds }) => {
      const clients = await Promise.all(Array.from({ length: lanes }, open));
      const operation = transaction === 'job' ? work : transfer;
      const measured = await run({ clients, seconds, pace: { lanes } }, operation);
      await Promise.all(clients.map((client) => client.end()));
      return measured;
    },
    close,
  };
}

const tables = `
  CREATE TABLE accounts (id int PRIMARY KEY, balance bigint NOT NULL);
  INSERT INTO accounts SELECT id, 0 FROM generate_series(0, ${accounts - 1}) id;
  CREATE TABLE jobs (id bigserial PRIMARY KEY, account int NOT NULL);
  INSERT INTO jobs (account) SELECT id % ${accounts} FROM generate_series(1, ${jobs}) id`;

interface Account {
  readonly id: number;
  /** A bigint, which the client returns as text. */
  readonly balance: string;
}

/** Uses as few round trips as possible. */
async function transfer(client: Client): Promise<void> {
  const [from, to] = twoAccounts();
  const locked = await query<Account>(
    client,
    `BEGIN; SELECT id, balance FROM accounts WHERE id IN (${from}, ${to}) ORDER BY id FOR UPDATE`,
  );
  const changes = locked.map(({ id, balance }) =>
    changed(id, Number(balance) + (id === from ? -1 : 1)),
  );
  await query(client, `${changes.join('; ')}; COMMIT`);
}

async function work(client: Client): Promise<void> {
  const [job] = await query<{ readonly account: number }>(
    client,
    `BEGIN; DELETE FROM jobs WHERE id =
      (SELECT id FROM jobs ORDER BY id FOR UPDATE SKIP LOCKED LIMIT 1) RETURNING account`,
  );
  if (job === undefined) throw new Error('there are no jobs');
  const account = `SELECT id, balance FROM accounts WHERE id = ${job.account} FOR UPDATE`;
  for (const { id, balance } of await query<Account>(client, account)) {
    const next = `INSERT INTO jobs (account) VALUES (${anyAccount()})`;
    await query(client, `${changed(id, Number(balance) + 1)}; ${next}; COMMIT`);
  }
}

function changed(account: number, balance: number): string {
  return `UPDATE accounts SET balance = ${balance} WHERE id = ${account}`;
}
