import { Durations } from '../../base/duration-histogram.ts';
import type { Cancel, Clock } from '../../base/environment.ts';
import type { NodeId } from '../../base/ids.ts';
import type { NodeStatus } from '../../schema/gen/coordination.ts';

/** Upper bounds of the histogram's buckets, in seconds. */
const tripBounds = [
  0.000_25, 0.000_5, 0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.256, 0.512, 1.024,
  2.048,
];

interface PeerWatchOptions {
  readonly clock: Clock;
  /** Returns the nodes that are connected now. */
  readonly linked: () => ReadonlySet<NodeId>;
  readonly statusOf: (node: NodeId, answer: (status: NodeStatus | undefined) => void) => void;
  readonly onTrip: (node: NodeId, tookMs: number) => void;
  /** Returns the pause until the next requests, in ms. Called after each round of requests. */
  readonly pollMs: () => number;
}

/** Regularly asks the other nodes for their status and measures how long they take to answer. */
export class PeerWatch {
  /**
   * Round-trip times by node. They include the time in which the other node handles the request.
   */
  readonly trips: Map<NodeId, Durations> = new Map();
  /** Last status of each connected node. */
  readonly statuses: Map<NodeId, NodeStatus> = new Map();
  readonly #options: PeerWatchOptions;
  readonly #asked = new Set<NodeId>();
  #cancel: Cancel = () => undefined;

  constructor(options: PeerWatchOptions) {
    this.#options = options;
    this.#poll();
  }

  close(): void {
    this.#cancel();
  }

  #poll(): void {
    const { clock, linked, pollMs } = this.#options;
    const peers = linked();
    for (const node of this.statuses.keys()) if (!peers.has(node)) this.statuses.delete(node);
    for (const node of peers) this.#ask(node);
    this.#cancel = clock.after(pollMs(), () => this.#poll());
  }

  #ask(node: NodeId): void {
    if (this.#asked.has(node)) return;
    this.#asked.add(node);
    const { clock, statusOf, onTrip } = this.#options;
    const beganMs = clock.monotonicMs();
    statusOf(node, (status) => {
      this.#asked.delete(node);
      if (status === undefined) return;
      const trips = this.trips.get(node) ?? new Durations(tripBounds);
      this.trips.set(node, trips);
      const tookMs = clock.monotonicMs() - beganMs;
      trips.add(tookMs);
      onTrip(node, tookMs);
      this.statuses.set(node, status);
    });
  }
}
