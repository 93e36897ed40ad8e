/** Servers with TLS and access control. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type ConnectOptions, connect, createToken } from '@tuplet/client';
import { freePorts } from './cluster/processes.ts';
import { MeasuredServer } from './server-process.ts';

/**
 * Starts a cluster with this many nodes. `user` connects clients that can read, write and take
 * tuples, but nothing else.
 */
export async function startSecure(
  folder: string,
  count = 1,
): Promise<{
  readonly servers: readonly MeasuredServer[];
  readonly url: string;
  readonly admin: ConnectOptions;
  readonly user: ConnectOptions;
}> {
  const own = mkdtempSync(join(folder, 'secure-'));
  const [key, cert, file] = [join(own, 'key'), join(own, 'cert'), join(own, 'token')];
  const subject = ['-subj', '/CN=bench', '-addext', 'subjectAltName=IP:127.0.0.1'];
  const curve = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes'];
  const files = ['-keyout', key, '-out', cert];
  execFileSync('openssl', ['req', '-x509', ...curve, ...files, ...subject], { stdio: 'ignore' });
  const administrator = createToken();
  writeFileSync(file, administrator.token);
  const tls = ['--client-tls-cert', cert, '--client-tls-key', key];
  const initialMembers = (await freePorts(count)).map((port, at) => `${at + 1}=127.0.0.1:${port}`);
  const bootstrap = (at: number): string[] =>
    count === 1
      ? []
      : ['--node', `${at + 1}`, '--initial-members', initialMembers.join(','), '--insecure'];
  const servers = await Promise.all(
    initialMembers.map((_initialMember, at) =>
      MeasuredServer.start(folder, {
        arguments: [...tls, '--admin-token-file', file, ...bootstrap(at)],
      }),
    ),
  );
  const url = `tuplets://${servers.map(({ address }) => address).join(',')}`;
  const admin = { tls: { ca: { file: cert } }, token: administrator.token };
  const { token, hash } = createToken();
  await using client = await connect(url, admin);
  await client.admin.changeAccess(() => ({
    roles: [
      {
        name: 'worker',
        admin: false,
        grants: [{ spaces: '*', rights: ['read', 'take', 'write'] }],
      },
    ],
    users: [
      {
        name: 'bench',
        roles: ['worker'],
        tokens: [{ hash }],
      },
    ],
  }));
  return { servers, url, admin, user: { ...admin, token } };
}
