/** `tuplet support`: prints what helps others to find the cause of a problem. */
import { TupletError } from '@tuplet/client';
import type { ClusterDescription, ClusterNode } from '@tuplet/client/admin';
import { type Command, InvalidArgumentError, Option } from 'commander';
import { clusterJson, showCluster } from '../cluster-status/cluster-status.ts';
import {
  type ClientOptions,
  clientCommand,
  examples,
  run,
  type Session,
} from '../connection/client-command.ts';
import { poll } from '../jobs/cluster-sample.ts';
import { templateShape } from '../language/format-template.ts';
import { instant } from '../language/output.ts';
import { parseDuration } from '../terminal/durations-and-sizes.ts';
import { explain } from '../terminal/exit.ts';
import { pause } from '../terminal/pause.ts';
import { say } from '../terminal/terminal.ts';
import { sampleJson } from './top-command.ts';

/** Time between two samples, in ms. */
const sampleMs = 2_000;
/** Longest time over which samples are taken, in ms. */
const durationMsMax = 3_600_000;
/** How long a node has to send its files, in ms. */
const nodeMsMax = 15_000;

const help = `
Prints the state of the cluster, the load of the spaces, the calls that wait, and some samples of \`tuplet top\`;
and from each node its configuration, metrics, and latest log lines. The text contains names and addresses, but
no tuples, tokens, keys or passwords. Templates only show the kinds of their values. The report
marks any missing data, such as that of a node that is down.
${examples(
  'support > support.txt',
  'support --duration 5m | gzip > slow-writes.txt.gz',
  'support -s tuplet://10.0.0.1,10.0.0.2 > support.txt    # use the first node that answers',
)}`;

export function addSupport(program: Command): void {
  const limit = 'give up after this time without progress, in addition to --duration';
  const description = 'print diagnostics of all nodes, for a bug report';
  clientCommand(program, 'support', description, { hasOutput: false, limit })
    .addOption(
      new Option('--duration <duration>', 'how long to take samples')
        .argParser(parseSampling)
        .default(10_000, '10s'),
    )
    .addHelpText('after', help)
    .action(
      ({ duration, timeout = 0, ...options }: ClientOptions & { readonly duration: number }) =>
        run({ ...options, timeout: timeout + duration }, (session) =>
          report(session, duration, program.version()),
        ),
    );
}

function parseSampling(text: string): number {
  const ms = parseDuration(text);
  if (ms <= durationMsMax) return ms;
  throw new InvalidArgumentError('Expected up to 1h.');
}

/** Prints the diagnostics, and their progress on standard error. */
export async function report(
  session: Pick<Session, 'client' | 'signal' | 'progress' | 'print'>,
  durationMs: number,
  version: string | undefined,
): Promise<void> {
  const { client, signal, progress, print } = session;
  /** Prints a part with its title, or why it is missing. */
  const part = async (title: string, read: () => Promise<string>): Promise<void> => {
    say(`collecting ${title}`);
    const text = await read().catch((error: unknown) => {
      signal.throwIfAborted();
      // Without valid credentials, every part would be missing.
      const reason = error instanceof TupletError ? error.reason : '';
      if (cluster === undefined && ['UNAUTHENTICATED', 'PERMISSION_DENIED'].includes(reason))
        throw error;
      say(`missing ${title}: ${explain(error).text}`);
      return `missing: ${explain(error).text}`;
    });
    print(`===== ${title} =====\n${text.trimEnd()}\n`);
    progress();
  };
  print(`tuplet ${version}, ${new Date().toISOString()}\n`);
  let cluster: ClusterDescription | undefined;
  await part('the state of the cluster', async () => {
    cluster = await client.admin.describeCluster({ withWaiting: true, signal });
    const waiting = cluster.waiting.map((calls) => ({
      ...calls,
      template: templateShape(calls.template),
    }));
    const json = JSON.stringify({ ...clusterJson(cluster), waiting });
    return `${showCluster(cluster, { all: true, everyNode: true })}\n\n${json}`;
  });
  await part('the spaces', async () => {
    const spaces = await client.admin.listSpaces({ signal });
    return spaces
      .map((space) => JSON.stringify({ ...space, createdAt: instant(space.createdAt) }))
      .join('\n');
  });
  for (const node of cluster?.nodes.filter(({ state }) => state !== 'removed') ?? [])
    await part(`configuration, metrics and log of ${node.name}`, async () => {
      const within = AbortSignal.any([signal, AbortSignal.timeout(nodeMsMax)]);
      const options = { ...addressOf(node, cluster), signal: within };
      const files: string[] = [];
      for await (const { name, text } of client.admin.readDiagnostics(options))
        files.push(`--- ${name} ---\n${text.trimEnd()}\n`);
      return files.join('\n');
    });
  await part(`samples for ${durationMs / 1_000} s`, () => sample(session, durationMs));
}

/** Returns samples of `tuplet top` as JSON. */
async function sample(
  session: Pick<Session, 'client' | 'signal'>,
  durationMs: number,
): Promise<string> {
  const untilMs = performance.now() + durationMs;
  const samples: string[] = [];
  let before = await poll(session, session.signal);
  while (performance.now() < untilMs && (await pause(sampleMs, session.signal))) {
    const now = await poll(session, session.signal);
    samples.push(JSON.stringify(sampleJson(before, now)));
    before = now;
  }
  return samples.join('\n');
}

/** The answering node is asked over the existing connection, which may lead through a proxy. */
function addressOf(
  { node, clientAddress: address }: ClusterNode,
  cluster: ClusterDescription | undefined,
): { readonly address?: string } {
  if (node === cluster?.answeringNode) return {};
  if (address !== '') return { address };
  throw new Error(
    'its address for clients is unknown: it has not been connected since the others started',
  );
}
