/** Warns before a certificate or a revocation list expires. */
import type { X509Certificate } from 'node:crypto';
import { type CertificatePaths, hasSigned, parsed } from './parse-certificates.ts';
import type { Certificates, MutualTls } from './peer-credentials.ts';
import { type RevocationTimes, revocationTimes } from './revocation-list.ts';

/** The node warns this long before a certificate expires, in ms. */
const certificatesEndMs = 30 * 24 * 3_600_000;

/** For short-lived certificates, the warning starts when this share of the lifetime is left. */
const certificatesEndShare = 1 / 3;

/** Pause between two warnings about an expiring certificate, in ms. */
const certificatesToldMs = 24 * 3_600_000;

/** A certificate or revocation list that has expired or expires soon. */
export interface EndingCertificate {
  readonly message: string;
  readonly hasExpired: boolean;
  /** Whether it is this node's certificate. The others are used to check those of peers. */
  readonly isOwn: boolean;
}

/** See CertificateUse. */
interface ExpiryWatch {
  readonly peers?: 'nodes' | 'clients';
  readonly wallMs: () => number;
  readonly onEnding: (endings: readonly EndingCertificate[]) => void;
}

/** Checks the current certificates every `pollMs`. */
export function watchExpiry(
  tls: MutualTls,
  paths: CertificatePaths,
  use: ExpiryWatch,
  pollMs: number,
): void {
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
  setInterval(poll, pollMs).unref();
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
  peers: ExpiryWatch['peers'],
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
