/** `tuplet waiting`: the things that jobs wait for, and the calls and workers that wait for a tuple. */
import type { Space, Template } from '@tuplet/client';
import type { Command } from 'commander';
import { exitCodes } from '../../base/exit-codes.ts';
import { toldMissing } from '../cluster-status/cluster-status.ts';
import {
  type ClientOptions,
  clientCommand,
  examples,
  type Session,
  withClient,
} from '../connection/client-command.ts';
import { ifDenied } from '../jobs/find.ts';
import { sayTagHints } from '../jobs/tag-hints.ts';
import { queueStory, type ShownQueue, shownQueue } from '../jobs/wait-queues.ts';
import { waitingIn } from '../jobs/waiting-calls.ts';
import { templateIn } from '../language/named-fields.ts';
import { shortened, table } from '../language/output.ts';
import { formatAge } from '../terminal/durations-and-sizes.ts';
import { say } from '../terminal/terminal.ts';

export function addWaiting(program: Command): void {
  clientCommand(program, 'waiting [template]', 'show what jobs, calls and workers are waiting for')
    .option('--space <name>', 'only this space (default: all, or "default" with a template)')
    .addHelpText(
      'after',
      `
First lists the shared things that jobs and transactions wait for, each with its supply. With a template,
lists the first waiters of the things that it names, in the order in which they will be served.

Without a template, it then lists the waiting calls and idle workers, oldest first. Calls of one client with
the same template share a line. If one keeps waiting when you expect a match, \`tuplet explain\` shows why.

With access control, users need the read right in a space to see its shared things, the observe right to see
its calls, and both to see their templates.
${examples('waiting', 'waiting --space lab gpus', "waiting -o json | jq 'select(.oldestMs > 60000)'")}`,
    )
    .action(
      withClient((session, text: string | undefined, { space }: ClientOptions) =>
        text === undefined ? showAll(session, space) : showQueues(session, text),
      ),
    );
}

/** A wait queue in a space. */
type Listed = ShownQueue & { readonly space: string };

async function queuesIn(space: Space, template?: Template): Promise<readonly Listed[]> {
  const { queues, isTruncated } = await space.waitQueues(template);
  if (isTruncated)
    say(`tuplet: space ${space.name} has more wait queues; pass a template to see the others`);
  return queues.map((queue) => ({ space: space.name, ...shownQueue(queue) }));
}

function queueJson(queue: Listed): object {
  return { kind: 'queue', oldestMs: Math.max(0, Date.now() - queue.sinceMs), ...queue };
}

async function showQueues({ client, space, show }: Session, text: string): Promise<number> {
  const template = await templateIn(space, text);
  const queues = await queuesIn(space, template);
  for (const [at, queue] of queues.entries())
    show(queueJson(queue), `${at > 0 ? '\n' : ''}${queueStory(queue)}`);
  if (queues.length > 0) return exitCodes.ok;
  say(
    `tuplet: no job or transaction in space ${space.name} waits for ${shortened(text)}; pass the template of a resource, or omit it to list all queues`,
  );
  await sayTagHints(client, space.name, template);
  return exitCodes.nothing;
}

async function showAll(session: Session, only: string | undefined): Promise<number> {
  const { client, format, print, showRows } = session;
  const asked = waitingIn(client, only);
  // A user that can only read still sees the queues of its space.
  const calls = await (only === undefined ? asked : asked.catch(ifDenied(undefined)));
  const busy = calls?.cluster.spaces.filter((load) => load.waiting + load.waitingCalls > 0) ?? [];
  const queues: Listed[] = [];
  for (const name of only === undefined ? busy.map((load) => load.name) : [only]) {
    const found = queuesIn(client.space(name));
    queues.push(...(await (calls === undefined ? found : found.catch(ifDenied([])))));
  }
  if (format === 'json') for (const queue of queues) print(JSON.stringify(queueJson(queue)));
  else if (queues.length > 0 || calls === undefined)
    print(table(queueHeads, queues.map(queueRow)) + (calls === undefined ? '' : '\n'));
  if (calls === undefined) return exitCodes.ok;
  showRows(
    calls.waiting,
    (each) => each,
    ['SPACE', 'TEMPLATE', 'CALL', 'COUNT', 'OLDEST', 'CLIENT'],
    ({ space, template, kind, calls: count, oldestMs, client: address }) => [
      ...[space, shortened(template), kind, String(count), formatAge(oldestMs)],
      address || '-',
    ],
  );
  await sayTagHints(client, only);
  return toldMissing(calls.cluster, 'calls');
}

const queueHeads = ['SPACE', 'SHARED THING', 'SUPPLY', 'WAITERS', 'OLDEST', 'FIRST', 'NOTE'];

function queueRow(queue: Listed): readonly string[] {
  const { space, template, supply, waiting, sinceMs, waiters, nearest, blockedSinceMs } = queue;
  const age = (ms: number): string => formatAge(Math.max(0, Date.now() - ms));
  const blocks =
    blockedSinceMs === undefined ? '' : `first blocks others for ${age(blockedSinceMs)}`;
  const note = nearest ? `nearest: ${shortened(nearest.fields.join(','))}` : blocks;
  const first = shortened(waiters[0]?.name ?? '', 30);
  return [space, shortened(template), supply, String(waiting), age(sinceMs), first, note];
}
