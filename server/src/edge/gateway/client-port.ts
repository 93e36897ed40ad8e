/**
 * Accepts the connections of clients, with or without TLS, and closes those whose certificate is no
 * longer valid.
 */

import { createServer, type Server, type Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import type { Cancel, Clock } from '../../base/environment.ts';
import { every } from '../../base/every.ts';
import { localHost, nameCaller } from '../../node/network/connections/socket-listeners.ts';
import {
  type CertificateProblem,
  certificateProblem,
} from '../../node/network/tls/certificate-problems.ts';
import type { MutualTls } from '../../node/network/tls/peer-credentials.ts';
import { tlsServer } from '../../node/network/tls/tls-server.ts';
import type { Failure } from '../../schema/failure.ts';
import { accessPollMs } from '../access/access-control.ts';

/**
 * The operating system tests a connection after this many ms without data. gRPC tests it more often,
 * except while the connection drains.
 */
const silentMs = 20_000;
/** When the node has closed its side of a connection, the client has this many ms to close the other. */
const lingerMs = 2_000;

/** TLS for clients. */
export interface ClientTls {
  readonly credentials: MutualTls;
  /** Whether clients must have a certificate. */
  readonly clientAuth: 'none' | 'optional' | 'required';
}

interface ClientPortOptions {
  /** Undefined for unencrypted connections. */
  readonly tls: ClientTls | undefined;
  readonly clock: Clock;
  /** Called with each new connection, before TLS. */
  readonly onConnection: (socket: Socket) => void;
  /** Called with each connection that is ready for calls, after TLS. */
  readonly accept: (socket: Socket) => void;
  /** Called when TLS fails, with the client's address and the reason. */
  readonly onStranger: (host: string, message: string) => void;
}

/** What the server knows about a client from its TLS connection. */
interface ClientIdentity {
  /**
   * Why the client is rejected, for example because its certificate is invalid or missing. Undefined
   * if it is accepted.
   */
  readonly problem: Failure | undefined;
  /** Common name in the certificate. Undefined without a valid certificate. */
  readonly name: string | undefined;
}

interface CertifiedClient extends ClientIdentity {
  readonly socket: Socket;
  /** When the certificate expires. */
  readonly endMs: number;
}

export class ClientPort {
  readonly server: Server;
  /** For the socket in the data folder. It needs no TLS, because only the folder's owner can connect. */
  readonly local: Server;
  readonly #tls: ClientTls | undefined;
  readonly #clock: Clock;
  /** Clients on TLS connections that request a certificate, by the address that gRPC reports. */
  readonly #clients = new Map<string, CertifiedClient>();
  #authority: Buffer | undefined;
  #cancelPoll: Cancel | undefined;

  constructor({ tls, clock, accept, onConnection, onStranger }: ClientPortOptions) {
    this.#tls = tls;
    this.#clock = clock;
    const admit = (socket: Socket): void => {
      // Node.js would wait for minutes, while the connection counts in no account.
      socket.once('finish', () => {
        const cancel = clock.after(lingerMs, () => socket.destroy());
        socket.once('close', cancel);
      });
      accept(socket);
    };
    if (tls === undefined) this.server = createServer({ noDelay: true }, admit);
    else {
      const isAsked = tls.clientAuth !== 'none';
      this.server = tlsServer(tls.credentials, {
        accept: (socket) => {
          if (isAsked) this.#identify(socket, tls);
          admit(socket);
        },
        onStranger,
        certificates: isAsked ? 'requested' : 'ignored',
      });
      this.#authority = tls.credentials.current.authority;
      if (isAsked) this.#cancelPoll = every(clock, accessPollMs, () => this.#poll(tls));
    }
    this.server.prependListener('connection', (socket) => {
      socket.setKeepAlive(true, silentMs);
      onConnection(socket);
    });
    this.local = createServer((socket) => {
      nameCaller(socket);
      onConnection(socket);
      admit(socket);
    });
  }

  get isListening(): boolean {
    return this.server.listening || this.local.listening;
  }

  /** Returns undefined if the server does not request certificates. */
  identityOf(peer: string): ClientIdentity | undefined {
    if (peer.startsWith(`${localHost}:`)) return undefined;
    return this.#clients.get(peer) ?? (this.#tls?.clientAuth === 'required' ? unknown : undefined);
  }

  close(): void {
    this.#cancelPoll?.();
    this.server.close();
    this.local.close();
  }

  #identify(socket: TLSSocket, { clientAuth }: ClientTls): void {
    const peer = `${socket.remoteAddress}:${socket.remotePort}`;
    const { fingerprint256, subject, valid_to: end } = socket.getPeerCertificate();
    const reason = certificateProblem(socket, '--client-tls-ca');
    const client = {
      socket,
      problem: problemOf(reason, { isShown: fingerprint256 !== undefined, clientAuth }),
      name: reason === undefined ? nameIn(subject?.CN) : undefined,
      endMs: end === undefined ? Number.POSITIVE_INFINITY : Date.parse(end),
    };
    this.#clients.set(peer, client);
    socket.once('close', () => {
      if (this.#clients.get(peer) === client) this.#clients.delete(peer);
    });
  }

  /**
   * Closes connections whose certificate has expired or could not be checked. If the CA file or its
   * revocation lists have changed, closes all connections. Clients reconnect and are checked again.
   */
  #poll(tls: ClientTls): void {
    const { authority } = tls.credentials.current;
    const isChanged = this.#authority?.equals(authority) === false;
    this.#authority = authority;
    for (const { socket, name, problem, endMs } of this.#clients.values()) {
      const isOver = name !== undefined && (isChanged || endMs <= this.#clock.wallMs());
      if (isOver || problem?.reason === 'AUTHENTICATION_UNAVAILABLE') socket.destroy();
    }
  }
}

function problemOf(
  problem: CertificateProblem | undefined,
  { isShown, clientAuth }: { readonly isShown: boolean } & Pick<ClientTls, 'clientAuth'>,
): Failure | undefined {
  if (problem === undefined) return undefined;
  if (!isShown) return clientAuth === 'required' ? noCertificate : undefined;
  const message = `rejected the client: ${problem.message}`;
  return problem.isUnchecked
    ? { reason: 'AUTHENTICATION_UNAVAILABLE', message, retryMs: accessPollMs }
    : { reason: 'UNAUTHENTICATED', message };
}

/** A certificate can have several common names. The first one counts. */
function nameIn(names: string | string[] | undefined): string {
  return (Array.isArray(names) ? names[0] : names) ?? '';
}

const noCertificate: Failure = {
  reason: 'UNAUTHENTICATED',
  message:
    'this server requires a client certificate: set TUPLET_CERT and TUPLET_KEY, or the option tls of the SDK',
};

/** The connection was closed before the server read its call. */
const unknown: ClientIdentity = {
  problem: { reason: 'UNAUTHENTICATED', message: 'the connection is closed' },
  name: undefined,
};
