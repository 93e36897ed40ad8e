/** Tells a busy worker which node leads its jobs (protocol X6). The jobs then need not pass through another node. */
import { hash32 } from '@tuplet/proto';
import type { PartitionId } from '../../base/ids.ts';
import type { ClusterView } from '../../core/cluster/cluster-view.ts';
import { bestBy } from '../../core/cluster/rendezvous.ts';
import type { Move } from '../../node/calls/workers/messages.ts';
import { reject } from '../codecs/rejected.ts';

/** A move costs a connection and a session, so a stream gets its first offer after this many jobs. */
const jobsMin = 200;

export type Leaders = Pick<ClusterView, 'clusterId' | 'self' | 'nodes' | 'leaderOf'>;

export class WorkerMoves {
  /** Number of jobs that the stream has got. */
  jobs = 0;
  readonly #view: Leaders;
  /** Selects one of the worker's partitions. The ticket carries it to the next node, so that both agree. */
  readonly #seed: number;

  /** Throws RejectedError for the ticket of another cluster. In the worker's network, the offered address can belong to one. */
  constructor(view: Leaders, ticket: string, nowMs: number) {
    const [clusterId, seed] = ticket.split(' ');
    if (ticket !== '' && clusterId !== view.clusterId)
      reject('CONNECTION_LOST', 'ticket', 'this server belongs to a different cluster');
    this.#view = view;
    // The clock has fractions of a ms, so each stream begins at another time.
    this.#seed = Number(seed) >>> 0 || hash32(Buffer.from(String(nowMs))) >>> 0;
  }

  /** Undefined if the worker should stay. `partitions` can have its jobs. */
  offer(partitions: readonly PartitionId[]): Move | undefined {
    const view = this.#view;
    if (this.jobs < jobsMin) return undefined;
    const candidates = partitions.map((id) => ({ id }));
    const chosen = bestBy(this.#seed, candidates, () => []);
    const leader = chosen && view.leaderOf(chosen.id)?.node;
    const node = view.nodes().find(({ id }) => id === leader && id !== view.self);
    return node && { address: node.clientAddress, ticket: `${view.clusterId} ${this.#seed}` };
  }
}
