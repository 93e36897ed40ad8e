/** Runs the servers of PostgreSQL for the comparisons of transactions. */
import { spawnSync } from 'node:child_process';
import { chmodSync, chownSync, existsSync, mkdtempSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Client, Result } from 'pg';
import type { Network } from './cluster/network.ts';
import { eventually, freePorts, Processes } from './cluster/processes.ts';
import { endedChildrenCpuUs, processCpuUs } from './process-cpu.ts';

/** Where Debian installs PostgreSQL, in a folder for each version. */
const versions = '/usr/lib/postgresql';
/** PostgreSQL refuses to run as root. This is the user `nobody`. */
const user = process.getuid?.() === 0 ? { uid: 65_534 } : {};

/** Running servers of PostgreSQL. */
export interface Postgres {
  /** Where a transaction is when its caller gets the answer. */
  readonly durable: string;
  /** Connects to the primary. */
  open(): Promise<Client>;
  /** The CPU time of all servers so far. */
  cpuUs(): Promise<number>;
  close(): Promise<void>;
}

interface PostgresOptions {
  readonly nodes: number;
  readonly network: Network;
  readonly setUp: string;
  /** How many connections the caller will open. Needed only above PostgreSQL's default limit of 100. */
  readonly connections?: number;
}

/**
 * Starts PostgreSQL with its default options, and runs the statements of `setUp`. With several nodes, the others are
 * standbys, and each commit waits for one of them. Undefined if it is not installed.
 */
export async function startPostgres(
  folder: string,
  { nodes, network, setUp, connections = 0 }: PostgresOptions,
): Promise<Postgres | undefined> {
  const version = existsSync(versions) ? readdirSync(versions).sort().at(-1) : undefined;
  if (version === undefined) return undefined;
  const programs = join(versions, version, 'bin');
  const [spare = 0, ...ports] = await freePorts(1 + nodes);
  // Clients and standbys reach the primary at this port.
  const port = await network.route(ports[0] ?? 0, spare);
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
      const data = ownFolder(folder);
      const source = ['-h', '127.0.0.1', '-p', `${port}`, '-U', 'bench'];
      if (at === 0) runNow(join(programs, 'initdb'), ['-D', data, '-U', 'bench', '-A', 'trust']);
      else runNow(join(programs, 'pg_basebackup'), ['-D', data, '-R', '-c', 'fast', ...source]);
      const sync = at === 0 && nodes > 1 ? ['-c', 'synchronous_standby_names=ANY 1 (*)'] : [];
      const place = ['-D', data, '-h', '127.0.0.1', '-p', `${own}`, '-k', ''];
      const args = [...place, ...sync, '-N', `${Math.max(100, connections)}`];
      started.push(new Processes([{ path: join(programs, 'postgres'), args, ...user }]));
      if (at === 0) await (await eventually(open)).end();
    }
    const first = await open();
    await first.query(setUp);
    await first.end();
  } catch (error) {
    await close();
    throw error;
  }
  // A process of autovacuum can end while it is measured, so this can need another attempt.
  const cpuUs = () => eventually(async () => totalCpuUs(started));
  return { durable: nodes === 1 ? 'on disk' : 'on the disks of two servers', open, cpuUs, close };
}

function totalCpuUs(servers: readonly Processes[]): number {
  const pids = servers.flatMap((server) => server.pids().flat());
  return pids.reduce((sum, pid) => sum + processCpuUs(pid) + endedChildrenCpuUs(pid), 0);
}

/** Runs statements, and returns the rows of the last one. */
export async function query<Row>(client: Client, statements: string): Promise<readonly Row[]> {
  const results = [await client.query<Row>(statements)].flat() as readonly Result<Row>[];
  return results.at(-1)?.rows ?? [];
}

/** Creates a folder that the server can use. */
function ownFolder(parent: string): string {
  const folder = mkdtempSync(join(parent, 'postgres-'));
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
