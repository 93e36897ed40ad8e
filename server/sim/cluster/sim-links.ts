/**
 * The links between the nodes of a simulated cluster, with the guarantees of `node/network/connections/DESIGN.md`.
 */
import type { NodeId } from '../../src/base/ids.ts';
import { Lane, snapshotLane } from '../../src/node/network/connections/lane.ts';
import type { PeerTransportLinks } from '../../src/node/network/peer-transport.ts';
import type { Prng } from '../../test/prng.ts';
import { copiesOf } from '../chunks.ts';
import type { ClusterNode } from '../partition/cluster-node.ts';
import type { Wires } from '../partition/wires.ts';
import type { Scheduler } from '../scheduler.ts';

/** Silence in one direction for this long breaks a link. */
const silentUs = 1_000_000;
/** The interval between two checks of all links. */
const pollUs = 100_000;
/** Maximum time until a side is notified that its link is up or broken. */
const hearUsMax = 50_000;

/** The notifications that a node gets about its links. */
export interface LinkEvents {
  connected(peer: NodeId): void;
  broken(peer: NodeId): void;
  frame(peer: NodeId, lane: Lane, bytes: Uint8Array): void;
  snapshot(peer: NodeId, header: Uint8Array, chunks: AsyncIterable<Uint8Array>): Promise<void>;
}

/** One run of a node's process, as the links know it. */
interface End {
  readonly node: ClusterNode;
  readonly life: number;
  readonly events: LinkEvents;
}

/** One link, from its start until it breaks. */
interface Connection {
  readonly ends: readonly [End, End];
  isOpen: boolean;
  /** Since when one direction has been silent, in µs. Undefined if neither is. */
  silentSinceUs: number | undefined;
  /**
   * By receiving node: when it is notified of the link, and when the last frame of each lane
   * arrives.
   */
  readonly upAtUs: Map<NodeId, number>;
  readonly lastUs: Map<string, number>;
  /** By receiving node: bytes of coordination messages in transit. */
  readonly waitingBytes: Map<NodeId, number>;
  /** Snapshots in transit. They are notified if they are lost. */
  readonly snapshots: Set<() => void>;
}

/** See the top of the file. */
export class SimLinks {
  readonly #scheduler: Scheduler;
  readonly #random: Prng;
  readonly #wires: Wires;
  readonly #laneBytesMax: number;
  readonly #onFault: (name: string) => void;
  /** Whether a node accepts a link to another one. */
  readonly #knows: (node: ClusterNode, other: ClusterNode) => boolean;
  readonly #ends = new Map<ClusterNode, End>();
  readonly #connections = new Map<string, Connection>();
  /** By pair: the earliest time for a new link. */
  readonly #notBeforeUs = new Map<string, number>();

  constructor(options: {
    readonly scheduler: Scheduler;
    readonly random: Prng;
    readonly wires: Wires;
    /** Maximum bytes of coordination messages in transit in one direction. */
    readonly laneBytesMax: number;
    readonly onFault: (name: string) => void;
    readonly knows: (node: ClusterNode, other: ClusterNode) => boolean;
  }) {
    this.#scheduler = options.scheduler;
    this.#random = options.random;
    this.#wires = options.wires;
    this.#laneBytesMax = options.laneBytesMax;
    this.#onFault = options.onFault;
    this.#knows = options.knows;
    this.#poll();
  }

  /** Starts linking a node to the others. */
  open(node: ClusterNode, events: LinkEvents): PeerTransportLinks {
    const end: End = { node, life: node.lives, events };
    this.#ends.set(node, end);
    return {
      isConnected: (peer) => this.#ofLife(end, peer) !== undefined,
      fullness: (peer) => {
        const waiting = this.#ofLife(end, peer)?.waitingBytes.get(peer) ?? 0;
        return waiting / this.#laneBytesMax;
      },
      send: (peer, lane, bytes) => this.#send(end, peer, lane, bytes),
      flush: () => undefined,
      // Addresses never change here.
      sendSnapshot: async (peer, header, chunks) => {
        const pieces = await copiesOf(chunks);
        return this.#sendSnapshot(end, peer, { header: header.slice(), pieces });
      },
    };
  }

  /** The process of a node has ended. If the whole machine failed, its connections stay open. */
  ended(node: ClusterNode, isMachine: boolean): void {
    this.#ends.delete(node);
    for (const [key, connection] of [...this.#connections]) {
      if (!connection.ends.some((end) => end.node === node)) continue;
      this.#break(key, connection, isMachine ? silentUs : 0);
    }
  }

  /** Breaks the link between two nodes, with no new one before `againUs` are over. */
  break(one: ClusterNode, other: ClusterNode, againUs: number): void {
    const key = keyOf(one, other);
    this.#waitUntil(key, this.#scheduler.nowUs + againUs);
    const connection = this.#connections.get(key);
    if (connection !== undefined) this.#break(key, connection, 0);
  }

  /** Breaks unwanted and silent links, and creates missing ones. */
  #poll(): void {
    const ends = [...this.#ends.values()];
    for (const [at, one] of ends.entries())
      for (const other of ends.slice(at + 1)) this.#inspect(one, other);
    this.#scheduler.after(pollUs, () => this.#poll());
  }

  #inspect(one: End, other: End): void {
    const key = keyOf(one.node, other.node);
    const connection = this.#connections.get(key);
    const isCut = this.#wires.isCutBetween(one.node.id, other.node.id);
    const know = this.#knows(one.node, other.node) && this.#knows(other.node, one.node);
    const { nowUs } = this.#scheduler;
    if (connection === undefined) {
      const mayDial = know && !isCut && (this.#notBeforeUs.get(key) ?? 0) <= nowUs;
      if (mayDial && this.#random.chance(2, 3)) this.#connect(key, one, other);
      return;
    }
    if (!isCut) connection.silentSinceUs = undefined;
    else connection.silentSinceUs ??= nowUs;
    const isSilent = nowUs - (connection.silentSinceUs ?? nowUs) >= silentUs;
    if (isSilent) this.#onFault('a link became silent');
    if (isSilent || !know) this.#break(key, connection, 0);
  }

  #connect(key: string, one: End, other: End): void {
    const connection: Connection = {
      ends: [one, other],
      isOpen: true,
      silentSinceUs: undefined,
      upAtUs: new Map(),
      lastUs: new Map(),
      waitingBytes: new Map(),
      snapshots: new Set(),
    };
    this.#connections.set(key, connection);
    for (const [at, end] of [one, other].entries()) {
      const peer = (at === 0 ? other : one).node.id as NodeId;
      const delayUs = 1 + this.#random.below(hearUsMax);
      connection.upAtUs.set(end.node.id as NodeId, this.#scheduler.nowUs + delayUs);
      this.#hear(end, delayUs, () => {
        if (connection.isOpen) end.events.connected(peer);
        else connection.upAtUs.delete(end.node.id as NodeId);
      });
    }
  }

  #break(key: string, connection: Connection, laterUs: number): void {
    this.#connections.delete(key);
    connection.isOpen = false;
    const [one, other] = connection.ends;
    let latestUs = 0;
    for (const [end, peer] of [
      [one, other],
      [other, one],
    ] as const) {
      const upUs = (connection.upAtUs.get(end.node.id as NodeId) ?? 0) - this.#scheduler.nowUs;
      const delayUs = Math.max(laterUs, upUs + 1) + this.#random.below(hearUsMax);
      latestUs = Math.max(latestUs, delayUs);
      this.#hear(end, delayUs, () => {
        // The side was never notified that the link was up.
        if (connection.upAtUs.has(end.node.id as NodeId)) end.events.broken(peer.node.id as NodeId);
      });
    }
    for (const lost of connection.snapshots) lost();
    this.#waitUntil(key, this.#scheduler.nowUs + latestUs + 1);
  }

  /** A new link must not begin before both sides know that the old one is broken. */
  #waitUntil(key: string, atUs: number): void {
    this.#notBeforeUs.set(key, Math.max(atUs, this.#notBeforeUs.get(key) ?? 0));
  }

  /** The link to a peer, as far as this process knows. */
  #ofLife(end: End, peer: NodeId): Connection | undefined {
    const { id } = end.node;
    const connection = this.#connections.get(keyOfIds(id, peer));
    if (connection?.ends.includes(end) !== true) return undefined;
    const upAtUs = connection.upAtUs.get(id as NodeId) ?? Number.POSITIVE_INFINITY;
    return upAtUs <= this.#scheduler.nowUs ? connection : undefined;
  }

  #send(end: End, peer: NodeId, lane: Lane, bytes: Uint8Array): boolean {
    const connection = this.#ofLife(end, peer);
    if (connection === undefined) return false;
    // Handles a message that does not fit in its lane. In other lanes, nothing is lost.
    if (lane !== Lane.coordination && this.#wires.loses()) return true;
    if (lane === Lane.coordination && !this.#hasRoom(connection, end, peer, bytes.length))
      return false;
    const copy = bytes.slice();
    this.#pass(connection, end, lane, (to) => {
      if (lane === Lane.coordination) this.#wait(connection, peer, -copy.length);
      to.events.frame(end.node.id as NodeId, lane, copy);
    });
    return true;
  }

  /**
   * Messages of routers and leaders are never lost silently: a full lane breaks the link. A real
   * lane has room for everything that is resent over the next link. These small lanes may not, and
   * would break it forever, so not in the quiet phase.
   */
  #hasRoom(connection: Connection, end: End, peer: NodeId, size: number): boolean {
    const waiting = connection.waitingBytes.get(peer) ?? 0;
    if (!this.#wires.isCalm && waiting > 0 && waiting + size > this.#laneBytesMax) {
      this.#onFault('a lane was full');
      this.#break(keyOfIds(end.node.id, peer), connection, 0);
      return false;
    }
    this.#wait(connection, peer, size);
    return true;
  }

  #wait(connection: Connection, peer: NodeId, bytes: number): void {
    connection.waitingBytes.set(peer, (connection.waitingBytes.get(peer) ?? 0) + bytes);
  }

  /** Delivers a message after the earlier ones of its lane. */
  #pass(connection: Connection, from: End, lane: number, arrive: (to: End) => void): void {
    const [one, other] = connection.ends;
    const to = from === one ? other : one;
    const { nowUs } = this.#scheduler;
    const key = `${to.node.id}/${lane}`;
    const heldUs = this.#wires.healsAtUs(from.node.id, to.node.id);
    const upUs = connection.upAtUs.get(to.node.id as NodeId) ?? 0;
    const soonestUs = Math.max(nowUs, heldUs, upUs) + this.#wires.delayUs();
    // Later than the previous one, because times are rounded and simultaneous events run in any
    // order.
    const atUs = Math.max(soonestUs, (connection.lastUs.get(key) ?? 0) + 1);
    connection.lastUs.set(key, atUs);
    this.#scheduler.after(atUs - nowUs, () => {
      this.#hear(to, 0, () => {
        if (connection.isOpen) arrive(to);
      });
    });
  }

  #sendSnapshot(
    end: End,
    peer: NodeId,
    { header, pieces }: { readonly header: Uint8Array; readonly pieces: readonly Uint8Array[] },
  ): Promise<'arrived' | 'lost'> {
    const connection = this.#ofLife(end, peer);
    if (connection === undefined) return Promise.resolve('lost');
    return new Promise((resolve) => {
      const lost = (): void => this.#hear(end, 1, () => resolve('lost'));
      connection.snapshots.add(lost);
      this.#pass(connection, end, snapshotLane, (to) => {
        // The link can break until the receiver has stored everything: it never answers after a crash.
        to.events
          .snapshot(end.node.id as NodeId, header, iterate(pieces))
          .then(() => this.#hear(end, 1, () => resolve('arrived')), lost)
          .finally(() => connection.snapshots.delete(lost));
      });
    });
  }

  /** Runs in this process of a node, unless it has ended by then. A pause delays it. */
  #hear(end: End, delayUs: number, run: () => void): void {
    const { process } = end.node;
    if (end.node.lives !== end.life || !process.alive) return;
    process.after(delayUs, run);
  }
}

function keyOf(one: ClusterNode, other: ClusterNode): string {
  return keyOfIds(one.id, other.id);
}

function keyOfIds(one: number, other: number): string {
  return one < other ? `${one}-${other}` : `${other}-${one}`;
}

async function* iterate(pieces: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  for (const piece of pieces) yield piece;
}
