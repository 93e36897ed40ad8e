/** Who can use a console: the person who started it, or users who log in with their own tokens. */
import { createHash, randomBytes, timingSafeEqual, X509Certificate } from 'node:crypto';
import { createServer, type IncomingMessage, type RequestListener, type Server } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import { isIP } from 'node:net';
import type { SecureContextOptions } from 'node:tls';
import type { Client } from '@tuplet/client';
import { type Connect, type DelayMs, Logins } from './logins.ts';
import { openUserSession, type UserSession } from './user-session.ts';

export interface Authenticator {
  /** What to open in a browser, with the port. */
  url(host: string, port: number): string;
  /** Says the same to those who have opened something else. */
  readonly advice: string;
  createServer(listener: RequestListener): Server;
  /**
   * Whether a request comes from the page itself. Another site could otherwise point its own name to
   * this machine (DNS rebinding), or send requests with the credentials of its visitors.
   */
  isOwn(request: IncomingMessage): boolean;
  /** Undefined: the request has no valid credentials. `token`: what it has instead of a cookie. */
  findSession(request: IncomingMessage, token: string): UserSession | undefined;
  /** Undefined if users cannot log in. */
  readonly logins?: Logins;
  close(): Promise<void>;
}

/** For the person who gets the printed address, on this machine. */
export function ownerAuthenticator(client: Client, isReadOnly: boolean): Authenticator {
  const secret = randomBytes(18).toString('base64url');
  const session = openUserSession(client, isReadOnly);
  return {
    url: (host, port) => `http://${hostText(host)}:${port}/#token=${secret}`,
    advice: 'open the address that `tuplet console` has printed',
    createServer,
    isOwn({ headers: { host = '', origin } }) {
      // The port can differ, because a tunnel can have another one.
      const isHere = /^(localhost|127(\.\d+){3}|\[::1\])(:\d+)?$/.test(host);
      return isHere && (origin === undefined || origin === `http://${host}`);
    },
    findSession: (_, token) => (isSame(token, secret) ? session : undefined),
    close: async () => undefined,
  };
}

export interface LoginOptions {
  /** Reads the certificate, and calls `onChanged` with each new one. Rejects if it is invalid. */
  readonly certificates: (onChanged: () => void) => Promise<ConsoleCertificates>;
  readonly connect: Connect;
  readonly delayMs: DelayMs;
}

export interface ConsoleCertificates {
  /** The present certificate, in PEM format. */
  certificate(): string | Buffer;
  /** Options of a TLS server with it. */
  context(): SecureContextOptions;
}

/**
 * For everyone who has a token of the cluster. Rejects if the certificate is invalid, or if the cluster
 * accepts any token.
 */
export async function loginAuthenticator(
  { certificates, connect, delayMs }: LoginOptions,
  isReadOnly: boolean,
): Promise<Authenticator> {
  const logins = new Logins(connect, delayMs, isReadOnly);
  await logins.checkCluster();
  let server: ReturnType<typeof createTlsServer> | undefined;
  const tls = await certificates(() => server?.setSecureContext(tls.context()));
  const own = (): X509Certificate => new X509Certificate(tls.certificate());
  const name = /DNS:([^,]+)/.exec(own().subjectAltName ?? '')?.[1];
  return {
    url: (host, port) => `https://${name ?? hostText(host)}:${port}/`,
    advice: `open a host of the certificate: ${own().subjectAltName}`,
    createServer: (listener) => {
      server = createTlsServer(tls.context(), listener);
      return server;
    },
    isOwn: ({ headers: { host = '', origin } }) =>
      isNamed(own(), host) && (origin === undefined || origin === `https://${host}`),
    findSession: (request) => logins.findSession(request),
    logins,
    close: () => logins.close(),
  };
}

/** `host`: with or without a port, and with the brackets of an IPv6 address. */
function isNamed(certificate: X509Certificate, host: string): boolean {
  const name = host.replace(/:\d+$/, '').replace(/^\[(.*)\]$/, '$1');
  try {
    const found = isIP(name) === 0 ? certificate.checkHost(name) : certificate.checkIP(name);
    return found !== undefined;
  } catch {
    // An address with a zone, such as `fe80::1%eth0`.
    return false;
  }
}

/** Compares in constant time. */
function isSame(one: string, other: string): boolean {
  const [first, second] = [one, other].map((text) => createHash('sha256').update(text).digest());
  return first !== undefined && second !== undefined && timingSafeEqual(first, second);
}

function hostText(host: string): string {
  return host.includes(':') ? `[${host}]` : host;
}
