/** A PostgreSQL server from Debian's package. */
import { execFileSync } from 'node:child_process';
import { chownSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';

const installed = '/usr/lib/postgresql';

/** The program itself. Debian's wrapper on the PATH takes longer to start than a query to run. */
function pathOf(command: string): string {
  const [version = ''] = readdirSync(installed).sort().reverse();
  return join(installed, version, 'bin', command);
}

/** A database server in a temporary folder. It can be killed and started again. */
export class Postgres {
  /** The environment of its clients. */
  readonly env: Readonly<Record<string, string>>;
  readonly #folder: string;
  readonly #user: { readonly uid: number; readonly gid: number };

  constructor() {
    this.#folder = mkdtempSync(join(tmpdir(), 'tuplet-postgres-'));
    this.env = { PGHOST: this.#folder, PGUSER: 'postgres', PGDATABASE: 'postgres' };
    // PostgreSQL refuses to run as root.
    const user = process.getuid?.() === 0 ? 'postgres' : userInfo().username;
    const [uid = 0, gid = 0] = ['-u', '-g'].map((id) => Number(execFileSync('id', [id, user])));
    this.#user = { uid, gid };
    chownSync(this.#folder, uid, gid);
    this.#run('initdb', '--no-sync', '--auth', 'trust', '--username', 'postgres');
    this.start();
  }

  /** Ends the server and removes its folder. */
  dispose(): void {
    this.kill();
    rmSync(this.#folder, { recursive: true });
  }

  start(): void {
    const options = `-c listen_addresses= -c unix_socket_directories=${this.#folder} -c fsync=off`;
    this.#run('pg_ctl', 'start', '--wait', '--log', join(this.#folder, 'log'), '-o', options);
  }

  /** Ends all its processes at once. The next start repeats the changes from the log. */
  kill(): void {
    this.#run('pg_ctl', 'stop', '--mode', 'immediate');
  }

  /** Runs SQL, and returns the values of the answer. */
  sql(text: string): string {
    return this.psql('--command', text);
  }

  psql(...args: readonly string[]): string {
    const options = ['--no-psqlrc', '-qAt', '--set=ON_ERROR_STOP=1', ...args];
    const env = { ...process.env, ...this.env };
    return execFileSync(pathOf('psql'), options, { env, encoding: 'utf8' }).trim();
  }

  #run(command: string, ...args: readonly string[]): void {
    const options = { ...this.#user, cwd: this.#folder, stdio: 'ignore' } as const;
    execFileSync(pathOf(command), ['-D', join(this.#folder, 'data'), ...args], options);
  }
}
