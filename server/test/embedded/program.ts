/** Runs small programs that use `open`, each in a process of its own. */
import { type SpawnOptions, spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { ExecutionContext } from 'ava';
import { repositoryRoot } from '../repository.ts';

/** A start needs two seconds of CPU, which can take much longer on a busy machine. */
export const patiently = { connectTimeoutMs: 120_000, onStatus: (): void => undefined };

/** A folder that is removed after the test. */
export function temporaryFolder(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

export class Program {
  /** Its standard output so far. */
  readonly lines: string[] = [];
  /** Resolves when it has ended. */
  readonly ended: Promise<{ code: number | null; lines: string[]; errors: string }>;
  readonly #child;
  #onLine = (): void => undefined;

  /** `code` can use `t` and `space`, which is open at `location`. */
  constructor(t: ExecutionContext, location: string, code: string, options: SpawnOptions = {}) {
    const text = `
      import { open, t } from 'tuplet';
      const options = { connectTimeoutMs: ${patiently.connectTimeoutMs}, onStatus() {} };
      const space = await open(${JSON.stringify(location)}, options);
      ${code}`;
    this.#child = spawn(process.execPath, ['--input-type=module', '--eval', text], {
      cwd: repositoryRoot,
      ...options,
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    let errors = '';
    this.#child.stderr.on('data', (chunk) => {
      errors += chunk;
    });
    createInterface({ input: this.#child.stdout }).on('line', (line) => {
      this.lines.push(line);
      this.#onLine();
    });
    this.ended = new Promise((resolve) =>
      this.#child.on('close', (code) => resolve({ code, lines: this.lines, errors })),
    );
    t.teardown(() => this.kill());
  }

  get pid(): number | undefined {
    return this.#child.pid;
  }

  /** Resolves when it has printed this many lines. Rejects if it ends before. */
  printed(count = 1): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#onLine = () => this.lines.length >= count && resolve();
      this.#onLine();
      void this.ended.then(({ code, errors }) => reject(new Error(`exit code ${code}: ${errors}`)));
    });
  }

  async kill(): Promise<void> {
    this.#child.kill('SIGKILL');
    await this.ended;
  }
}
