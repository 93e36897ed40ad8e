/** Accepts TLS connections and checks the certificates of the connecting side. */
import { constants } from 'node:crypto';
import type { Server } from 'node:net';
import { createServer, type SecureContextOptions, type TLSSocket } from 'node:tls';
import { certificateProblem } from './certificate-problems.ts';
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

/** Removes source code positions from OpenSSL error messages. */
function failureOf(message: string): string {
  if (/wrong version number|http request/.test(message)) return 'it does not use TLS';
  return /SSL routines:[^:]*:([^:]+)/.exec(message)?.[1] ?? message;
}
