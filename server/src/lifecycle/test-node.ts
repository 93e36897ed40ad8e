/** The node of `tuplet/testing`, with the options that only Tuplet's own tests need. */
import { setTimeout as pause } from 'node:timers/promises';
import { type Client, connect } from '@tuplet/client';
import { renewSessions } from '@tuplet/client/internal';
import { DeadlineHeap } from '../base/deadline-heap.ts';
import type { Cancel, Clock } from '../base/environment.ts';
import { sessionLeaseMsMax } from '../base/limits.ts';
import { MemoryDisk } from '../node/system/memory-disk.ts';
import { type NodeOptions, type RunningNode, startNode } from './node.ts';
import type * as api from './test-node-api.ts';

export type TestNode = api.TestNode;
export type TestNodeOptions = api.TestNodeOptions &
  Pick<NodeOptions, 'logger' | 'gatewayLimits' | 'eventBytesMax'>;

/** What a test node uses of the server that it runs. */
export type TestedServer = Pick<RunningNode, 'address' | 'states' | 'dueInMs' | 'close'>;
export type { HandClock };

/** Starts a test node. `start` can run a cluster instead. */
export async function startTestNode(
  options: TestNodeOptions = {},
  start: (options: NodeOptions & { clock: HandClock }) => Promise<TestedServer> = startNode,
): Promise<TestNode> {
  const { disk = new MemoryDisk(), ...rest } = options;
  const clock = new HandClock(clocks.get(disk)?.wallMs() ?? wallMsAtStart);
  clocks.set(disk, clock);
  const node = await start({
    partitions: 16,
    spreadsKeys: true,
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
    advance: (ms) => advance(node, clock, clients, ms),
    close,
    [Symbol.asyncDispose]: close,
  };
}

/** The clock of the last node on each disk. After a restart, the time continues from it. */
const clocks = new WeakMap<MemoryDisk, Clock>();
/** Size of a log segment in bytes: holds two of the largest entries and is quick to prepare. */
const testSegmentBytes = 8_388_608;
/** The shortest step of the clock, in ms. */
const stepMsMin = 20;
/** The longest step, in ms. The clients renew their sessions this often. */
const stepMsMax = sessionLeaseMsMax / 4;
/** A step counts at most this much for sessions, in ms: a leader takes the rest for a suspension. */
const sessionStepMs = 1_000;
/** How long the clock waits for the handlers of new claims, in real ms. */
const handlersMsMax = 1_000;
/** A leader logs a receipt within this time, in ms. */
const receiptHeldMs = 100;
/** A client sends the receipt of a take within this time, in real ms. */
const receiptSentMs = 20;
/** After this many turns of the event loop without work for the node, no message is on its way. */
const quietTurns = 8;
/** The clock waits at most this many turns for that, because a client may call without a pause. */
const busyTurnsMax = 200;

/** Moves the clock from deadline to deadline, and lets the node and its clients react to each. */
async function advance(
  node: TestedServer,
  clock: HandClock,
  clients: readonly Client[],
  ms: number,
): Promise<void> {
  await clock.quiet();
  const startMs = clock.monotonicMs();
  const endMs = startMs + ms;
  const sessionsEndMs = startMs + expiringLeaseMs(node) + 2 * sessionStepMs;
  let deadlineMs = startMs;
  let handlersMs = handlersMsMax;
  let renewedMs = Number.NEGATIVE_INFINITY;
  let handed = 0;
  for (let nowMs = startMs; nowMs < endMs; nowMs = clock.monotonicMs()) {
    if (nowMs - renewedMs >= stepMsMax) {
      renewedMs = nowMs;
      for (const client of clients) renewSessions(client);
      await clock.quiet();
      // Another call can have moved the clock meanwhile, and it must never go back.
      continue;
    }
    const dueInMs = node.dueInMs();
    // Steps are short after a deadline, because its effects can need more ticks and timers.
    const grownMs = 3 * (nowMs - deadlineMs);
    const longestMs = nowMs < sessionsEndMs ? sessionStepMs : stepMsMax;
    const stepMs = Math.max(stepMsMin, Math.min(dueInMs, grownMs, longestMs));
    // A taken tuple is only gone with its receipt. Until then, it holds up its group and its schedule.
    if (stepMs > receiptHeldMs && count(node, 'handed') > handed) {
      await pause(receiptSentMs);
      await clock.quiet();
      handed = count(node, 'handed');
      continue;
    }
    handed = Math.min(handed, count(node, 'handed'));
    if (stepMs >= dueInMs) deadlineMs = nowMs + stepMs;
    const claimed = count(node, 'claimed');
    clock.moveTo(Math.min(endMs, nowMs + stepMs));
    await clock.quiet();
    const lateMs = performance.now() + handlersMs;
    while (count(node, 'claimed') > claimed && performance.now() < lateMs) {
      await pause(1);
      await clock.quiet();
    }
    // Handlers that wait for the test must not cost a second each.
    if (count(node, 'claimed') > claimed) handlersMs /= 2;
  }
}

/** The longest lease of the sessions that can expire. Those of `TestNode.connect` cannot. */
function expiringLeaseMs(node: TestedServer): number {
  const sessions = node.states().flatMap((state) => [...state.sessions.allHome()]);
  const leases = sessions.map(({ leaseMs }) => leaseMs);
  return Math.max(0, ...leases.filter((leaseMs) => leaseMs < sessionLeaseMsMax));
}

function count(node: TestedServer, state: 'claimed' | 'handed'): number {
  return node.states().reduce((sum, { tuples }) => sum + tuples.counts()[state], 0);
}

/** A clock that only moves when the test moves it. The event loop itself runs normally. */
class HandClock implements Clock {
  readonly #timers: Map<number, () => void> = new Map();
  readonly #deadlines: DeadlineHeap = new DeadlineHeap();
  #nowMs = 0;
  #nextTimer = 1;
  /** Turns of the event loop since the node last had work. */
  #idleTurns = 0;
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
    this.#idleTurns = 0;
    setImmediate(run);
  }

  /** Resolves when the node and its clients in this process have answered each other. */
  async quiet(): Promise<void> {
    this.#idleTurns = 0;
    for (let turn = 0; turn < busyTurnsMax && this.#idleTurns < quietTurns; turn += 1) {
      this.#idleTurns += 1;
      await nextTurn();
    }
  }

  /** Sets the time, and runs the timers that are due. A periodic one runs only once. */
  moveTo(nowMs: number): void {
    this.#nowMs = nowMs;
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
