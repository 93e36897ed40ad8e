/** Sends the calls of a client to its current server, and changes to the next one after a failure. */

import { setTimeout } from 'node:timers';
import { connectivityState } from '@grpc/grpc-js';
import { errorFor, TupletError } from '../base/error.ts';
import { backOffMs } from '../engine/back-off.ts';
import { clientClosed } from '../engine/client-errors.ts';
import type { Channel, ChannelEvents } from '../engine/environment.ts';
import { type CallEvents, type GrpcCall, serverStream } from './call.ts';
import { random } from './clock.ts';
import { type DialedClient, handshakeMs } from './dialed-client.ts';
import type { Dialer } from './dialer.ts';
import { streamEnded } from './errors.ts';
import type { ServerStream, UnaryCall } from './grpc-calls.ts';
import { pause } from './pause.ts';
import { warnOfRetries } from './retry-warning.ts';

// `connect` loads everything that needs grpc-js with this file.
export { Dialer } from './dialer.ts';
export { firstServer } from './first-server.ts';

const { CONNECTING, READY, TRANSIENT_FAILURE } = connectivityState;
const exchangePath = '/tuplet.v1.SessionService/Exchange';
const workPath = '/tuplet.v1.WorkerService/Work';

/** The errors of a server that is unreachable, shutting down or cut off. */
const betterElsewhere: ReadonlySet<string> = new Set([
  'CONNECTION_LOST',
  'SHUTTING_DOWN',
  'NO_LEADER',
  'AUTHENTICATION_UNAVAILABLE',
]);
/** Timeout of a unary call to one server if there are others. Each server answers within 11 s. */
const unaryTryMs = 12_000;
/** HTTP/2 servers and proxies should allow this many (RFC 9113 §6.5.2). Tuplet allows 1,024. */
const streamsPerConnectionMax = 100;
/** Streams of a client, on 100 connections. A node accepts 4,096 connections from all clients together. */
const streamsMax = 10_000;

/** The stream of a worker. */
export interface WorkChannel {
  send(bytes: Uint8Array): void;
  /** Cancels the stream. `closed` is not called. `isSilent`: the next stream should use another server. */
  close(isSilent: boolean): void;
}

/**
 * The connection to one of several servers. Unary calls and the Exchange stream use the `home`
 * client. Other streams have more clients, which close with their last call. So does the home
 * client when the next server has replaced it.
 */
export class Connection {
  /** First the addresses in the URL, then the nodes that the cluster has reported. */
  addresses: readonly string[];
  /** Called when the result of `isConnected` may have changed. */
  onChange: (() => void) | undefined;
  /** While this returns true, no stream for sessions opens. */
  isBlocked: () => boolean = () => false;
  readonly #seeds: readonly string[];
  readonly #dialer: Dialer;
  #home: DialedClient;
  /** All clients. A client for streams maps to the home client of the same server. */
  readonly #clients = new Map<DialedClient, DialedClient | undefined>();
  /**
   * Former home clients whose handshakes continue while the next server is tried, by address. A busy
   * server would otherwise have to begin again, and become slower.
   */
  readonly #begun = new Map<string, DialedClient>();
  #state: 'open' | 'closing' | 'closed' = 'open';
  #isConnected = false;

  /** `seeds`: the addresses in the URL. */
  constructor(seeds: readonly string[], dialer: Dialer, home: DialedClient) {
    this.addresses = seeds;
    this.#seeds = seeds;
    this.#dialer = dialer;
    this.#home = home;
    this.#clients.set(home, undefined);
    this.#watch(home);
  }

  /** Returns another connection, which begins with the same server. */
  fork(): Connection {
    const other = new Connection(this.#seeds, this.#dialer, this.#dialer.dial(this.address));
    other.addresses = this.addresses;
    other.isBlocked = this.isBlocked;
    return other;
  }

  /** The address of the current server. */
  get address(): string {
    return this.#home.address;
  }

  /**
   * False after a failed attempt to connect, until an attempt succeeds. If the connection was lost
   * while it was idle, this starts an attempt.
   */
  isConnected(): boolean {
    if (this.#state === 'open') this.#home.getChannel().getConnectivityState(true);
    return this.#isConnected;
  }

  /** Whether a call is open, other than an Exchange stream. */
  get hasCalls(): boolean {
    return [...this.#clients.keys()].some(({ calls }) =>
      [...calls.values()].some((path) => path !== exchangePath),
    );
  }

  #watch(client: DialedClient): void {
    if (client !== this.#home || client.isClosed) return;
    const { state } = client;
    if (state === READY || state === TRANSIENT_FAILURE) {
      this.#isConnected = state === READY;
      this.onChange?.();
    }
    const again = (): void => this.#watch(client);
    client.getChannel().watchConnectivityState(state, Number.POSITIVE_INFINITY, again);
  }

  /** A server has answered with the nodes of its cluster. */
  readonly learned = (nodes: readonly string[]): void => {
    const usable = nodes.filter((address) => this.#dialer.mayDial(address));
    this.addresses = [...new Set([...this.#seeds, ...usable])];
    for (const client of this.#begun.values()) client.hangUp();
    this.#begun.clear();
  };

  #dial(address: string, home?: DialedClient): DialedClient {
    for (const each of this.#clients.keys()) if (each.isClosed) this.#clients.delete(each);
    const client = this.#dialer.dial(address);
    this.#clients.set(client, home);
    return client;
  }

  /**
   * A call has failed. If `client` is still the home client, new calls use the next server. With a
   * single address, grpc-js reconnects by itself, unless the connection is silent without being closed.
   */
  #moveOn(client: DialedClient, isSilent = false): void {
    const { addresses } = this;
    if (client !== this.#home || this.#state === 'closed') return;
    if (addresses.length === 1 && addresses[0] === client.address && !isSilent) return;
    if (client.state === CONNECTING) this.#begun.set(client.address, client);
    else client.drain();
    const next = addresses[(addresses.indexOf(client.address) + 1) % addresses.length] ?? '';
    const begun = this.#begun.get(next);
    this.#begun.delete(next);
    if (begun !== undefined && begun.ageMs >= handshakeMs) begun.hangUp();
    this.#home = begun === undefined || begun.isClosed ? this.#dial(next) : begun;
    this.#watch(this.#home);
  }

  /** Exchange notices a lost server first, and ends its other calls. Workers decide for themselves. */
  #abortCalls(home: DialedClient): void {
    if (this.#state !== 'open') return;
    for (const [client, its] of this.#clients) {
      if (client !== home && its !== home) continue;
      for (const [call, path] of client.calls) if (path !== workPath) call.abort();
    }
  }

  /** Opens an Exchange stream to the current server, or to the one at an address. */
  readonly exchange = (events: ChannelEvents, address?: string): Channel => {
    if (this.isBlocked()) return unusable(events, folderReplaced);
    // Other nodes forward the calls for a node that must not get the token without encryption.
    if (address !== undefined && !this.#dialer.mayDial(address))
      return unusable(events, 'the connection would not be encrypted');
    const client = address === undefined ? this.#home : this.#dial(address);
    const call = client.call(exchangePath, {
      ...events,
      closed: (error = streamEnded()) => {
        this.#moveOn(client);
        // A server that rejects the credentials still answers the open calls.
        if (error.reason !== 'UNAUTHENTICATED' && client !== this.#home) this.#abortCalls(client);
        events.closed(error);
      },
    });
    if (address !== undefined) client.drain();
    return {
      send: (bytes) => call.send(bytes),
      bytesReceived: () => client.bytesReceived,
      // The engine closes the stream of the current server if that is silent.
      close: () => {
        call.close();
        this.#moveOn(client, true);
        this.#abortCalls(client);
      },
    };
  };

  /**
   * Starts a long call beside the home client, where it could block other calls: HTTP/2 servers limit
   * the streams of a connection, and grpc-js queues additional ones without an error.
   */
  #stream(path: string, events: CallEvents, address?: string): GrpcCall {
    if (this.#state === 'closed') throw clientClosed(true);
    let streams = 0;
    let shared: DialedClient | undefined;
    for (const [client, home] of this.#clients) {
      if (home === undefined || client.isClosed) continue;
      streams += client.calls.size;
      if (home === this.#home && client.calls.size < streamsPerConnectionMax) shared ??= client;
    }
    if (streams >= streamsMax) {
      const message = `this client already has ${streamsMax} open workers and notify streams: end some, combine templates with t.union, or connect another client`;
      // A notification that retries would hang without an error.
      throw errorFor('TOO_MANY_IN_FLIGHT', message, { retryable: false });
    }
    const client =
      address === undefined
        ? (shared ?? this.#dial(this.address, this.#home))
        : this.#dial(address);
    const call = client.call(path, events);
    client.drain();
    // grpc-js waits for a connection without a limit. Once it is open, keep-alives check it.
    if (client.state !== READY)
      setTimeout(() => client.state === CONNECTING && call.abort(), handshakeMs).unref();
    return call;
  }

  /** Opens the stream of a worker, to the current server or to the one at an address. */
  openWork({ message, closed }: CallEvents, address?: string): WorkChannel {
    if (this.#state !== 'open') throw clientClosed(true);
    if (this.isBlocked()) return unusable({ closed }, folderReplaced);
    const home = this.#home;
    const isHome = address === undefined || address === home.address;
    const events: CallEvents = {
      message,
      closed: (error) => {
        if (isHome && (error?.retryable || error?.reason === 'NEEDS_UPGRADE')) this.#moveOn(home);
        closed(error);
      },
    };
    const call = this.#stream(workPath, events, isHome ? undefined : address);
    return {
      send: (bytes) => call.send(bytes),
      close: (isSilent) => {
        call.close();
        if (isSilent && isHome) this.#moveOn(home, true);
      },
    };
  }

  /** Opens a `serverStream`, from the current server or from the one at an address. */
  openStream(
    path: string,
    request: Uint8Array,
    options: { readonly address?: string | undefined; readonly silentMsMax?: number } = {},
  ): ServerStream {
    const { address, silentMsMax } = options;
    const home = this.#home;
    const start = (events: CallEvents): GrpcCall => {
      const closed = (error?: TupletError): void => {
        if (address === undefined && error && betterElsewhere.has(error.reason)) this.#moveOn(home);
        events.closed(error && this.#state === 'closed' ? clientClosed(false) : error);
      };
      return this.#stream(path, { ...events, closed }, address);
    };
    return serverStream(start, request, silentMsMax);
  }

  /** Sends a unary call. Retries it until `timeoutMs` is over if the error is retryable. */
  readonly unary: UnaryCall = async (path, request, { timeoutMs, signal, mutates, onDoubt }) => {
    const untilMs = performance.now() + timeoutMs;
    // A read can be repeated safely, so leave time to ask another server.
    const tryMs = mutates ? unaryTryMs : Math.min(unaryTryMs, timeoutMs / 2);
    let mayHaveActed = false;
    for (let failures = 1; !this.#home.isClosed; failures += 1) {
      const home = this.#home;
      const leftMs = untilMs - performance.now();
      const isLast = this.addresses.length === 1 || leftMs <= tryMs;
      try {
        return await home.unary(path, request, isLast ? leftMs : tryMs, signal);
      } catch (error) {
        const failure = TupletError.from(error);
        mayHaveActed ||= mutates && !failure.definite;
        if (this.#state === 'closed') break;
        const isSilent = !isLast && failure.code === 'DEADLINE_EXCEEDED';
        if (isSilent || betterElsewhere.has(failure.reason)) this.#moveOn(home);
        const pauseMs = Math.max(failure.retryAfterMs ?? 0, backOffMs(failures, random));
        if (!failure.retryable || performance.now() + pauseMs >= untilMs)
          throw mayHaveActed ? failure.asIndefinite() : failure.asDefinite();
        if (mayHaveActed) onDoubt?.();
        warnOfRetries(failures, failure);
        await pause(pauseMs, signal);
      }
    }
    throw clientClosed(!mayHaveActed);
  };

  /** Call this before `close`. Streams that end after it do not affect other calls. */
  leave(): void {
    this.#state = 'closing';
  }

  /** Closes the connection. Open calls fail. */
  close(): void {
    this.#state = 'closed';
    for (const client of this.#clients.keys()) client.hangUp();
  }
}

const folderReplaced = 'the data folder was replaced';

/** A channel that fails at once. */
function unusable(events: Pick<ChannelEvents, 'closed'>, reason: string): Channel {
  const error = errorFor('CONNECTION_LOST', reason);
  const timer = setImmediate(() => events.closed(error));
  return { send: () => false, close: () => clearImmediate(timer) };
}
