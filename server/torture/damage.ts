/**
 * `npm run torture -- --damage N`: damages the files of three real nodes under load, one or two nodes at
 * a time. No operator acts. Then checks that each job is done once, and that each folder is whole.
 */
import { createHash } from 'node:crypto';
import {
  appendFileSync,
  closeSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  rmSync,
  truncateSync,
  writeSync,
} from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { type Client, connect, type Space, t } from '@tuplet/client';
import { readFolder } from '../src/cli/backup/read-folder.ts';
import { ServerCluster } from '../test/cluster/server-cluster.ts';
import { Prng } from '../test/prng.ts';
import type { ServerProcess } from '../test/process/server-process.ts';

const scrubbingScript = fileURLToPath(new URL('./scrubbing-server.js', import.meta.url));
/** The worker leaves this many jobs in the space, so that the nodes keep them in files. */
const backlog = 400;
/** The cluster counts as healed if no node has logged damage for this long, in ms. Longer than a tour. */
const quietMs = 4_000;
/** A repair that takes longer has failed, in ms. */
const healMsMax = 120_000;

const folders = ['files', 'files', 'snapshots', 'log'] as const;
const harms = ['flipped', 'cut', 'deleted'] as const;

/** The contents of a job: 1 to 9 kB that follow from its number. */
function contentsOf(job: number): Buffer {
  const outputLength = 1_100 + ((job * 7_919) % 8_000);
  return createHash('shake256', { outputLength }).update(String(job)).digest();
}

/** Writes and completes jobs until `stop`. */
class Load {
  written = 0;
  readonly problems: string[] = [];
  readonly #running: Promise<void>;
  #isStopping = false;

  constructor(space: Space) {
    this.#running = this.#run(space).catch((error) => void this.problems.push(String(error)));
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#running;
  }

  async #run(space: Space): Promise<void> {
    while (!this.#isStopping) {
      const tag = `job-${this.written % 4}`;
      await space.write([tag, this.written, contentsOf(this.written)]);
      this.written += 1;
      if (this.written <= backlog) continue;
      const claim = await space.claim([tag, t.int, t.bytes]);
      const [, job, contents] = claim.tuple;
      if (!contentsOf(job).equals(contents)) this.problems.push(`job ${job} has other contents`);
      await claim.complete();
      await sleep(10);
    }
  }
}

/** Damages a random file of a node's folder. Returns what it did. */
function damage(node: ServerProcess, folder: string, random: Prng): string {
  const names = readdirSync(join(node.folder, folder)).filter((name) => !/new|reserve/.test(name));
  // A node has no snapshot at first.
  if (names.length === 0 && folder !== 'files') return damage(node, 'files', random);
  const harm = random.pick(harms);
  try {
    const name = `${folder}/${random.pick(names)}`;
    const path = join(node.folder, name);
    // Most of a log segment is still empty.
    const used = readFileSync(path).findLastIndex((byte) => byte > 0) + 1;
    const offset = random.below(Math.max(1, used));
    if (harm === 'deleted') rmSync(path);
    else if (harm === 'cut') truncateSync(path, offset);
    else flip(path, offset);
    return `${name} ${harm}`;
  } catch (error) {
    // The node has just removed the file.
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    return damage(node, folder, random);
  }
}

function flip(path: string, offset: number): void {
  const file = openSync(path, 'r+');
  const byte = Buffer.alloc(1);
  readSync(file, byte, 0, 1, offset);
  writeSync(file, Buffer.of(byte.readUInt8() ^ 1), 0, 1, offset);
  closeSync(file);
}

/** Damages one or two nodes, each while it runs or is down. Returns what it did to each. */
async function strike({ nodes }: ServerCluster, random: Prng): Promise<readonly string[]> {
  const first = random.below(3);
  const victims = random.chance(1, 2) ? [first] : [first, (first + 1) % 3];
  const plans = victims.map((at, position) => {
    const folder = random.pick(folders);
    // Two nodes that start without their log may have had the only copies of a write.
    const isDown = random.chance(1, 2) && (position === 0 || folder === 'files');
    return { at, node: nodes[at] as ServerProcess, folder, isDown };
  });
  const down = plans.filter(({ isDown }) => isDown);
  await Promise.all(down.map(({ node }) => (random.chance(1, 2) ? node.kill() : node.stop())));
  const done = plans.map(
    ({ at, node, folder, isDown }) =>
      `node ${at + 1} (${isDown ? 'down' : 'running'}): ${damage(node, folder, random)}`,
  );
  await Promise.all(down.map(({ node }) => node.restart()));
  return done;
}

/** Whether the cluster has three nodes, and each group three voters and a leader. */
async function isComplete({ admin }: Client): Promise<boolean> {
  const { nodes, groups } = await admin.describeCluster();
  const isWhole = ({ leader, replicas }: (typeof groups)[number]): boolean =>
    leader !== undefined && replicas.length === 3 && replicas.every(({ role }) => role === 'voter');
  const present = nodes.filter(({ state }) => state !== 'removed');
  return (
    present.length === 3 && present.every(({ reachable }) => reachable) && groups.every(isWhole)
  );
}

/** Returns what is wrong with the jobs: each must be in the space, or once in its history. */
async function checkJobs(space: Space, written: number): Promise<readonly string[]> {
  const seen = new Array<number>(written).fill(0);
  const see = ([, job, contents]: readonly unknown[]): void => {
    const isRight = contents instanceof Uint8Array && contentsOf(job as number).equals(contents);
    seen[job as number] = (seen[job as number] ?? 0) + (isRight ? 1 : 2);
  };
  for await (const { tuple } of space.jobs.history()) see(tuple);
  for await (const tuple of space.readEach([t.string, t.int, t.any])) see(tuple);
  return seen.flatMap((count, job) =>
    count === 1 ? [] : [`job ${job} is lost, doubled or changed`],
  );
}

/** Returns what is wrong with the folder of a stopped node. */
async function checkFolder({ folder }: ServerProcess): Promise<readonly string[]> {
  const problems: string[] = [];
  const { signal } = new AbortController();
  const { groups } = await readFolder(folder, (loss) => problems.push(loss), { signal });
  const tuples = groups.reduce((sum, group) => sum + group.tuples, 0);
  if (tuples !== backlog) problems.push(`it has ${tuples} of ${backlog} tuples`);
  return problems.map((problem) => `${folder}: ${problem}`);
}

/** Causes at least `count` damages, and prints each. Resolves with what went wrong. */
export async function runDamages(
  count: number,
  seed: number,
  base: string,
): Promise<readonly string[]> {
  const random = new Prng(seed, 'damage');
  let damagedMs = 0;
  // A node exits if the log that it writes to is changed (decision 0030). Like systemd, this starts it again.
  const exiting = new Set<number>();
  const cluster = await ServerCluster.start(3, {
    folder: base,
    script: scrubbingScript,
    arguments: ['--partitions', '2', '--large-memory-bytes', '0', '--event-bytes', '100kB'],
    argumentsOf: (node) => ['--name', `name-${node}`],
    log: (node, text) => {
      appendFileSync(join(base, `node-${node}.log`), text);
      if (/is damaged(?!.*"alarm")/.test(text)) damagedMs = performance.now();
      if (text.includes('was removed, moved or replaced')) exiting.add(node);
    },
  });
  const client = await connect(cluster.url(), { sessionLeaseMs: 120_000 });
  try {
    await client.admin.createSpace('jobs', { keepDone: '1d' });
    const load = new Load(client.space('jobs'));
    while (load.written < 2 * backlog && load.problems.length === 0) await sleep(100);
    for (let done = 0; done < count && load.problems.length === 0;) {
      const damages = await strike(cluster, random);
      const beganMs = performance.now();
      damagedMs = beganMs;
      done += damages.length;
      process.stdout.write(`${done}/${count} ${damages.join('; ')}\n`);
      while (performance.now() - damagedMs < quietMs || !(await isComplete(client))) {
        if (performance.now() - beganMs > healMsMax) return ['the cluster has not healed'];
        await sleep(200);
        for (const [at, node] of cluster.nodes.entries())
          if (!node.signal('SIGCONT') && exiting.delete(at + 1)) await node.restart();
      }
    }
    await load.stop();
    const problems = [...load.problems, ...(await checkJobs(client.space('jobs'), load.written))];
    process.stdout.write(`${load.written} jobs\n`);
    await client.close();
    await Promise.all(cluster.nodes.map((node) => node.stop()));
    for (const node of cluster.nodes) problems.push(...(await checkFolder(node)));
    return problems;
  } finally {
    await cluster.dispose();
    await client.close();
  }
}
