/** Measures how light a server is: when it starts, just after that, and when it is idle. */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { connect } from '@tuplet/client';
import { freePorts } from './cluster/processes.ts';
import { median } from './latency.ts';
import { processCpuUs } from './process-cpu.ts';
import { say } from './report.ts';
import { checkout, MeasuredServer } from './server-process.ts';
import { tupletClient } from './tuplet.ts';

/** Milliseconds to wait before the idle nodes are measured, and to measure them. */
const restMs = 30_000;
const idleMs = 60_000;
/** Concurrent callers, and seconds of load after a start. The last seconds give the warm rate. */
const lanes = 64;
const loadSeconds = 20;
const warmSeconds = 5;

interface Figures {
  /** Time of `tuplet --version`. */
  readonly versionMs: number[];
  /** Time until a node that was stopped serves again. */
  readonly rejoinMs: number[];
  /** CPU use of each idle node in percent of a core, and its resident memory. */
  readonly idlePercent: number[];
  readonly idleMebibytes: number[];
  /** Pairs of write and take in each second after a start, by number of nodes. */
  readonly pairs: Readonly<Record<1 | 3, number[][]>>;
}

/** `before`: the root of another built checkout to measure in turn with this one. */
export async function start(
  folder: string,
  { rounds, before }: { readonly rounds: number; readonly before: string | undefined },
): Promise<Readonly<Record<string, Figures>>> {
  const roots = { now: checkout, ...(before === undefined ? {} : { before }) };
  const all = Object.entries(roots).map(([name, root]) => ({ name, root, figures: noFigures() }));
  // The client must be warm before the first round.
  await firstSeconds(folder, checkout, 1);
  for (let round = 0; round < rounds; round += 1)
    for (const { root, figures } of all) {
      figures.versionMs.push(versionMs(root));
      for (const nodes of [1, 3] as const)
        figures.pairs[nodes].push(await firstSeconds(folder, root, nodes));
    }
  for (const { root, figures } of all) await measureIdle(folder, root, figures);
  for (const { name, figures } of all) show(name, figures);
  return Object.fromEntries(all.map(({ name, figures }) => [name, figures]));
}

function noFigures(): Figures {
  return {
    versionMs: [],
    rejoinMs: [],
    idlePercent: [],
    idleMebibytes: [],
    pairs: { 1: [], 3: [] },
  };
}

function versionMs(root: string): number {
  const beganMs = performance.now();
  spawnSync(process.execPath, [join(root, 'server/bin/tuplet.js'), '--version']);
  return performance.now() - beganMs;
}

/** The options of each node. A single node needs none. */
async function optionsOf(nodes: number): Promise<string[][]> {
  if (nodes === 1) return [[]];
  const ports = await freePorts(nodes);
  const initialMembers = ports.map((port, at) => `${at + 1}=127.0.0.1:${port}`).join(',');
  return ports.map((_, at) => [
    '--node',
    `${at + 1}`,
    '--initial-members',
    initialMembers,
    '--insecure',
  ]);
}

/** Starts new nodes and returns the pairs in each of the following seconds. */
async function firstSeconds(folder: string, root: string, nodes: number): Promise<number[]> {
  const servers = await Promise.all(
    (await optionsOf(nodes)).map((options) =>
      MeasuredServer.start(folder, { checkout: root, arguments: options }),
    ),
  );
  const client = tupletClient(
    await connect(`tuplet://${servers.map(({ address }) => address).join(',')}`),
  );
  const pairs = Array<number>(loadSeconds).fill(0);
  const beganMs = performance.now();
  const lane = async (): Promise<void> => {
    for (;;) {
      await client.write();
      await client.takeAny();
      const second = Math.floor((performance.now() - beganMs) / 1_000);
      if (second >= loadSeconds) return;
      pairs[second] = (pairs[second] ?? 0) + 1;
    }
  };
  await Promise.all(Array.from({ length: lanes }, lane));
  await client.close();
  await Promise.all(servers.map((server) => server.close()));
  return pairs;
}

async function measureIdle(folder: string, root: string, figures: Figures): Promise<void> {
  const options = await optionsOf(3);
  const servers = await Promise.all(
    options.map((each) => MeasuredServer.start(folder, { checkout: root, arguments: each })),
  );
  await delay(restMs);
  const beforeUs = servers.map(({ pid }) => processCpuUs(pid));
  await delay(idleMs);
  for (const [at, { pid }] of servers.entries()) {
    const usedUs = processCpuUs(pid) - (beforeUs[at] ?? 0);
    figures.idlePercent.push((100 * usedUs) / (idleMs * 1_000));
    const kibibytes = /VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1];
    figures.idleMebibytes.push(Number(kibibytes) / 1_024);
  }
  for (const [at, server] of servers.entries()) {
    await server.kill();
    const beganMs = performance.now();
    const again = { checkout: root, data: server.folder, arguments: options[at] ?? [] };
    servers[at] = await MeasuredServer.start(folder, again);
    figures.rejoinMs.push(performance.now() - beganMs);
    await delay(5_000);
  }
  await Promise.all(servers.map((server) => server.close()));
}

function show(name: string, figures: Figures): void {
  const each = (values: readonly number[], digits = 0): string =>
    values.map((value) => value.toFixed(digits)).join(', ');
  say(`${name}: --version ${median(figures.versionMs).toFixed(0)} ms`);
  say(`  a killed node serves again after ${each(figures.rejoinMs)} ms`);
  say(`  idle: ${each(figures.idlePercent, 1)}% of a core, ${each(figures.idleMebibytes)} MiB`);
  for (const [nodes, runs] of Object.entries(figures.pairs)) {
    const warm = median(runs.map((run) => sum(run.slice(-warmSeconds)) / warmSeconds));
    const share = (second: number): string =>
      `${((100 * median(runs.map((run) => run[second] ?? 0))) / warm).toFixed(0)}%`;
    say(
      `  ${nodes} node(s): ${warm.toFixed(0)} pairs/s when warm, ${share(0)} of it in the first second, ${share(4)} in the fifth`,
    );
  }
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
