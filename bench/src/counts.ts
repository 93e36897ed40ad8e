/** How much work the servers do for a call. Unlike times, these counts hardly depend on the machine. */
import { connect, type Space, t } from '@tuplet/client';
import { startTupletNodes } from './cluster/tuplet.ts';
import type { FunctionCalls, WorkCounts } from './probe/messages.ts';
import { say } from './report.ts';
import { MeasuredServer } from './server-process.ts';

/** The work of all nodes for one operation. */
export interface CountsRow extends WorkCounts, FunctionCalls {
  readonly nodes: number;
  /** The operation, and how many start at once: `write-64`. */
  readonly load: string;
}

/** How long to measure. */
export interface CountsOptions {
  /** Number of samples. The lowest counts, because heartbeats, timers and snapshots only add work. */
  readonly samples: number;
  /** How often each sample starts its operations, and waits for them. */
  readonly rounds: number;
}

const payload = new Uint8Array(100);

/** Each function prepares a space, and returns an operation. */
const operations = {
  write: (space: Space) => () => space.write(['log', payload]),
  pair: (space: Space) => async () => {
    await space.write(['task', payload]);
    await space.take(['task', t.bytes]);
  },
  job: (space: Space) => {
    const waiting: (() => void)[] = [];
    space.worker(['job', t.bytes], () => void waiting.shift()?.(), { concurrency: 64 });
    return () =>
      Promise.all([
        new Promise<void>((handled) => waiting.push(handled)),
        space.write(['job', payload]),
      ]);
  },
};

/** Counts the work on one node and on three, and prints it. */
export async function counts(folder: string, samples: number): Promise<CountsRow[]> {
  const options = { samples, rounds: 20 };
  const rows = [...(await countOn(1, folder, options)), ...(await countOn(3, folder, options))];
  for (const name of Object.keys(rows[0] ?? {}) as (keyof CountsRow)[])
    say(name.padEnd(15) + rows.map((row) => shown(row[name]).padStart(9)).join(''));
  return rows;
}

function shown(value: string | number): string {
  if (typeof value === 'string') return value;
  return `${value < 100 ? Number(value.toPrecision(2)) : Math.round(value)}`;
}

/** Starts a cluster, and counts its work for each operation: alone, and as one of 64. */
export async function countOn(
  nodes: number,
  folder: string,
  options: CountsOptions,
): Promise<CountsRow[]> {
  const servers =
    nodes === 1
      ? [await MeasuredServer.start(folder, { probe: true })]
      : await startTupletNodes(folder, { nodes, probe: true });
  try {
    await using client = await connect(`tuplet://${servers.map(({ address }) => address)}`);
    const loads = Object.entries(operations).flatMap(([name, prepare]) => {
      const operation = prepare(client.space('default'));
      return [1, 64].map((size) => ({ name: `${name}-${size}`, size, operation }));
    });
    const work: WorkCounts[] = [];
    for (const load of loads) work.push(await lowest(load, options, () => workOf(servers)));
    // These come last, because counting them slows the servers down.
    const totalCalls = callCounter(servers);
    const rows: CountsRow[] = [];
    for (const [at, load] of loads.entries()) {
      const calls = await lowest(load, options, totalCalls);
      rows.push({ nodes, load: load.name, ...(work[at] as WorkCounts), ...calls });
    }
    return rows;
  } finally {
    await Promise.all(servers.map((server) => server.close()));
  }
}

interface Load {
  /** How many operations start at once. */
  readonly size: number;
  readonly operation: () => Promise<unknown>;
}

type Counts<Name extends string> = Readonly<Record<Name, number>>;

/** The lowest increase of each total for one operation, of all samples. */
async function lowest<Name extends string>(
  { size, operation }: Load,
  { samples, rounds }: CountsOptions,
  totals: () => Promise<Counts<Name>>,
): Promise<Counts<Name>> {
  const increases: Counts<Name>[] = [];
  for (let sample = 0; sample < samples; sample += 1) {
    const before = await totals();
    for (let round = 0; round < rounds; round += 1)
      await Promise.all(Array.from({ length: size }, operation));
    const after = await totals();
    increases.push(combine(after, before, (one, other) => (one - other) / (rounds * size)));
  }
  return increases.reduce((one, other) => combine(one, other, Math.min));
}

async function workOf(servers: readonly MeasuredServer[]): Promise<WorkCounts> {
  return sum(await Promise.all(servers.map((server) => server.ask('work'))));
}

/** Returns a function that tells the total number of function calls. */
function callCounter(servers: readonly MeasuredServer[]): () => Promise<FunctionCalls> {
  let total: FunctionCalls = { ownCalls: 0, libraryCalls: 0 };
  return async () => {
    total = sum([total, ...(await Promise.all(servers.map((server) => server.ask('calls'))))]);
    return total;
  };
}

function sum<Name extends string>(all: readonly Counts<Name>[]): Counts<Name> {
  return all.reduce((total, each) => combine(total, each, (one, other) => one + other));
}

function combine<Name extends string>(
  one: Counts<Name>,
  other: Counts<Name>,
  join: (one: number, other: number) => number,
): Counts<Name> {
  const names = Object.keys(one) as Name[];
  const entries = names.map((name) => [name, join(one[name], other[name])]);
  return Object.fromEntries(entries) as Counts<Name>;
}
