import type { Clock } from '../../../base/environment.ts';
import type { LogIndex, NodeId } from '../../../base/ids.ts';
import type { ClusterMap } from '../../../core/cluster/cluster-map.ts';
import { mapGroup } from '../../../core/cluster/placement-table.ts';
import { spaceNameProblem, spaceSettingsProblem } from '../../../core/cluster/space-checks.ts';
import type { MapOutcome, MapProblem } from '../../../schema/gen/coordination.ts';
import type { MapCommand } from '../../../schema/gen/map.ts';
import type { MapAnswer } from '../../replicas/raft-groups/map-group.ts';
import type { MapPort } from '../../replicas/raft-groups/map-port.ts';
import type { Found, PeerRpc, RpcRequestOf } from './peer-rpc.ts';

/**
 * Timeout of a change of the cluster map, in ms. Includes the search for the map's leader. Same as
 * for other calls.
 */
const mapCallMs = 10_000;
/**
 * Pause before a node resends a change of the map that was rejected because the other node does not
 * lead it, in ms.
 */
const mapAgainMs = 100;
/**
 * After a change of the map, a node answers when it has applied the change itself, but at the
 * latest after this many ms.
 */
const mapSeenMs = 1_000;
/**
 * Timeout of a linearizable read of the cluster map, in ms. Long enough for an election and a
 * reconnect.
 */
const mapPollMs = 5_000;

interface MapClientOptions {
  readonly clock: Clock;
  /** The local replica of group 0. */
  readonly map: Pick<MapPort, 'onChange'> & {
    readonly cluster: Pick<ClusterMap, 'appliedIndex' | 'epoch' | 'space'>;
  };
  /** The node that leads group 0, if it is known and reachable. */
  readonly leader: () => NodeId | undefined;
  readonly invoke: PeerRpc['invoke'];
}

type Reason = MapProblem['reason'];

/** Another leader, or the same one a little later, may accept the change. */
const temporary: ReadonlySet<Reason> = new Set(['NO_LEADER', 'SHUTTING_DOWN', 'SPACE_DROPPING']);
/** The request did not reach the map, so this says nothing about earlier requests. */
const unseen: ReadonlySet<Reason> = new Set([
  'NO_LEADER',
  'SHUTTING_DOWN',
  'DISK_FULL',
  'TOO_MANY_IN_FLIGHT',
]);

/** Changes and reads the cluster map from any node, through the leader of group 0. */
export class MapClient {
  readonly #options: MapClientOptions;
  #isLeaving = false;
  /** Reads that started after the last request was sent. */
  #reads: ((isSeen: boolean) => void)[] = [];
  #isPolling = false;

  constructor(options: MapClientOptions) {
    this.#options = options;
  }

  /**
   * Changes the map. Answers once, when this node's copy shows the change. A change that definitely
   * did not happen is sent again for up to `mapCallMs`. One that may have happened is sent again
   * only if it has a request id, by which the map recognizes it.
   */
  change(command: MapCommand, answer: MapAnswer): void {
    const problem = spaceProblem(command);
    if (problem !== undefined) answer({ kind: 'rejected', problem });
    else void this.#change(command).then(answer);
  }

  /**
   * Waits until this node's copy of the map is as new as the cluster's map is now (semantics 6.12).
   * Calls `run` with false if that takes longer than `mapPollMs`. Reads that start before the
   * leader is asked share one request.
   */
  poll(run: (isSeen: boolean) => void): void {
    this.#reads.push(run);
    if (!this.#isPolling) void this.#servePolls();
  }

  /** Stops sending changes. Those that were sent still get their answer. */
  leave(): void {
    this.#isLeaving = true;
  }

  async #change(command: MapCommand): Promise<MapOutcome> {
    const outcome = await this.#send(command);
    // The caller will use the space through this node right away.
    const untilMs = this.#nowMs + mapSeenMs;
    while (!this.#isLeaving && !this.#isSeen(command, outcome) && this.#nowMs < untilMs)
      await this.#pause(untilMs);
    return outcome;
  }

  async #send(command: MapCommand): Promise<MapOutcome> {
    const untilMs = this.#nowMs + mapCallMs;
    const isRemembered = 'requestId' in command && command.requestId !== undefined;
    let outcome = rejected('NO_LEADER', 'the cluster map (group 0) has no leader at the moment');
    /** Whether an earlier request may have made the change. */
    let isInDoubt = false;
    while (this.#nowMs < untilMs) {
      if (this.#isLeaving) {
        outcome = rejected('SHUTTING_DOWN', 'the node is shutting down');
        break;
      }
      const leader = this.#options.leader();
      if (leader !== undefined) {
        const found = await this.#invoke(leader, { kind: 'change-map', command }, untilMs);
        outcome = found?.outcome ?? unknown;
        const reason = reasonOf(outcome);
        if (reason === 'OUTCOME_UNKNOWN') isInDoubt = true;
        else if (reason === undefined || !temporary.has(reason)) break;
        if (isInDoubt && !isRemembered) return outcome;
      }
      await this.#pause(Math.min(untilMs, this.#nowMs + mapAgainMs));
    }
    const reason = reasonOf(outcome);
    return isInDoubt && reason !== undefined && unseen.has(reason) ? unknown : outcome;
  }

  #isSeen(command: MapCommand, outcome: MapOutcome): boolean {
    const { cluster } = this.#options.map;
    if ('epoch' in outcome) return cluster.epoch >= outcome.epoch;
    // If the space exists already, the caller will use it, too.
    const isThere = reasonOf(outcome) === 'SPACE_EXISTS' && command.kind === 'create-space';
    return !isThere || cluster.space(command.name) !== undefined;
  }

  async #servePolls(): Promise<void> {
    this.#isPolling = true;
    while (this.#reads.length > 0) {
      const reads = this.#reads.splice(0);
      const isSeen = await this.#catchUp();
      if (!isSeen) reads.push(...this.#reads.splice(0));
      for (const run of reads) run(isSeen);
    }
    this.#isPolling = false;
  }

  /** Resolves with true when this node has applied all entries that are committed now. */
  async #catchUp(): Promise<boolean> {
    const { map, leader } = this.#options;
    const untilMs = this.#nowMs + mapPollMs;
    let index: LogIndex | undefined;
    while (this.#nowMs < untilMs) {
      const node = index === undefined ? leader() : undefined;
      if (node !== undefined)
        index = (await this.#invoke(node, { kind: 'read-index', group: mapGroup }, untilMs))?.index;
      if (index !== undefined && map.cluster.appliedIndex >= index) return true;
      await this.#pause(Math.min(untilMs, this.#nowMs + mapAgainMs));
    }
    return false;
  }

  #invoke<K extends 'change-map' | 'read-index'>(
    to: NodeId,
    request: RpcRequestOf<K>,
    untilMs: number,
  ): Promise<Found<K>> {
    return new Promise((resolve) =>
      this.#options.invoke(to, request, resolve, untilMs - this.#nowMs),
    );
  }

  /** Resolves at this time, or when this node's copy of the map has changed. */
  #pause(untilMs: number): Promise<void> {
    const { clock, map } = this.#options;
    return new Promise((resolve) => {
      const end = (): void => {
        cancelPoll();
        cancelTimer();
        resolve();
      };
      const cancelPoll = map.onChange(end);
      const cancelTimer = clock.after(untilMs - this.#nowMs, end);
    });
  }

  get #nowMs(): number {
    return this.#options.clock.monotonicMs();
  }
}

/** Checks names and settings here, because a message to the leader could not contain all of them. */
function spaceProblem(command: MapCommand): MapProblem | undefined {
  if (command.kind === 'create-space')
    return spaceNameProblem(command.name, 'name') ?? spaceSettingsProblem(command.settings);
  const namesSpace = command.kind === 'drop-space' || command.kind === 'set-quotas';
  const isUnfit = namesSpace && spaceNameProblem(command.name, 'name') !== undefined;
  const message = 'no space has this name';
  return isUnfit ? { reason: 'SPACE_NOT_FOUND', field: 'name', message } : undefined;
}

function reasonOf(outcome: MapOutcome): Reason | undefined {
  return outcome.kind === 'rejected' ? outcome.problem.reason : undefined;
}

function rejected(reason: Reason, message: string): MapOutcome {
  return { kind: 'rejected', problem: { reason, field: '', message } };
}

const unknown = rejected(
  'OUTCOME_UNKNOWN',
  'the leader of the cluster map did not answer: the change may have been made',
);
