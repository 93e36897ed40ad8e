/** Lists the calls that wait for a match. */
import type { Client } from '@tuplet/client';
import type { ClusterDescription, WaitingCalls } from '@tuplet/client/admin';
import { formatTemplate } from '../language/format-template.ts';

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
  const cluster = await admin.describeCluster({
    withWaiting: true,
    withSpaces: only === undefined,
  });
  const waiting = shownCalls(cluster).filter(({ space }) => only === undefined || space === only);
  return { waiting, cluster };
}

export function shownCalls({ waiting }: ClusterDescription): readonly ShownCalls[] {
  return waiting.map((each) => ({
    ...each,
    template: each.template.length === 0 ? hiddenTemplate : formatTemplate(each.template),
  }));
}
