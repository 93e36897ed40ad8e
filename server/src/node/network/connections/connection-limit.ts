import type { Socket } from 'node:net';
import type { Cancel, Clock } from '../../../base/environment.ts';

/** Limits of the connections to a port. */
interface ConnectionLimitOptions {
  readonly clock: Clock;
  readonly max: number;
  /**
   * Time in ms that the owner of a new connection has to call `keep`, TLS handshake included. After
   * that the connection is closed. Undefined: no limit.
   */
  readonly newMs?: number;
  /** Called when a new connection was closed, with its address and the reason. */
  readonly onClosed?: (host: string, why: string) => void;
}

interface NewConnection {
  readonly socket: Socket;
  readonly peer: string;
  readonly host: string;
  cancelTimer: Cancel;
}

/**
 * Limits the connections to a port, and decides which one to close when the port is full. A
 * connection is new until its owner calls `keep`, after a valid greeting or call. When the port is
 * full, each subsequent connection replaces a new one: the oldest from the address with the most new
 * connections. So a flood of silent connections cannot lock out real peers and clients.
 */
export class ConnectionLimit {
  readonly #options: ConnectionLimitOptions;
  /** New and kept connections by `address:port`, as gRPC reports the caller. */
  readonly #new = new Map<string, NewConnection>();
  /** The same connections by address, oldest first. Invariant: no set is empty. */
  readonly #byHost = new Map<string, Set<NewConnection>>();
  #size = 0;

  constructor(options: ConnectionLimitOptions) {
    this.#options = options;
  }

  get size(): number {
    return this.#size;
  }

  /** Adds a connection that was just accepted. */
  add(socket: Socket): void {
    const host = socket.remoteAddress ?? '';
    const peer = `${host}:${socket.remotePort}`;
    const connection: NewConnection = { socket, peer, host, cancelTimer: () => undefined };
    this.#size += 1;
    socket.once('close', () => {
      this.#size -= 1;
      this.#forget(connection);
    });
    this.#new.set(peer, connection);
    const others = this.#byHost.get(host);
    if (others === undefined) this.#byHost.set(host, new Set([connection]));
    else others.add(connection);
    const { newMs, max } = this.#options;
    if (newMs !== undefined) this.#closeAfter(connection, newMs);
    if (this.#size > max) this.#makeRoom();
  }

  /** Gives a new connection `ms` more time, counted from now. */
  extend(peer: string, ms: number): void {
    const connection = this.#new.get(peer);
    if (connection !== undefined) this.#closeAfter(connection, ms);
  }

  /** Marks a connection as useful, so that it is never replaced. */
  keep(peer: string): void {
    const connection = this.#new.get(peer);
    if (connection !== undefined) this.#forget(connection);
  }

  #closeAfter(connection: NewConnection, ms: number): void {
    connection.cancelTimer();
    connection.cancelTimer = this.#options.clock.after(ms, () =>
      this.#close(connection, `no valid greeting within ${ms} ms`),
    );
  }

  #makeRoom(): void {
    let most: ReadonlySet<NewConnection> = new Set();
    for (const each of this.#byHost.values()) if (each.size > most.size) most = each;
    const [oldest] = most;
    const { max } = this.#options;
    if (oldest !== undefined) this.#close(oldest, `all ${max} connections of this port are in use`);
  }

  #close(connection: NewConnection, why: string): void {
    this.#forget(connection);
    connection.socket.destroy();
    this.#options.onClosed?.(connection.host, why);
  }

  #forget(connection: NewConnection): void {
    const { peer, host, cancelTimer } = connection;
    cancelTimer();
    if (this.#new.get(peer) === connection) this.#new.delete(peer);
    const others = this.#byHost.get(host);
    others?.delete(connection);
    if (others?.size === 0) this.#byHost.delete(host);
  }
}
