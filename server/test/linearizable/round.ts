/** One history: three real nodes, their clients and workers, a view, and faults. */
import { setTimeout as pause } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { type Client, type Space, TupletError, t } from '@tuplet/client';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { connect } from '../patient-client.ts';
import type { Prng } from '../prng.ts';
import type { ServerProcess } from '../process/server-process.ts';
import type { Values } from './history.ts';
import { allKeys, isPermanent, plainTags, tags, valuesIn } from './records.ts';
import { Workload } from './workload.ts';

/** Number of calls that each of the three clients has under way, beside its worker. */
const lanes = 3;
/** A phase that has not ended after this many ms hangs. */
const phaseMsMax = 180_000;
const patiently = { timeoutMs: 120_000 };

export const faults = ['split', 'kill', 'pause', 'cut', 'split and kill', 'kill of all'] as const;
export type Fault = (typeof faults)[number];

export interface RoundOptions {
  readonly random: Prng;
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
  readonly workload: Workload;
  /** Number of partitions that splits have added. */
  readonly splits: number;
  /** Crashes, hangs, unexpected errors, and mistakes of the view. */
  readonly problems: readonly string[];
  /** The error output of the nodes. */
  readonly log: string;
}

export async function runRound(options: RoundOptions): Promise<RoundResult> {
  let log = '';
  const servers = await ServerCluster.start(3, {
    isProxied: true,
    arguments: ['--partitions', '3'],
    log: (node, text) => {
      log += text.replace(/^(?=.)/gm, `node ${node}: `);
    },
    ...(options.script && { script: options.script }),
  });
  const round = new Round(servers, options);
  try {
    await round.run();
  } catch (error) {
    round.report(error);
  }
  const { workload, splits } = round;
  const problems = [...round.problems];
  await round.close();
  return { workload, splits, problems, log };
}

class Round {
  readonly workload: Workload;
  readonly problems: string[] = [];
  splits = 0;
  readonly #servers: ServerCluster;
  readonly #options: RoundOptions;
  readonly #clients: Client[] = [];
  readonly #failure = new AbortController();

  constructor(servers: ServerCluster, options: RoundOptions) {
    this.#servers = servers;
    this.#options = options;
    this.workload = new Workload(options.random);
  }

  readonly report = (problem: unknown): void => {
    this.problems.push(problem instanceof Error ? String(problem.stack) : String(problem));
    this.#failure.abort();
  };

  async run(): Promise<void> {
    const { workload, report } = this;
    const { nodes } = this.#servers;
    for (const node of nodes) this.#watch(node);
    const spaces = (await Promise.all(nodes.map((node) => this.#connect(node)))).map((client) =>
      client.space('default'),
    );
    const client = await this.#connect(this.#options.random.pick(nodes));
    const space = client.space('default');
    await workload.prepare(space);
    const viewed = await this.#view(space);
    const groupsCount = async (): Promise<number> =>
      (await client.admin.describeCluster(patiently)).groups.length;
    const groupsBefore = await groupsCount();

    const workers = spaces.map((each) => workload.work(each, report));
    for (const { done } of workers) done.catch(report);
    const running = spaces.flatMap((each) =>
      Array.from({ length: lanes }, () => workload.run(each).catch(report)),
    );
    for (const fault of this.#options.faults) {
      await this.#within(`the ${fault}`, this.#cause(fault, client));
      await this.#within(`the work after the ${fault}`, this.#progress());
    }
    workload.stop();
    await this.#within('the last calls', Promise.all(running));
    await this.#until('the last jobs', async () => (await space.count(['job', t.rest])) === 0);
    await this.#within('closing', Promise.all(workers.map((worker) => worker.close())));
    await this.#until('the wait for a view that equals the store', async () =>
      isDeepStrictEqual(await workload.readAll(space), viewed()),
    );
    this.splits = (await groupsCount()) - groupsBefore;
  }

  async close(): Promise<void> {
    this.workload.stop();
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

  /** Resolves when the fault is over. Most faults hit the leader of a tag. */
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
      case 'kill of all':
        await Promise.all(nodes.map((each) => each.kill()));
        await Promise.all(nodes.map((each) => this.#restart(each)));
    }
  }

  /** A tag that has split several times can have too few keys for another split. A node can also die meanwhile. */
  async #split({ admin }: Client): Promise<void> {
    const tag = this.#options.random.pick([...plainTags, ...tags]);
    await admin.splitPartition({ space: 'default', tag }, patiently).catch((error) => {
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

  #progress(): Promise<void> {
    return this.workload.progress(this.#options.transactionsPerPhase);
  }

  async #until(what: string, isTrue: () => Promise<boolean>): Promise<void> {
    const poll = async (): Promise<void> => {
      while (this.problems.length === 0 && !(await isTrue())) await pause(50);
    };
    await this.#within(what, poll());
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
    this.#options.onPhase(what, this.workload.transactions);
  }
}
