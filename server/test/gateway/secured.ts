/** A node with access control, and users on it. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Client, connect } from '@tuplet/client';
import { createToken, type Right } from '@tuplet/client/admin';
import type { ExecutionContext } from 'ava';
import type { AccessOptions } from '../../src/lifecycle/client-security.ts';
import type { NodeOptions } from '../../src/lifecycle/node.ts';
import { MemoryDisk } from '../../src/node/system/memory-disk.ts';
import { startServer } from '../contract/setups.ts';

export const adminToken = 'the-token-of-the-administrator';

export interface SecuredNode {
  readonly address: string;
  readonly url: string;
  readonly admin: Client;
  readonly folder: string;
  /** Creates a user with these rights in all spaces, and returns a token. */
  user(name: string, rights: readonly (Right | 'admin')[], spaces?: string): Promise<string>;
  client(token: string, name?: string): Promise<Client>;
}

export async function startSecured(
  t: ExecutionContext,
  more: (folder: string) => Partial<AccessOptions> = () => ({}),
  gatewayLimits: NodeOptions['gatewayLimits'] = {},
  others: Partial<NodeOptions> = {},
): Promise<SecuredNode> {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-access-'));
  const adminTokenFile = join(folder, 'admin-token');
  writeFileSync(adminTokenFile, `${adminToken}\n`);
  const node = await startServer(t, {
    disk: new MemoryDisk(),
    listen: '127.0.0.1:0',
    partitions: 2,
    segmentBytes: 8_388_608,
    access: { adminTokenFile, ...more(folder) },
    gatewayLimits,
    ...others,
  });
  const url = `tuplet://${node.address}`;
  const clients: Client[] = [];
  const client = async (token: string, name?: string): Promise<Client> => {
    const connected = await connect(url, { token, ...(name !== undefined && { name }) });
    clients.push(connected);
    return connected;
  };
  t.teardown(async () => {
    await Promise.all(clients.map((each) => each.close()));
    await node.close();
    rmSync(folder, { recursive: true });
  });
  const admin = await client(adminToken);
  const user: SecuredNode['user'] = async (name, rights, spaces = '*') => {
    const { token, hash } = createToken();
    const its = rights.filter((right) => right !== 'admin');
    const grants = its.length === 0 ? [] : [{ spaces, rights: its }];
    await admin.admin.changeAccess(({ roles, users }) => ({
      roles: [...roles, { name, admin: rights.includes('admin'), grants }],
      users: [...users, { name, roles: [name], tokens: [{ hash }] }],
    }));
    return token;
  };
  return { address: node.address, url, admin, folder, user, client };
}
