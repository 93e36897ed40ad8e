/** Upgrades a cluster under load to the next version, and goes back. */
import { setTimeout as pause } from 'node:timers/promises';
import type { Client } from '@tuplet/client';
import type { ClusterDescription } from '@tuplet/client/admin';
import { problemsOf, stopBlocker } from '../src/cli/cluster-status/cluster-health.ts';
import type { ServerCluster } from '../test/cluster/server-cluster.ts';

/** Milliseconds between two polls of the cluster. */
const pollMs = 200;
/** Milliseconds of work with each mixture of versions. */
const workMs = 3_000;
/** Milliseconds within which the cluster must be ready for the next step. */
const waitMsMax = 120_000;

/** A cluster whose nodes are restarted. */
interface RunningCluster {
  readonly servers: ServerCluster;
  readonly client: Client;
  readonly said: (step: string) => void;
}

/** A cluster that is upgraded. */
export interface UpgradeOptions extends RunningCluster {
  /** The `server.js` of the next version. */
  readonly next: string;
}

/**
 * Restarts one node after the other with the next version. Goes back with one of them before the level
 * is raised. Raises the level, lowers it, and restarts all nodes with this build.
 */
export async function upgradeAndBack(options: UpgradeOptions): Promise<void> {
  const { servers, client, next, said } = options;
  const { level } = await client.admin.describeCluster();
  const [first = 0] = servers.nodes.keys();
  await restart(options, first, next);
  await pause(workMs);
  await restart(options, first, undefined);
  for (const at of servers.nodes.keys()) await restart(options, at, next);
  await pause(workMs);
  said(`level ${await client.admin.setLevel()}`);
  await pause(workMs);
  said(`level ${await client.admin.setLevel(level)}`);
  await waitFor(client, ({ nodes }) => {
    const late = nodes.find(({ dataLevel }) => dataLevel === 0 || dataLevel > level);
    return late && `the data of node ${late.node} has level ${late.dataLevel}, not ${level}`;
  });
  for (const at of servers.nodes.keys()) await restart(options, at, undefined);
  await pause(workMs);
}

/** Stops a node as soon as that is safe, and starts it with this version. Undefined: this build. */
export async function restart(
  { servers, client, said }: RunningCluster,
  at: number,
  script: string | undefined,
): Promise<void> {
  const node = servers.nodes[at];
  const number = servers.numbers[at] ?? 0;
  if (node === undefined) throw new Error(`there is no node at ${at}`);
  await waitFor(
    client,
    (cluster) => problemsOf(cluster)[0]?.message ?? stopBlocker(cluster, number),
  );
  const code = await node.stop();
  if (code !== 0) throw new Error(`node ${number} ended with exit code ${code}`);
  node.script = script;
  await node.restart();
  const { nodes } = await client.admin.describeCluster();
  const versions = nodes.map(({ node: id, levelMax }) => `${id}: ${levelMax}`);
  said(`restarted node ${number} (highest levels: ${versions.join(', ')})`);
}

/** Waits until the cluster has no blocker. Throws with the blocker after `waitMsMax`. */
async function waitFor(
  client: Client,
  blockerOf: (cluster: ClusterDescription) => string | undefined,
): Promise<void> {
  const byMs = performance.now() + waitMsMax;
  for (;;) {
    const blocker = blockerOf(await client.admin.describeCluster());
    if (blocker === undefined) return;
    if (performance.now() > byMs) throw new Error(`after ${waitMsMax} ms, ${blocker}`);
    await pause(pollMs);
  }
}
