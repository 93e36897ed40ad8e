/** Nodes with links over real sockets, and a network between them that can fail; for tests. */

import { connect, createServer, type Server, type Socket } from 'node:net';
import type { Cancel, Clock } from '../../src/base/environment.ts';
import { dataFormat } from '../../src/base/format-error.ts';
import type { NodeId } from '../../src/base/ids.ts';
import { raftTickMs } from '../../src/base/limits.ts';
import type { RejectionReason } from '../../src/node/network/connections/handshake.ts';
import type { Lane, LaneRules } from '../../src/node/network/connections/lane.ts';
import { linkTickMs } from '../../src/node/network/connections/peer-link.ts';
import { type LinksOptions, PeerLinks } from '../../src/node/network/connections/peer-links.ts';
import type { PeerCredentials } from '../../src/node/network/tls/peer-credentials.ts';
import { hostClock } from '../../src/node/system/clock.ts';
import { levels } from '../../src/schema/levels.ts';
import { Prng } from '../prng.ts';

/** A test's node id. */
export function nodeId(number: number): NodeId {
  return number as NodeId;
}

/** The settings of a test's node. */
export interface TestNodeOptions {
  readonly node: number;
  readonly cluster?: string;
  readonly life?: number;
  /** The address that it reports; default: none. */
  readonly address?: string;
  readonly heartbeatMs?: number;
  readonly port?: number;
  readonly credentials?: PeerCredentials;
  readonly rules?: Partial<LaneRules>;
  readonly onSnapshot?: LinksOptions['onSnapshot'];
  /** Called before the event is recorded. */
  readonly onFrame?: (lane: Lane, bytes: Uint8Array) => void;
}

/** A received frame. */
export interface ReceivedFrame {
  readonly peer: NodeId;
  readonly lane: Lane;
  readonly bytes: Uint8Array;
}

/** All nodes of the test file. */
const opened: TestNode[] = [];

/** A node's links and their events. */
export class TestNode {
  readonly node: NodeId;
  /**
   * `connected 2`, `broken 2`, `frame 2`, `rejected 2 CLUSTER`, `rejecting 2 CLUSTER`,
   * `expelled TWICE`, `unreached 2: why`, `stranger: why`.
   */
  readonly events: string[] = [];
  readonly frames: ReceivedFrame[] = [];
  /** The text of the last rejection that was reported to it. */
  rejectionText = '';
  /** The address in the last report of an unreached peer. */
  unreachedAt = '';
  /** Milliseconds of each timer that the links have set. */
  readonly delaysMs: number[] = [];
  /**
   * Whether its regular checks pause, so that a link does not break while the test keeps a slow
   * machine busy.
   */
  isHeld = false;
  readonly #timers: Set<Cancel> = new Set();
  #links: PeerLinks | undefined;
  #waiting: { readonly holds: () => boolean; readonly resolve: () => void }[] = [];

  private constructor(node: number) {
    this.node = nodeId(node);
  }

  static async open(options: TestNodeOptions): Promise<TestNode> {
    const { node, cluster = 'c1', life = 1, address = '', port = 0, onFrame } = options;
    const { heartbeatMs = raftTickMs } = options;
    const test = new TestNode(node);
    opened.push(test);
    test.#links = await PeerLinks.open({
      self: {
        node: test.node,
        cluster,
        life,
        address,
        heartbeatMs,
        level: 0,
        ...levels,
        format: dataFormat,
      },
      listen: { host: '127.0.0.1', port },
      credentials: options.credentials ?? { kind: 'insecure' },
      clock: test.#clock(),
      random: new Prng(node),
      ...(options.rules === undefined ? {} : { rules: options.rules }),
      onFrame: (peer, lane, bytes) => {
        onFrame?.(lane, bytes);
        test.frames.push({ peer, lane, bytes });
        test.#note(`frame ${peer}`);
      },
      onSnapshot: options.onSnapshot ?? (() => Promise.reject(new Error('not wanted'))),
      onConnected: (peer) => test.#note(`connected ${peer}`),
      onBroken: (peer) => test.#note(`broken ${peer}`),
      onRejected: (peer, { reason, message }) => {
        test.rejectionText = message;
        test.#note(`rejected ${peer} ${reason}`);
      },
      onRejecting: (caller, { reason }) => test.#note(`rejecting ${caller?.from} ${reason}`),
      onExpelled: ({ reason }) => test.#note(`expelled ${reason}`),
      onUnreached: (peer, address, message) => {
        test.unreachedAt = address;
        test.#note(`unreached ${peer}: ${message}`);
      },
      onStranger: (_host, message) => test.#note(`stranger: ${message}`),
    });
    return test;
  }

  /** Closes the links of all nodes, also of those whose test has failed. */
  static async closeAll(): Promise<void> {
    await Promise.all(opened.map(({ links }) => links.close()));
  }

  get links(): PeerLinks {
    if (this.#links === undefined) throw new Error('the links are not open');
    return this.#links;
  }

  get address(): string {
    return `127.0.0.1:${this.links.port}`;
  }

  /** Tells the links about other nodes, optionally with other addresses. */
  know(...others: readonly (TestNode | readonly [TestNode, string, ...string[]])[]): void {
    const candidates = others.map((other) => {
      const [{ node }, ...named] = other instanceof TestNode ? [other, other.address] : other;
      return [node, named] as const;
    });
    this.links.setAddresses(new Map(candidates));
  }

  /** Resolves when the condition holds; checks it after each event and timer. */
  until(holds: () => boolean): Promise<void> {
    if (holds()) return Promise.resolve();
    return new Promise((resolve) => void this.#waiting.push({ holds, resolve }));
  }

  /** Resolves when an event was recorded so often. */
  heard(event: string, times = 1): Promise<void> {
    return this.until(() => this.count(event) >= times);
  }

  /** How often an event was recorded. */
  count(event: string): number {
    return this.events.filter((each) => each === event).length;
  }

  /** Pending timers of its links. */
  get timers(): number {
    return this.#timers.size;
  }

  /**
   * Number of regular checks of its links (`linkTickMs`). To measure how long something takes, count
   * them: unlike a clock, they also pause while the machine is too busy to run this process.
   */
  get ticks(): number {
    return this.delaysMs.filter((ms) => ms === linkTickMs).length;
  }

  /** Rejections of its own connection attempts. */
  get rejections(): readonly RejectionReason[] {
    return this.events
      .filter((event) => event.startsWith('rejected '))
      .map((event) => event.split(' ')[2] as RejectionReason);
  }

  /** Checks all awaited conditions. */
  poll(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const each of waiting) {
      if (each.holds()) each.resolve();
      else this.#waiting.push(each);
    }
  }

  #note(event: string): void {
    this.events.push(event);
    this.poll();
  }

  #clock(): Clock {
    return {
      ...hostClock,
      after: (delayMs, run) => {
        this.delaysMs.push(delayMs);
        let cancel: Cancel;
        const start = (): void => {
          cancel = hostClock.after(delayMs, () => {
            this.#timers.delete(cancel);
            if (this.isHeld && delayMs === linkTickMs) return start();
            run();
            this.poll();
          });
          this.#timers.add(cancel);
        };
        start();
        return () => {
          this.#timers.delete(cancel);
          cancel();
        };
      },
    };
  }
}

/** Two connected nodes. */
export async function pair(
  one: Partial<TestNodeOptions> = {},
  other: Partial<TestNodeOptions> = {},
): Promise<[TestNode, TestNode]> {
  const a = await TestNode.open({ node: 1, ...one });
  const b = await TestNode.open({ node: 2, ...other });
  a.know(b);
  b.know(a);
  await Promise.all([a.heard('connected 2'), b.heard('connected 1')]);
  return [a, b];
}

/** A proxy in front of a node. */
export class TestWire {
  readonly #server: Server;
  readonly #pairs: Set<readonly [Socket, Socket]> = new Set();
  /** The target of new connections; undefined: they are closed. */
  target: TestNode | undefined;
  /** Speed of each connection in each direction. */
  bytesPerMs: number = Number.POSITIVE_INFINITY;
  /** Number of accepted connections so far. */
  accepted = 0;
  /** How many bytes it has passed on, in both directions. */
  bytes = 0;
  /** The side that first ended a connection. */
  endedBy: 'dialler' | 'listener' | undefined;
  #isPaused = false;

  private constructor(target: TestNode | undefined) {
    this.target = target;
    this.#server = createServer((near) => {
      this.accepted += 1;
      if (this.target === undefined) {
        near.destroy();
        return;
      }
      const far = connect(this.target.links.port, '127.0.0.1');
      const both = [near, far] as const;
      this.#pairs.add(both);
      for (const [from, to] of [both, [far, near] as const]) {
        if (this.#isPaused) from.pause();
        from.on('data', (bytes) => {
          this.bytes += bytes.length;
          const resume = (): void => {
            if (!this.#isPaused) from.resume();
          };
          from.pause();
          if (this.bytesPerMs < Number.POSITIVE_INFINITY) {
            hostClock.after(bytes.length / this.bytesPerMs, resume);
            to.write(bytes);
          } else if (to.write(bytes)) resume();
          else to.once('drain', resume);
        });
        from.on('end', () => {
          this.endedBy ??= from === near ? 'dialler' : 'listener';
        });
        from.on('error', () => to.destroy());
        from.on('close', () => {
          to.destroy();
          this.#pairs.delete(both);
        });
      }
    });
  }

  static async before(target: TestNode | undefined): Promise<TestWire> {
    const wire = new TestWire(target);
    await new Promise<void>((resolve) => wire.#server.listen(0, '127.0.0.1', resolve));
    return wire;
  }

  get address(): string {
    const bound = this.#server.address();
    if (typeof bound !== 'object' || bound === null) throw new Error('the wire is not open');
    return `127.0.0.1:${bound.port}`;
  }

  /** Number of open connections. */
  get connections(): number {
    return this.#pairs.size;
  }

  /** Forwards nothing, but keeps its connections. */
  pause(): void {
    this.#isPaused = true;
    for (const both of this.#pairs) for (const socket of both) socket.pause();
  }

  resume(): void {
    this.#isPaused = false;
    for (const both of this.#pairs) for (const socket of both) socket.resume();
  }

  /** Closes all connections, as if a process had died. */
  cut(): void {
    for (const both of this.#pairs) for (const socket of both) socket.destroy();
  }

  close(): void {
    this.cut();
    this.#server.close();
  }
}
