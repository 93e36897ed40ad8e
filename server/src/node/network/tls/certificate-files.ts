/**
 * Loads and checks the node's certificates, reloads them when their files change, and warns before
 * they expire.
 */
import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { watchFile } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { checkServerIdentity, createSecureContext } from 'node:tls';
import { StartError } from '../../system/start-error.ts';
import type { Certificates, MutualTls } from './peer-credentials.ts';
import { type RevocationTimes, revocationTimes } from './revocation-list.ts';
import { contextOf } from './tls-server.ts';

/** How often a node checks whether its certificate files have changed, in ms. */
const certificatesPollMs = 5_000;
/** The node warns this long before a certificate expires, in ms. */
const certificatesEndMs = 30 * 24 * 3_600_000;
/** For short-lived certificates, the warning starts when this share of the lifetime is left. */
const certificatesEndShare = 1 / 3;
/** Pause between two warnings about an expiring certificate, in ms. */
const certificatesToldMs = 24 * 3_600_000;

export interface CertificatePaths {
  /** The CA certificates that signed the certificates of connecting nodes or clients. */
  readonly authority: string;
  /** The node's own certificate, followed by any intermediate certificates. */
  readonly certificate: string;
  readonly key: string;
}

/** A certificate or revocation list that has expired or expires soon. */
interface EndingCertificate {
  readonly message: string;
  readonly hasExpired: boolean;
  /** Whether it is this node's certificate. The others are used to check those of peers. */
  readonly isOwn: boolean;
}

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
  tellEnds(tls, paths, use);
  return tls;
}

/** Warns about certificates that expire soon. */
function tellEnds(tls: MutualTls, paths: CertificatePaths, use: CertificateUse): void {
  let read: Certificates | undefined;
  let ends: ReturnType<typeof endsOf> = [];
  let told = '';
  let toldMs = 0;
  const poll = (): void => {
    if (read !== tls.current) ends = endsOf(tls.current, paths, use.peers);
    read = tls.current;
    const nowMs = use.wallMs();
    const endings = ends
      .filter(({ warnMs }) => warnMs < nowMs)
      .map(({ what, path, endMs }) => {
        const day = new Date(endMs).toISOString().slice(0, 10);
        const hasExpired = endMs <= nowMs;
        const message = `the ${what} in ${path} ${hasExpired ? 'expired' : 'expires'} on ${day}: replace it`;
        return { message, hasExpired, isOwn: path === paths.certificate };
      });
    const text = endings.map(({ message }) => message).join('\n');
    if (text === told && (text === '' || nowMs - toldMs < certificatesToldMs)) return;
    told = text;
    toldMs = nowMs;
    use.onEnding(endings);
  };
  poll();
  // Like the file checks, this timer does not keep the process alive.
  setInterval(poll, use.pollMs ?? certificatesPollMs).unref();
}

/** When a certificate expires, and from when on this is reported, in Unix milliseconds. */
interface End {
  readonly endMs: number;
  readonly warnMs: number;
}

/** Something in a file that expires. */
interface Ending extends End {
  readonly what: 'certificate' | 'revocation list';
  readonly path: string;
}

/** Certificates that are renewed every few days must not raise an alarm all the time. */
function endOf({ beginMs, endMs }: RevocationTimes): End {
  const lifeMs = endMs - beginMs;
  return { endMs, warnMs: endMs - Math.min(certificatesEndMs, lifeMs * certificatesEndShare) };
}

/**
 * Expiry times: the earliest in the node's certificate file, that of the CA, and those of its
 * revocation lists. Once a list has expired, all certificates of clients are rejected.
 */
function endsOf(
  { authority, certificate }: Certificates,
  paths: CertificatePaths,
  peers: CertificateUse['peers'],
): readonly Ending[] {
  const chain = parsed(certificate, paths.certificate);
  // The other CAs have signed the certificates of clients.
  const above = parsed(authority, paths.authority).filter(
    (each) => peers === 'clients' || chain.some((other) => hasSigned(each, other)),
  );
  const ends = (certificates: readonly X509Certificate[]): readonly End[] =>
    certificates
      .map(({ validFrom, validTo }) =>
        endOf({ beginMs: Date.parse(validFrom), endMs: Date.parse(validTo) }),
      )
      .sort((a, b) => a.endMs - b.endMs);
  const what = 'certificate';
  const own = { what, path: paths.certificate, ...(ends(chain)[0] ?? never) } as const;
  if (paths.authority === paths.certificate) return [own];
  return [
    own,
    // The file can also contain a renewed CA certificate, so use the latest expiry.
    { what, path: paths.authority, ...(ends(above).at(-1) ?? never) },
    ...revocationTimes(authority).map((times) => ({
      ...({ what: 'revocation list', path: paths.authority } as const),
      ...endOf(times),
    })),
  ];
}

const never: End = { endMs: Number.POSITIVE_INFINITY, warnMs: Number.POSITIVE_INFINITY };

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

function hasSigned(authority: X509Certificate, other: X509Certificate): boolean {
  if (authority.fingerprint256 === other.fingerprint256) return true;
  return other.checkIssued(authority) && other.verify(authority.publicKey);
}

function parsed(bytes: Buffer, path: string): X509Certificate[] {
  const texts = bytes.toString('latin1').match(pem) ?? [];
  if (texts.length === 0) throw rejected(`${path} has no certificate in PEM`);
  try {
    return texts.map((text) => new X509Certificate(text));
  } catch (error) {
    throw rejected(`${path} has a certificate that cannot be read: ${textOf(error)}`, error);
  }
}

const pem = /-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g;

function keyOf(bytes: Buffer, path: string): KeyObject {
  try {
    return createPrivateKey(bytes);
  } catch (error) {
    throw rejected(`${path} must have a private key in PEM format without a passphrase`, error);
  }
}

function rejected(message: string, cause?: unknown): StartError {
  return new StartError('CERTIFICATES', message, { cause });
}

function textOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
