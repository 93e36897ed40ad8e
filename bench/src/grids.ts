/**
 * Writes, pairs and hand-offs of Tuplet, Hazelcast, Ignite and Kafka, all through their Java clients.
 * The clients and the configuration of the servers are in bench/grids.
 */
import { execFileSync, spawn } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { createInterface } from 'node:readline';
import { freePorts, Processes } from './cluster/processes.ts';
import { startTupletNodes } from './cluster/tuplet.ts';
import type { KeyValueStore } from './grid-keys.ts';
import { median } from './latency.ts';
import { processCpuUs } from './process-cpu.ts';
import { say } from './report.ts';
import { checkout, MeasuredServer } from './server-process.ts';

/** What each system has on disk when it acknowledges a write. */
const onDisk = {
  tuplet: 'synced on a majority',
  hazelcast: 'nothing',
  ignite: 'synced on all nodes',
  kafka: 'written on all nodes, not synced',
  'kafka-fsync': 'synced on all nodes',
} as const;

/** A system in one configuration. */
export type GridName = keyof typeof onDisk;
/** All systems, in the order in which they run. */
export const gridNames = Object.keys(onDisk) as GridName[];

/** What to measure. */
export interface GridsOptions {
  readonly grids: readonly GridName[];
  /** Default: one node, and then three. */
  readonly nodes?: number;
  readonly rounds: number;
  readonly seconds: number;
  /** Seconds of load before the first round, for all workloads together. */
  readonly warmUp: number;
}

/** One workload of one system in one round. Round 0 warms up, and does not count. */
export interface GridsRow {
  readonly nodes: number;
  readonly grid: GridName;
  readonly onDisk: string;
  readonly workload: string;
  readonly round: number;
  readonly operations: number;
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** CPU time of all servers for one operation. */
  readonly serverCpuUs: number;
}

interface Servers {
  /** Two for each node: see Grid.Cluster. */
  readonly ports: readonly number[];
  cpuUs(): number[];
  close(): Promise<unknown>;
}

const workloads = ['write', 'pairs', 'hand-off'] as const;
/** Hand-offs run the code of pairs, and too few calls to get it compiled. */
const warmUpShares = { write: 0.45, pairs: 0.45, 'hand-off': 0.1 };
/** Time limit for the start of a system, in ms. */
const startMsMax = 120_000;
const sources = join(checkout, 'bench/grids');
const library = join(checkout, 'client/java/client');
/** Ignite needs the internals of the JDK, and Hazelcast is faster with them. */
const opened = [
  ...'java.io java.lang java.lang.invoke java.nio java.util java.util.concurrent java.util.concurrent.atomic java.util.concurrent.locks jdk.internal.access jdk.internal.misc jdk.internal.ref sun.nio.ch'
    .split(' ')
    .map((name) => `java.base/${name}`),
  'java.management/sun.management',
  'jdk.management/com.sun.management.internal',
].map((name) => `--add-opens=${name}=ALL-UNNAMED`);
/** Hazelcast keeps all writes of a run in its heap. With -Xrs, SIGTERM ends a server at once. */
const jvm = ['-Xms2g', '-Xmx2g', '-XX:+UseParallelGC', '-Xrs', ...opened];

/** Measures one system after the other, and prints the medians of their rounds. */
export async function grids(folder: string, options: GridsOptions): Promise<GridsRow[]> {
  const java = [...jvm, '-cp', build()];
  const rows: GridsRow[] = [];
  for (const nodes of options.nodes === undefined ? [1, 3] : [options.nodes])
    for (const grid of options.grids) {
      const data = mkdtempSync(join(folder, `${grid}-`));
      const servers = await start({ grid, nodes, data, java });
      try {
        rows.push(...(await measure({ grid, nodes, data, java }, servers, options)));
      } finally {
        await servers.close();
        rmSync(data, { recursive: true });
      }
    }
  say('\nmedians');
  const counted = rows.filter(({ round }) => round > 0);
  const keyOf = ({ nodes, workload }: GridsRow): string => `${nodes} ${workload}`;
  const firsts = counted.filter(({ round }) => round === 1);
  for (const one of firsts.sort((a, b) => keyOf(a).localeCompare(keyOf(b)))) {
    const same = counted.filter((row) => row.grid === one.grid && keyOf(row) === keyOf(one));
    const figures = (['perSecond', 'p50Ms', 'p99Ms', 'serverCpuUs'] as const).map((name) => [
      name,
      median(same.map((row) => row[name])),
    ]);
    say(lineOf({ ...one, ...Object.fromEntries(figures) }));
  }
  return rows;
}

/** Builds the library and the clients if their sources have changed. Returns the class path. */
function build(): string {
  const classes = join(sources, 'target/classes');
  const files = readdirSync(sources)
    .filter((name) => name !== 'target')
    .map((name) => join(sources, name));
  const libraryFiles = readdirSync(join(library, 'src'), { recursive: true, encoding: 'utf8' });
  const changedMs = (path: string): number =>
    statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0;
  const isStale = [...files, ...libraryFiles.map((name) => join(library, 'src', name))].some(
    (path) => changedMs(path) > changedMs(join(classes, 'Load.class')),
  );
  const classPath = (): string =>
    [
      classes,
      join(library, 'target/classes'),
      ...[library, sources].map((each) => readFileSync(join(each, 'target/classpath'), 'utf8')),
    ].join(delimiter);
  if (isStale) {
    const goals = ['compile', 'dependency:build-classpath', '-Dmdep.outputFile=target/classpath'];
    for (const project of [library, sources])
      execFileSync('mvn', ['-B', '-q', '-f', project, ...goals], { stdio: 'inherit' });
    const programs = files.filter((name) => name.endsWith('.java'));
    execFileSync('javac', ['-proc:none', '-d', classes, '-cp', classPath(), ...programs]);
  }
  return classPath();
}

interface Setup {
  readonly grid: GridName;
  readonly nodes: number;
  readonly data: string;
  /** The arguments of `java` before the class. */
  readonly java: readonly string[];
}

async function start({ grid, nodes, data, java }: Setup): Promise<Servers> {
  if (grid === 'tuplet') {
    const all =
      nodes === 1 ? [await MeasuredServer.start(data)] : await startTupletNodes(data, { nodes });
    const ports = all.map(({ address }) => Number(address.split(':').at(-1)));
    return {
      ports: [...ports, ...ports],
      cpuUs: () => all.map(({ pid }) => processCpuUs(pid)),
      close: () => Promise.all(all.map((node) => node.close())),
    };
  }
  const ports = await freePorts(2 * nodes);
  const all = new Processes(
    Array.from({ length: nodes }, (_, node) => ({
      path: 'java',
      args: [...java, 'Grid', grid, ports.join(), data, `${node}`],
    })),
  );
  return { ports, cpuUs: () => all.cpuUs(), close: () => all.close() };
}

/** One node of Hazelcast, with its Java client. */
export async function startHazelcast(folder: string, keys: number): Promise<KeyValueStore> {
  const setup: Setup = {
    grid: 'hazelcast',
    nodes: 1,
    data: folder,
    java: [...jvm, '-cp', build()],
  };
  const servers = await start(setup);
  const load = startLoad(setup, servers);
  return {
    name: 'hazelcast (nothing on disk)',
    run: (workload, seconds) => load.run(`${workload} ${seconds} ${keys}`),
    cpuUs: () => servers.cpuUs()[0] ?? 0,
    close: () => load.close().then(() => servers.close()),
  };
}

/** Starts Load.java, which is killed after `timeout` ms, if any. */
function startLoad({ grid, data, java }: Setup, servers: Servers, timeout?: number) {
  const client = spawn('java', [...java, 'Load', grid, servers.ports.join(), data], {
    stdio: ['pipe', 'pipe', 'inherit'],
    timeout,
  });
  const exited = new Promise((resolve) => client.once('exit', resolve));
  const lines = createInterface({ input: client.stdout })[Symbol.asyncIterator]();
  return {
    async run(
      command: string,
    ): Promise<Pick<GridsRow, 'operations' | 'perSecond' | 'p50Ms' | 'p99Ms'>> {
      client.stdin.write(`${command}\n`);
      let line = await lines.next();
      // Ignite prints a banner.
      while (line.done !== true && !line.value.startsWith('{')) line = await lines.next();
      if (line.done === true) throw new Error(`the client of ${grid} has failed or timed out`);
      return JSON.parse(line.value);
    },
    close(): Promise<unknown> {
      client.stdin.end();
      return exited;
    },
  };
}

async function measure(
  setup: Setup,
  servers: Servers,
  { rounds, seconds, warmUp }: GridsOptions,
): Promise<GridsRow[]> {
  const { grid, nodes } = setup;
  const timeoutMs = startMsMax + (warmUp + rounds * workloads.length * seconds) * 2_000;
  const load = startLoad(setup, servers, Math.ceil(timeoutMs));
  const cpuUs = (): number => servers.cpuUs().reduce((sum, each) => sum + each);
  const rows: GridsRow[] = [];
  for (let round = 0; round <= rounds; round += 1)
    for (const workload of workloads) {
      const before = cpuUs();
      const measured = await load.run(
        `${workload} ${round === 0 ? warmUp * warmUpShares[workload] : seconds}`,
      );
      const serverCpuUs = Math.round((cpuUs() - before) / measured.operations);
      const row = { nodes, grid, onDisk: onDisk[grid], workload, round, ...measured, serverCpuUs };
      say(`round ${round}  ${lineOf(row)}`);
      rows.push(row);
    }
  await load.close();
  return rows;
}

function lineOf(row: GridsRow): string {
  const cell = (value: number, digits = 0): string => value.toFixed(digits).padStart(7);
  const what = `${row.nodes} node(s)  ${row.workload.padEnd(8)} ${row.grid.padEnd(11)}`;
  const latency = `p50${cell(row.p50Ms, 2)} ms  p99${cell(row.p99Ms, 2)} ms`;
  return `${what}${cell(row.perSecond)}/s  ${latency} ${cell(row.serverCpuUs)} µs CPU  on disk: ${row.onDisk}`;
}
