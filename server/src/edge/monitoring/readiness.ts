/** Decides for `/readyz` whether a node is ready for clients. */

import { groupsText } from '@tuplet/proto';
import type { GroupId } from '../../base/ids.ts';
import { caughtUpEntriesMax } from '../../core/raft/caught-up.ts';
import type { PartitionHost } from '../../node/replicas/partition-host.ts';
import type { Replica } from '../../node/replicas/raft-groups/replica.ts';
import type { GroupStatus } from '../../schema/gen/coordination.ts';
import type { Alarms } from './alarms.ts';
import type { PeerWatch } from './peer-watch.ts';

/** One condition. `problem` says why it is not met. */
interface Check {
  readonly name: string;
  readonly problem: string | undefined;
  /** What an operator should know although there is no problem. */
  readonly note?: string;
}

interface ReadinessSources {
  readonly host: Pick<PartitionHost, 'map' | 'replicaOf'>;
  readonly peers: Pick<PeerWatch, 'statuses'>;
  readonly hasLostQuorum: () => boolean;
  readonly alarms: Pick<Alarms, 'all'>;
  /** Called once, when all replicas have caught up after the start. */
  readonly onCaughtUp: () => void;
}

export class Readiness {
  readonly #sources: ReadinessSources;
  #wasCaughtUp = false;
  #isLeaving = false;

  constructor(sources: ReadinessSources) {
    this.#sources = sources;
  }

  /** Call it when the shutdown begins. */
  leave(): void {
    this.#isLeaving = true;
  }

  /** Whether all replicas have caught up since the start. */
  get wasCaughtUp(): boolean {
    return this.#wasCaughtUp;
  }

  checks(): readonly Check[] {
    const { hasLostQuorum, alarms } = this.#sources;
    const active = alarms.all();
    const alarm = active.find(({ stopsService }) => stopsService);
    const others = active.map(({ kind }) => kind).join(', ');
    return [
      {
        name: 'quorum',
        problem: hasLostQuorum() ? 'no connection to most of the nodes' : undefined,
      },
      { name: 'replicas', problem: this.#lag() },
      {
        name: 'alarms',
        problem: alarm && `${alarm.kind}: ${alarm.message}`,
        ...(active.length > 0 ? { note: `the node serves clients despite ${others}` } : {}),
      },
      { name: 'shutdown', problem: this.#isLeaving ? 'the node is shutting down' : undefined },
    ];
  }

  /**
   * Lists the replicas that have not caught up since the start. A replica that lags later does not
   * count: that happens under high load, and if the node then sent its clients away, the other
   * nodes would be overloaded next.
   */
  #lag(): string | undefined {
    if (this.#wasCaughtUp) return undefined;
    const { host, onCaughtUp } = this.#sources;
    const behind = host.map.cluster
      .placements()
      .map(({ group }) => group)
      .filter((group) => {
        const replica = host.replicaOf(group);
        return replica !== undefined && !this.#isCaughtUp(group, replica);
      });
    if (behind.length > 0) return `${groupsText(behind)} must catch up with the leader`;
    this.#wasCaughtUp = true;
    onCaughtUp();
    return undefined;
  }

  #isCaughtUp(group: GroupId, { id, lead, leads, configuration }: Replica): boolean {
    // This replica is still being filled. It has no vote, so the cluster does not depend on it.
    if (leads || !configuration.voters.includes(id)) return true;
    const status = this.#statusOf(group);
    if (lead === 0 || status === undefined) return false;
    const match = status.replicas.find(({ replica }) => replica === id)?.match ?? 0;
    return status.committed - match <= caughtUpEntriesMax;
  }

  /** The status that the leader of a group has reported. */
  #statusOf(group: GroupId): GroupStatus | undefined {
    const found = [...this.#sources.peers.statuses.values()]
      .flatMap(({ groups }) => groups)
      .filter((each) => each.group === group);
    return found.sort((one, other) => other.term - one.term)[0];
  }
}

/** Formats the answer of `/readyz` like the health checks of Kubernetes. */
export function checksText(checks: readonly Check[], isVerbose: boolean): string {
  const isReady = checks.every(({ problem }) => problem === undefined);
  if (isReady && !isVerbose) return 'ok\n';
  const lines = checks
    .filter(({ problem }) => isVerbose || problem !== undefined)
    .map(({ name, problem, note }) =>
      problem === undefined
        ? `[+]${name} ok${note === undefined ? '' : `: ${note}`}`
        : `[-]${name} failed: ${problem}`,
    );
  return `${[...lines, `readyz check ${isReady ? 'passed' : 'failed'}`].join('\n')}\n`;
}
