/** Asks a cluster for its load and its waiting calls. */

import type { ClusterSample } from '../cluster-status/rates.ts';
import type { Session } from '../connection/client-command.ts';
import { withoutSchedules } from './kinds.ts';

/** How long a node has to answer, in ms. After that, the view shows the problem and asks again. */
const answerMs = 3_000;

/** Describes the cluster and its spaces, or one of them. */
export async function poll(
  { client }: Pick<Session, 'client'>,
  signal: AbortSignal,
  only?: string,
): Promise<ClusterSample> {
  const options = { withWaiting: true, withSpaces: true, timeoutMs: answerMs, signal };
  const cluster = await client.admin.describeCluster(options);
  const spaces = cluster.spaces.filter(({ name }) => only === undefined || name === only);
  return { cluster: { ...cluster, spaces: spaces.map(withoutSchedules) }, atMs: performance.now() };
}
