/** The program of each process that `tuplet run` starts: checks or runs the units of a file. */
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { inspect } from 'node:util';
import type { Client, TupletError, Worker } from '@tuplet/client';
import { signalGroup, whenOrphaned } from '../terminal/child-processes.ts';
import { say } from '../terminal/terminal.ts';
import {
  type Assignment,
  type Marked,
  type Order,
  type Report,
  startMsMax,
  type UnitInfo,
} from './messages.ts';
import { loadUnits, UnitError, unitExample } from './units-file.ts';
import { WatchedWorkers } from './watched-workers.ts';

/** If a file or a unit needs this long to start, the process says so, in ms. */
const slowStartMs = 10_000;
/** How long a process tries to return its jobs before it exits, in ms. */
const abandonMs = 8_000;
/** How long a process waits for the listeners of `beforeExit`, in ms. */
const cleanUpMs = 5_000;

/** Does what the JSON of an Assignment says, and ends the process. */
export async function runUnitProcess(json: string): Promise<void> {
  await new UnitHost(JSON.parse(json)).start();
}

class UnitHost {
  readonly #assignment: Assignment;
  #running: { readonly client: Client; readonly workers: WatchedWorkers } | undefined;
  #workersLeft = 0;
  #isStarted = false;
  #isEnding = false;
  #cleanedUp: Promise<void> | undefined;

  constructor(assignment: Assignment) {
    this.#assignment = assignment;
    process.on('message', (message: Marked<Order> | null) => {
      if (message?.tuplet === 'finish') void this.#finish();
      if (message?.tuplet === 'abandon') void this.#abandon();
    });
    // By default, systemd signals all processes of a service.
    for (const signal of ['SIGTERM', 'SIGINT']) process.on(signal, () => void this.#finish());
    process.on('SIGHUP', () => undefined);
    // The reader of the output may have ended together with `tuplet run`.
    for (const stream of [process.stdout, process.stderr]) stream.on('error', () => undefined);
    whenOrphaned(() => {
      // Ends the programs that handlers have started. Usually the parent does that.
      process.once('exit', () => signalGroup(process.pid, 'SIGKILL'));
      setTimeout(() => void this.#abandon(), assignment.stopTimeoutMs);
      void this.#finish();
    });
  }

  async start(): Promise<void> {
    const { task, intervalMs, isWatched } = this.#assignment;
    try {
      if (task === 'check' && isWatched) await reportSources();
      const units = await this.#startUnits();
      await report({ kind: 'started', units });
    } catch (error) {
      return this.#fail(error);
    }
    this.#isStarted = true;
    if (task === 'check') return this.#finish();
    if (this.#workersLeft === 0) return this.#fail(new UnitError('all its workers have stopped'));
    setInterval(() => {
      const load = this.#running?.workers.takeLoad() ?? { load: 0, done: [] };
      void report({ kind: 'load', ...load, memoryBytes: process.memoryUsage.rss() });
    }, intervalMs);
  }

  async #startUnits(): Promise<readonly UnitInfo[]> {
    const { task, file, units: names, exposeToken } = this.#assignment;
    const isCheck = task === 'check';
    const { units, sdk } = await inTime(file, loadUnits(file, names));
    const workers = new WatchedWorkers();
    const client = await sdk.connect(undefined, {
      exposeToken,
      connectTimeoutMs: Number.POSITIVE_INFINITY,
      onStatus: ({ reason }) => {
        if (isCheck && reason !== undefined) say(`tuplet: still connecting: ${reason}`);
      },
      onWorker: (worker) => {
        workers.add(worker);
        // Such a worker must never take a job.
        if (isCheck || this.#isEnding) return new Promise(() => undefined);
        return void this.#follow(worker);
      },
    });
    this.#running = { client, workers };
    const space = client.space(process.env['TUPLET_SPACE'] ?? 'default');
    const found: UnitInfo[] = [];
    for (const [name, unit] of units) {
      const before = workers.info.length;
      await inTime(`the function "${name}"`, unit(space, client));
      const its = workers.info.slice(before);
      if (its.length === 0)
        throw new UnitError(
          `the function "${name}" started no worker; do not export it, or write for example: ${unitExample}`,
        );
      found.push({ name, workers: its });
    }
    if (isCheck)
      for (const name of new Set(workers.info.map((info) => info.space)))
        await client.admin.describeSpace(name).catch((error: TupletError) => {
          if (!error.retryable) throw new UnitError(`${error.reason}: ${error.message}`);
        });
    return found;
  }

  /** A process without its workers would look healthy and do nothing. Never rejects. */
  async #follow(worker: Worker): Promise<void> {
    this.#workersLeft += 1;
    try {
      await worker.done;
      this.#workersLeft -= 1;
      if (this.#workersLeft === 0 && this.#isStarted && !this.#isEnding)
        throw new UnitError('all its workers have stopped');
    } catch (error) {
      await this.#fail(error);
    }
  }

  async #fail(error: unknown): Promise<void> {
    if (this.#isEnding) return;
    // Such an error does not contain its line. Node.js prints that if the error is not caught.
    const isSyntax = error instanceof SyntaxError && this.#running === undefined;
    if (!(error instanceof UnitError || isSyntax))
      say(error instanceof Error ? `${error.stack}` : inspect(error));
    process.exitCode = 1;
    await report({
      kind: 'failed',
      reason: error instanceof Error ? error.message : inspect(error),
    });
    if (isSyntax) throw error;
    setTimeout(() => void this.#abandon(), this.#assignment.stopTimeoutMs);
    await this.#finish();
  }

  async #finish(): Promise<void> {
    if (this.#isEnding) return;
    this.#isEnding = true;
    await this.#running?.workers.finish(this.#running.client);
    await this.#running?.client.close();
    await this.#exit();
  }

  async #abandon(): Promise<void> {
    this.#isEnding = true;
    const { workers, client } = this.#running ?? {};
    await Promise.race([workers?.abandon().then(() => client?.close()), pause(abandonMs)]);
    await this.#exit();
  }

  async #exit(): Promise<void> {
    this.#cleanedUp ??= cleanUp();
    await this.#cleanedUp;
    process.exit();
  }
}

/**
 * Calls the listeners of `beforeExit`, and waits for their promises. Node.js only calls them when nothing
 * keeps the process alive, and an open pool does. Never rejects.
 */
async function cleanUp(): Promise<void> {
  const cleaning = process.listeners('beforeExit').map(async (listener) => {
    try {
      await listener.call(process, Number(process.exitCode ?? 0));
    } catch (error) {
      say(`tuplet: a listener of beforeExit failed: ${inspect(error)}`);
    }
  });
  const late = `tuplet: a listener of beforeExit did not finish within ${cleanUpMs / 1_000} s`;
  await Promise.race([Promise.all(cleaning), pause(cleanUpMs).then(() => say(late))]);
}

/** Resolves when the report is sent, or cannot be sent. */
function report(content: Report): Promise<void> {
  const message: Marked<Report> = { tuplet: content };
  return new Promise((resolve) => process.send?.(message, () => resolve()));
}

/** Waits for the user's code, but not forever. */
async function inTime<Result>(what: string, starting: Result): Promise<Awaited<Result>> {
  const fix = 'it must return after it has started its workers, and not wait for `worker.done`';
  const slow = setTimeout(() => say(`tuplet: still waiting for ${what}; ${fix}`), slowStartMs);
  let late: NodeJS.Timeout | undefined;
  const failing = new Promise<never>((_, reject) => {
    const message = `${what} did not start within ${startMsMax / 1_000} s; ${fix}`;
    late = setTimeout(() => reject(new UnitError(message)), startMsMax);
  });
  try {
    return await Promise.race([starting, failing]);
  } finally {
    clearTimeout(slow);
    clearTimeout(late);
  }
}

/** Reports each file that is loaded from now on. Only the inspector sees all kinds of modules. */
async function reportSources(): Promise<void> {
  const session = new (await import('node:inspector')).Session();
  session.connect();
  session.post('Debugger.enable');
  session.post('Debugger.setSkipAllPauses', { skip: true });
  const onScript = ({ params: { url } }: { params: { url: string } }): void => {
    if (url.startsWith('file:') && !url.includes('/node_modules/'))
      void report({ kind: 'source', path: fileURLToPath(url) });
  };
  session.on('Debugger.scriptParsed', onScript).on('Debugger.scriptFailedToParse', onScript);
}
