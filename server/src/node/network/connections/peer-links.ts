import { assert } from '../../../base/assert.ts';
import type { Cancel } from '../../../base/environment.ts';
import { every } from '../../../base/every.ts';
import type { NodeId } from '../../../base/ids.ts';
import type { Hello, JoinRequest } from '../../../schema/gen/peer.ts';
import { type Rejection, rejectionOfHello, type Self, type Standing } from './handshake.ts';
import type { IncomingConnection } from './incoming-connection.ts';
import { type Lane, type LaneRules, laneRules } from './lane.ts';
import type { SnapshotEnd } from './outgoing-snapshot.ts';
import {
  type CandidateAddresses,
  type LinkOptions,
  type LinkPorts,
  linkTickMs,
  PeerLink,
} from './peer-link.ts';
import { type JoinVerdict, PeerServer } from './peer-server.ts';

/**
 * The addresses of the other nodes, as `host:port`. Host names are resolved on each connection
 * attempt.
 */
export type PeerAddresses = ReadonlyMap<NodeId, string>;

/** The possible addresses of each node, the most likely first. */
export type PeerCandidates = ReadonlyMap<NodeId, CandidateAddresses>;

/** Options of `PeerLinks`. No callback runs during a call of `PeerLinks`, or after `close`. */
export interface LinksOptions extends LinkOptions {
  readonly self: Self;
  /** Where to listen. Port 0 picks any free port. */
  readonly listen: { readonly host: string; readonly port: number };
  /** Overrides for `laneRules`. */
  readonly rules?: Partial<LaneRules>;
  /** Called when a connection was closed before a valid hello, with its address and the reason. */
  readonly onStranger?: (host: string, message: string) => void;
  /** Handles a request to join the cluster. Never rejects. Undefined: nodes cannot join here. */
  readonly onJoin?: (request: JoinRequest) => Promise<JoinVerdict>;
  /** Whether a node that is not listed was removed from the cluster. */
  readonly wasRemoved?: (node: NodeId) => boolean;
  /**
   * Called when this node has rejected a peer. `caller`: its hello, if it was readable. `host`: its
   * address.
   */
  readonly onRejecting?: (caller: Hello | undefined, rejection: Rejection, host: string) => void;
}

/**
 * The links of a node to all others, and the heartbeat interval that they share. They connect and
 * reconnect by themselves. For each peer, calls of `onConnected` and `onBroken` alternate.
 */
export class PeerLinks {
  readonly #options: LinksOptions;
  readonly #ports: LinkPorts;
  readonly #links: Map<NodeId, PeerLink> = new Map();
  #self: Self;
  #server: PeerServer | undefined;
  #cancelTick: Cancel = () => undefined;
  #isClosed = false;
  /** Whether any peer has ever accepted this process as its node. */
  #wasLinked = false;

  private constructor(options: LinksOptions) {
    this.#options = options;
    this.#self = options.self;
    this.#ports = {
      ...options,
      rules: { ...laneRules, ...options.rules },
      self: () => this.#self,
      heartbeatMs: () => this.heartbeatMs,
      onConnected: (peer) => {
        this.#wasLinked = true;
        options.onConnected(peer);
      },
      onBroken: (peer, message) => {
        if (!this.#isClosed) options.onBroken(peer, message);
      },
      onExpelled: (rejection) => {
        if (rejection.reason === 'OLD_COPY' || !this.#wasLinked) options.onExpelled?.(rejection);
      },
    };
  }

  /**
   * Starts to listen. Rejects if the address is not available. Peers are only contacted after
   * `setAddresses`.
   */
  static async open(options: LinksOptions): Promise<PeerLinks> {
    const links = new PeerLinks(options);
    await links.#listen();
    links.#cancelTick = every(options.clock, linkTickMs, () => {
      for (const link of links.#links.values()) link.tick();
    });
    return links;
  }

  get port(): number {
    return this.#server?.port ?? 0;
  }

  /**
   * Sets the complete list of other nodes and their addresses. Links to nodes that are not listed
   * are closed without a call of `onBroken`.
   */
  setAddresses(candidates: PeerCandidates): void {
    for (const [node, link] of this.#links) {
      if (candidates.has(node)) continue;
      link.close();
      this.#links.delete(node);
    }
    for (const [node, named] of candidates) {
      if (node === this.#self.node || this.#isClosed) continue;
      const link = this.#links.get(node);
      if (link === undefined) this.#links.set(node, new PeerLink(node, named, this.#ports));
      else link.name(named);
    }
  }

  /** The cluster of this node; empty: none yet. */
  get clusterId(): string {
    return this.#self.cluster;
  }

  /** Call it when this node has joined a cluster. Existing links stay up. */
  joinCluster(cluster: string): void {
    assert(this.#self.cluster === '', 'a node must not change its cluster');
    this.#self = { ...this.#self, cluster };
  }

  /** Call it when the level of the cluster has changed. Existing links stay up. */
  setLevel(level: number): void {
    this.#self = { ...this.#self, level };
  }

  isConnected(peer: NodeId): boolean {
    return this.#links.get(peer)?.isConnected === true;
  }

  /** The highest level that a peer supports; undefined while it is not connected. */
  levelMaxOf(peer: NodeId): number | undefined {
    return this.#links.get(peer)?.levelMax;
  }

  /**
   * The largest `--heartbeat` of this node and its peers, in ms. All of them use it, so that a node
   * with a smaller value does not give up the others too early.
   */
  get heartbeatMs(): number {
    let largest = this.#self.heartbeatMs;
    for (const { heartbeatMs } of this.#links.values()) largest = Math.max(largest, heartbeatMs);
    return largest;
  }

  /**
   * How full a lane to a peer is, from 0 to 1. Callers should reduce or delay their messages in
   * time.
   */
  fullness(peer: NodeId, lane: Lane): number {
    return this.#links.get(peer)?.fullness(lane) ?? 0;
  }

  /**
   * Queues a frame. The frame must not change until it is written. Returns false if there is no
   * link, or if the link breaks now because the coordination lane is full. True does not guarantee
   * delivery: `onBroken` reports a broken link, but frames dropped from a full lane are not
   * reported.
   */
  send(peer: NodeId, lane: Lane, bytes: Uint8Array): boolean {
    return this.#links.get(peer)?.send(lane, bytes) ?? false;
  }

  /**
   * Breaks the link to a peer that sent a malformed message. `onBroken` follows, and the link
   * reconnects.
   */
  break(peer: NodeId, message: string): void {
    this.#links.get(peer)?.break(message);
  }

  /** Writes the queued frames. Call this at the end of each turn. */
  flush(): void {
    for (const link of this.#links.values()) link.flush();
  }

  /**
   * Sends a snapshot: a header for the receiver's `onSnapshot`, and chunks, which are read as fast
   * as the connection accepts them. Never rejects.
   */
  sendSnapshot(
    peer: NodeId,
    header: Uint8Array,
    chunks: AsyncIterable<Uint8Array>,
  ): Promise<SnapshotEnd> {
    return this.#links.get(peer)?.sendSnapshot({ header, chunks }) ?? Promise.resolve('lost');
  }

  /** Closes all connections. Queued frames and unfinished snapshots are lost. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelTick();
    for (const link of this.#links.values()) link.close();
    this.#links.clear();
    await this.#server?.close();
  }

  async #listen(): Promise<void> {
    const { listen, credentials, clock, onRejecting, onStranger } = this.#options;
    this.#server = await PeerServer.open({
      listen,
      credentials,
      clock,
      admits: (hello) =>
        rejectionOfHello(hello, this.#self, {
          standing: (node) => this.#standingOf(node),
          lifeOf: (node) => this.#links.get(node)?.life,
          isCurrent: (caller) => this.#options.staleDataCheck?.admits(caller) !== false,
        }),
      join: (request) => this.#options.onJoin?.(request) ?? nobodyJoins(),
      welcome: () => this.#self,
      onConnection: (connection) => this.#accept(connection),
      onRejected: (rejection, hello, host) => onRejecting?.(hello, rejection, host),
      onStranger: (host, message) => onStranger?.(host, message),
    });
  }

  #standingOf(node: NodeId): Standing {
    if (this.#links.has(node)) return 'known';
    return this.#options.wasRemoved?.(node) === true ? 'removed' : 'unknown';
  }

  #accept(connection: IncomingConnection): void {
    const link = this.#links.get(connection.node);
    if (link === undefined || this.#isClosed) connection.close();
    else link.accept(connection);
  }
}

function nobodyJoins(): Promise<JoinVerdict> {
  return Promise.resolve({ unavailable: 'it does not belong to a cluster yet' });
}
