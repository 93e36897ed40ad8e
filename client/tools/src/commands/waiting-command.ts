/** `tuplet waiting`: the calls and workers that wait for a tuple. */
import type { Client, ClusterDescription, WaitingCalls } from '@tuplet/client';
import type { Command } from 'commander';
import { type ClientOptions, clientCommand, examples, withClient } from '../client-command.ts';
import { formatAge } from '../duration.ts';
import { formatTemplate } from '../language/format-template.ts';
import { shortened } from '../output.ts';
import { toldMissing } from './cluster-status.ts';

export function addWaiting(program: Command): void {
  clientCommand(program, 'waiting', 'list the calls and workers waiting for a tuple, oldest first')
    .option('--space <name>', 'only those of this space (default: all spaces)')
    .addHelpText(
      'after',
      `
Calls of one client with the same template share a line. If a call keeps waiting when you expect a match,
\`tuplet explain\` shows why: an order or a limit may hold the tuple back, or it may have a string instead of a number.

With access control, users need the observe right in a space to see its calls, and also the read right
to see their templates.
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
