/** `tuplet top`: a live view of the cluster. */
import { TupletError } from '@tuplet/client';
import type { SpaceLoad } from '@tuplet/client/admin';
import { type Command, InvalidArgumentError, Option } from 'commander';
import { exitCodes } from '../../base/exit-codes.ts';
import { ledBy, problemsOf, stopBlocker } from '../cluster-status/cluster-health.ts';
import {
  canStopText,
  headOf,
  hintsOf,
  notCounted,
  summaryOf,
  unitStateText,
  usedText,
  verdictOf,
} from '../cluster-status/cluster-status.ts';
import { byMachine, numbersOf, presentNodes } from '../cluster-status/machines.ts';
import {
  busiestFirst,
  type ClusterSample,
  durationText,
  latencies,
  ratedLoads,
  slowestMs,
  spaceRates,
  sumOf,
} from '../cluster-status/rates.ts';
import { slownesses, slowProblems } from '../cluster-status/slow-nodes.ts';
import {
  type ClientOptions,
  clientCommand,
  connectMs,
  examples,
  run,
  type Session,
} from '../connection/client-command.ts';
import { poll } from '../jobs/cluster-sample.ts';
import { idleWorkers, kindsOf } from '../jobs/kinds.ts';
import { StuckFinder, type StuckWork } from '../jobs/why-jobs-wait.ts';
import { shortened, table } from '../language/output.ts';
import { formatAge, parseDuration } from '../terminal/durations-and-sizes.ts';
import { explain } from '../terminal/exit.ts';
import { pause } from '../terminal/pause.ts';
import { Screen } from '../terminal/terminal.ts';
import { unavailable } from './status-command.ts';

interface TopOptions extends ClientOptions {
  readonly every: number;
  readonly once: boolean;
}

/** Minimum time between two samples, in milliseconds. Each sample asks all nodes. */
const everyMsMin = 100;

/** The least important columns come last, because a narrow terminal cuts them off. */
const spaceHeads = [
  ...['SPACE', 'WRITE/S', 'TAKE/S', 'READY', 'OLDEST', 'IDLE', 'CLAIMED', 'WAITING', 'DEAD'],
  ...['FAIL/S', 'READ/S', 'QUEUED', 'DELAYED', 'RECORDS'],
];
/** Longest name of a space that is not shortened, in characters. */
const nameLengthMax = 32;
/** Number of kinds without a worker that fit into a line. */
const untakenMax = 3;

const help = `
Shows problems and alarms, latencies, nodes, and the spaces with the busiest first. Slow nodes, jobs that
no worker takes and dead jobs count as problems. Press q to quit. If the output is not a terminal, one
sample is printed.

MEDIAN    half of the calls took at most this long
99%       99% of the calls took at most this long
CAN STOP  whether every partition keeps a majority without this node
TAKE/S    tuples taken or claimed per second
FAIL/S    failed claims per second
OLDEST    how long the oldest ready job has been waiting for a take
IDLE      calls and workers that wait for a tuple
WAITING   jobs that wait for other tuples
RECORDS   tuples with a unique key that are no jobs

Latencies exclude calls that can wait for a tuple. \`sync\` is a write to the disk, and \`loop\` is the
event loop lag, which is high on a busy machine. Rates are unknown (-) for a moment when a node
comes or goes.
${examples(
  'top',
  'top --space mail',
  'top --every 10s -s tuplet://10.0.0.1,10.0.0.2    # continues if one of them is down',
  'top --once > sample.txt',
  "top -o json | jq '.spaces[] | select(.ready > 1000) | .name'",
)}`;

export function addTop(program: Command): void {
  clientCommand(program, 'top', 'watch rates, latencies, backlogs, nodes and alarms', { limit: '' })
    .option('--space <name>', 'only show this space (default: all spaces)')
    .addOption(
      new Option('--every <duration>', 'time between samples')
        .argParser(parseEvery)
        .default(2_000, '2s'),
    )
    .option('--once', 'print one sample, measured over one --every interval', false)
    .addHelpText('after', help)
    .action((options: TopOptions) => {
      const isOnce = options.once || options.output === 'json' || !process.stdout.isTTY;
      const asked = { ...options, ...(isOnce && { startingMs: connectMs }) };
      return run(asked, async (session) => {
        // Reject a wrong name.
        if (options.space !== undefined) await session.client.admin.describeSpace(options.space);
        return isOnce ? once(session, options) : live(session, options);
      });
    });
}

function parseEvery(text: string): number {
  const ms = parseDuration(text);
  if (ms >= everyMsMin) return ms;
  throw new InvalidArgumentError(`Expected at least ${everyMsMin}ms.`);
}

/** Prints one sample. */
async function once(session: Session, { every, space }: TopOptions): Promise<number> {
  const before = await poll(session, session.signal, space);
  if (!(await pause(every, session.signal))) return exitCodes.failed;
  const now = await poll(session, session.signal, space);
  const stuck = await stuckIn(new StuckFinder(session.client), before, now);
  session.show({ ...sampleJson(before, now), stuck }, showSample(before, now, stuck));
  return exitCodes.ok;
}

/** Shows samples until the user quits. Continues even if no node answers. */
async function live(session: Session, { every, space }: TopOptions): Promise<number> {
  const quit = new AbortController();
  const signal = AbortSignal.any([session.signal, quit.signal]);
  const screen = new Screen((key) => {
    if (key === 'q' || key === 'Q' || key === '\x03') quit.abort();
  });
  try {
    const finder = new StuckFinder(session.client);
    let before: ClusterSample | undefined;
    let text = 'asking the cluster';
    do {
      const now = await poll(session, signal, space).catch(unavailable);
      if (signal.aborted) break;
      const head = `${new Date().toLocaleTimeString('en-GB')}, every ${every / 1_000} s; q: quit`;
      if (now instanceof TupletError) {
        screen.show(`${head}\nno node answers: ${explain(now).text}\n\nlast sample:\n${text}`);
        continue;
      }
      text = showSample(before, now, await stuckIn(finder, before, now));
      before = now;
      screen.show(`${head}\n${text}`);
    } while (await pause(every, signal));
    return exitCodes.ok;
  } catch (error) {
    if (signal.aborted) return exitCodes.ok;
    throw error;
  } finally {
    screen.close();
  }
}

function stuckIn(
  finder: StuckFinder,
  before: ClusterSample | undefined,
  now: ClusterSample,
): Promise<StuckWork[]> {
  return finder.find(kindsOf(before, now), idleWorkers(now.cluster));
}

/** Formats one update of the display. Rates need an earlier update, `before`. */
export function showSample(
  before: ClusterSample | undefined,
  now: ClusterSample,
  stuck: readonly StuckWork[] = [],
): string {
  const { cluster } = now;
  const rates = before === undefined ? undefined : spaceRates(before, now);
  const latency = before === undefined ? [] : latencies(before, now);
  const slow = before === undefined ? [] : slowProblems(cluster, slownesses(before, now));
  const missing = notCounted(cluster, 'tuples');
  const spaces = busiestFirst(cluster.spaces, rates).map((load) => {
    const { writes, takes, reads, failures } = rates?.get(load.name) ?? {};
    return [
      ...[shortened(load.name, nameLengthMax), rateText(writes), rateText(takes)],
      ...[
        String(load.ready),
        load.oldestReadyMs === undefined ? '-' : formatAge(load.oldestReadyMs),
      ],
      ...[load.waitingCalls, load.claimed, load.waiting, load.dead].map(String),
      ...[rateText(failures), rateText(reads), String(load.queued), String(load.delayed)],
      String(load.records),
    ];
  });
  return [
    headOf(cluster),
    verdictOf(cluster, [...slow, ...stuck, ...deadProblems(cluster.spaces)]),
    ...untakenHint(now, stuck),
    ...hintsOf(cluster),
    '',
    table(
      ['LATENCY', 'MEDIAN', '99%'],
      latency.map(({ kind, medianMs, p99Ms }) => [
        kind,
        durationText(medianMs),
        durationText(p99Ms),
      ]),
    ),
    '',
    table(nodeHeads, nodeRows(before, now)),
    '',
    ...(missing === undefined ? [] : [missing]),
    table(spaceHeads, spaces),
  ].join('\n');
}

/** One problem for all dead jobs, because many spaces would fill the screen. */
function deadProblems(spaces: readonly SpaceLoad[]): Pick<StuckWork, 'message' | 'fix'>[] {
  const dead = sumOf(spaces.map((load) => load.dead));
  const [most] = spaces.toSorted((one, other) => other.dead - one.dead);
  if (most === undefined || dead === 0) return [];
  const message = `${dead === 1 ? '1 job has' : `${dead} jobs have`} failed for good`;
  return [{ message, fix: `see the reasons: tuplet jobs --by reason --space ${most.name}` }];
}

/** Jobs whose worker has never run look like records, so they cannot count as a problem. */
function untakenHint(now: ClusterSample, stuck: readonly StuckWork[]): readonly string[] {
  const found = kindsOf(undefined, now)
    .filter(({ role, ready }) => role === 'untaken' && ready > 0)
    .filter((kind) => !stuck.some(({ space, tag }) => space === kind.space && tag === kind.tag))
    .map(({ ready, tag, space }) => `${ready} ${shortened(tag, nameLengthMax)} in ${space}`);
  if (found.length === 0) return [];
  const list = found.slice(0, untakenMax).join(', ') + (found.length > untakenMax ? ', …' : '');
  return [`records, or jobs that no worker has asked for: ${list}`];
}

/** The columns of the table of nodes. */
const nodeHeads: readonly string[] = [
  ...['NODE', 'STATE', '99%', 'CAN STOP', 'LEADS', 'VERSION', 'UPTIME', 'MEMORY', 'DISK', 'ALARMS'],
];

/** A row for each machine. The latency is unknown without an earlier sample, `before`. */
function nodeRows(
  before: ClusterSample | undefined,
  now: ClusterSample,
): readonly (readonly string[])[] {
  return byMachine(presentNodes(now.cluster)).map((unit) => {
    const node = summaryOf(unit);
    return [
      node.name,
      unitStateText(unit),
      durationText(before && slowestMs(before, now, numbersOf(unit))),
      canStopText(now.cluster, unit),
      String(ledBy(now.cluster, numbersOf(unit))),
      node.version || '-',
      node.uptimeMs === undefined ? '-' : formatAge(node.uptimeMs),
      usedText(node.memoryUsedBytes, node.memoryLimitBytes),
      usedText(node.diskSizeBytes - node.diskAvailableBytes, node.diskSizeBytes),
      node.alarms.map(({ kind }) => kind).join(', ') || '-',
    ];
  });
}

function rateText(perSecond: number | undefined): string {
  if (perSecond === undefined) return '-';
  return perSecond === 0 || perSecond >= 10 ? String(Math.round(perSecond)) : perSecond.toFixed(1);
}

/** The sample for programs. */
export function sampleJson(before: ClusterSample, now: ClusterSample): object {
  const { nodes } = now.cluster;
  const problems = problemsOf(now.cluster);
  const slow = slownesses(before, now);
  return {
    time: new Date().toISOString(),
    healthy: problems.length === 0,
    problems,
    latencies: latencies(before, now),
    nodes: nodes.map(({ calls: _, ...node }) => ({
      ...node,
      slow: slow.some((each) => each.node === node.node),
      canStop: stopBlocker(now.cluster, node.node) === undefined,
    })),
    spaces: ratedLoads(before, now),
  };
}
