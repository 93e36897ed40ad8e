/**
 * Chooses the server for a client, changes to another one after a failure, and sends unary calls
 * and streams.
 */

import { clearTimeout, setTimeout } from 'node:timers';
import { connectivityState } from '@grpc/grpc-js';
import type { UnaryCall } from '../admin/admin.ts';
import { backOffMs } from '../engine/back-off.ts';
import type { Channel, ChannelEvents, EngineRandom } from '../engine/environment.ts';
import { clientClosed } from '../engine/reasons.ts';
import { TupletError } from '../error.ts';
import type { ServerStream } from '../events/notify.ts';
import type { DialedClient } from './dialed-client.ts';
import type { Dialer } from './dialer.ts';
import { errorOfCall } from './errors.ts';
import {
  asBuffer,
  openExchange,
  openWork,
  plainBytes,
  type WorkChannel,
  type WorkEvents,
} from './exchange.ts';
import { pause } from './pause.ts';
import { type Answered, firstOf, fixes, noAnswer, startHint, whyNot } from './probe.ts';
import { connectionLost, lost, messagesOf, once, type UnaryRequest } from './single-calls.ts';
import { StreamClients } from './stream-clients.ts';

export { Dialer } from './dialer.ts';

/**
 * After these errors another server may work better: this one is unreachable, shutting down or cut
 * off.
 */
const betterElsewhere: ReadonlySet<string> = new Set([
  connectionLost,
  'SHUTTING_DOWN',
  'NO_LEADER',
  'AUTHENTICATION_UNAVAILABLE',
]);
/**
 * Maximum timeout of a unary call to one server if there are others, in ms. Each server answers
 * within 11 s.
 */
const unaryTryMs = 12_000;
/**
 * If a server has not answered a new client for this many ms, the client also tries the next one. It
 * doubles when all have been tried, because all servers may be busy.
 */
const dialMs = 1_000;
/** The same for a server that has accepted the TCP connection: it is probably only busy. */
const acceptedMs = 3_000;
/** Servers end a handshake after this many ms, so there is no use in waiting for longer. */
const handshakeMs = 15_000;
/** Pause between two attempts of `ready`, in ms. */
const retryMs = 100;

/**
 * An HTTP/2 connection to one of several servers. If the server is lost, it uses the next one:
 * first the addresses in the URL, then the nodes that the cluster has reported. Server streams and
 * the Exchange streams to specific nodes have their own connections.
 */
export class Connection {
  readonly #seeds: readonly string[];
  /** All addresses: first those in the URL, then the other nodes. */
  #addresses: readonly string[];
  readonly #dialer: Dialer;
  readonly #random: EngineRandom;
  #at = 0;
  #client: DialedClient;
  /**
   * Clients whose servers have not answered yet, by address. They continue while the next server is
   * tried. A busy server would otherwise have to begin the handshake again, and become slower.
   */
  readonly #begun = new Map<string, DialedClient>();
  /** Ends `ready`. */
  readonly #closing = new AbortController();
  readonly #streamClients = new StreamClients();
  /**
   * The open unary calls and server streams. The key is a function that ends the call as if its
   * connection had broken. The value is the gRPC client of the call.
   */
  readonly #open = new Map<() => void, DialedClient | undefined>();
  #isLeaving = false;
  #isClosed = false;
  #isConnected = false;
  #blocker = 'no server has answered yet';
  readonly #changed: () => void;

  /**
   * Needs at least one address, and tries the first one first. Calls `changed` when the result of
   * `isConnected` may have changed.
   */
  constructor(
    addresses: readonly string[],
    dialer: Dialer,
    random: EngineRandom,
    changed: () => void,
  ) {
    this.#changed = changed;
    this.#seeds = addresses;
    this.#addresses = addresses;
    this.#dialer = dialer;
    this.#random = random;
    this.#client = this.#dialer.dial(this.#addresses[this.#at] ?? '');
    this.#watch(this.#client);
  }

  /** The address of the current server. */
  get address(): string {
    return this.#addresses[this.#at] ?? '';
  }

  /**
   * False after a failed attempt to connect, until an attempt succeeds. If the connection was lost
   * while it was idle, this starts an attempt.
   */
  isConnected(): boolean {
    if (!this.#isClosed) this.#client.getChannel().getConnectivityState(true);
    return this.#isConnected;
  }

  #watch(client: DialedClient): void {
    if (client !== this.#client || this.#isClosed) return;
    const channel = client.getChannel();
    const state = channel.getConnectivityState(false);
    const { READY, TRANSIENT_FAILURE } = connectivityState;
    if (state === READY || state === TRANSIENT_FAILURE) {
      this.#isConnected = state === READY;
      this.#changed();
    }
    channel.watchConnectivityState(state, Number.POSITIVE_INFINITY, () => this.#watch(client));
  }

  /** Adds nodes that the client can use if the current server is lost. */
  readonly learned = (addresses: readonly string[]): void => {
    const current = this.#addresses[this.#at] ?? '';
    // Always keep the addresses in the URL.
    const others = addresses.filter((address) => this.#dialer.mayDial(address));
    this.#addresses = [...new Set([...this.#seeds, ...others])];
    this.#at = Math.max(0, this.#addresses.indexOf(current));
    // A server has answered.
    this.#hangUpOthers();
  };

  /** Ends the attempts to connect to other servers. */
  #hangUpOthers(): void {
    const others = [...this.#begun.values()];
    this.#begun.clear();
    for (const client of others) {
      client.hangUp();
      this.#gone(client);
    }
  }

  /** A gRPC client has lost its server. New calls use the next server. */
  #lost(client: DialedClient | undefined): void {
    // With a single address, grpc-js reconnects by itself.
    if (this.#addresses.length > 1) this.#next(client);
  }

  /** `isNew`: the server has not answered this client yet, and may still do so. */
  #next(client: DialedClient | undefined, isNew = false): void {
    if (client !== this.#client || this.#isClosed) return;
    const { CONNECTING, READY, IDLE } = connectivityState;
    const state = client.getChannel().getConnectivityState(false);
    const isBegun = state === CONNECTING || isNew;
    if (isBegun) this.#begun.set(this.address, client);
    this.#at = (this.#at + 1) % this.#addresses.length;
    this.#client = this.#begunAt(this.address) ?? this.#dialer.dial(this.address);
    this.#watch(this.#client);
    if (isBegun) return;
    // Calls that are still open can end normally.
    if (state === READY || state === IDLE) client.close();
    else client.hangUp();
  }

  /** Returns the client that is still connecting to an address, unless that takes too long. */
  #begunAt(address: string): DialedClient | undefined {
    const client = this.#begun.get(address);
    this.#begun.delete(address);
    if (client === undefined || performance.now() - client.dialedMs < handshakeMs) return client;
    client.hangUp();
    return undefined;
  }

  /** A server has answered this client first. */
  #use(client: DialedClient): void {
    for (const [address, its] of this.#begun) {
      if (its !== client) continue;
      this.#begun.set(this.address, this.#client);
      this.#begun.delete(address);
      this.#at = this.#addresses.indexOf(address);
      this.#client = client;
      this.#watch(client);
    }
    this.#hangUpOthers();
  }

  /** The server is silent. Moves its open calls to another server. */
  #gone(client: DialedClient): void {
    if (this.#isLeaving) return;
    for (const [giveUp, its] of [...this.#open]) if (its === client) giveUp();
  }

  /** Why `ready` still waits. */
  get blocker(): string {
    return this.#blocker;
  }

  /**
   * Resolves when a Tuplet server has answered. Rejects with CONNECTION_LOST after `timeoutMs`, or
   * as soon as every address has failed in a way that waiting does not fix.
   */
  async ready(timeoutMs: number): Promise<void> {
    const untilMs = performance.now() + timeoutMs;
    const over = new AbortController();
    const signal = AbortSignal.any([over.signal, this.#closing.signal]);
    /** The servers that have not answered yet. */
    const asked = new Map<DialedClient, Promise<Answered>>();
    /** How many addresses in a row have failed for good. */
    let hopeless = 0;
    /** What the current server had sent at the last check. */
    let bytesReceived = 0;
    try {
      for (let failures = 0; ; failures += 1) {
        const client = this.#client;
        const leftMs = untilMs - performance.now();
        const { length } = this.#addresses;
        const call = { metadata: this.#dialer.metadata(), timeoutMs: leftMs, signal };
        if (!asked.has(client))
          asked.set(
            client,
            whyNot(client, call).then((why) => ({ client, why })),
          );
        // The random factor spreads clients that start together.
        const roundMs = dialMs * 2 ** Math.floor(failures / length);
        const tryMs = length === 1 ? leftMs : roundMs * (1 + this.#random.uint32() / 2 ** 33);
        const timeLimitMs = Math.min(tryMs, leftMs);
        const answered = await firstOf(asked.values(), timeLimitMs, signal);
        if (this.#isClosed) throw clientClosed(true);
        const { why } = answered;
        if (why === undefined) {
          this.#use(answered.client ?? client);
          return;
        }
        const fix = fixes.find(([reason]) => reason.test(why))?.[1];
        // The last attempt can be too short for an answer. Then the error before it says more.
        if (why !== noAnswer || failures === 0 || timeLimitMs >= dialMs)
          this.#blocker = `${why}; ${fix ?? startHint}`;
        hopeless = fix === undefined ? 0 : hopeless + 1;
        const isHopeless = hopeless >= length;
        if (isHopeless || performance.now() + retryMs >= untilMs) {
          const addresses = this.#seeds.join(', ');
          const within = isHopeless ? '' : ` within ${timeoutMs} ms`;
          throw new TupletError({
            reason: connectionLost,
            code: 'UNAVAILABLE',
            definite: true,
            retryable: true,
            message: `no connection${within} to ${addresses}: ${this.#blocker}`,
          });
        }
        if (answered.client === undefined) {
          // While the handshake makes progress, another one would only add to the load.
          const isMore = client.bytesReceived > bytesReceived;
          bytesReceived = isMore ? client.bytesReceived : 0;
          const isBusy = client.isAccepted && performance.now() - client.dialedMs < acceptedMs;
          if (length > 1 && !isMore && !isBusy) this.#next(client, true);
        } else {
          asked.delete(answered.client);
          this.#failed(answered.client);
          await pause(retryMs);
        }
      }
    } finally {
      over.abort();
    }
  }

  /** A client that `ready` has asked could not connect. */
  #failed(client: DialedClient): void {
    this.#lost(client);
    for (const [address, its] of this.#begun) {
      if (its !== client) continue;
      client.hangUp();
      this.#begun.delete(address);
    }
  }

  /** Opens an Exchange stream to any server, or to the one at an address. */
  readonly exchange = (events: ChannelEvents, address?: string): Channel =>
    address === undefined ? this.#exchange(events) : this.#exchangeWith(address, events);

  /** Opens an Exchange stream to one node on its own connection, which closes with the stream. */
  #exchangeWith(address: string, events: ChannelEvents): Channel {
    if (!this.#dialer.mayDial(address)) return unusable(events);
    const client = this.#dialer.dial(address);
    const stream = openExchange(client.getChannel(), this.#dialer.metadata(), {
      ...events,
      closed: (error) => {
        client.hangUp();
        events.closed(error);
      },
    });
    return {
      send: (bytes) => stream.send(bytes),
      bytesReceived: () => client.bytesReceived,
      close: () => {
        stream.close();
        client.hangUp();
      },
    };
  }

  #exchange(events: ChannelEvents): Channel {
    const client = this.#client;
    const stream = openExchange(client.getChannel(), this.#dialer.metadata(), {
      ...events,
      closed: (error) => {
        this.#lost(client);
        // A server that rejects the credentials still answers the open calls. A client that stays
        // in use reconnects by itself.
        if (error.reason !== 'UNAUTHENTICATED' && client !== this.#client) this.#gone(client);
        events.closed(error);
      },
    });
    return {
      send: (bytes) => stream.send(bytes),
      bytesReceived: () => client.bytesReceived,
      // The engine closes the stream because its server is silent. The connection may be broken
      // without being closed.
      close: () => {
        stream.close();
        if (!this.#isLeaving) this.#next(client);
        this.#gone(client);
      },
    };
  }

  /** Opens the stream of a worker, to any server. */
  openWork(events: WorkEvents): WorkChannel {
    const home = this.#client;
    const from = this.#streamClients.acquire(home, () => this.#dialer.dial(this.address));
    const stream = openWork(from.client.getChannel(), this.#dialer.metadata(), {
      message: events.message,
      closed: (error) => {
        this.#streamClients.release(from);
        if (error?.retryable || error?.reason === 'NEEDS_UPGRADE') this.#lost(home);
        events.closed(error);
      },
    });
    return {
      send: (bytes) => stream.send(bytes),
      close: (isSilent) => {
        stream.close(isSilent);
        this.#streamClients.release(from);
        if (isSilent) this.#next(home);
      },
    };
  }

  /** Sends a unary call. Retries it until `timeoutMs` is over if the error is retryable. */
  async unary(
    path: string,
    request: Uint8Array,
    options: Parameters<UnaryCall>[2],
  ): Promise<Uint8Array> {
    const untilMs = performance.now() + options.timeoutMs;
    // A read can be repeated safely, so leave time to ask another server.
    const tryMs = options.mutates ? unaryTryMs : Math.min(unaryTryMs, options.timeoutMs / 2);
    let mayHaveActed = false;
    for (let failures = 1; ; failures += 1) {
      if (this.#isClosed) throw clientClosed(!mayHaveActed);
      const client = this.#client;
      const leftMs = untilMs - performance.now();
      const isLast = this.#addresses.length === 1 || leftMs <= tryMs;
      const metadata = this.#dialer.metadata();
      const call = { path, request, metadata, signal: options.signal };
      try {
        return await this.#once(client, { ...call, timeoutMs: isLast ? leftMs : tryMs });
      } catch (error) {
        if (this.#isClosed) throw clientClosed(!mayHaveActed && !options.mutates);
        const cause = TupletError.from(error);
        const isSilent = !isLast && cause.code === 'DEADLINE_EXCEEDED';
        const failure = isSilent ? lost('the server has not answered', cause) : cause;
        if (betterElsewhere.has(failure.reason)) this.#lost(client);
        mayHaveActed ||= options.mutates && !failure.definite;
        const pauseMs = Math.max(failure.retryAfterMs ?? 0, backOffMs(failures, this.#random));
        if (!failure.retryable || performance.now() + pauseMs >= untilMs)
          throw mayHaveActed ? failure.asIndefinite() : failure.asDefinite();
        await pause(pauseMs, options.signal);
      }
    }
  }

  /** Sends a unary call once. Also ends if the client switches to another server. */
  async #once(client: DialedClient, what: UnaryRequest): Promise<Uint8Array> {
    let giveUp: () => void = () => undefined;
    const gone = new Promise<never>((_resolve, reject) => {
      giveUp = () => reject(lost('lost the connection to the server'));
    });
    this.#open.set(giveUp, client);
    try {
      return await Promise.race([once(client, what), gone]);
    } finally {
      this.#open.delete(giveUp);
    }
  }

  /**
   * Opens a server stream, from any server or from the one at an address. Reads only as fast as the
   * caller iterates. If no message arrives for `silentMsMax` while the loop waits, the server
   * counts as lost.
   */
  openStream(
    path: string,
    request: Uint8Array,
    options: { readonly address?: string | undefined; readonly silentMsMax?: number } = {},
  ): ServerStream {
    if (this.#isClosed) throw clientClosed(true);
    const { address, silentMsMax } = options;
    const home = address === undefined ? this.#client : undefined;
    const present = this.#addresses[this.#at] ?? '';
    const from = this.#streamClients.acquire(home, () => this.#dialer.dial(address ?? present));
    const call = from.client.makeServerStreamRequest(
      path,
      asBuffer,
      plainBytes,
      request,
      this.#dialer.metadata(),
    );
    let isCancelled = false;
    // Cancels the gRPC call. The caller must see a broken connection instead.
    const giveUp = (): void => call.cancel();
    this.#open.set(giveUp, home);
    // grpc-js waits for a connection without a limit. Once it is open, keep-alives check it. If its
    // server is lost, the Exchange notices it earlier.
    const opening = setTimeout(() => {
      const state = from.client.getChannel().getConnectivityState(false);
      if (state !== connectivityState.READY) giveUp();
    }, handshakeMs);
    call.on('status', () => {
      clearTimeout(opening);
      this.#open.delete(giveUp);
      this.#streamClients.release(from);
    });
    // Ignore errors outside of the iteration, for example after `cancel`.
    call.on('error', (error) => {
      if (!isCancelled && betterElsewhere.has(errorOfCall(error).reason)) this.#lost(home);
    });
    return {
      cancel: () => {
        isCancelled = true;
        call.cancel();
      },
      [Symbol.asyncIterator]: () =>
        messagesOf(call, {
          isCancelled: () => isCancelled,
          errorOf: (error) => (this.#isClosed ? clientClosed(false) : errorOfCall(error)),
          giveUp,
          silentMsMax,
        }),
    };
  }

  /** Call this before `close`. Streams that end after it do not affect other calls. */
  leave(): void {
    this.#isLeaving = true;
  }

  /** Closes the connection. Open calls fail. */
  close(): void {
    this.#isClosed = true;
    this.#closing.abort();
    // grpc-js does not end the open calls of a closed client.
    for (const giveUp of [...this.#open.keys()]) giveUp();
    this.#hangUpOthers();
    this.#client.hangUp();
  }
}

/**
 * A channel that fails at once, for a node to which the client must not send its token without
 * encryption. Other nodes forward its calls.
 */
function unusable(events: ChannelEvents): Channel {
  const error = lost('the connection would not be encrypted');
  const timer = setImmediate(() => events.closed(error));
  return { send: () => false, close: () => clearImmediate(timer) };
}
