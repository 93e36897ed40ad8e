import { MeasuredServer } from '../server-process.ts';
import { freePorts } from './processes.ts';

/** Starts a cluster with the default options. For `probe`, see `ServerProcessOptions`. */
export async function startTupletNodes(
  folder: string,
  { nodes, probe = false }: { readonly nodes: number; readonly probe?: boolean },
): Promise<MeasuredServer[]> {
  const ports = await freePorts(nodes);
  const initialMembers = ports.map((port, at) => `${at + 1}=127.0.0.1:${port}`).join(',');
  const bootstrap = ['--initial-members', initialMembers, '--insecure'];
  return await Promise.all(
    ports.map((_port, at) =>
      MeasuredServer.start(folder, { arguments: ['--node', `${at + 1}`, ...bootstrap], probe }),
    ),
  );
}
