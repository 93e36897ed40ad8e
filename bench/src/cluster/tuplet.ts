import { MeasuredServer } from '../server-process.ts';
import { loopback, type Network } from './network.ts';
import { freePorts } from './processes.ts';

interface NodesOptions {
  readonly nodes: number;
  /** See `ServerProcessOptions`. */
  readonly probe?: boolean;
  /** Carries all connections to the nodes, from clients and from each other. */
  readonly network?: Network;
}

/** Starts a single node or a cluster, with the default options. */
export async function startTupletNodes(
  folder: string,
  { nodes, probe = false, network = loopback }: NodesOptions,
): Promise<MeasuredServer[]> {
  const ports = await freePorts(4 * nodes);
  const endpoint = async (): Promise<{ own: string; routed: string }> => {
    const [port = 0, spare = 0] = ports.splice(0, 2);
    return { own: `127.0.0.1:${port}`, routed: `127.0.0.1:${await network.route(port, spare)}` };
  };
  const all = [];
  for (let node = 1; node <= nodes; node += 1)
    all.push({ node, client: await endpoint(), peer: await endpoint() });
  const members = all.map(({ node, peer }) => `${node}=${peer.routed}`).join(',');
  return await Promise.all(
    all.map(({ node, client, peer }) => {
      const cluster = ['--node', `${node}`, '--initial-members', members, '--insecure'];
      return MeasuredServer.start(folder, {
        // A port that the server chooses cannot be taken by another process meanwhile.
        ...(network !== loopback && {
          addresses: { listen: client.own, advertise: client.routed },
        }),
        arguments: nodes === 1 ? [] : [...cluster, '--listen-peer', peer.own],
        probe,
      });
    }),
  );
}
