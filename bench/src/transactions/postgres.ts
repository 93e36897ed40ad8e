import { spawnSync } from 'node:child_process';
import { chmodSync, chownSync, existsSync, mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Client, Result } from 'pg';
import { eventually, freePorts, Processes } from '../cluster/processes.ts';
import { run } from '../workload.ts';
import { accounts, anyAccount, jobs, type Ledger, twoAccounts } from './ledger.ts';

/** Where Debian installs PostgreSQL, in a folder for each version. */
const versions = '/usr/lib/postgresql';
/** PostgreSQL refuses to run as root. This is the user `nobody`. */
const user = process.getuid?.() === 0 ? { uid: 65_534 } : {};

/**
 * PostgreSQL with its default options, and with a connection for each lane. With several nodes, the
 * others are standbys, and each commit waits for one of them. Undefined if it is not installed.
 */
export async function startPostgresLedger(
  folder: string,
  nodes: number,
): Promise<Ledger | undefined> {
  const version = existsSync(versions) ? readdirSync(versions).sort().at(-1) : undefined;
  if (version === undefined) return undefined;
  const programs = join(versions, version, 'bin');
  const ports = await freePorts(nodes);
  const [port = 0] = ports;
  const started: Processes[] = [];
  const close = async (): Promise<void> => {
    for (const each of started.reverse()) await each.close();
  };
  const open = async (): Promise<Client> => {
    // Loaded only now, so that the other workloads run without this package.
    const { Client } = (await import('pg')).default;
    const client = new Client({ host: '127.0.0.1', port, user: 'bench', database: 'postgres' });
    await client.connect();
    return client;
  };
  try {
    for (const [at, own] of ports.entries()) {
      const data = ownFolder(folder, `postgres-${nodes}-${at + 1}`);
      const source = ['-h', '127.0.0.1', '-p', `${port}`, '-U', 'bench'];
      if (at === 0) runNow(join(programs, 'initdb'), ['-D', data, '-U', 'bench', '-A', 'trust']);
      else runNow(join(programs, 'pg_basebackup'), ['-D', data, '-R', '-c', 'fast', ...source]);
      const sync = at === 0 && nodes > 1 ? ['-c', 'synchronous_standby_names=ANY 1 (*)'] : [];
      const place = ['-D', data, '-h', '127.0.0.1', '-p', `${own}`, '-k', ''];
      const server = { path: join(programs, 'postgres'), args: [...place, ...sync], ...user };
      started.push(new Processes([server]));
      if (at === 0) await (await eventually(open)).end();
    }
    const first = await open();
    await first.query(tables);
    await first.end();
  } catch (error) {
    await close();
    throw error;
  }
  return {
    name: 'postgresql',
    durable: nodes === 1 ? 'on disk' : 'on the disks of two servers',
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

/** Runs statements, and returns the rows of the last one. */
async function query<Row>(client: Client, statements: string): Promise<readonly Row[]> {
  const results = [await client.query<Row>(statements)].flat() as readonly Result<Row>[];
  return results.at(-1)?.rows ?? [];
}

/** Creates a folder that the server can use. */
function ownFolder(parent: string, name: string): string {
  const folder = join(parent, name);
  mkdirSync(folder, { mode: 0o700 });
  if (user.uid !== undefined) {
    chmodSync(parent, 0o711);
    chownSync(folder, user.uid, user.uid);
  }
  return folder;
}

function runNow(path: string, args: readonly string[]): void {
  const { status, stderr } = spawnSync(path, args, { ...user, encoding: 'utf8' });
  if (status !== 0) throw new Error(`${path} failed: ${stderr}`);
}
