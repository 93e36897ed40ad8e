/**
 * Chooses the link for each call: one goes to any server that answers, and there is one to each other node
 * that leads a partition in use. Nodes forward calls, so a wrong choice costs only one more network trip.
 */
import type { Topology } from '@tuplet/proto/contract';
import { errorFor, type TupletError } from '../base/error.ts';
import { backOffMs } from './back-off.ts';
import { Link, type LinkHost, suspectMs } from './link.ts';
import type { Operation } from './operation.ts';
import { SlowStart } from './slow-start.ts';

/** A new connection to any server must receive something within this many ms. */
const openMs = 5_000;
/**
 * The same for a certain node, in ms. Longer, because other nodes forward the calls meanwhile, and a
 * busy server would have to begin the handshake again. Servers allow 15 s for a handshake.
 */
const openNodeMs = 15_000;
/** These times double after each failure, at most this often: a busy server also accepts closed connections. */
const openDoublingsMax = 2;
/** If the wrong node has answered at an address, the client tries it again after this many ms. */
const misledMs = 60_000;
/** The client closes the link to a node this many ms after its last call. */
const idleMs = 60_000;

/** An address that the client connects to, again and again. */
interface Endpoint {
  /** Undefined: any server. */
  readonly address: string | undefined;
  link?: Link | undefined;
  /** What the server of this link has reported last. A new node knows only a few others. */
  topology?: Topology | undefined;
  failures: number;
  retryAtMs: number;
  readonly slowStart: SlowStart<Operation>;
}

function newEndpoint(address?: string): Endpoint {
  return { address, failures: 0, retryAtMs: 0, slowStart: new SlowStart() };
}

export class Links {
  readonly #host: Omit<LinkHost, 'topology'>;
  readonly #any = newEndpoint();
  /** By address. */
  readonly #endpoints = new Map([[this.#any.address, this.#any]]);
  /** The nodes and leaders of the cluster. This can be out of date. */
  readonly #addresses = new Map<number, string>();
  readonly #leaders = new Map<number, Topology['leaders'][number]>();
  #clusterId: string | undefined;

  constructor(host: Omit<LinkHost, 'topology'>) {
    this.#host = host;
  }

  /** Returns the node that leads a partition. 0 if unknown. */
  leaderOf(partition: number): number {
    return this.#leaders.get(partition)?.node ?? 0;
  }

  /** Whether there is any link. */
  get isUp(): boolean {
    return [...this.#endpoints.values()].some(({ link }) => link !== undefined);
  }

  /** Whether a message has arrived, and no other link expects one soon. Then a flush should not wait. */
  get isHeard(): boolean {
    let isHeard = false;
    for (const { link } of this.#endpoints.values()) {
      if (link?.isHeard && !isHeard) isHeard = true;
      else if (link?.isHeard || link?.owesPrompt) return false;
    }
    return isHeard;
  }

  /** Sends an operation to its leader, or else to any node. Returns false if no link has room. */
  send(operation: Operation, nowMs: number): boolean {
    if (this.#addresses.size > 1) {
      operation.partition ??= operation.space?.partitionOf(operation.request) ?? 0;
      if (this.#reach(this.leaderOf(operation.partition), nowMs)?.send(operation, nowMs))
        return true;
    }
    for (const { link } of this.#endpoints.values())
      if (link?.node && link.send(operation, nowMs)) return true;
    // If there are links and they are full, another one would not help.
    return this.#clusterId === undefined && this.connect(nowMs)?.send(operation, nowMs) === true;
  }

  /** Whether the node with this address has confirmed its number. Until then, connects to it. */
  reaches(address: string, nowMs: number): boolean {
    // A client that only has workers does not know the nodes yet.
    if (this.#addresses.size === 0) this.connect(nowMs);
    const [node = 0] = [...this.#addresses].find(([, its]) => its === address) ?? [];
    return this.#reach(node, nowMs) !== undefined;
  }

  /** Returns the link to a node once that has confirmed its number. Until then, connects to it. */
  #reach(node: number, nowMs: number): Link | undefined {
    const address = this.#addresses.get(node);
    if (address === undefined) return undefined;
    if (this.#any.link?.node === node) return this.#any.link;
    if (!this.#endpoints.has(address)) this.#endpoints.set(address, newEndpoint(address));
    const link = this.connect(nowMs, this.#endpoints.get(address));
    return link?.node === node ? link : undefined;
  }

  /** Returns the link of an endpoint. Opens one if the pause after the last one is over. */
  connect(nowMs: number, endpoint: Endpoint = this.#any): Link | undefined {
    if (endpoint.link !== undefined || nowMs < endpoint.retryAtMs) return endpoint.link;
    const link: Link = new Link(endpoint.slowStart, {
      ...this.#host,
      topology: (message) => this.#learn(endpoint, link, message),
      broken: (error, operations) => this.#broken(endpoint, error, operations),
    });
    endpoint.link = link;
    const factor = 2 ** Math.min(endpoint.failures, openDoublingsMax);
    link.open(endpoint.address, nowMs, factor * (endpoint === this.#any ? openMs : openNodeMs));
    return link;
  }

  #learn(endpoint: Endpoint, link: Link, topology: Topology): void {
    const nowMs = this.#host.clock.nowMs();
    const isForeign = topology.clusterId !== (this.#clusterId ?? topology.clusterId);
    const isDialed = endpoint !== this.#any && link.node === 0;
    if (isForeign || (isDialed && this.#addresses.get(topology.node) !== endpoint.address)) {
      link.drop(errorFor('CONNECTION_LOST', 'the server belongs to a different cluster'));
      if (isDialed) endpoint.retryAtMs = nowMs + misledMs;
      return;
    }
    link.node = topology.node;
    endpoint.topology = topology;
    endpoint.failures = 0;
    for (const leader of topology.leaders) {
      const known = this.#leaders.get(leader.partition);
      // Messages can arrive out of order, so the highest epoch counts, whichever node reports it.
      if (known !== undefined && known.epoch >= leader.epoch) continue;
      this.#leaders.set(leader.partition, leader);
      if (known === undefined || known.node === leader.node) continue;
      // The old leader may have failed.
      for (const { link: old } of this.#endpoints.values())
        if (old?.node === known.node && old.isBusy) old.probe(nowMs, suspectMs);
    }
    this.#mergeTopologies();
    this.#host.learned?.([...this.#addresses.values()]);
    this.#host.wake();
  }

  #mergeTopologies(): void {
    this.#clusterId = undefined;
    this.#addresses.clear();
    for (const { topology } of this.#endpoints.values()) {
      this.#clusterId ??= topology?.clusterId;
      for (const { node, address } of topology?.nodes ?? []) this.#addresses.set(node, address);
    }
    // Without a link, the next server can belong to another cluster.
    if (this.#clusterId === undefined) this.#leaders.clear();
  }

  #broken(endpoint: Endpoint, error: TupletError, operations: readonly Operation[]): void {
    const { clock, random } = this.#host;
    const wasUsed = endpoint === this.#any || endpoint.topology !== undefined;
    endpoint.link = undefined;
    endpoint.topology = undefined;
    endpoint.failures += 1;
    endpoint.retryAtMs = clock.nowMs() + backOffMs(endpoint.failures, random);
    this.#mergeTopologies();
    if (wasUsed) this.#host.broken(error, operations);
    else this.#host.wake();
  }

  /** Sends the waiting messages, checks silent servers, and closes unused links. Returns when to call it next. */
  flush(nowMs: number): number {
    let nextMs = this.#any.retryAtMs > nowMs ? this.#any.retryAtMs : Number.POSITIVE_INFINITY;
    for (const endpoint of this.#endpoints.values()) {
      endpoint.link?.watch(nowMs);
      const { link, address, retryAtMs } = endpoint;
      link?.flush();
      nextMs = Math.min(nextMs, link?.watchAtMs ?? nextMs);
      if (address === undefined || link?.isBusy) continue;
      const hasLeft = link !== undefined && link.node !== 0 && !this.#addresses.has(link.node);
      const idleAtMs = (link?.usedMs ?? retryAtMs) + idleMs;
      if (!hasLeft && nowMs < idleAtMs) nextMs = Math.min(nextMs, idleAtMs);
      else {
        link?.close();
        this.#endpoints.delete(address);
        this.#mergeTopologies();
      }
    }
    return nextMs;
  }

  close(): void {
    for (const { link } of this.#endpoints.values()) link?.close();
  }
}
