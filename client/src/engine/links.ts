import type { Topology as TopologyMessage } from '@tuplet/proto/contract';
import type { ConnectChannel, EngineEnvironment } from './environment.ts';
import { Link, type LinkOwner, type LinkParts } from './link.ts';
import { otherCluster } from './reasons.ts';
import { Topology } from './topology.ts';

/**
 * If the wrong node has answered at an address, the client tries the address again after this
 * many ms.
 */
const misledMs = 60_000;
/**
 * A new connection to any server must receive something within this many ms, or the client tries
 * another server. Enough for a handshake on a slow network.
 */
const openMs = 5_000;
/**
 * The same for a certain node, in ms. Longer, because other nodes forward the calls meanwhile, and a
 * busy server would have to begin the handshake again. Servers allow 15 s for a handshake.
 */
const openNodeMs = 15_000;
/** The client closes the stream to a node this many ms after its last call. */
const idleMs = 60_000;

/** A link to a node that leads partitions. */
interface NodeLink {
  readonly address: string;
  readonly link: Link;
}

/**
 * Chooses the stream for each call: the _first_ one goes to any server that answers, and there is
 * one to each other node that leads a partition in use.
 *
 * Any stream can be used for any call, because nodes forward calls. A wrong choice costs only one
 * more network trip. The stream to a node is used after its server has confirmed its node number.
 */
export class Links {
  readonly #parts: Omit<LinkParts, 'connect' | 'openMs'>;
  readonly #connect: ConnectChannel;
  readonly #learned: (addresses: readonly string[]) => void;
  readonly #first: Link;
  readonly #nodes = new Map<number, NodeLink>();
  readonly #topology = new Topology();
  /**
   * For each node, an address where another node has answered. The client does not use it for a
   * while, because the name may belong to several nodes.
   */
  readonly #misleading = new Map<number, { readonly address: string; readonly untilMs: number }>();

  constructor(environment: EngineEnvironment, owner: LinkOwner, halvedMin: number) {
    const { clock, random } = environment;
    this.#connect = environment.connect;
    this.#learned = environment.learned ?? (() => {});
    const linkOwner: LinkOwner = {
      ...owner,
      topology: (link, message, nowMs) => {
        this.#heard(link, message, nowMs);
        owner.topology(link, message, nowMs);
      },
      broken: (link, error, nowMs) => {
        // If the first connection to a node fails, that does not mean that a node was lost.
        if (link !== this.#first && link.node === 0) return;
        if (link.node !== 0) this.#topology.left(link.node);
        owner.broken(link, error, nowMs);
      },
    };
    this.#parts = { clock, random, owner: linkOwner, halvedMin, numbers: { next: 1 } };
    this.#first = new Link({ ...this.#parts, openMs, connect: (events) => this.#connect(events) });
  }

  *[Symbol.iterator](): IterableIterator<Link> {
    yield this.#first;
    for (const { link } of this.#nodes.values()) yield link;
  }

  /** Whether there is only the first link. */
  get isSingle(): boolean {
    return this.#nodes.size === 0;
  }

  /** Whether calls must be routed by partition. */
  get isSpread(): boolean {
    return this.#topology.isSpread;
  }

  /** Returns the node that leads a partition. 0 if unknown. */
  leaderOf(partition: number): number {
    return this.#topology.leaderOf(partition);
  }

  /** Whether any link has a channel. */
  get isUp(): boolean {
    for (const link of this) if (link.isUp) return true;
    return false;
  }

  /** Opens the first link. It asks its server for the topology. */
  open(nowMs: number): void {
    this.#first.ready(nowMs);
  }

  /** If there is no connection, when the next one can be opened. */
  get retryAtMs(): number {
    return this.#first.retryAtMs;
  }

  /**
   * Whether a message has arrived and no other link must get an answer soon. Then there is no
   * reason to delay the next batch.
   */
  get isHeard(): boolean {
    let isHeard = false;
    for (const link of this) {
      if (link.isHeard && !isHeard) isHeard = true;
      else if (link.isHeard || link.owesPrompt) return false;
    }
    return isHeard;
  }

  /** Whether a link has something to send and can send it. */
  get wantsToSend(): boolean {
    for (const link of this) {
      if (link.isWritable && (link.outbox.isDue || link.endCalls.length > 0)) return true;
    }
    return false;
  }

  /**
   * Returns a link with room for a call of this size: if possible the one to the partition's
   * leader, otherwise any other. Undefined if no link can accept it now. Partition 0 means any.
   */
  room(partition: number, bytes: number, nowMs: number): Link | undefined {
    if (this.isSingle && !this.isSpread) {
      const first = this.#first;
      return first.ready(nowMs) && first.outbox.room(bytes) ? first : undefined;
    }
    for (;;) {
      const link = this.#toLeader(partition, nowMs) ?? this.#any(nowMs);
      // A link without room is no longer writable.
      if (link === undefined || link.outbox.room(bytes)) return link;
    }
  }

  #toLeader(partition: number, nowMs: number): Link | undefined {
    if (partition === 0 || !this.#topology.isSpread) return undefined;
    const node = this.#topology.leaderOf(partition);
    if (node === 0) return undefined;
    const link = this.#to(node);
    if (link === undefined) this.#dial(node, nowMs);
    return link?.isWritable === true ? link : undefined;
  }

  /** Returns the link to a node, if the node has confirmed its number. */
  #to(node: number): Link | undefined {
    if (this.#first.node === node) return this.#first;
    const link = this.#nodes.get(node)?.link;
    return link?.node === node ? link : undefined;
  }

  #any(nowMs: number): Link | undefined {
    let isHeard = false;
    for (const link of this) {
      if (link.node === 0) continue;
      if (link.isWritable) return link;
      isHeard = true;
    }
    // If there are other links and they are full, do not open the first one as well.
    return !isHeard && this.#first.ready(nowMs) ? this.#first : undefined;
  }

  /** Opens a link to a node. It is used for calls when the node has confirmed its number. */
  #dial(node: number, nowMs: number): void {
    const address = this.#topology.addresses.get(node);
    const met = this.#misleading.get(node);
    if (address === undefined || (met?.address === address && nowMs < met.untilMs)) return;
    let known = this.#nodes.get(node);
    if (known?.link.isUp) return;
    if (known?.address !== address) {
      const link = new Link({
        ...this.#parts,
        openMs: openNodeMs,
        connect: (events) => this.#connect(events, address),
      });
      known = { address, link };
      this.#nodes.set(node, known);
    }
    known.link.ready(nowMs);
  }

  #heard(link: Link, message: TopologyMessage, nowMs: number): void {
    const { clusterId } = this.#topology;
    const isOther = clusterId !== '' && message.clusterId !== clusterId;
    if (link !== this.#first && (isOther || this.#nodes.get(message.node)?.link !== link)) {
      this.#mislead(link);
      return;
    }
    if (isOther) {
      link.drop(otherCluster());
      return;
    }
    link.node = message.node;
    for (const loser of this.#topology.heard(message)) this.#to(loser)?.suspect(nowMs);
    this.#learned([...this.#topology.addresses.values()]);
  }

  /** Another node has answered at the address of this node. No calls were sent to it. */
  #mislead(link: Link): void {
    for (const [node, known] of this.#nodes) {
      if (known.link !== link) continue;
      const untilMs = this.#parts.clock.nowMs() + misledMs;
      this.#misleading.set(node, { address: known.address, untilMs });
      this.#nodes.delete(node);
    }
    link.close();
  }

  /** Sends all waiting messages. */
  finish(): void {
    for (const link of this) if (link.isWritable) link.outbox.finish();
  }

  /** A batch is complete on all links. */
  batchDone(): void {
    for (const link of this) link.batchDone();
  }

  /** Checks silent servers, and closes links that are no longer needed. */
  watch(nowMs: number): void {
    for (const [node, { link }] of this.#nodes) {
      const isGone = !this.#topology.addresses.has(node);
      if (link.isBusy || (!isGone && nowMs < link.usedAtMs + idleMs)) continue;
      if (link.node !== 0) this.#topology.left(link.node);
      link.close();
      this.#nodes.delete(node);
    }
    for (const link of this) link.watch(nowMs);
  }

  /** When to call `watch` next. */
  nextWatchMs(): number {
    let atMs = this.#first.nextWatchMs();
    for (const { link } of this.#nodes.values()) {
      atMs = Math.min(atMs, link.nextWatchMs());
      if (!link.isBusy) atMs = Math.min(atMs, link.usedAtMs + idleMs);
    }
    return atMs;
  }

  close(): void {
    for (const link of this) link.close();
  }
}
