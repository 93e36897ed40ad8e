/** Accepts TLS connections and checks the certificates of the connecting side. */
import { constants } from 'node:crypto';
import type { Server } from 'node:net';
import { createServer, type SecureContextOptions, type TLSSocket } from 'node:tls';
import type { Certificates, MutualTls } from './peer-credentials.ts';

/**
 * Default timeout of a TLS handshake, in ms. Like a silent client without TLS, which must answer a
 * ping within 15 s (`keepalive`).
 */
const tlsHandshakeMs = 15_000;

/** What to do with connections. */
interface TlsServerOptions {
  readonly accept: (socket: TLSSocket) => void;
  /** Called with the address and the reason when a connection is rejected. */
  readonly onStranger: (host: string, message: string) => void;
  /**
   * `required`: rejects connections without a valid certificate. `requested`: accepts them;
   * `certificateProblem` tells them apart. `ignored`: asks for no certificate. Default: `required`.
   */
  readonly certificates?: 'required' | 'requested' | 'ignored';
  /** Default: `tlsHandshakeMs`. */
  readonly handshakeMs?: number;
}

/** Creates a TLS server. Call `listen` to start it. */
export function tlsServer(credentials: MutualTls, options: TlsServerOptions): Server {
  const { accept, onStranger, certificates = 'required', handshakeMs = tlsHandshakeMs } = options;
  let shown = credentials.current;
  const settings = {
    ...contextOf(shown),
    requestCert: certificates !== 'ignored',
    // Accept the handshake and reject invalid certificates below, where the reason can still be
    // logged.
    rejectUnauthorized: false,
    ALPNProtocols: ['h2'],
    handshakeTimeout: handshakeMs,
    noDelay: true,
  };
  const server = createServer(settings, (socket) => {
    // Ignore the error: the socket also emits `close`, which is handled.
    socket.on('error', () => undefined);
    const problem =
      certificates === 'required' ? certificateProblem(socket, '--tls-ca') : undefined;
    if (problem === undefined) {
      accept(socket);
      return;
    }
    onStranger(socket.remoteAddress ?? '', problem.message);
    socket.destroy();
  });
  server.prependListener('connection', () => {
    if (shown === credentials.current) return;
    shown = credentials.current;
    server.setSecureContext(contextOf(shown));
  });
  server.on('tlsClientError', ({ message }, socket) => {
    const { remoteAddress } = socket;
    // If the peer closed the connection, its address is unknown. The peer's log has the reason.
    if (remoteAddress !== undefined) onStranger(remoteAddress, failureOf(message));
    // Node.js does not close the socket.
    socket.destroy();
  });
  return server;
}

/**
 * Disables session tickets, so that every connection must show a certificate. Node.js reports a
 * resumed session as authorized even if the first connection had no certificate.
 */
export function contextOf({ authority, certificate, key }: Certificates): SecureContextOptions {
  const secureOptions = constants.SSL_OP_NO_TICKET;
  const options = { ca: authority, cert: certificate, key, secureOptions };
  // The CA file can also contain certificate revocation lists.
  const crl = authority.toString('latin1').match(revocationList);
  return crl === null ? options : { ...options, crl };
}

const revocationList = /-----BEGIN X509 CRL-----[^-]*-----END X509 CRL-----/g;

export interface CertificateProblem {
  readonly message: string;
  /**
   * Whether the certificate may be valid: this node cannot check it because of its clock or its
   * revocation lists.
   */
  readonly isUnchecked: boolean;
}

/**
 * Why the certificate of a connection is not valid; undefined if it is. `caOption`: the option that
 * names the CA.
 */
export function certificateProblem(
  socket: TLSSocket,
  caOption: string,
): CertificateProblem | undefined {
  if (socket.authorized) return undefined;
  const invalid = (message: string) => ({ message, isUnchecked: false });
  const unchecked = (message: string) => ({ message, isUnchecked: true });
  const { fingerprint256, subject, subjectaltname, valid_from } = socket.getPeerCertificate();
  if (fingerprint256 === undefined) return invalid('it shows no certificate');
  const names = subject?.CN === undefined ? subjectaltname : `CN=${subject.CN}`;
  // Anyone can write anything into a certificate.
  const name = `its certificate (${JSON.stringify(String(names).slice(0, 128)).slice(1, -1)})`;
  const lists = `the revocation list in this node's ${caOption}`;
  // Despite its type, this is an OpenSSL error code and not an error object.
  const reason = String(socket.authorizationError);
  switch (reason) {
    case 'CERT_HAS_EXPIRED':
      return invalid(`${name} has expired`);
    case 'CERT_REVOKED':
      return invalid(`${name} was revoked`);
    case 'INVALID_PURPOSE':
      return invalid(`${name} does not allow client use (clientAuth)`);
    case 'CERT_NOT_YET_VALID':
      return unchecked(`${name} is not valid before ${valid_from} by the clock of this node`);
    case 'CRL_HAS_EXPIRED':
      return unchecked(`${lists} has expired: replace it`);
    case 'CRL_NOT_YET_VALID':
      return unchecked(`${lists} is not valid yet: check the clock of this node`);
    case 'UNABLE_TO_GET_CRL':
      return unchecked(`${lists} is not from the CA of ${name}: add the list of that CA`);
    default:
      return invalid(`${name} is not signed by a CA in this node's ${caOption} (${reason})`);
  }
}

/** Removes source code positions from OpenSSL error messages. */
function failureOf(message: string): string {
  if (/wrong version number|http request/.test(message)) return 'it does not use TLS';
  return /SSL routines:[^:]*:([^:]+)/.exec(message)?.[1] ?? message;
}
