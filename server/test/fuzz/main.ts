/**
 * `npm run fuzz`: sends random requests to three real nodes, and fails if a node ends or its event loop
 * stands still.
 */
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { type Client, connect } from '@tuplet/client';
import { Command, Option } from 'commander';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { BareClient } from '../gateway/client.ts';
import { Prng } from '../prng.ts';
import { repositoryRoot } from '../repository.ts';
import { attacks } from './attacks.ts';
import { runHostileUser } from './hostile-user.ts';
import { loopReport } from './loop-watch.ts';
import { sendHardTimes, sends } from './requests.ts';

/** The event loop of a node must not need more CPU time without a pause, in ms. */
const stillMsMax = 200;
/** How much a user with a quota of 2 MB may make a node grow, in MB. */
const growthMbMax = 100;
/** How long that user may hold the event loop, in ms of CPU time. */
const stallMsMax = 100;
/** How long a write of another user may take meanwhile, in ms. The attackers use the same cores. */
const waitMsMax = 1_000;
const callers = 24;
/** How long a node can take for a write at the end, in ms. */
const answerMsMax = 60_000;

interface Options {
  readonly minutes: string;
  readonly seed: string;
  readonly hostile?: true | readonly string[];
}

/** What a node has said. */
class Watched {
  /** Number of reports about its event loop. */
  reports = 0;
  longestMs = 0;
  /** The end of its error output. */
  text = '';

  /** Returns the longest time of the event loop without a pause in this text, in ms. */
  hear(text: string): number {
    let longestMs = 0;
    for (const [, ms] of text.matchAll(/event loop: (\d+) ms/g)) {
      this.reports += 1;
      longestMs = Math.max(longestMs, Number(ms));
    }
    const others = text.split('\n').filter((line) => !line.startsWith(loopReport));
    this.text = (this.text + others.join('\n')).slice(-4_000);
    return longestMs;
  }
}

/** The nodes, what was seen of them, and what is wrong. */
class Fuzz {
  readonly watched: readonly Watched[] = [new Watched(), new Watched(), new Watched()];
  readonly findings: string[] = [];
  sent = 0;
  accepted = 0;
  #isRunning = false;
  readonly #latest: string[] = [];

  #find(what: string): void {
    this.findings.push(what);
    process.stdout.write(`${what}\nbefore that: ${this.#latest.join(', ')}\n`);
  }

  async start(): Promise<ServerCluster> {
    const cluster = await ServerCluster.start(3, {
      // Every large tuple moves to a file.
      arguments: ['--large-memory-bytes', '0'],
      log: (node, text) => {
        const its = this.watched[node - 1];
        const ms = its?.hear(text) ?? 0;
        if (!this.#isRunning || its === undefined) return;
        its.longestMs = Math.max(its.longestMs, ms);
        if (ms > stillMsMax) this.#find(`node ${node} stood still for ${ms} ms of CPU time`);
      },
    });
    for (const [at, node] of cluster.nodes.entries())
      void node.ended().then((code) => {
        const { text = '' } = this.watched[at] ?? {};
        const error = /^\w*Error: .*/m.exec(text)?.[0] ?? text;
        if (this.#isRunning) this.#find(`node ${at + 1} ended with ${code}: ${error}`);
      });
    // The first seconds of a node, in which it loads its code, do not count.
    const loaded = this.watched.map(({ reports }) => reports + 2);
    while (this.watched.some(({ reports }, at) => reports < (loaded[at] ?? 0))) await pause(50);
    this.#isRunning = true;
    return cluster;
  }

  /** Sends one request after the other, until the time is over or something is found. */
  async call(random: Prng, bare: BareClient, client: Client, endMs: number): Promise<void> {
    while (performance.now() < endMs && this.findings.length === 0) {
      const name = random.pick(Object.keys(sends));
      this.sent += 1;
      this.#latest.push(name);
      if (this.#latest.length > 20) this.#latest.shift();
      try {
        await sends[name]?.({ random, bare, client });
        this.accepted += 1;
      } catch {
        // Most requests are invalid.
      }
    }
    bare.close();
  }

  /** Checks that all nodes still work. */
  async end(cluster: ServerCluster): Promise<void> {
    for (const [at, { address }] of cluster.nodes.entries()) {
      if (this.findings.length > 0) break;
      const client = await connect(`tuplet://${address}`);
      await client.admin.createSpace('last', { ifNotExists: true });
      const written = client.space('last').write(['last', at], { timeoutMs: answerMsMax });
      await written.catch((error) => this.#find(`node ${at + 1} does not answer: ${error}`));
      await client.close();
    }
    this.#isRunning = false;
    if (this.accepted + this.findings.length === 0) this.#find('no request succeeded');
  }
}

async function runHostile({ minutes, seed, hostile = true }: Options): Promise<void> {
  const names = hostile === true ? Object.keys(attacks) : hostile;
  const watched = new Watched();
  const { growthMb, waitMs, errors } = await runHostileUser(
    names,
    Number(seed),
    Number(minutes) * 60_000,
    (text) => {
      watched.longestMs = Math.max(watched.longestMs, watched.hear(text));
    },
  );
  const hasFailed =
    growthMb > growthMbMax ||
    watched.longestMs > stallMsMax ||
    waitMs > waitMsMax ||
    errors.length > 0;
  process.stdout.write(
    `hostile user with seed ${seed}: the node grew by ${growthMb} MB; its event loop needed up to ${watched.longestMs} ms of CPU time without a pause; the other user waited up to ${waitMs} ms, and saw ${errors[0] ?? 'no error'}${hasFailed ? '; FAILED' : ''}\n`,
  );
  process.exitCode = hasFailed ? 1 : 0;
}

async function run({ minutes, seed }: Options): Promise<void> {
  const fuzz = new Fuzz();
  const cluster = await fuzz.start();
  const client = await connect(cluster.url());
  const endMs = performance.now() + Number(minutes) * 60_000;
  const bareOf = (at: number): BareClient => new BareClient(cluster.nodes[at % 3]?.address ?? '');
  await sendHardTimes({ bare: bareOf(0) });
  await Promise.all(
    Array.from({ length: callers }, (_, at) =>
      fuzz.call(new Prng(Number(seed), `caller ${at}`), bareOf(at), client, endMs),
    ),
  );
  await fuzz.end(cluster);
  await client.close();
  await cluster.dispose();
  const { sent, accepted, findings } = fuzz;
  const longestMs = Math.max(...fuzz.watched.map((its) => its.longestMs));
  process.stdout.write(
    `fuzz with seed ${seed}: ${sent} requests, ${accepted} accepted; the event loops needed up to ${longestMs} ms of CPU time without a pause; ${findings.length === 0 ? 'all nodes live' : `FAILED: ${findings[0]}`}\n`,
  );
  process.exitCode = findings.length === 0 ? 0 : 1;
}

const watch = pathToFileURL(join(repositoryRoot, 'server/dist/test/fuzz/loop-watch.js'));
process.env['NODE_OPTIONS'] = `--import=${watch}`;

await new Command('fuzz')
  .description('sends random requests to three nodes, which must neither end nor stand still')
  .option('--minutes <number>', 'how long to send them', '1')
  .option('--seed <number>', 'repeats the requests of a run', String(Date.now() % 1_000_000))
  .addOption(
    new Option(
      '--hostile [attacks...]',
      'instead, attack one node as a user with a quota of 2 MB',
    ).choices(Object.keys(attacks)),
  )
  .action((options: Options) =>
    options.hostile === undefined ? run(options) : runHostile(options),
  )
  .parseAsync();
process.exit();
