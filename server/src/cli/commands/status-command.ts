/** `tuplet cluster status`: prints the state of the cluster, and can wait until it is good. */
import { TupletError } from '@tuplet/client';
import { type Command, Option } from 'commander';
import { defined } from '../../base/defined.ts';
import { exitCodes } from '../../base/exit-codes.ts';
import { problemsOf, stopBlocker } from '../cluster-status/cluster-health.ts';
import { clusterJson, showCluster, showProblems } from '../cluster-status/cluster-status.ts';
import { numbersOf, titleOf, unitCalled } from '../cluster-status/machines.ts';
import {
  type ClientOptions,
  clientCommand,
  examples,
  run,
  type Session,
} from '../connection/client-command.ts';
import { parseDuration } from '../terminal/durations-and-sizes.ts';
import { explain } from '../terminal/exit.ts';
import { pause } from '../terminal/pause.ts';
import { say } from '../terminal/terminal.ts';

interface StatusOptions extends ClientOptions {
  readonly groups: boolean;
  readonly nodes?: boolean;
  readonly canStop?: string;
  /** Maximum time to wait, in milliseconds. */
  readonly wait?: number;
}

type Asked = Pick<StatusOptions, 'groups' | 'nodes' | 'canStop' | 'wait'>;

interface Verdict {
  readonly isGood: boolean;
  readonly json: object;
  readonly text: string;
  /** What `--wait` still waits for, for example a missing leader. */
  readonly blocker: string;
}

/** Pause between two status requests, in ms. */
const pollMs = 500;
/** Minimum time for a node to answer, in ms. It applies even if `--wait` is almost over. */
const answerMsMin = 1_000;

const help = `
Problems come first, the most urgent on top, each with a suggested command. CAN STOP says whether every
partition keeps a majority without the node. \`tuplet top\` has this column too, and names slow nodes and
stuck jobs.
${examples(
  'cluster status',
  'cluster status -s tuplet://10.0.0.1,10.0.0.2    # use the first node that answers',
  'cluster status --groups                         # every partition with its leader',
  'cluster status --wait && echo healthy           # after a restart or a repair',
  'cluster status --can-stop node-2 --wait 10m     # before a restart',
  "cluster status -o json | jq '.problems[].message'",
)}

Exits with 1 when there are problems; with --can-stop, when the node must keep running.`;

export function addStatus(cluster: Command): void {
  const wait = new Option(
    '--wait [duration]',
    'wait until the cluster is healthy, or the node can be stopped, for at most this long',
  );
  clientCommand(cluster, 'status', 'show problems, nodes and partitions of the cluster')
    .option('-g, --groups', 'list every partition, with its busiest and largest tags', false)
    .option('--nodes', 'list every node of a machine, not only those with problems')
    .option(
      '--can-stop <node>',
      'only check whether a node or a machine can be stopped without an outage',
    )
    .addOption(wait.argParser(parseDuration).preset('5m'))
    .addHelpText('after', help)
    .action((options: StatusOptions) => {
      const { wait: waitMs, timeout = 0 } = options;
      if (waitMs === undefined) return run(options, (session) => status(session, options));
      const untilMs = performance.now() + waitMs;
      const limits = { timeout: waitMs + timeout, startingMs: Math.max(answerMsMin, waitMs) };
      return run({ ...options, ...limits }, (session) =>
        status(session, { ...options, wait: Math.max(0, untilMs - performance.now()) }),
      );
    });
}

/** Prints the state of the cluster. Resolves with the exit code. */
export async function status(session: Session, options: Asked): Promise<number> {
  const { isGood, json, text } = await (options.wait === undefined
    ? poll(session, options)
    : untilGood(session, options, options.wait));
  session.show(json, text);
  return isGood ? exitCodes.ok : exitCodes.failed;
}

/**
 * Repeats the request for up to `waitMs` and prints why it waits on standard error. Resolves with
 * the last result, or rejects if no node answered.
 */
async function untilGood(session: Session, options: Asked, waitMs: number): Promise<Verdict> {
  const untilMs = performance.now() + waitMs;
  let told = '';
  for (;;) {
    const timeoutMs = Math.max(answerMsMin, untilMs - performance.now());
    const seen = await poll(session, options, timeoutMs).catch(unavailable);
    if (!(seen instanceof TupletError) && seen.isGood) return seen;
    const blocker = seen instanceof TupletError ? explain(seen).text : seen.blocker;
    if (blocker !== told) say(`waiting: ${blocker}`);
    told = blocker;
    const leftMs = untilMs - performance.now();
    if (leftMs <= 0) say(`tuplet: timed out after ${Math.ceil(waitMs / 1_000)} s`);
    if (leftMs > 0 && (await pause(Math.min(pollMs, leftMs), session.signal))) continue;
    if (seen instanceof TupletError) throw seen;
    return seen;
  }
}

/** Returns the error if no node answered, for example during a restart. Throws any other error. */
export function unavailable(error: unknown): TupletError {
  if (error instanceof TupletError && explain(error).code === exitCodes.unavailable) return error;
  throw error;
}

async function poll(
  { client, signal }: Session,
  { canStop, groups, nodes = false }: Asked,
  timeoutMs?: number,
): Promise<Verdict> {
  const cluster = await client.admin.describeCluster({
    signal,
    withSpaces: groups,
    ...defined({ timeoutMs }),
  });
  const problems = problemsOf(cluster);
  if (canStop === undefined)
    return {
      isGood: problems.length === 0,
      json: clusterJson(cluster),
      text: showCluster(cluster, { all: groups, everyNode: nodes }),
      blocker: problems.map(({ message }) => message).join('; '),
    };
  const unit = unitCalled(cluster, canStop);
  const numbers = numbersOf(unit);
  const reason = stopBlocker(cluster, ...numbers);
  const isGood = reason === undefined;
  const why = problems.length === 0 ? '' : `\n${showProblems(problems)}`;
  return {
    isGood,
    json: { node: numbers[0], nodes: numbers, name: unit.name, canStop: isGood, reason },
    text: isGood
      ? `yes: ${titleOf(unit)} can be stopped, every partition keeps a majority`
      : `no: ${reason}${why}`,
    blocker: reason ?? '',
  };
}
