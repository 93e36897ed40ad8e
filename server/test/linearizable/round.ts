/** Three real nodes whose partitions split and merge all the time, and their faults. Each space has clients, workers, a view, and one history. */
import { EventEmitter, once } from 'node:events';
import { setTimeout as pause } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { type Client, type Space, TupletError, t } from '@tuplet/client';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { churningServer } from '../layout/churn.ts';
import { connect } from '../patient-client.ts';
import type { Prng } from '../prng.ts';
import type { ServerProcess } from '../process/server-process.ts';
import type { Values } from './history.ts';
import { allKeys, isPermanent, plainTags, tags, valuesIn } from './records.ts';
import { StoreWorkload } from './workload.ts';

/** A phase that has not ended after this many ms hangs. */
const phaseMsMax = 180_000;
const patiently = { timeoutMs: 120_000 };

export const faults = [
  'split',
  'kill',
  'pause',
  'cut',
  'split and kill',
  'kill in a merge',
  'kill of all',
] as const;
export type Fault = (typeof faults)[number];

export interface RoundOptions {
  readonly random: Prng;
  /** For each space, how many calls each of the three clients has under way, beside its worker. */
  readonly lanes: readonly number[];
  /** The faults, in their order. */
  readonly faults: readonly Fault[];
  /** Number of transactions during each fault, and again after it. */
  readonly transactionsPerPhase: number;
  /** Replaces the product's command. */
  readonly script?: string;
  /** Called after each phase. */
  onPhase(name: string, transactions: number): void;
}

export interface RoundResult {
  readonly workloads: readonly StoreWorkload[];
  /** Number of merges that have begun. Each follows a split. */
  readonly merges: number;
  /** Crashes, hangs, unexpected errors, and mistakes of the view. */
  readonly problems: readonly string[];
  /** The error output of the nodes. */
  readonly log: string;
}

export async function runRound(options: RoundOptions): Promise<RoundResult> {
  let log = '';
  let merges = 0;
  const changes = new EventEmitter();
  const servers = await ServerCluster.start(3, {
    isProxied: true,
    arguments: ['--partitions', '3', '--event-age', '60s'],
    log: (node, text) => {
      log += text.replace(/^(?=.)/gm, `node ${node}: `);
      if (!text.includes('begin-merge')) return;
      merges += 1;
      changes.emit('merge');
    },
    script: options.script ?? churningServer,
  });
  const round = new Round(servers, options, changes);
  try {
    await round.run();
  } catch (error) {
    round.report(error);
  }
  const { workloads } = round;
  const problems = [...round.problems];
  await round.close();
  return { workloads, merges, problems, log };
}

class Round {
  readonly workloads: StoreWorkload[] = [];
  readonly problems: string[] = [];
  readonly #servers: ServerCluster;
  readonly #options: RoundOptions;
  readonly #changes: EventEmitter;
  readonly #clients: Client[] = [];
  readonly #failure = new AbortController();

  constructor(servers: ServerCluster, options: RoundOptions, changes: EventEmitter) {
    this.#changes = changes;
    this.#servers = servers;
    this.#options = options;
  }

  readonly report = (problem: unknown): void => {
    this.problems.push(problem instanceof Error ? String(problem.stack) : String(problem));
    this.#failure.abort();
  };

  async run(): Promise<void> {
    const { nodes } = this.#servers;
    for (const node of nodes) this.#watch(node);
    const clients = await Promise.all(nodes.map((node) => this.#connect(node)));
    const observer = await this.#connect(this.#options.random.pick(nodes));
    for (const at of this.#options.lanes.keys()) await observer.admin.createSpace(nameOf(at));
    const finishers = await Promise.all(
      this.#options.lanes.map((lanes, at) =>
        this.#begin(
          observer.space(nameOf(at)),
          clients.map((client) => client.space(nameOf(at))),
          lanes,
        ),
      ),
    );
    for (const fault of this.#options.faults) {
      await this.#within(`the ${fault}`, this.#cause(fault, observer));
      await this.#within(`the work after the ${fault}`, this.#progress());
    }
    await Promise.all(finishers.map((finish) => finish()));
  }

  /** Starts the work in one space. Returns a function that finishes it, and compares the view with the store. */
  async #begin(
    observed: Space,
    spaces: readonly Space[],
    lanes: number,
  ): Promise<() => Promise<void>> {
    const { report } = this;
    const workload = new StoreWorkload(this.#options.random);
    this.workloads.push(workload);
    await workload.prepare(observed);
    const viewed = await this.#view(observed);
    const workers = spaces.map((space) => workload.work(space, report));
    for (const { done } of workers) done.catch(report);
    const running = spaces.flatMap((space) =>
      Array.from({ length: lanes }, () => workload.run(space).catch(report)),
    );
    return async () => {
      workload.stop();
      await this.#within('the last calls', Promise.all(running));
      const hasNoJobs = async () => (await observed.count(['job', t.rest])) === 0;
      await this.#within('the last jobs', this.#until(hasNoJobs));
      await this.#within('closing', Promise.all(workers.map((worker) => worker.close())));
      const isEqual = async () => isDeepStrictEqual(await workload.readAll(observed), viewed());
      await this.#within('the wait for a view that equals the store', this.#until(isEqual));
    };
  }

  async close(): Promise<void> {
    this.#failure.abort();
    for (const workload of this.workloads) workload.stop();
    await this.#servers.dispose();
    await Promise.allSettled(this.#clients.map((client) => client.close()));
  }

  async #connect(first: ServerProcess): Promise<Client> {
    const url = this.#servers.url([first, ...this.#servers.nodes.filter((node) => node !== first)]);
    // A client that has lost its node must not keep its jobs for long.
    const client = await connect(url, { sessionLeaseMs: 3_000 });
    this.#clients.push(client);
    return client;
  }

  /** Returns a function that returns the values in the view. */
  async #view(space: Space): Promise<() => Values> {
    const view = await space.view([t.oneOf(...tags), t.int, t.int], {
      onChange: (tuple, old) => {
        if (tuple === undefined && isPermanent(Number(old?.[1])))
          this.report(`the view reports ${old} as removed, but it was only changed`);
      },
    });
    view.done.catch(this.report);
    return () => valuesIn(allKeys, [...view]);
  }

  /** Resolves when the fault is over. Most faults hit the leader of a random group. */
  async #cause(fault: Fault, client: Client): Promise<void> {
    const { random } = this.#options;
    const { nodes, numbers } = this.#servers;
    const { groups } = await client.admin.describeCluster(patiently);
    const at = Math.max(0, numbers.indexOf(random.pick(groups).leader ?? 0));
    const node = nodes[at] ?? random.pick(nodes);
    switch (fault) {
      case 'split':
        return await this.#split(client);
      case 'kill':
        await node.kill();
        await this.#progress();
        return await this.#restart(node);
      case 'pause':
        node.signal('SIGSTOP');
        await this.#progress();
        node.signal('SIGCONT');
        return;
      case 'cut': {
        // Its clients still reach the node.
        const heal = this.#servers.cut(at, 'whole');
        await this.#progress();
        return heal?.();
      }
      case 'split and kill': {
        const killed = pause(random.below(300)).then(() => node.kill());
        await Promise.all([this.#split(client), killed.then(() => this.#restart(node))]);
        return;
      }
      case 'kill in a merge':
        await once(this.#changes, 'merge');
        await pause(random.below(100));
        await node.kill();
        return await this.#restart(node);
      case 'kill of all':
        await Promise.all(nodes.map((each) => each.kill()));
        await Promise.all(nodes.map((each) => this.#restart(each)));
    }
  }

  /** A tag that has split several times can have too few keys for another split. A node can also die meanwhile. */
  async #split({ admin }: Client): Promise<void> {
    const tag = this.#options.random.pick([...plainTags, ...tags]);
    const space = nameOf(this.#options.random.below(this.workloads.length));
    await admin.splitPartition({ space, tag }, patiently).catch((error) => {
      if (!(error instanceof TupletError)) throw error;
    });
  }

  async #restart(node: ServerProcess): Promise<void> {
    await node.restart();
    this.#watch(node);
  }

  #watch(node: ServerProcess): void {
    node.closed().then(({ code, signal }) => {
      if (signal !== 'SIGKILL') this.report(`a node has crashed with ${code ?? signal}`);
    }, this.report);
  }

  get #transactions(): number {
    return this.workloads.reduce((sum, { transactions }) => sum + transactions, 0);
  }

  #progress(): Promise<void> {
    const goal = this.#transactions + this.#options.transactionsPerPhase;
    return this.#until(async () => this.#transactions >= goal);
  }

  async #until(isTrue: () => Promise<boolean>): Promise<void> {
    while (!(await isTrue())) await pause(50, undefined, { signal: this.#failure.signal });
  }

  /** Rejects if a phase hangs, or after the first problem. */
  async #within(what: string, phase: Promise<unknown>): Promise<void> {
    const over = new AbortController();
    const signal = AbortSignal.any([over.signal, this.#failure.signal]);
    const limit = pause(phaseMsMax, `${what} has not ended within ${phaseMsMax} ms`, { signal });
    const problem = await Promise.race([
      phase.then(() => undefined),
      limit.catch(() => `the round has stopped during ${what}`),
    ]).finally(() => over.abort());
    if (problem !== undefined) throw new Error(problem);
    this.#options.onPhase(what, this.#transactions);
  }
}

function nameOf(at: number): string {
  return `store-${at}`;
}
