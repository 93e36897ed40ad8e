/** What a case works with: its own space, a client of the SDK under test, and ways to break them. */
import { randomUUID } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { type Client, t as m, type Space, type TupleState } from '@tuplet/client';
import type { Admin } from '@tuplet/client/admin';
import type { ExecutionContext } from 'ava';
import { setup } from '../setup.ts';
import { DriverProcess, Remote, type RemoteRun, type RunKind } from './driver.ts';
import { FaultyProxy } from './proxy.ts';

/** The cases of some features, by the name of the feature and their title. */
export type Features = Readonly<Record<string, Readonly<Record<string, Case>>>>;
export type Case = (t: ExecutionContext, fixture: Fixture) => Promise<void>;

/** What the cases of one language share. */
export interface SharedParts {
  /** The address of the node. */
  readonly address: string;
  /** The suite's own client of that node. */
  readonly observer: Client;
  readonly command: readonly string[];
  readonly driver: DriverProcess;
}

/** Longer than a case, so that no case passes only because a session has expired. */
const sessionLeaseMs = 90_000;
const allStates = ['ready', 'handed', 'claimed', 'delayed', 'waiting', 'dead'] as const;

/** The usual job of a case, its template for drivers, and its result. */
export const job = ['job', 1] as const;
export const template = ['job', '?'] as const;
export const done = ['done', 1] as const;

/** The surroundings of one case in one language. */
export class Fixture {
  readonly name: string = `case-${randomUUID()}`;
  /** The space of the case, through the suite's own client, which no fault affects. */
  readonly space: Space;
  readonly admin: Admin;
  /** The clients of the driver connect through it. */
  readonly proxy: FaultyProxy;
  /** The address of that proxy. */
  readonly address: Promise<string>;
  /** The driver that all cases of this language share. */
  readonly driver: Remote;
  readonly #t: ExecutionContext;
  readonly #shared: SharedParts;
  readonly #transcript: string[] = [];
  readonly #ended = new AbortController();

  constructor(t: ExecutionContext, shared: SharedParts) {
    this.#t = t;
    this.#shared = shared;
    this.space = shared.observer.space(this.name);
    this.admin = shared.observer.admin;
    this.driver = new Remote(shared.driver, this.#transcript);
    this.proxy = new FaultyProxy(shared.address);
    this.address = this.proxy.listen();
  }

  /** Runs a case. If it fails, shows its last commands. */
  async run(body: Case, timeoutMs = 60_000): Promise<void> {
    await this.admin.createSpace(this.name, { keepDone: '1h' });
    this.#t.teardown(() => this.proxy.close());
    const timeout = pause(timeoutMs, undefined, { signal: this.#ended.signal }).then(() => {
      throw new Error(`the case has not ended within ${timeoutMs} ms`);
    });
    try {
      await Promise.race([body(this.#t, this), timeout]);
    } catch (error) {
      for (const line of this.#transcript.slice(-20)) this.#t.log(line.slice(0, 400));
      throw error;
    } finally {
      this.#ended.abort();
    }
  }

  /** Connects a client of the SDK under test. */
  async connect(options: object = {}, driver: Remote = this.driver): Promise<Remote> {
    const defaults = { url: `tuplet://${await this.address}`, space: this.name, sessionLeaseMs };
    const client = await driver.create('connect', { ...defaults, ...options });
    this.#t.teardown(async () => {
      // The driver can be dead, and a client can wait for a handler that the case has left running.
      await Promise.race([client.call('close').catch(() => {}), pause(1_000)]);
    });
    return client;
  }

  /** Another space, through the suite's own client. */
  spaceNamed(name: string): Space {
    return this.#shared.observer.space(name);
  }

  /** Starts a driver that only this case uses, so that it can be killed or blocked. */
  startDriver(): Remote {
    const driver = new DriverProcess(this.#shared.command);
    this.#t.teardown(() => driver.signal('SIGKILL'));
    return new Remote(driver, this.#transcript);
  }

  /** Writes `job`, starts a worker with these options, and waits until its handler runs. */
  async startJob(
    options: object = {},
    connected?: Remote,
  ): Promise<{ client: Remote; worker: Remote; run: RemoteRun }> {
    const client = connected ?? (await this.connect());
    await this.space.write(job);
    const worker = await client.create('worker', { template, ...options });
    return { client, worker, run: await worker.run() };
  }

  /** Like `startJob`, for a job that waits for tuples: see `Remote.serve`. Returns the worker. */
  async serveJob(handler: (run: RemoteRun) => Promise<unknown>): Promise<Remote> {
    const client = await this.connect();
    await this.space.write(job);
    return (await client.create('worker', { template })).serve('handler', handler);
  }

  /** Checks how often a function has run. Each split or merge can add a run (semantics 6.17). */
  expectRuns(of: Remote, kind: RunKind, count: number): void {
    const runs = of.received(kind).length;
    this.#t.true(setup === 'churning' ? runs >= count : runs === count, `${runs} runs`);
  }

  /** Ends a run with `done`. Checks that its worker has run no other handler, and seen no failure. */
  async finishOnlyRun(worker: Remote, run: RemoteRun): Promise<void> {
    run.return([done]);
    await this.expect([done]);
    await worker.call('close');
    this.#t.is(worker.received('handler').length, 1);
    this.#t.deepEqual([...run.received('interrupted'), ...worker.received('failure')], []);
  }

  /** Waits until the space has exactly these tuples, in any order: in one state, or in all. */
  expect(tuples: readonly unknown[], state?: TupleState): Promise<void> {
    const sorted = (list: readonly unknown[]) => list.map((each) => JSON.stringify(each)).sort();
    const states = state === undefined ? allStates : [state];
    const read = async () => sorted(await this.space.readMany([m.any, m.rest], { states }));
    return this.until(read, sorted(tuples));
  }

  /** Waits until `read` returns the expected value. */
  async until(read: () => Promise<unknown>, expected: unknown): Promise<void> {
    const waiting = `waiting for ${JSON.stringify(expected)}`;
    const line = this.#transcript.push(waiting) - 1;
    for (let found = await read(); !isDeepStrictEqual(found, expected); found = await read()) {
      this.#transcript[line] = `${waiting}, after ${JSON.stringify(found)}`;
      await pause(100, undefined, { signal: this.#ended.signal });
    }
    this.#t.pass();
  }
}

/** The jobs with the numbers from 1 to `count`. */
export function numberedJobs(count: number): [string, number][] {
  return Array.from({ length: count }, (_, at) => ['job', at + 1]);
}

/** Gives a faulty SDK time to do what it must not do. No correct SDK depends on this time. */
export function allowMistake(): Promise<void> {
  return pause(500);
}
