import { groupsText } from '@tuplet/proto';
import { clockOffsetMs } from '../../base/clock-offset.ts';
import type { Cancel, Clock } from '../../base/environment.ts';
import { every } from '../../base/every.ts';
import type { GroupId, NodeId, SpaceId } from '../../base/ids.ts';
import { raftTickMs } from '../../base/limits.ts';
import type { ClusterMap } from '../../core/cluster/cluster-map.ts';
import { cutText } from '../../core/cluster/describe-cut.ts';
import type { Replica } from '../../node/replicas/raft-groups/replica.ts';
import type { NodeState, Split } from '../../schema/gen/map.ts';
import { type NodeLog, secondsText, spacesText } from './node-events.ts';

/** How long the alarm for a changed system clock lasts, in ms. */
const clockAlarmMs = 10 * 60_000;
/** How often a node checks its partitions and the cluster map for changes to log, in ms. */
const watchPollMs = 1_000;
/**
 * If a partition has no leader for this many Raft ticks (`--heartbeat`), that is logged. An election
 * takes up to about 20.
 */
const leaderlessTicks = 30;
/**
 * Minimum pause between log lines about new leaders, in ms, so that frequent elections do not flood
 * the log.
 */
const leadershipToldMs = 5_000;
/** The node logs a warning if its process was paused for this long, in ms. */
const pausedMsMin = 1_000;
/** The node logs a warning if the system clock changes by at least this much, in ms. */
const clockStepMs = 2_000;

const stateTexts: Readonly<Record<NodeState, string>> = {
  member: 'is a full member',
  draining: 'is draining: its replicas move to other nodes',
  gone: 'is considered lost: other nodes get its replicas',
  removed: 'was removed from the cluster',
};

/** The parts of a node that `ClusterChangeLog` reads. */
interface WatchOptions {
  readonly clock: Clock;
  readonly log: NodeLog;
  readonly cluster: Pick<
    ClusterMap,
    'nodes' | 'spaces' | 'spaceById' | 'lineage' | 'placements' | 'placementVersion' | 'epoch'
  >;
  readonly replicaOf: (
    group: GroupId,
  ) => Pick<Replica, 'leads' | 'lead' | 'term' | 'configuration'> | undefined;
  /** Whether a node is this one or a connected one. */
  readonly isReachable: (node: NodeId) => boolean;
  /** Length of a Raft tick, in ms. */
  readonly heartbeatMs: () => number;
}

/** A group without a leader. */
interface Leaderless {
  readonly sinceMs: number;
  isTold: boolean;
}

/**
 * Logs changes of leaders, quorum, nodes, spaces, the layout and the system clock. Once a second, it compares the
 * node's state with the state that was last logged. All partitions with the same change share a
 * line.
 */
export class ClusterChangeLog {
  readonly #options: WatchOptions;
  /** The groups that this node leads with their terms, as last logged. */
  readonly #led = new Map<GroupId, number>();
  readonly #leaderless = new Map<GroupId, Leaderless>();
  readonly #nodes = new Map<NodeId, NodeState>();
  readonly #spaces = new Map<SpaceId, string>();
  #splits: readonly Split[] = [];
  /** Groups that have a leader again, which is not logged yet. */
  #ledAgain: { readonly group: GroupId; readonly sinceMs: number }[] = [];
  #ledAgainMs: number | undefined;
  #placementVersion = -1;
  #epoch = -1;
  #leadershipToldMs = Number.NEGATIVE_INFINITY;
  #heartbeatMs = raftTickMs;
  #clockStep = { stepMs: 0, atMs: 0 };
  #polledMs: number;
  #wallAheadMs: number;
  readonly #cancel: Cancel;

  constructor(options: WatchOptions) {
    this.#options = options;
    const { clock } = options;
    this.#polledMs = clock.monotonicMs();
    this.#wallAheadMs = wallAheadMs(clock);
    this.#takeMap(() => undefined);
    this.#cancel = every(clock, watchPollMs, () => this.#poll());
  }

  close(): void {
    this.#cancel();
  }

  /** Groups that were logged as leaderless, still are, and have no reachable majority. */
  get cutOff(): readonly GroupId[] {
    const told = [...this.#leaderless].filter(
      ([group, { isTold }]) => isTold && this.#missing(group) !== undefined,
    );
    return told.map(([group]) => group).sort(ascending);
  }

  /** How far the system clock was changed in the last `clockAlarmMs`, in ms. 0 if it was not. */
  get clockStepMs(): number {
    const { stepMs, atMs } = this.#clockStep;
    return this.#options.clock.monotonicMs() - atMs < clockAlarmMs ? stepMs : 0;
  }

  #poll(): void {
    const nowMs = this.#options.clock.monotonicMs();
    this.#checkClocks(nowMs);
    this.#takeMap((tell) => tell());
    this.#checkHeartbeat();
    this.#checkLeaderships(nowMs);
    this.#checkQuorum(nowMs);
    this.#options.log.flush();
  }

  #checkClocks(nowMs: number): void {
    const { clock, log } = this.#options;
    const lateMs = nowMs - this.#polledMs - watchPollMs;
    this.#polledMs = nowMs;
    if (lateMs >= pausedMsMin) {
      const time = secondsText(lateMs);
      log.tell(
        'warn',
        `this process did not run for ${time}: it was suspended, or the machine is overloaded`,
      );
    }
    const aheadMs = wallAheadMs(clock);
    const stepMs = aheadMs - this.#wallAheadMs;
    this.#wallAheadMs = aheadMs;
    if (Math.abs(stepMs) < clockStepMs) return;
    this.#clockStep = { stepMs, atMs: nowMs };
    const way = stepMs > 0 ? 'forward' : 'back';
    log.tell('warn', `the system clock was set ${way} by ${secondsText(Math.abs(stepMs))}`);
  }

  #checkHeartbeat(): void {
    const heartbeatMs = this.#options.heartbeatMs();
    if (heartbeatMs === this.#heartbeatMs) return;
    this.#heartbeatMs = heartbeatMs;
    const silent = secondsText(10 * heartbeatMs);
    this.#options.log.tell(
      'info',
      `the heartbeat between nodes is ${heartbeatMs} ms: a node that is silent for ${silent} counts as failed`,
    );
  }

  /** Stores the nodes and spaces of the map. `say` decides whether changes are logged. */
  #takeMap(say: (tell: () => void) => void): void {
    const { cluster } = this.#options;
    if (this.#placementVersion !== cluster.placementVersion) {
      this.#placementVersion = cluster.placementVersion;
      this.#takeNodes(say);
    }
    if (this.#epoch !== cluster.epoch) {
      this.#epoch = cluster.epoch;
      this.#takeSpaces(say);
      this.#takeSplits(say);
    }
  }

  #takeNodes(say: (tell: () => void) => void): void {
    const { cluster, log } = this.#options;
    for (const { id, state, peerAddress } of cluster.nodes()) {
      const before = this.#nodes.get(id);
      if (before === state) continue;
      this.#nodes.set(id, state);
      say(() => {
        const [node, peer] = [log.node(id), log.name(id)];
        if (before === undefined)
          log.tell('info', `${node} joined the cluster at ${peerAddress}`, { peer });
        if (before !== undefined || state !== 'member')
          log.tell('info', `${node} ${stateTexts[state]}`, { peer, state });
      });
    }
  }

  #takeSplits(say: (tell: () => void) => void): void {
    const { cluster, log } = this.#options;
    const [before, now] = [this.#splits, cluster.lineage.splits];
    this.#splits = now;
    const isIn = (splits: readonly Split[], { layout }: Split): boolean =>
      splits.some((each) => each.layout === layout);
    const tell = ({ parent, child, cut }: Split, what: string): void =>
      log.tell(
        'info',
        `partition ${child} (${cutText(cluster, cut)}) has ${what} partition ${parent}`,
      );
    say(() => {
      for (const split of before) if (!isIn(now, split)) tell(split, 'merged into');
      for (const split of now) if (!isIn(before, split)) tell(split, 'split off');
    });
  }

  #takeSpaces(say: (tell: () => void) => void): void {
    const { cluster, log } = this.#options;
    const now = new Map(cluster.spaces().map(({ id, name }) => [id, name]));
    const created = [...now].filter(([id]) => !this.#spaces.has(id));
    const dropped = [...this.#spaces].filter(([id]) => !now.has(id));
    for (const [id, name] of created) this.#spaces.set(id, name);
    for (const [id] of dropped) this.#spaces.delete(id);
    say(() => {
      if (dropped.length > 0)
        log.tell('info', `dropped ${spacesText(dropped.map(([, name]) => name))}`);
      if (created.length > 0)
        log.tell('info', `created ${spacesText(created.map(([, name]) => name))}`);
    });
  }

  #checkLeaderships(nowMs: number): void {
    if (nowMs - this.#leadershipToldMs < leadershipToldMs) return;
    const { cluster, replicaOf, log } = this.#options;
    /** The new leaderships, by term. */
    const led = new Map<number, GroupId[]>();
    const lost: GroupId[] = [];
    for (const { group } of cluster.placements()) {
      const replica = replicaOf(group);
      const before = this.#led.get(group);
      if (replica?.leads === true) {
        if (before === replica.term) continue;
        this.#led.set(group, replica.term);
        led.set(replica.term, [...(led.get(replica.term) ?? []), group]);
      } else if (this.#led.delete(group)) lost.push(group);
    }
    if (led.size + lost.length > 0) this.#leadershipToldMs = nowMs;
    if (lost.length > 0) log.tell('info', `no longer leads ${groupsText(lost)}`);
    const begun = [...led].map(([term, groups]) => `${groupsText(groups)} in term ${term}`);
    if (begun.length > 0) log.tell('info', `became leader of ${begun.join('; ')}`);
  }

  #checkQuorum(nowMs: number): void {
    const { cluster, replicaOf, heartbeatMs } = this.#options;
    const leaderlessMs = leaderlessTicks * heartbeatMs();
    let isDue = false;
    for (const { group } of cluster.placements()) {
      const replica = replicaOf(group);
      // A replica without its first snapshot does not know the voters yet.
      const isLed = replica?.lead !== 0 || replica.configuration.voters.length === 0;
      const known = this.#leaderless.get(group);
      if (!isLed && known === undefined)
        this.#leaderless.set(group, { sinceMs: nowMs, isTold: false });
      if (!isLed && known?.isTold === false && nowMs - known.sinceMs >= leaderlessMs) isDue = true;
      if (!isLed || known === undefined) continue;
      this.#leaderless.delete(group);
      if (known.isTold && replica !== undefined) this.#ledAgain.push({ group, ...known });
    }
    // When one group is due, report all of them in one line.
    if (isDue) this.#tellLeaderless(nowMs);
    this.#tellLedAgain(nowMs);
  }

  #tellLeaderless(nowMs: number): void {
    const { log } = this.#options;
    const cutOff: GroupId[] = [];
    const unreachable = new Set<NodeId>();
    const leaderless: GroupId[] = [];
    for (const [group, known] of this.#leaderless) {
      if (known.isTold || nowMs === known.sinceMs) continue;
      known.isTold = true;
      const missing = this.#missing(group);
      if (missing === undefined) leaderless.push(group);
      else cutOff.push(group);
      for (const node of missing ?? []) unreachable.add(node);
    }
    const nodes = [...unreachable].sort(ascending).map((node) => log.node(node));
    const [lost, others] = [cutOff, leaderless].map((each) => groupsText(each.sort(ascending)));
    if (cutOff.length > 0)
      log.tell('warn', `lost quorum in ${lost}: no connection to ${nodes.join(', ')}`);
    if (leaderless.length > 0)
      log.tell(
        'warn',
        `no leader in ${others}, although a majority of the replicas is reachable; if this lasts, check the logs of their nodes`,
      );
  }

  /**
   * Logs groups that have a leader again. Waits up to `leadershipToldMs` for the others, so that
   * one line is enough.
   */
  #tellLedAgain(nowMs: number): void {
    const again = this.#ledAgain;
    if (again.length === 0) return;
    const isOver = ![...this.#leaderless.values()].some(({ isTold }) => isTold);
    this.#ledAgainMs ??= nowMs;
    if (!isOver && nowMs - this.#ledAgainMs < leadershipToldMs) return;
    this.#ledAgain = [];
    this.#ledAgainMs = undefined;
    const sinceMs = Math.min(...again.map((each) => each.sinceMs));
    const groups = [...new Set(again.map(({ group }) => group))];
    const where = groupsText(groups.sort(ascending));
    const time = secondsText(nowMs - sinceMs);
    this.#options.log.tell('info', `found a leader for ${where} after ${time}`);
  }

  /** The nodes of a group's unreachable voters. Undefined if a majority is reachable. */
  #missing(group: GroupId): readonly NodeId[] | undefined {
    const { log, isReachable, replicaOf } = this.#options;
    const voters = replicaOf(group)?.configuration.voters ?? [];
    const missing = voters
      .map((voter) => log.nodeOf(group, voter))
      .filter((node) => node !== undefined)
      .filter((node) => !isReachable(node));
    return missing.length * 2 >= voters.length ? missing : undefined;
  }
}

function wallAheadMs(clock: Clock): number {
  return clockOffsetMs(
    () => clock.monotonicMs(),
    () => clock.wallMs(),
  );
}

function ascending(one: number, other: number): number {
  return one - other;
}
