/** How `tuplet serve` accepts clients: its options for TLS, access control and limits. */

import { type Command, InvalidArgumentError, Option } from 'commander';
import { isLoopback } from '../../base/address.ts';
import { defined } from '../../base/defined.ts';
import type { AccessOptions, ClientTlsOptions } from '../../lifecycle/client-security.ts';
import type { NodeOptions } from '../../lifecycle/node.ts';
import { parseCount } from '../terminal/durations-and-sizes.ts';
import { UsageError } from '../terminal/exit.ts';

/**
 * Default of `--max-client-connections` with access control, so that no user can lock out the
 * others.
 */
const userConnectionsMax = 3_072;
/**
 * Default of `--max-client-sessions` with access control. The sessions of a user on several nodes
 * can all use the same partition, which serves `sessionsMax`.
 */
const userSessionsMax = 10_000;

export interface ClientPortFlags {
  readonly clientTlsCert?: string;
  readonly clientTlsKey?: string;
  readonly clientTlsCa?: string;
  readonly clientAuth?: ClientTlsOptions['clientAuth'];
  readonly adminTokenFile?: string;
  readonly jwtKeys?: string;
  readonly jwtAudience?: string;
  readonly jwtIssuer?: string;
  readonly maxClientConnections?: number;
  readonly maxClientSessions?: number;
}

export function addClientPortOptions(command: Command): Command {
  return command
    .optionsGroup('Client connection options:')
    .option(
      '--client-tls-cert <file>',
      'certificate of this server for clients; clients then connect to tuplets://HOST',
    )
    .option(
      '--client-tls-key <file>',
      'private key of --client-tls-cert; the --client-tls files are in PEM format and are reloaded when they change',
    )
    .option('--client-tls-ca <file>', 'CA that signs the certificates of clients')
    .addOption(
      new Option(
        '--client-auth <mode>',
        'whether clients need a certificate (default: required with --client-tls-ca, otherwise none)',
      ).choices(['none', 'optional', 'required']),
    )
    .option(
      '--admin-token-file <file>',
      'turn access control on: clients need a token or certificate of a user (see `tuplet user --help`). The token in this file has admin rights. Use the same file on all nodes',
    )
    .option(
      '--jwt-keys <file or URL>',
      'also accept JSON Web Tokens whose signatures match this JSON Web Key Set; `sub` is the user',
      keysArgument,
    )
    .option('--jwt-audience <name>', '`aud` that these tokens must have (default: tuplet)')
    .option('--jwt-issuer <name>', '`iss` that these tokens must have (default: any)')
    .option(
      '--max-client-connections <count>',
      'connections that each client can have to this node; a client is a user or, without access control, an address (default: 3072 for users, no limit for addresses)',
      parseCount(1),
    )
    .option(
      '--max-client-sessions <count>',
      'sessions that each client can have on this node (default: 10000 for users, no limit for addresses)',
      parseCount(1),
    );
}

function keysArgument(text: string): string {
  if (!/^https?:/.test(text) || URL.canParse(text)) return text;
  throw new InvalidArgumentError('Expected a file, or a URL such as https://id.example/keys.');
}

type AllFlags = ClientPortFlags & {
  readonly listen: string;
  readonly insecure?: boolean;
};

/**
 * Returns the node's options for client connections. `onReload` receives a function that reloads the
 * certificates. Throws UsageError.
 */
export function clientPortFrom(
  flags: AllFlags,
  onReload: (reload: () => void) => void,
): Pick<NodeOptions, 'clientTls' | 'access' | 'gatewayLimits'> {
  const tls = clientTlsFrom(flags);
  const access = accessFrom(flags);
  rejectExposure(flags);
  const hasUsers = access !== undefined;
  const unlimited = Number.POSITIVE_INFINITY;
  const { maxClientConnections, maxClientSessions } = flags;
  return {
    ...defined({ access, clientTls: tls && { ...tls, onReload } }),
    gatewayLimits: {
      clientConnectionsMax: maxClientConnections ?? (hasUsers ? userConnectionsMax : unlimited),
      clientSessionsMax: maxClientSessions ?? (hasUsers ? userSessionsMax : unlimited),
    },
  };
}

/** Returns the options for access control, or undefined if it is off. */
function accessFrom(flags: ClientPortFlags): AccessOptions | undefined {
  const { adminTokenFile, jwtKeys: keys, jwtAudience, jwtIssuer: issuer } = flags;
  if (keys === undefined && (jwtAudience ?? issuer) !== undefined)
    throw new UsageError(
      `--jwt-${jwtAudience === undefined ? 'issuer' : 'audience'} needs --jwt-keys`,
    );
  if (keys !== undefined && adminTokenFile === undefined)
    throw new UsageError('--jwt-keys needs --admin-token-file, too');
  if (adminTokenFile === undefined) return undefined;
  const webTokens = keys && { keys, audience: jwtAudience ?? 'tuplet', ...defined({ issuer }) };
  return { adminTokenFile, ...(webTokens && { webTokens }) };
}

/**
 * Throws if it is unsafe to accept clients from other machines with these flags. Operators can
 * accept the risk with `--insecure`.
 */
function rejectExposure(flags: AllFlags): void {
  const { listen, insecure } = flags;
  const { clientTlsCert, clientTlsCa, clientAuth, adminTokenFile } = flags;
  if (insecure === true || isLoopback(listen)) return;
  const needsCertificate = clientTlsCa !== undefined && clientAuth !== 'optional';
  const isOpen = adminTokenFile === undefined && !needsCertificate;
  const missing = [
    ...(clientTlsCert === undefined ? ['encryption (--client-tls-cert, --client-tls-key)'] : []),
    ...(isOpen ? ['access control (--admin-token-file, or --client-tls-ca)'] : []),
  ];
  if (missing.length > 0)
    throw new UsageError(
      `other machines can connect to ${listen}, but there is no ${missing.join(' and no ')}: add what is missing, or --insecure if you trust all machines that can connect`,
    );
}

/** Returns the TLS options, or undefined for connections without TLS. */
function clientTlsFrom(flags: ClientPortFlags): ClientTlsOptions | undefined {
  const { clientTlsCert: certificate, clientTlsKey: key, clientTlsCa: authority } = flags;
  const clientAuth = flags.clientAuth ?? (authority === undefined ? 'none' : 'required');
  const reject = (problem: string): never => {
    throw new UsageError(problem);
  };
  if (certificate === undefined || key === undefined) {
    if (certificate !== undefined) reject('--client-tls-cert needs --client-tls-key, too');
    if (key !== undefined) reject('--client-tls-key needs --client-tls-cert, too');
    if (authority !== undefined)
      reject('--client-tls-ca needs --client-tls-cert and --client-tls-key');
    if (flags.clientAuth !== undefined)
      reject('--client-auth needs --client-tls-cert and --client-tls-key');
    return undefined;
  }
  if (authority === undefined && clientAuth !== 'none')
    reject(
      `--client-auth ${clientAuth} needs --client-tls-ca, the CA that signs the certificates of clients`,
    );
  if (authority !== undefined && clientAuth === 'none')
    reject('--client-tls-ca has no effect with --client-auth none: leave one of them out');
  return { certificate, key, clientAuth, ...defined({ authority }) };
}
