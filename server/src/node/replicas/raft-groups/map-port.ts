import { present } from '../../../base/assert.ts';
import type { Cancel } from '../../../base/environment.ts';
import type { Term } from '../../../base/ids.ts';
import type { ClusterMap } from '../../../core/cluster/cluster-map.ts';
import type { MapCommand } from '../../../schema/gen/map.ts';
import type { MapAnswer, MapGroup } from './map-group.ts';

/** This node's replica of the cluster map. */
export interface MapPort {
  /** For reading only. */
  readonly cluster: ClusterMap;
  /**
   * Changes the map. Works only on the leader of group 0. Answers once, when the change is on disk
   * or was rejected.
   */
  change(command: MapCommand, answer: MapAnswer): void;
  /** Calls `run` after changes, at most once per turn. */
  onChange(run: () => void): Cancel;
  /** The epoch in which this node leads group 0. Undefined if it does not. */
  epoch(): Term | undefined;
  /** Calls `run` each time this node starts to lead group 0. */
  onServing(run: (epoch: Term) => void): Cancel;
}

/** Functions of the host that the map port uses. */
interface MapPortHost {
  isServing(): boolean;
  nowMs(): number;
}

export class HostMapPort implements MapPort {
  readonly #group: MapGroup;
  readonly #host: MapPortHost;
  /** Called when this node starts to lead group 0. */
  readonly #serving = new Set<(epoch: Term) => void>();

  constructor(group: MapGroup, host: MapPortHost) {
    this.#group = group;
    this.#host = host;
  }

  get cluster(): ClusterMap {
    return this.#group.map;
  }

  change(command: MapCommand, answer: MapAnswer): void {
    if (this.#host.isServing()) this.#group.call(command, this.#host.nowMs(), answer);
    else {
      const message = 'the node is shutting down';
      answer({ kind: 'rejected', problem: { reason: 'SHUTTING_DOWN', field: '', message } });
    }
  }

  onChange(run: () => void): Cancel {
    const observer = (): void => run();
    this.#group.observers.add(observer);
    return () => void this.#group.observers.delete(observer);
  }

  epoch(): Term | undefined {
    return this.#group.epoch;
  }

  onServing(run: (epoch: Term) => void): Cancel {
    const observer = (epoch: Term): void => run(epoch);
    this.#serving.add(observer);
    return () => void this.#serving.delete(observer);
  }

  /** Call it when group 0 starts to serve on this node. */
  serves(): void {
    const epoch = present(this.#group.epoch, 'group 0 must have a leader here');
    for (const run of this.#serving) run(epoch);
  }
}
