import { assert } from '../../../base/assert.ts';
import type { Cancel, Clock, Random } from '../../../base/environment.ts';
import type { NodeId } from '../../../base/ids.ts';
import { heartbeatMsMax, raftTickMs } from '../../../base/limits.ts';
import { electionTicks } from '../../../core/raft/election-timeout.ts';
import type { Hello, Welcome } from '../../../schema/gen/peer.ts';
import type { PeerCredentials } from '../tls/peer-credentials.ts';
import { type Rejection, rejectionOfWelcome, type Self } from './handshake.ts';
import type { IncomingConnection } from './incoming-connection.ts';
import type { Lane, LaneRules } from './lane.ts';
import { OutgoingSnapshots, type SnapshotEnd, type SnapshotSource } from './outgoing-snapshot.ts';
import { type DialEnd, PeerClient } from './peer-client.ts';

/** Maximum pause between two attempts, in ms. A peer that returns is connected within this time. */
const linkBackOffMaxMs = 1_000;
/** Timeout until a peer's computer accepts a connection, in ms, including DNS. */
const linkDialMs = 2_000;
/**
 * Timeout of an accepted connection, in ms, including TLS and the hello. Long, because the peer may be busy: it
 * would have to begin the handshake again, and become slower.
 */
const linkWelcomeMs = 10_000;
/**
 * Pause before the next attempt after a rejection, in ms. Long, because an operator must fix the
 * cause.
 */
const linkRejectedMs = 5_000;
/** How often a node checks each link, in ms. Waking up is most of the work of an idle node. */
export const linkTickMs = 200;
/**
 * A link sends a keepalive after this many of the peer's `--heartbeat` intervals, unless a group has sent a
 * heartbeat since then.
 */
const keepaliveHeartbeats = 2;
/**
 * After this many failed connection attempts in a row, the node logs a warning. They take about a
 * second, so that a starting cluster logs nothing.
 */
const linkFailuresTold = 6;
/**
 * After this many failed attempts in a row, each subsequent one is made at another address of the peer.
 * They take about 6 s, which is longer than a restart.
 */
const linkFailuresElsewhere = 12;
/** How many different reasons for an unreachable peer are logged. Each is logged once. */
const linkReasonsTold = 16;
/**
 * Pause before the next attempt after a failed one, in ms. It doubles with each subsequent failure.
 */
const linkBackOffMs = 50;
/**
 * If a link was up for this long before it breaks, the pauses start again at the minimum, in ms.
 * Longer than a link can be silent.
 */
const linkStableMs = 3_000;
/**
 * If a peer has reported at every attempt for this long that another process runs as the same node,
 * or that this node's data is an older copy, this process exits, in ms. If the other process had
 * failed, its link to the peer would break within `electionTicks`.
 */
const linkTwiceMs = 15_000;
assert(5 * linkTickMs <= electionTicks * raftTickMs, 'a link must send keepalives often enough');
assert(linkTwiceMs > linkRejectedMs * 2, 'one late answer must not stop a node');
assert(
  linkTwiceMs > 2 * electionTicks * heartbeatMsMax,
  'peers must first notice that the old process has ended',
);

/** Options that all links of a node share. */
export interface LinkOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly credentials: PeerCredentials;
  /**
   * Called with each frame. The bytes are a view of the read buffer, so copy them to keep them. It
   * must not throw: if the frame is malformed, call `break`.
   */
  readonly onFrame: (peer: NodeId, lane: Lane, bytes: Uint8Array) => void;
  /** Called when a peer sends a snapshot; see `TakeSnapshot`. */
  readonly onSnapshot: (
    peer: NodeId,
    header: Uint8Array,
    chunks: AsyncIterable<Uint8Array>,
  ) => Promise<void>;
  /** Called when the link to a peer is up in both directions. */
  readonly onConnected: (peer: NodeId) => void;
  /**
   * Called when the link has broken. Anything sent in either direction since `onConnected` may be
   * lost.
   */
  readonly onBroken: (peer: NodeId, message: string) => void;
  /**
   * Called when the peer rejects this node, or another node answers at its address. Report this to
   * the operator.
   */
  readonly onRejected?: (peer: NodeId, rejection: Rejection) => void;
  /**
   * Called when a peer has rejected this process for `linkTwiceMs`, and called again after each
   * subsequent attempt. `TWICE`: another running process seems to use this node's number, and no peer
   * has ever accepted this one. `OLD_COPY`: this node's data is an older copy.
   */
  readonly onExpelled?: (rejection: Rejection) => void;
  /** Detects peers with an older copy of their data. Undefined: they are not detected. */
  readonly staleDataCheck?: {
    /** What this node reports about its own log. */
    readonly ownReported: number;
    admits(hello: Hello): boolean;
  };
  /**
   * Called with the reason why a peer cannot be reached, once per reason until it is reached again.
   * Report it to the operator.
   */
  readonly onUnreached?: (peer: NodeId, address: string, message: string) => void;
}

/** What a link knows about its node. */
export interface LinkPorts extends LinkOptions {
  readonly rules: LaneRules;
  self(): Self;
  /** See `Links.heartbeatMs`. */
  heartbeatMs(): number;
}

/** One or more addresses (`host:port`) at which a peer may be reached, the most likely first. */
export type CandidateAddresses = readonly [string, ...string[]];

/**
 * The two connections to one peer, one for each direction: when to connect, at which address, and
 * when to give up. DESIGN.md explains when the link counts as up.
 */
export class PeerLink {
  readonly node: NodeId;
  readonly #ports: LinkPorts;
  /** The addresses from the command line and the map. */
  #named: CandidateAddresses;
  /** The address that the peer last announced. */
  #said: string | undefined;
  /** The address to connect to: one of those above. */
  #address: string;
  /** Whether a link to this address has been up. */
  #isProven = false;
  #out: PeerClient | undefined;
  /** The peer's answer to the hello on `#out`; undefined until it arrives. */
  #welcome: Welcome | undefined;
  #in: IncomingConnection | undefined;
  // Invariant: while this is set, `#out` was accepted, `#in` exists, and both lead to the same run
  // of the peer's process.
  #snapshots: OutgoingSnapshots | undefined;
  #cancelDial: Cancel | undefined;
  #dialTicks = 0;
  #silentTicks = 0;
  #keepaliveTicks = 0;
  #failures = 0;
  /**
   * When this node was first rejected for a reason that makes it exit. Undefined after any other
   * result.
   */
  #expelledSinceMs: number | undefined;
  #connectedAtMs = 0;
  /** The reasons reported to the operator since the peer was last reached. */
  readonly #told = new Set<string>();
  #isOver = false;

  constructor(node: NodeId, named: CandidateAddresses, ports: LinkPorts) {
    this.node = node;
    this.#named = named;
    this.#address = named[0];
    this.#ports = ports;
    this.#dial();
  }

  get isConnected(): boolean {
    return this.#snapshots !== undefined;
  }

  /** Identifies the run of the peer's process; undefined while it is not connected. */
  get life(): number | undefined {
    return this.isConnected ? this.#welcome?.life : undefined;
  }

  /** The highest level that the peer supports; undefined while it is not connected. */
  get levelMax(): number | undefined {
    return this.isConnected ? this.#welcome?.levelMax : undefined;
  }

  /** The peer's `--heartbeat`, in ms. 0 while it has no connection to this node. */
  get heartbeatMs(): number {
    return this.#in?.heartbeatMs ?? 0;
  }

  /**
   * Updates the addresses from the command line and the map. The link reconnects only if the first
   * address has changed.
   */
  name(candidates: CandidateAddresses): void {
    const isNews = candidates[0] !== this.#named[0];
    this.#named = candidates;
    if (isNews) this.#moveTo(candidates[0]);
  }

  /**
   * Queues a frame. Returns false if there is no link, or if it breaks now because the lane is
   * full.
   */
  send(lane: Lane, frame: Uint8Array): boolean {
    if (this.#out === undefined || !this.isConnected) return false;
    if (this.#out.push(lane, frame)) return true;
    this.break('too many messages wait to be sent to it');
    return false;
  }

  /** How full a lane's queue is, from 0 to 1. */
  fullness(lane: Lane): number {
    return this.#out?.fullness(lane) ?? 0;
  }

  /**
   * Breaks the link if it is up. `broken` is called in a later turn, because the caller may be in
   * the middle of other work.
   */
  break(message: string): void {
    if (!this.isConnected) return;
    this.#fall();
    this.#ports.clock.soon(() => this.#ports.onBroken(this.node, message));
  }

  /** Writes the queued frames. */
  flush(): void {
    if (this.isConnected) this.#out?.flush();
  }

  sendSnapshot(source: SnapshotSource): Promise<SnapshotEnd> {
    return this.#snapshots?.send(source) ?? Promise.resolve('lost');
  }

  /** Call it when the peer has connected to this node. */
  accept(incoming: IncomingConnection): void {
    if (this.#in !== undefined) this.#lose('it opened a new connection');
    // The callback for the broken link may have closed this one.
    if (this.#isOver) {
      incoming.close();
      return;
    }
    this.#in = incoming;
    this.#silentTicks = 0;
    incoming.own({
      frame: (lane, bytes) => this.#ports.onFrame(this.node, lane, bytes),
      snapshot: (header, chunks) => this.#ports.onSnapshot(this.node, header, chunks),
      down: (message) => {
        if (this.#in === incoming) this.#lose(message);
      },
    });
    // This node's own connection may still lead to the previous run of the peer's process.
    if (this.#welcome !== undefined && this.#welcome.life !== incoming.life) this.#dropOut();
    if (incoming.address !== '') this.#greetedFrom(incoming.address);
    // The peer is up, so connect now instead of waiting for the back-off.
    if (this.#out === undefined) this.#dial();
    this.#settle();
  }

  /** Call this every `linkTickMs`. */
  tick(): void {
    if (this.#welcome !== undefined) this.#keepAlive();
    else if (this.#out !== undefined) {
      this.#dialTicks += 1;
      const timeoutMs = this.#out.isAccepted ? linkWelcomeMs : linkDialMs;
      if (this.#dialTicks * linkTickMs > timeoutMs) {
        this.#dropOut();
        this.#dialFailed({ message: `no connection within ${timeoutMs} ms` });
      }
    }
    if (this.#in === undefined) return;
    this.#silentTicks = this.#in.takeHeard() ? 0 : this.#silentTicks + 1;
    const silentMs = electionTicks * this.#ports.heartbeatMs();
    if (this.#silentTicks * linkTickMs >= silentMs)
      this.#lose(`the peer was silent for ${silentMs} ms`);
  }

  /** Uses the peer's own interval, because the peer may not know of a node with a longer one. */
  #keepAlive(): void {
    this.#keepaliveTicks += 1;
    if (this.#keepaliveTicks * linkTickMs < keepaliveHeartbeats * this.heartbeatMs) return;
    this.#keepaliveTicks = 0;
    this.#out?.beat();
  }

  /** Closes the link without calling `broken`. */
  close(): void {
    this.#isOver = true;
    this.#cancelDial?.();
    this.#fall();
  }

  /**
   * Handles the address in the peer's hello. If it has changed and this node is not connected to the
   * peer, tries it at once. The first address does not take precedence over the configured ones,
   * because the operator may have configured a special route from this node.
   */
  #greetedFrom(address: string): void {
    const isChanged = this.#said !== undefined && this.#said !== address;
    this.#said = address;
    if (isChanged && this.#welcome === undefined) this.#moveTo(address);
  }

  /** The peer has a new address. A link that is up stays up. */
  #moveTo(address: string): void {
    if (address === this.#address) return;
    this.#address = address;
    this.#isProven = false;
    if (this.isConnected) return;
    this.#dropOut();
    this.#failures = 0;
    this.#dial();
  }

  /**
   * Selects another possible address for the next attempt. An address that worked before is kept,
   * because the peer may only be restarting. It is dropped only if the peer has connected to this
   * node, which shows that the peer is running.
   */
  #tryElsewhere(): void {
    if (this.#isProven && this.#in === undefined) return;
    this.#isProven = false;
    const candidates = new Set(this.#named);
    if (this.#said !== undefined) candidates.add(this.#said);
    const all = [...candidates];
    this.#address = all[(all.indexOf(this.#address) + 1) % all.length] ?? this.#address;
  }

  #dial(): void {
    this.#cancelDial?.();
    this.#cancelDial = undefined;
    this.#dialTicks = 0;
    const { credentials, rules } = this.#ports;
    const { node: from, ...self } = this.#ports.self();
    const hello = {
      ...self,
      from,
      to: this.node,
      logFrame: this.#ports.staleDataCheck?.ownReported ?? 0,
    };
    const options = { address: this.#address, credentials, hello, rules };
    const client = new PeerClient(options, {
      up: (welcome) => {
        if (this.#out === client) this.#welcomed(welcome);
      },
      down: (end) => {
        if (this.#out === client) this.#outEnded(end);
      },
    });
    this.#out = client;
  }

  #welcomed(welcome: Welcome): void {
    const rejection = rejectionOfWelcome(welcome, this.node, this.#ports.self());
    if (rejection !== undefined) {
      this.#dropOut();
      this.#dialFailed({ message: rejection.message, rejection });
      return;
    }
    this.#told.clear();
    this.#expelledSinceMs = undefined;
    this.#welcome = welcome;
    // The incoming connection belongs to the previous run of the peer's process, and its end may
    // not have been noticed yet.
    if (this.#in !== undefined && this.#in.life !== welcome.life) this.#dropIn();
    this.#settle();
  }

  /** Reports the link as up once both connections are ready. */
  #settle(): void {
    const { clock } = this.#ports;
    if (this.#out === undefined || this.#welcome === undefined || this.#in === undefined) return;
    this.#snapshots = new OutgoingSnapshots(this.#out);
    this.#isProven = true;
    this.#connectedAtMs = clock.monotonicMs();
    this.#ports.onConnected(this.node);
    // Deliver the messages that have arrived in the meantime.
    this.#in?.open();
  }

  #outEnded(end: DialEnd): void {
    if (this.isConnected) this.#lose(end.message);
    else {
      this.#dropOut();
      this.#dialFailed(end);
    }
  }

  #dialFailed({ message, rejection }: DialEnd): void {
    const isExpelled = rejection?.reason === 'TWICE' || rejection?.reason === 'OLD_COPY';
    if (!isExpelled) this.#expelledSinceMs = undefined;
    if (rejection === undefined) {
      this.#failures += 1;
      this.#dialLater(this.#backOffMs());
      if (this.#failures < linkFailuresTold) return;
      const address = this.#address;
      if (this.#failures >= linkFailuresElsewhere) this.#tryElsewhere();
      if (this.#isNews(message)) this.#ports.onUnreached?.(this.node, address, message);
      return;
    }
    // If another node has answered, the peer may be at the next address.
    const isWrongPlace = rejection.reason === 'WRONG_NODE' || rejection.reason === 'OWN_NODE';
    this.#dialLater(this.#jittered(isWrongPlace ? linkBackOffMaxMs : 2 * linkRejectedMs));
    // At the other addresses of a peer, it is normal that another node answers.
    const isSearching = isWrongPlace && this.#address !== this.#named[0];
    this.#tryElsewhere();
    if (!isSearching && this.#isNews(rejection.message))
      this.#ports.onRejected?.(this.node, rejection);
    if (!isExpelled) return;
    const nowMs = this.#ports.clock.monotonicMs();
    this.#expelledSinceMs ??= nowMs;
    if (nowMs - this.#expelledSinceMs >= linkTwiceMs) this.#ports.onExpelled?.(rejection);
  }

  /** Whether this reason is new to the operator. Marks it as reported. */
  #isNews(message: string): boolean {
    if (this.#told.has(message)) return false;
    // The reason may contain a different IP address each time, so limit the size of the set.
    if (this.#told.size >= linkReasonsTold) this.#told.clear();
    this.#told.add(message);
    return true;
  }

  /** The incoming connection has ended, and with it the link if it was up. */
  #lose(message: string): void {
    if (!this.isConnected) {
      this.#dropIn();
      return;
    }
    this.#fall();
    this.#ports.onBroken(this.node, message);
  }

  /** Closes both connections and reconnects after the back-off. */
  #fall(): void {
    if (this.isConnected) {
      const stoodMs = this.#ports.clock.monotonicMs() - this.#connectedAtMs;
      this.#failures = stoodMs < linkStableMs ? this.#failures + 1 : 1;
    }
    const snapshots = this.#snapshots;
    this.#snapshots = undefined;
    this.#dropOut();
    this.#dropIn();
    snapshots?.close();
    if (!this.#isOver) this.#dialLater(this.#backOffMs());
  }

  #dropOut(): void {
    const out = this.#out;
    this.#out = undefined;
    this.#welcome = undefined;
    out?.close();
  }

  #dropIn(): void {
    const incoming = this.#in;
    this.#in = undefined;
    incoming?.close();
  }

  #dialLater(delayMs: number): void {
    this.#cancelDial?.();
    this.#cancelDial = this.#ports.clock.after(delayMs, () => this.#dial());
  }

  #backOffMs(): number {
    const doublings = Math.min(this.#failures - 1, 16);
    return this.#jittered(Math.min(linkBackOffMaxMs, linkBackOffMs * 2 ** doublings));
  }

  /** Returns 50 to 100% of the delay, so that nodes do not reconnect in step. */
  #jittered(fullMs: number): number {
    return fullMs * (0.5 + this.#ports.random.uint32() / 2 ** 33);
  }
}
