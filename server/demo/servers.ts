/** The servers of the demo, and their failures. */
import { setTimeout as pause } from 'node:timers/promises';
import type { Client } from '@tuplet/client';
import type { ClusterDescription } from '@tuplet/client/admin';
import { ServerCluster } from '../test/cluster/server-cluster.ts';
import { ServerProcess } from '../test/process/server-process.ts';

type Say = (line: string) => void;

/** The servers of a demo. */
export interface Servers {
  /** The address for clients. */
  readonly url: string;
  /** What happens after a third of the work, and after two thirds. */
  readonly misfortunes: readonly ((client: Client, say: Say) => Promise<void>)[];
  dispose(): Promise<void>;
}

/** One server, which is killed twice. */
export async function oneServer(): Promise<Servers> {
  const server = await ServerProcess.start();
  const kill = async (_client: Client, say: Say): Promise<void> => {
    await server.kill();
    say('the server was killed with SIGKILL');
    await server.restart();
    say('the server is running again');
  };
  return {
    url: `tuplet://${server.address}`,
    misfortunes: [kill, kill],
    dispose: () => server.dispose(),
  };
}

/**
 * Several nodes. A leader is killed and restarted, and another node is lost with its disk and
 * replaced.
 */
export async function severalNodes(count: number): Promise<Servers> {
  const cluster = await ServerCluster.start(count, { arguments: ['--replace-after', '1s'] });
  const url = cluster.url();
  const killLeader = async (client: Client, say: Say): Promise<void> => {
    const { nodes, groups } = await client.admin.describeCluster();
    const led = (node: number): number => groups.filter(({ leader }) => leader === node).length;
    const leads = nodes.reduce((one, other) => (led(other.node) > led(one.node) ? other : one));
    const server = cluster.nodes[leads.node - 1];
    await server?.kill();
    say(`${leads.name}, which led ${led(leads.node)} groups, was killed with SIGKILL`);
    await server?.restart();
    say(`${leads.name} is running again`);
  };
  const loseNode = async (client: Client, say: Say): Promise<void> => {
    const [lost] = cluster.nodes.splice(1, 1);
    await lost?.dispose();
    say('node-2 was killed and lost its disk');
    await cluster.join(['--name', 'replacement']);
    say('a new node with an empty disk replaces it');
    await settled(client, say);
  };
  return {
    url,
    misfortunes: [killLeader, loseNode],
    dispose: () => cluster.dispose(),
  };
}

/** Prints the progress of the replacement until every partition has all its replicas again. */
async function settled({ admin }: Client, say: Say): Promise<void> {
  let said = '';
  for (;;) {
    const described = await admin.describeCluster();
    const left = missing(described);
    if (left === 0) break;
    const now = `${left} partitions still have a replica to replace`;
    if (now !== said) say(now);
    said = now;
    await pause(500);
  }
  say('every partition has three replicas again');
}

/** Partitions with a replica that is on an unreachable node or does not vote yet. */
function missing({ nodes, groups }: ClusterDescription): number {
  const away = new Set(nodes.filter(({ reachable }) => !reachable).map(({ node }) => node));
  return groups.filter(
    ({ group, replicas }) =>
      group > 0 && replicas.some(({ node, role }) => away.has(node) || role !== 'voter'),
  ).length;
}
