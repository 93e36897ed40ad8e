/**
 * `tuplet/testing`: runs a real node inside your test process. It stores its data in memory, listens
 * on a free loopback port, and its clock only moves when the test moves it.
 *
 * ```ts
 * import { startTestNode } from 'tuplet/testing';
 *
 * const node = await startTestNode();
 * const client = await node.connect();
 * // …
 * await node.advance(10_000); // 10 s leases have expired
 * await node.close(); // also closes the client
 * ```
 */
import { type Client, type ConnectOptions, connect, renewSessions } from '@tuplet/client';
import { DeadlineHeap } from './base/deadline-heap.ts';
import type { Cancel, Clock } from './base/environment.ts';
import { sessionLeaseMsMax } from './base/limits.ts';
import { type NodeOptions, startNode } from './lifecycle/node.ts';
import { MemoryDisk } from './node/system/memory-disk.ts';

/** Options of a test node. */
export interface TestNodeOptions
  extends Pick<NodeOptions, 'partitions' | 'logger' | 'gatewayLimits'> {
  /** Disk of an earlier test node that was closed. The new node starts with its data. */
  readonly disk?: MemoryDisk;
}

/** A node that runs inside the test process. */
export interface TestNode extends AsyncDisposable {
  /** Address for clients: `127.0.0.1:port`. */
  readonly address: string;
  /** The same address for `connect`: `tuplet://127.0.0.1:port`. */
  readonly url: string;
  /** The node's data. Pass it to another `startTestNode` after `close` to test a restart. */
  readonly disk: MemoryDisk;
  /**
   * Connects a client to the node. Its session outlasts every `advance`, unlike that of a client that
   * you connect yourself.
   */
  connect(options?: Omit<ConnectOptions, 'sessionLeaseMs'>): Promise<Client>;
  /**
   * Moves the node's clock forward. Leases, waits and expiry follow this clock; gRPC deadlines
   * follow the caller's real clock. Resolves once everything that fell due is done.
   */
  advance(ms: number): Promise<void>;
  /** Closes the clients of `connect` and shuts the node down. */
  close(): Promise<void>;
}

/** Starts a test node. */
export async function startTestNode(options: TestNodeOptions = {}): Promise<TestNode> {
  const { disk = new MemoryDisk(), ...rest } = options;
  const clock = new HandClock(clocks.get(disk)?.wallMs() ?? wallMsAtStart);
  clocks.set(disk, clock);
  const node = await startNode({
    partitions: 16,
    ...rest,
    disk,
    clock,
    listen: '127.0.0.1:0',
    segmentBytes: testSegmentBytes,
    onFatal: (error) => {
      throw error;
    },
  });
  const url = `tuplet://${node.address}`;
  const clients: Client[] = [];
  const close = async (): Promise<void> => {
    await Promise.all(clients.map((client) => client.close()));
    await node.close();
  };
  return {
    address: node.address,
    url,
    disk,
    connect: async (its) => {
      const client = await connect(url, { ...its, sessionLeaseMs: sessionLeaseMsMax });
      clients.push(client);
      return client;
    },
    advance: async (ms) => {
      for (let leftMs = ms; leftMs > 0; leftMs -= renewalMs) {
        for (const client of clients) renewSessions(client);
        await clock.advance(Math.min(leftMs, renewalMs));
      }
    },
    close,
    [Symbol.asyncDispose]: close,
  };
}

/** The clock of the last node on each disk. After a restart, the time continues from it. */
const clocks = new WeakMap<MemoryDisk, Clock>();
/** How far the clock moves between two renewals of the clients' sessions. */
const renewalMs = sessionLeaseMsMax / 3;
/** Size of a log segment in bytes: holds two of the largest entries and is quick to prepare. */
const testSegmentBytes = 8_388_608;
/**
 * The clock moves in steps of this many milliseconds, so that sessions are kept alive in between.
 */
const stepMs = 20;
/** Turns of the event loop after each step, which give messages and the disk time to finish. */
const turnsAStep = 4;

/** A clock that only moves when the test moves it. The event loop itself runs normally. */
class HandClock implements Clock {
  readonly #timers: Map<number, () => void> = new Map();
  readonly #deadlines: DeadlineHeap = new DeadlineHeap();
  #nowMs = 0;
  #nextTimer = 1;
  readonly #startMs: number;

  constructor(startMs: number) {
    this.#startMs = startMs;
  }

  monotonicMs(): number {
    return this.#nowMs;
  }

  wallMs(): number {
    return this.#startMs + this.#nowMs;
  }

  after(delayMs: number, run: () => void): Cancel {
    const timer = this.#nextTimer;
    this.#nextTimer += 1;
    this.#timers.set(timer, run);
    this.#deadlines.set(timer, this.#nowMs + delayMs);
    return () => {
      this.#timers.delete(timer);
      this.#deadlines.delete(timer);
    };
  }

  soon(run: () => void): void {
    setImmediate(run);
  }

  async advance(ms: number): Promise<void> {
    const endMs = this.#nowMs + ms;
    while (this.#nowMs < endMs) {
      this.#nowMs = Math.min(endMs, this.#nowMs + stepMs);
      this.#runDue();
      for (let turn = 0; turn < turnsAStep; turn += 1) await nextTurn();
    }
  }

  #runDue(): void {
    for (;;) {
      const timer = this.#deadlines.takeDue(this.#nowMs);
      if (timer === undefined) return;
      const run = this.#timers.get(timer);
      this.#timers.delete(timer);
      run?.();
    }
  }
}

/** 2026-01-01 UTC. */
const wallMsAtStart = 1_767_225_600_000;

function nextTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
