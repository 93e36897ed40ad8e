import { clearTimeout, setTimeout } from 'node:timers';
import type { Worker } from 'node:worker_threads';
import type { Lease } from '../engine/engine.ts';
import { keepsPerLease } from '../engine/session.ts';
import type { Security } from '../grpc/security.ts';
import { HeartbeatMemory } from './shared-memory.ts';

/** How often the two threads check each other, in ms. Shorter if the lease is under 10 s. */
const heartbeatTickMs = 1_000;
/** Without a worker, the thread starts when a claim has existed for this many ms. */
const heartbeatMomentMs = 50;
/** Default time after which a blocked event loop counts as hung, in ms. */
const stallTimeoutDefaultMs = 60_000;

/** Functions of the client that the heartbeat thread uses. */
interface HeartbeatHost {
  /** The session lease that the client requests. */
  readonly leaseMs: number;
  readonly security: Security;
  /** The addresses of the servers, the best ones first. */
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
  readonly #memory = new HeartbeatMemory();
  #thread: Worker | undefined;
  #state: 'idle' | 'started' | 'closed' = 'idle';
  /** Resolves when the thread can work without the event loop. */
  #started: Promise<void> | undefined;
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

  /**
   * Starts the thread if it is not running. After the promise has resolved, the program can block
   * the event loop. Never rejects.
   */
  start(): Promise<void> {
    this.#started ??= this.#start();
    return this.#started;
  }

  /** Call this for each new claim. For `stallTimeoutMs` see ClaimOptions. */
  claimed(session: number, stallTimeoutMs: number = stallTimeoutDefaultMs): void {
    this.#stallTimeoutMs = Math.max(this.#stallTimeoutMs, stallTimeoutMs);
    // Tell the thread about a new session at once, because the handler may block the event loop
    // next.
    const isKnown =
      this.#thread === undefined || this.#leases.some((each) => each.session === session);
    if (this.#timer === undefined || !isKnown) this.#poll();
  }

  /**
   * Tells the thread that the event loop is running. Starts the thread if a claim has existed long
   * enough.
   */
  #poll(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const last = this.#leases;
    this.#leases = this.#state === 'closed' ? [] : this.#host.leases();
    if (this.#leases.every(({ oldestClaim }) => oldestClaim === undefined)) {
      this.#leases = [];
      this.#stallTimeoutMs = 0;
    }
    this.#memory.turned(this.#leases, this.#stallTimeoutMs);
    if (this.#leases.length === 0) return;
    const hasLasted = ({ oldestClaim }: Lease): boolean =>
      oldestClaim !== undefined && last.some((each) => each.oldestClaim === oldestClaim);
    if (this.#state === 'idle' && this.#leases.some(hasLasted)) void this.start();
    const pauseMs = this.#state === 'idle' ? heartbeatMomentMs : this.#tickMs;
    this.#timer = setTimeout(() => this.#poll(), pauseMs).unref();
  }

  async #start(): Promise<void> {
    if (this.#state === 'closed') return;
    this.#state = 'started';
    try {
      // Imported here because it takes a millisecond, and most programs do not need it.
      const { startHeartbeatThread } = await import('./start-thread.ts');
      if (this.#state !== 'started') return;
      this.#thread = startHeartbeatThread({
        memory: this.#memory.buffer,
        addresses: this.#host.addresses(),
        security: this.#host.security,
        tickMs: this.#tickMs,
        keepsPerLease,
      });
      this.#thread.on('error', (error) => this.#failed(error));
    } catch (error) {
      this.#failed(error);
    }
  }

  #failed(error: unknown): void {
    this.close();
    const why = error instanceof Error ? error.message : String(error);
    process.emitWarning(
      `cannot keep claims while a handler blocks the event loop: ${why}. If you use a bundler, see "Bundlers" in the README of @tuplet/client`,
      'TupletWarning',
    );
  }

  /** Returns the remaining time of a lease that the thread has renewed, otherwise 0. */
  readonly leaseLeftMs = (session: number): number => this.#memory.leaseLeftMs(session);

  /** The addresses of the servers have changed. */
  moved(): void {
    this.#thread?.postMessage(this.#host.addresses());
  }

  close(): void {
    this.#state = 'closed';
    clearTimeout(this.#timer);
    void this.#thread?.terminate();
    this.#thread = undefined;
  }
}
