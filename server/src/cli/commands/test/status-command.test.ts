import { TupletError } from '@tuplet/client';
import type { ClusterDescription } from '@tuplet/client/admin';
import test from 'ava';
import type { Session } from '../../connection/client-command.ts';
import { status } from '../status-command.ts';

const node = { node: 1, name: 'node-1', zone: '', machine: '', state: 'member', reachable: true };
const unknown = { writesRejected: '', version: '', alarms: [] };
const nodes = [{ ...node, ...unknown, clientAddress: '', peerAddress: '' }];
const healthy = {
  clusterId: 'c',
  replicaCount: 1,
  answeringNode: 1,
  nodes,
  groups: [],
  closedGroups: [],
};
const full = { ...healthy, nodes: nodes.map((each) => ({ ...each, writesRejected: 'DISK_FULL' })) };
const silent = new TupletError({
  ...{ reason: 'CONNECTION_LOST', code: 'UNAVAILABLE', message: 'it restarts' },
  ...{ definite: true, retryable: true },
});

/**
 * What `status` prints and returns if its checks find these results, one per check. The last one
 * repeats.
 */
async function ask(
  looks: readonly (object | TupletError)[],
  options: { readonly wait?: number } = {},
): Promise<readonly [number, string | undefined]> {
  const printed: string[] = [];
  let at = 0;
  const describeCluster = async (): Promise<ClusterDescription> => {
    const found = looks[Math.min(at, looks.length - 1)];
    at += 1;
    if (found instanceof TupletError) throw found;
    return found as unknown as ClusterDescription;
  };
  const session = {
    client: { admin: { describeCluster } },
    format: 'table',
    signal: AbortSignal.timeout(20_000),
    show: (_json: object, text: string) => printed.push(text),
  };
  const code = await status(session as unknown as Session, {
    groups: false,
    ...options,
  });
  return [code, printed[0]?.split('\n')[0]];
}

test('the exit code says whether the cluster is healthy', async (t) => {
  t.deepEqual(await ask([healthy]), [0, 'healthy']);
  t.deepEqual(await ask([full]), [1, '1 problem:']);
});

test('--wait prints the first answer of a healthy cluster, and ignores restarting nodes', async (t) => {
  t.deepEqual(await ask([full, silent, healthy, full], { wait: 60_000 }), [0, 'healthy']);
});

test('--wait prints the remaining problems when it times out', async (t) => {
  t.deepEqual(await ask([full], { wait: 10 }), [1, '1 problem:']);
});

test('--wait fails if no node has answered when it times out', async (t) => {
  t.is(await t.throwsAsync(ask([silent], { wait: 10 })), silent);
});
