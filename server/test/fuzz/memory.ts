/** Compares the live heap of real nodes with their accounts, for each kind of thing that outlives a call. */
import { setTimeout as pause } from 'node:timers/promises';
import { connect } from '@tuplet/client';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { BareClient } from '../gateway/client.ts';
import { Prng } from '../prng.ts';
import { ServerProcess } from '../process/server-process.ts';
import { liveBytesIn } from './heap-probe.ts';
import { type Leftover, Litterer, logged, unlogged } from './leftovers.ts';

/** What a node can gain without a cause, in bytes: caches, and buffers for its connections. */
const slackBytes = 1_000_000;
/** How long a node can take to release what a client has left, in ms. */
const releaseMsMax = 20_000;
/** The recent events have a fixed size, and belong to no account. */
const serveArguments = ['--listen-http', '127.0.0.1:0', '--event-bytes', '0'];
const callMetrics = ['tuplet_waiting_calls_bytes', 'tuplet_open_requests_bytes'];

/** Reads the heap and the accounts of a node. */
class Meter {
  #metricsUrl = '';
  #onLiveBytes: ((bytes: number) => void) | undefined;

  readonly log = (text: string): void => {
    this.#metricsUrl = /metrics at (http:[^"]*)/.exec(text)?.[1] ?? this.#metricsUrl;
    const bytes = liveBytesIn(text);
    if (bytes !== undefined) this.#onLiveBytes?.(bytes);
  };

  async sum(names: readonly string[]): Promise<number> {
    const answer = await fetch(`${this.#metricsUrl}/metrics`, { headers: { connection: 'close' } });
    const metrics = await answer.text();
    const values = names.map((name) => new RegExp(`^${name}\\S* (.+)`, 'm').exec(metrics)?.[1]);
    return values.reduce((sum, value) => sum + Number(value), 0);
  }

  async read({ pid }: ServerProcess): Promise<{ live: number; counted: number }> {
    const live = await new Promise<number>((resolve) => {
      this.#onLiveBytes = resolve;
      process.kill(pid, 'SIGUSR2');
    });
    return { live, counted: await this.sum([...callMetrics, 'tuplet_stored_results_bytes']) };
  }
}

interface MeteredNode {
  readonly server: ServerProcess;
  readonly meter: Meter;
}

/** Prints a line for each kind and node, and returns the faults. `only` selects kinds by a part of their names. */
export async function compareMemory(
  seed: number,
  only: string,
  say: (line: string) => void,
): Promise<string[]> {
  const faults: string[] = [];
  const compareAll = async (
    nodes: readonly MeteredNode[],
    kinds: Readonly<Record<string, Leftover>>,
  ) => {
    for (const [name, kind] of Object.entries(kinds)) {
      if (!name.includes(only)) continue;
      const { growths, isReleased } = await compare(nodes, kind, new Prng(seed, name));
      const texts = growths.map(
        ({ live, counted }) => `${megabytes(live)} of ${megabytes(counted)}`,
      );
      const line = `${name}: ${texts.join(', ')} MB`;
      say(line);
      // NaN fails too: a metric is missing.
      if (!growths.every(({ live, counted }) => live <= counted + slackBytes))
        faults.push(`more than counted for ${line}`);
      if (!isReleased)
        faults.push(`${name} still count after their client and their space are gone`);
    }
  };

  const meter = new Meter();
  const server = await ServerProcess.start({
    arguments: [...serveArguments, '--partitions', '8'],
    log: meter.log,
  });
  await compareAll([{ server, meter }], { ...unlogged, ...logged }).finally(() => server.dispose());

  // Each node has its own copy of a template, in the message of another node.
  const meters = [new Meter(), new Meter()];
  const cluster = await ServerCluster.start(meters.length, {
    arguments: [...serveArguments, '--partitions', '4', '--heartbeat', '500ms'],
    log: (node, text) => meters[node - 1]?.log(text),
  });
  const nodes = cluster.nodes.map((server, at) => ({ server, meter: meters[at] as Meter }));
  const spread = Object.entries(unlogged).filter(([name]) =>
    /large mess|unpinned takes|waiting|any-of/.test(name),
  );
  await compareAll(nodes, Object.fromEntries(spread)).finally(() => cluster.dispose());
  return faults;
}

async function compare(nodes: readonly MeteredNode[], kind: Leftover, random: Prng) {
  const address = nodes[0]?.server.address ?? '';
  await using client = await connect(`tuplet://${address}`);
  const space = `space-${random.below(1e9)}`;
  await client.admin.createSpace(space);
  const it = new Litterer(space, random, new BareClient(address));
  const readAll = () => Promise.all(nodes.map(({ server, meter }) => meter.read(server)));
  // A small round first compiles the code, and fills the caches.
  it.share = 0.1;
  await (await kind(it))();
  it.share = 1;
  const create = await kind(it);
  const before = await readAll();
  await create();
  const growths = (await readAll()).map(({ live, counted }, at) => ({
    live: live - (before[at]?.live ?? 0),
    counted: counted - (before[at]?.counted ?? 0),
  }));
  it.bare.close();
  await client.admin.dropSpace(space);
  return { growths, isReleased: await areReleased(nodes) };
}

/** Only the node's own calls may remain, such as the read of schedules. */
async function areReleased(nodes: readonly MeteredNode[]): Promise<boolean> {
  const ownBytesMax = 50_000;
  for (const endMs = performance.now() + releaseMsMax; performance.now() < endMs; await pause(20)) {
    const sums = await Promise.all(nodes.map(({ meter }) => meter.sum(callMetrics)));
    if (sums.every((sum) => sum < ownBytesMax)) return true;
  }
  return false;
}

function megabytes(bytes: number): string {
  return (bytes / 1e6).toFixed(1);
}
