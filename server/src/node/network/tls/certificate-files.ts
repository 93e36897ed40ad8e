/** Loads and checks the node's certificates, and reloads them when their files change. */
import { createPrivateKey, type KeyObject } from 'node:crypto';
import { watchFile } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { checkServerIdentity, createSecureContext } from 'node:tls';
import { StartError } from '../../system/start-error.ts';
import { type EndingCertificate, watchExpiry } from './certificate-expiry.ts';
import {
  type CertificatePaths,
  hasSigned,
  parsed,
  rejected,
  textOf,
} from './parse-certificates.ts';
import type { Certificates, MutualTls } from './peer-credentials.ts';
import { contextOf } from './tls-server.ts';

/** How often a node checks whether its certificate files have changed, in ms. */
const certificatesPollMs = 5_000;

/** How the certificates are used, and callbacks for changes. */
export interface CertificateUse {
  /**
   * What connects to this port. With `nodes`, this node also connects to the others, so its
   * certificate must be signed by the same CA. Default: nodes.
   */
  readonly peers?: 'nodes' | 'clients';
  /** The host name or IP address that nodes or clients connect to. Undefined: not checked. */
  readonly host: string | undefined;
  readonly wallMs: () => number;
  readonly onChanged: (message: string) => void;
  /** Called when changed files are invalid. The previous certificates stay in use. */
  readonly onRejected: (message: string) => void;
  /**
   * Receives all certificates that have expired or expire within 30 days. Called when this list
   * changes, and once a day while it is not empty.
   */
  readonly onEnding: (endings: readonly EndingCertificate[]) => void;
  /** Called with a function that reloads the files at once, even if they have not changed. */
  readonly onReload?: (reload: () => void) => void;
  /** Milliseconds between two checks for changed files. Default: 5,000. */
  readonly pollMs?: number;
}

/**
 * Loads and validates the certificates. Rejects with a StartError that names the faulty file, so
 * that mistakes show up at the start and not when other nodes connect. Later changes of the files
 * are loaded automatically.
 */
export async function certificatesFrom(
  paths: CertificatePaths,
  use: CertificateUse,
): Promise<MutualTls> {
  const current = await readAll(paths, use);
  const tls: { readonly kind: 'mutual-tls'; current: Certificates } = {
    kind: 'mutual-tls',
    current,
  };
  const polling = { interval: use.pollMs ?? certificatesPollMs, persistent: false };
  let rejectedFor = '';
  let again: NodeJS.Timeout | undefined;
  const readAgain = async (): Promise<void> => {
    try {
      const next = await readAll(paths, use);
      rejectedFor = '';
      if (isSame(next, tls.current)) return;
      tls.current = next;
      use.onChanged(`reloaded certificates: ${paths.certificate}`);
    } catch (error) {
      const why = textOf(error);
      if (why !== rejectedFor)
        use.onRejected(
          `cannot use the changed certificates, so the previous ones stay in use: ${why}`,
        );
      rejectedFor = why;
      // Try again later even if the files stay the same, because a certificate may only become
      // valid then.
      clearTimeout(again);
      again = setTimeout(changed, polling.interval).unref();
    }
  };
  // Read one after the other, so that the last result matches the files.
  let reading = Promise.resolve();
  const changed = (): void => {
    reading = reading.then(readAgain);
  };
  for (const path of [paths.authority, paths.certificate, paths.key])
    watchFile(path, polling, changed);
  use.onReload?.(() => {
    // The operator asked for this reload. So if the files are still invalid, log the reason again.
    rejectedFor = '';
    changed();
  });
  watchExpiry(tls, paths, use, polling.interval);
  return tls;
}

function isSame(one: Certificates, other: Certificates): boolean {
  return (
    one.authority.equals(other.authority) &&
    one.certificate.equals(other.certificate) &&
    one.key.equals(other.key)
  );
}

async function readAll(paths: CertificatePaths, use: CertificateUse): Promise<Certificates> {
  const [authority, certificate, key] = await Promise.all(
    [paths.authority, paths.certificate, paths.key].map(read),
  );
  const certificates = { authority, certificate, key } as Certificates;
  check(certificates, paths, use);
  return certificates;
}

async function read(path: string): Promise<Buffer> {
  try {
    return await readFile(path);
  } catch (error) {
    throw rejected(`${path} cannot be read: ${textOf(error)}`, error);
  }
}

/** Throws if the other side would reject these certificates, as far as this node can tell. */
function check(certificates: Certificates, paths: CertificatePaths, use: CertificateUse): void {
  const authorities = parsed(certificates.authority, paths.authority);
  const chain = parsed(certificates.certificate, paths.certificate);
  const [own, last] = [chain[0], chain.at(-1)];
  const { certificate: file } = paths;
  if (own === undefined || last === undefined) throw rejected(`${file} has no certificate`);
  if (!own.checkPrivateKey(keyOf(certificates.key, paths.key)))
    throw rejected(`${paths.key} is not the key of the certificate in ${file}`);
  if (Date.parse(own.validTo) <= use.wallMs())
    throw rejected(`the certificate in ${file} has expired: ${own.validTo}`);
  if (Date.parse(own.validFrom) > use.wallMs())
    throw new StartError(
      'CERTIFICATE_EARLY',
      `the certificate in ${file} is not valid before ${own.validFrom}; check the clock of this machine`,
    );
  const isForNodes = use.peers !== 'clients';
  if (isForNodes && !authorities.some((each) => hasSigned(each, last)))
    throw rejected(`the certificate in ${file} was not signed by a CA in ${paths.authority}`);
  // Without this extension, a certificate is valid for every use.
  const usages = isForNodes ? [serverUsage, clientUsage] : [serverUsage];
  if (own.keyUsage !== undefined && !usages.every((usage) => own.keyUsage.includes(usage)))
    throw rejected(
      isForNodes
        ? `the certificate in ${file} must allow use by servers and by clients (serverAuth, clientAuth)`
        : `the certificate in ${file} must allow use by servers (serverAuth)`,
    );
  try {
    // Also reads the revocation lists. A later error would end the process.
    createSecureContext(contextOf(certificates));
  } catch (error) {
    throw rejected(`cannot use ${paths.authority} and ${file} for TLS: ${textOf(error)}`, error);
  }
  if (use.host === undefined) return;
  const name = checkServerIdentity(use.host, own.toLegacyObject());
  if (name !== undefined)
    throw rejected(
      `the certificate in ${file} is not valid for ${use.host}, the host that ${isForNodes ? 'other nodes' : 'clients'} connect to: it has ${own.subjectAltName ?? 'no names (subjectAltName)'}`,
    );
}

// Ids of the extended key usages "TLS server" and "TLS client".
const serverUsage = '1.3.6.1.5.5.7.3.1';
const clientUsage = '1.3.6.1.5.5.7.3.2';

function keyOf(bytes: Buffer, path: string): KeyObject {
  try {
    return createPrivateKey(bytes);
  } catch (error) {
    throw rejected(`${path} must have a private key in PEM format without a passphrase`, error);
  }
}
