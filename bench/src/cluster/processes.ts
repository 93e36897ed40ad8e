/**
 * Runs the servers of other systems: finds them, fills in their configuration, starts and stops
 * them.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { familyOf } from '../process-cpu.ts';

/** Time limit for the start of a system. */
const startMsMax = 60_000;
/** Time limit for its end after SIGTERM. Then it is killed. */
const endMsMax = 10_000;

/** A program with its arguments and environment. */
export interface Program {
  readonly path: string;
  readonly args: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** The user id of the process. Default: that of the benchmark. */
  readonly uid?: number;
}

/** Processes that are started and stopped together. */
export class Processes {
  readonly #children: readonly ChildProcess[];

  constructor(programs: readonly Program[]) {
    this.#children = programs.map(({ path, args, env, ...user }) =>
      spawn(path, args, { stdio: 'ignore', env: { ...process.env, ...env }, ...user }),
    );
    for (const child of this.#children) {
      child.on('error', () => {
        // If one ends early, the caller notices that nothing listens.
      });
    }
  }

  /** The ids of each process and its children. */
  pids(): number[][] {
    return this.#children.map(({ pid }) => (pid === undefined ? [] : familyOf(pid)));
  }

  /** Ends all processes and their children with SIGKILL. */
  async kill(): Promise<void> {
    // Parents come first, so that no script reacts to the end of its child.
    spawnSync('kill', ['-KILL', ...this.pids().flat().map(String)]);
    await this.close();
  }

  /** Stops all processes, and resolves when they have ended. */
  async close(): Promise<void> {
    await Promise.all(this.#children.map(end));
  }
}

async function end(child: ChildProcess): Promise<void> {
  if (child.pid === undefined || child.exitCode !== null || child.signalCode !== null) return;
  const gone = new Promise((resolve) => child.once('exit', resolve));
  child.kill('SIGTERM');
  const timer = setTimeout(() => child.kill('SIGKILL'), endMsMax);
  await gone;
  clearTimeout(timer);
}

/** Whether a program is installed. */
export function isInstalled(path: string): boolean {
  return spawnSync('which', [path], { stdio: 'ignore' }).status === 0;
}

/** Reads a file in bench/settings and fills in its `${names}`. */
export function settings(file: string, values: Readonly<Record<string, string | number>>): string {
  const path = fileURLToPath(new URL(`../../../settings/${file}`, import.meta.url));
  return readFileSync(path, 'utf8').replace(/\$\{(\w+)\}/g, (_all, name: string) => {
    const value = values[name];
    if (value === undefined) throw new Error(`${file}: no value for ${name}`);
    return String(value);
  });
}

/** Retries until the call succeeds, or rejects with its last error. */
export async function eventually<T>(
  attempt: () => Promise<T>,
  msMax: number = startMsMax,
): Promise<T> {
  const until = performance.now() + msMax;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (performance.now() > until) throw error;
      await delay(200);
    }
  }
}

/** Finds free loopback ports. */
export async function freePorts(count: number): Promise<number[]> {
  const servers = await Promise.all(Array.from({ length: count }, listening));
  const ports = servers.map((server) => {
    const address = server.address();
    if (typeof address !== 'object' || address === null) throw new Error('no port');
    return address.port;
  });
  await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  return ports;
}

function listening(): Promise<Server> {
  const server = createServer();
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen(0, '127.0.0.1', () => resolve(server));
  });
}
