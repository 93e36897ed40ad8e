/** Loads the certificates and tokens for client connections when a node starts. */
import type { Logger } from 'pino';
import { addressOf, advertisedAddress, defaultListen } from '../base/address.ts';
import type { Clock } from '../base/environment.ts';
import {
  AccessControl,
  type AccessControlOptions,
  type AccessMap,
} from '../edge/access/access-control.ts';
import { AdminTokens } from '../edge/access/admin-tokens.ts';
import type { JsonWebTokenOptions } from '../edge/access/json-web-tokens.ts';
import type { ClientTls } from '../edge/gateway/client-port.ts';
import type { Monitor } from '../edge/monitoring/monitor.ts';
import type { Router } from '../node/calls/router/router.ts';
import { type CertificateUse, certificatesFrom } from '../node/network/tls/certificate-files.ts';
import { hostClock } from '../node/system/clock.ts';
import type { NodeLog } from './logging/node-events.ts';
import type { NodeOptions } from './node.ts';

/** TLS for clients. The files are in PEM format and are reloaded when they change. */
export interface ClientTlsOptions {
  /** File with the node's certificate for clients, followed by any intermediate certificates. */
  readonly certificate: string;
  readonly key: string;
  /** File with the CAs that sign client certificates. Required unless `clientAuth` is `none`. */
  readonly authority?: string;
  readonly clientAuth: ClientTls['clientAuth'];
  /** Receives a function that reloads the files at once. */
  readonly onReload?: (reload: () => void) => void;
}

export interface CertificateEnvironment {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly monitor: Pick<Monitor, 'certificatesEnd'>;
}

/**
 * Returns callbacks for the certificates of the port for these peers. They log changes, and raise an
 * alarm before a certificate expires. `clientAuth`: for the port for clients.
 */
export function certificateLog(
  peers: 'nodes' | 'clients',
  { logger, monitor }: Pick<CertificateEnvironment, 'logger' | 'monitor'>,
  clientAuth?: ClientTls['clientAuth'],
): Pick<CertificateUse, 'peers' | 'onChanged' | 'onRejected' | 'onEnding'> {
  return {
    peers,
    onChanged: (message) => logger.info(message),
    onRejected: (message) => logger.error(message),
    onEnding: (endings) => {
      for (const { message } of endings) logger.warn(message);
      // Links between nodes stay up after their certificate has expired. If they break, the node
      // loses quorum, which also makes it unready.
      const isNeeded = (isOwn: boolean): boolean =>
        peers === 'clients' && (isOwn || clientAuth === 'required');
      monitor.certificatesEnd(
        peers,
        endings.map(({ message, hasExpired, isOwn }) => ({
          message,
          hasExpired,
          stopsClients: hasExpired && isNeeded(isOwn),
        })),
      );
    },
  };
}

/** Access control for clients. Without it, every client can do everything. */
export interface AccessOptions {
  /** File with the tokens of administrators, one per line. */
  readonly adminTokenFile: string;
  /** Settings for JSON Web Tokens. If undefined, they are rejected. */
  readonly webTokens?: JsonWebTokenOptions;
}

/** The parts of access control that check tokens. Their files were valid when they were loaded. */
type TokenChecks = Pick<AccessControlOptions, 'adminTokens' | 'webTokens'>;

/** Loads the files for access control. Rejects with StartError if they are invalid. */
export async function tokenChecksOf(
  { access }: NodeOptions,
  onProblem: (message: string) => void,
): Promise<TokenChecks | undefined> {
  if (access === undefined) return undefined;
  const { adminTokenFile, webTokens } = access;
  // Loaded here, so that servers without access control start faster.
  const { JsonWebTokens } = await import('../edge/access/json-web-tokens.ts');
  return {
    adminTokens: new AdminTokens(adminTokenFile),
    webTokens: webTokens === undefined ? undefined : new JsonWebTokens(webTokens, onProblem),
  };
}

/** Starts access control, with the roles and users in the cluster map. */
export function accessControlOf(
  checks: TokenChecks | undefined,
  node: { readonly cluster: AccessMap; readonly router: Router; readonly log: NodeLog },
  memoryBytes: number,
): AccessControl | undefined {
  if (checks === undefined) return undefined;
  return new AccessControl({
    ...checks,
    map: node.cluster,
    checkMap: node.router.spaces.checkMap,
    // Tokens expire by real time, like certificates, even if a test controls the node's clock.
    clock: hostClock,
    memoryBytes,
    onProblem: (message) => node.log.warning(message),
  });
}

/** Loads the certificates for client connections. Rejects with StartError if they are invalid. */
export async function clientTlsOf(
  options: NodeOptions,
  { clock, logger, monitor }: CertificateEnvironment,
): Promise<ClientTls | undefined> {
  const { clientTls } = options;
  if (clientTls === undefined) return undefined;
  const { certificate, key, authority = certificate, clientAuth, onReload } = clientTls;
  const credentials = await certificatesFrom(
    { certificate, key, authority },
    {
      host: hostOf(options),
      wallMs: () => clock.wallMs(),
      ...certificateLog('clients', { logger, monitor }, clientAuth),
      ...(onReload === undefined ? {} : { onReload }),
    },
  );
  return { credentials, clientAuth };
}

/** The host name under which clients connect to this node. Undefined if unknown. */
function hostOf({ cluster, advertise, listen = defaultListen }: NodeOptions): string | undefined {
  if (cluster === undefined) return undefined;
  const address = advertise ?? advertisedAddress(listen);
  return address === undefined ? undefined : addressOf(address).host;
}
