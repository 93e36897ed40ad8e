/** The main thread's side of the heartbeat thread, and the messages between the two. */
import { clearTimeout, setTimeout } from 'node:timers';
import {
  MessageChannel,
  type MessagePort,
  receiveMessageOnPort,
  type Worker,
} from 'node:worker_threads';
import { messageOf } from '../base/error.ts';
import type { Lease } from '../engine/engine.ts';
import { jumpMs, sharedMs } from '../grpc/clock.ts';
import type { Security } from '../grpc/tls-and-tokens.ts';
import { startThread } from './start-thread.ts';

/** How often the two threads check each other, in ms. Shorter if the lease is under 10 s. */
const heartbeatTickMs = 1_000;
/** Without a worker, the thread starts when a claim has existed for this many ms. */
const heartbeatMomentMs = 50;
/** Default time after which a blocked event loop counts as hung, in ms. */
const stallTimeoutDefaultMs = 60_000;
/** A lease longer than this many stall timeouts needs no thread: it outlasts any allowed block of the event loop. */
const stallsPerLeaseMax = 10;

/** The thread's input at the start. */
export interface HeartbeatInput {
  readonly security: Security;
  readonly tickMs: number;
  /** Gets each `Renewal`. The main thread can read this port without its event loop. */
  readonly renewals: MessagePort;
}

/** Says that the event loop runs, and what to renew if it is blocked next. Times are by `sharedMs`. */
export interface Beat {
  readonly atMs: number;
  readonly stallTimeoutMs: number;
  readonly addresses: readonly string[];
  readonly sessions: readonly KeptSession[];
}

export interface KeptSession {
  readonly session: number;
  readonly leaseMs: number;
  endsAtMs: number;
}

/** A lease that the thread has renewed. */
export interface Renewal {
  readonly session: number;
  readonly endsAtMs: number;
  /** The shared clock stops while the machine sleeps, but the lease does not. */
  readonly endsAtWallMs: number;
}

/** Functions of the client that the heartbeat thread uses. */
interface HeartbeatHost {
  /** The session lease that the client requests. */
  readonly leaseMs: number;
  readonly security: Security;
  /** The addresses to which the token can be sent, the best ones first. */
  addresses(): readonly string[];
  /** The leases of all sessions. */
  leases(): readonly Lease[];
}

/**
 * Renews the client's sessions while a handler blocks the event loop, so that the client does not
 * lose its claims. A separate thread does this until the event loop runs again, or has been blocked
 * for too long.
 *
 * The thread needs about 15 MB. It starts with the client's first worker. Without a worker, it
 * starts only when a claim has existed for a moment, so that programs with short claims never need
 * it. If such a program blocks the event loop earlier, its claims can be lost.
 */
export class HeartbeatThread {
  readonly #host: HeartbeatHost;
  readonly #tickMs: number;
  /** The last renewal of each session. */
  readonly #renewed = new Map<number, Renewal>();
  #renewals: MessagePort | undefined;
  #thread: Worker | undefined;
  #exit: Promise<unknown> | undefined;
  #isClosed = false;
  /** Calls `#poll` regularly. Undefined while there are no claims. */
  #timer: NodeJS.Timeout | undefined;
  /** The leases when `#poll` last ran. */
  #leases: readonly Lease[] = [];
  /** The longest `stallTimeoutMs` of all claims since the client last had none. */
  #stallTimeoutMs = 0;

  constructor(host: HeartbeatHost) {
    this.#host = host;
    this.#tickMs = Math.min(heartbeatTickMs, host.leaseMs / 10);
  }

  /** Starts the thread, unless it runs or is not needed. Then the program can block the event loop. */
  start(stallTimeoutMs: number = stallTimeoutDefaultMs): void {
    if (this.#thread !== undefined || this.#isClosed || !this.#isNeeded(stallTimeoutMs)) return;
    const { port1, port2: renewals } = new MessageChannel();
    const { security } = this.#host;
    const options = {
      name: 'tuplet-heartbeat',
      workerData: { security, tickMs: this.#tickMs, renewals } satisfies HeartbeatInput,
      transferList: [renewals],
      // Do not load modules that the program preloads, such as instrumentation.
      execArgv: [],
    };
    try {
      this.#thread = startThread(options);
      this.#thread.on('error', (error) => this.#failed(error));
      this.#exit = new Promise((resolve) => this.#thread?.once('exit', resolve));
      this.#thread.unref();
      this.#renewals = port1;
      this.#poll();
    } catch (error) {
      this.#failed(error);
    }
  }

  /** Call this for each new claim. For `stallTimeoutMs` see ClaimOptions. */
  claimed(session: number, stallTimeoutMs: number = stallTimeoutDefaultMs): void {
    if (!this.#isNeeded(stallTimeoutMs)) return;
    this.#stallTimeoutMs = Math.max(this.#stallTimeoutMs, stallTimeoutMs);
    // Tell the thread about a new session at once, because the handler may block the event loop
    // next.
    const isKnown =
      this.#thread === undefined || this.#leases.some((each) => each.session === session);
    if (this.#timer === undefined || !isKnown) this.#poll();
  }

  /** False for the clients of `tuplet/testing`, whose tests would spend most of their time on starting threads. */
  #isNeeded(stallTimeoutMs: number): boolean {
    return this.#host.leaseMs <= stallsPerLeaseMax * stallTimeoutMs;
  }

  /**
   * Tells the thread that the event loop is running. Starts the thread if a claim has existed long
   * enough.
   */
  #poll(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const last = this.#leases;
    this.#leases = this.#isClosed ? [] : this.#host.leases();
    if (this.#leases.every(({ oldestClaim }) => oldestClaim === undefined)) {
      this.#leases = [];
      this.#stallTimeoutMs = 0;
    }
    this.#thread?.postMessage(this.#beat());
    if (this.#leases.length === 0) return;
    const pauseMs = this.#thread === undefined ? heartbeatMomentMs : this.#tickMs;
    this.#timer = setTimeout(() => this.#poll(), pauseMs).unref();
    const hasLasted = ({ oldestClaim }: Lease): boolean =>
      oldestClaim !== undefined && last.some((each) => each.oldestClaim === oldestClaim);
    if (this.#leases.some(hasLasted)) this.start(this.#stallTimeoutMs);
  }

  #beat(): Beat {
    const atMs = sharedMs();
    for (const [id, { endsAtMs }] of this.#renewed) if (endsAtMs < atMs) this.#renewed.delete(id);
    const sessions = this.#leases.map(({ session, leaseMs, leftMs }) => {
      return { session, leaseMs, endsAtMs: atMs + Math.max(leftMs, this.leaseLeftMs(session)) };
    });
    const addresses = this.#host.addresses();
    return { atMs, stallTimeoutMs: this.#stallTimeoutMs, addresses, sessions };
  }

  #failed(error: unknown): void {
    void this.close();
    process.emitWarning(
      `cannot keep claims while a handler blocks the event loop: ${messageOf(error)}`,
      'TupletWarning',
    );
  }

  /** Returns the remaining time of a lease that the thread has renewed, otherwise 0. */
  readonly leaseLeftMs = (session: number): number => {
    while (this.#renewals !== undefined) {
      const next: Renewal | undefined = receiveMessageOnPort(this.#renewals)?.message;
      if (next === undefined) break;
      this.#renewed.set(next.session, next);
    }
    const { endsAtMs = 0, endsAtWallMs = 0 } = this.#renewed.get(session) ?? {};
    return Math.max(0, Math.min(endsAtMs - sharedMs(), endsAtWallMs + jumpMs - Date.now()));
  };

  /**
   * Resolves when the thread has ended. It must end by itself, and before the process: Node.js can abort if a
   * thread is terminated while it loads modules (nodejs/node#63323).
   */
  async close(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    this.#thread?.ref();
    this.#thread?.postMessage('close');
    this.#thread = undefined;
    await this.#exit;
  }
}
