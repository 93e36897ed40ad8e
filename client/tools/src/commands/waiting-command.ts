/** `tuplet waiting`: the calls and workers that wait for a tuple. */
import type { Client, ClusterDescription, WaitingCalls } from '@tuplet/client';
import type { Command } from 'commander';
import { type ClientOptions, clientCommand, examples, withClient } from '../client-command.ts';
import { formatAge } from '../duration.ts';
import { formatTemplate } from '../language/format-template.ts';
import { shortened } from '../output.ts';
import { toldMissing } from './cluster-status.ts';

export function addWaiting(program: Command): void {
  clientCommand(
    program,
    'waiting',
    'list the calls and workers that wait for a tuple, the oldest first',
  )
    .option('--space <name>', 'only those of this space (default: all spaces)')
    .addHelpText(
      'after',
      `
Calls of one client with the same template share a line. If a call waits although there is a tuple for
it, \`tuplet explain\` tells why: the tuple may wait for an order or a limit, or have a text instead of a number.

With access control, users see the calls of the spaces that they have the right to observe, and the
templates if they also have the right to read.
${examples('waiting', 'waiting --space mail', "waiting -o json | jq 'select(.oldestMs > 60000)'")}`,
    )
    .action(
      withClient(async ({ client, showRows }, options: ClientOptions) => {
        const { waiting, cluster } = await waitingIn(client, options.space);
        showRows(
          waiting,
          (each) => each,
          ['SPACE', 'TEMPLATE', 'CALL', 'COUNT', 'OLDEST', 'CLIENT'],
          ({ space, template, kind, calls, oldestMs, client: address }) => [
            ...[space, shortened(template), kind, String(calls), formatAge(oldestMs)],
            address || '-',
          ],
        );
        return toldMissing(cluster, 'calls');
      }),
    );
}

/** Stands for the templates that the user has no right to see. */
const hiddenTemplate = '(needs the right to read)';

/** Calls that wait, with their template as it is typed. */
export type ShownCalls = Omit<WaitingCalls, 'template'> & { readonly template: string };

/** The waiting calls of one space, or of all. Rejects with SPACE_NOT_FOUND. */
export async function waitingIn(
  { admin }: Pick<Client, 'admin'>,
  only?: string,
): Promise<{ readonly waiting: readonly ShownCalls[]; readonly cluster: ClusterDescription }> {
  if (only !== undefined) await admin.describeSpace(only);
  const cluster = await admin.describeCluster({ withWaiting: true });
  const waiting = shownCalls(cluster).filter(({ space }) => only === undefined || space === only);
  return { waiting, cluster };
}

export function shownCalls({ waiting }: ClusterDescription): readonly ShownCalls[] {
  return waiting.map((each) => ({
    ...each,
    template: each.template.length === 0 ? hiddenTemplate : formatTemplate(each.template),
  }));
}
