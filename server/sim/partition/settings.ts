/** Settings that a seed draws for a cluster, apart from those of clients and their work. */

import type { RaftOptions } from '../../src/core/raft/options.ts';
import { Prng } from '../../test/prng.ts';
import type { NetworkOptions } from '../network.ts';
import { type Settings, settingsOf } from '../settings.ts';
import { hasShop } from '../shop/settings.ts';
import { usualWeights } from '../workload.ts';
import type { WireOptions } from './wires.ts';

/** Virtual milliseconds of an election timeout: ten ticks of `raftTickMs`. */
export const electionMs = 1_000;

/** Time for which a change of leader may delay waiting calls. */
export const electionDisturbsMs = 6_000;

/** Largest difference between the wall clocks of two nodes, apart from jumps. */
export const skewMsMax = 200;

/** What the wall clocks show when a run begins, apart from their skew. */
export const wallOriginMs = 1_700_000_000_000;

/** Faults and changes of a cluster, each with its weight. */
export const clusterFaultKinds = [
  'crash',
  'crash-leader',
  'crash-before-sync',
  'stop',
  'stop machine',
  'pause-node',
  'split',
  'cut one way',
  'isolate leader',
  'break link',
  'isolate leader with its clients',
  'transfer',
  'transfer under a split',
  'change',
  'slow-disk',
  'full-disk',
  'disk-error',
  'hang-disk',
  'damage-file',
  'space',
  'kill-client',
  'pause-client',
  'pause-client-beyond-lease',
  'break',
  'stall',
  'kill-gateway',
  'cancel',
] as const;
export type ClusterFaultKind = (typeof clusterFaultKinds)[number];

/** All settings of a run. */
export interface ClusterSettings {
  readonly base: Settings;
  readonly nodes: number;
  /** Number of nodes that found the groups; the others may get replicas later. */
  readonly initialMembers: number;
  /** The machine of each node. Empty: each node has its own, and names none. */
  readonly machines: readonly string[];
  readonly partitions: number;
  /** Replicas that each partition starts with, if the map decides that. */
  readonly replicaCount: number;
  /** Milliseconds after which the map's leader replaces the replicas of an absent node. */
  readonly replaceAfterMs: number;
  readonly wires: WireOptions;
  /**
   * Bytes of messages between routers and leaders that may be in flight to a node; more break the
   * link.
   */
  readonly laneBytesMax: number;
  readonly raft: Partial<RaftOptions>;
  /** Average time between two snapshots of the cluster; 0: none, because they delay answers. */
  readonly backupEveryMs: number;
  /** Whether the clients of `../shop` run, too. */
  readonly hasShop: boolean;
  /** Whether the clients of `../waiting` run instead of all others. Faults and splits then come in storms. */
  readonly hasWaiters: boolean;
  /** The number of splits and merges after which a run ends, and the average time between two attempts. */
  readonly splitsMax: number;
  readonly splitEveryMs: number;
  /** The share of merges among these attempts. */
  readonly mergePercent: number;
  /** Whether closed partitions are removed at once, so that later splits get their numbers. */
  readonly removesEarly: boolean;
  /** Whether the work ends with an outage that outlasts every retention. */
  readonly hasOutage: boolean;
  /** Whether tags have definitions with keys, so that they can split. */
  readonly hasKeys: boolean;
  readonly faultEveryMs: number;
  readonly faults: Readonly<Record<ClusterFaultKind, number>>;
}

/**
 * The focus of a run, for mutants that other runs seldom find. `moves`: replicas come and go while
 * leaders fail. `reads`: reads of many tuples wait while partitions have no leader. `transactions`: the
 * bank is busy while its partitions lose their leaders. `backups`: one snapshot of the cluster after the
 * other, over slow links. `machines`: as `moves`, with several nodes on a machine. `shop`: hardly any other
 * clients, while leaders fail and replicas move. `splits`: partitions split and merge all the time. `outages`: a very
 * long outage, with more nodes than replicas. `waiting`: jobs and calls compete for scarce things.
 */
export const clusterProfiles = [
  'moves',
  'reads',
  'transactions',
  'backups',
  'machines',
  'shop',
  'splits',
  'outages',
  'waiting',
] as const;
/** The name of a profile. */
export type ClusterProfile = (typeof clusterProfiles)[number];

/** Changes the settings of a seed for a profile. */
function focused(settings: ClusterSettings, profile: ClusterProfile): ClusterSettings {
  const { base } = settings;
  const none = Object.fromEntries(clusterFaultKinds.map((kind) => [kind, 0]));
  const faults = { ...(none as ClusterSettings['faults']), 'crash-leader': 6, 'isolate leader': 4 };
  if (profile === 'splits') return forSplits(settings, faults);
  if (profile === 'waiting') return forWaiters(settings, faults);
  if (profile === 'machines') return onMachines(focused(settings, 'moves'));
  if (profile === 'moves') {
    // Few crashes, because a removed replica is deleted only after a time without them.
    const moves = { ...faults, change: 60, 'crash-leader': 1, 'isolate leader': 1, crash: 1 };
    const slow = { ...base, operations: 300, clients: 2, lanes: 2, thinkMsMax: 600 };
    // With lost messages, groups of two replicas can be without a leader for too long.
    const wires = { ...settings.wires, lostOneIn: 0 };
    return { ...settings, base: slow, wires, faultEveryMs: 300, faults: moves };
  }
  if (profile === 'shop') {
    const alone = { ...base, clients: 0, banks: 0, workMs: 20_000, thinkMsMax: 2_000 };
    const size = { nodes: 4, initialMembers: 3, replicaCount: 3, partitions: 2 };
    const mixed = { ...faults, crash: 6, transfer: 6, change: 10 };
    return { ...settings, ...size, base: alone, hasShop: true, faultEveryMs: 1_500, faults: mixed };
  }
  if (profile === 'transactions') {
    const few = { ...base, workMs: 12_000, clients: 0, lanes: 1, banks: 5, thinkMsMax: 1_000 };
    const size = { nodes: 3, initialMembers: 3, replicaCount: 3, partitions: 3 };
    const mixed = { ...faults, 'cut one way': 4, transfer: 4 };
    return { ...settings, ...size, base: few, hasShop: false, faultEveryMs: 1_500, faults: mixed };
  }
  if (profile === 'backups') {
    const busy = { ...base, clients: 0, banks: 4, workMs: 15_000, thinkMsMax: 20 };
    const wires = { ...settings.wires, delayUsMax: 2_000, lateOneIn: 20, lateUsMax: 300_000 };
    const rare = { ...faults, transfer: 10, 'crash-leader': 1, 'isolate leader': 1 };
    return {
      ...settings,
      base: busy,
      wires,
      initialMembers: 3,
      nodes: 4,
      partitions: 4,
      replicaCount: 3,
      backupEveryMs: 150,
      faultEveryMs: 1_500,
      faults: rare,
    };
  }
  const weights = { ...usualWeights, write: 40, 'read-many': 60, take: 5, 'take-many': 0 };
  const workload = { ...base.workload, weights, unpinnedPercent: 90, waitPercent: 90 };
  return {
    ...settings,
    partitions: 3,
    faultEveryMs: 700,
    faults,
    base: { ...base, workload: { ...workload, foreverPercent: 0, leasePercent: 0 } },
  };
}

/** Puts several nodes on one machine, and adds the fault that stops them all at once. */
function onMachines(settings: ClusterSettings): ClusterSettings {
  const random = new Prng(settings.base.seed, 'machines');
  const names = ['a', 'b', 'c', 'd'];
  const bootstrapped = names.slice(0, random.pick([1, 2, 3, 3, 3, 4]));
  const initialMembers = [
    ...bootstrapped,
    ...Array.from({ length: random.between(0, 2) }, () => random.pick(bootstrapped)),
  ];
  const later = Array.from({ length: random.between(1, 3) }, () => random.pick(names));
  return {
    ...settings,
    initialMembers: initialMembers.length,
    nodes: initialMembers.length + later.length,
    machines: [...initialMembers, ...later],
    hasShop: true,
    replicaCount: random.pick([1, 3, 3, 3]),
    faults: { ...settings.faults, 'stop machine': random.between(3, 8) },
  };
}

/** Half of these runs have all features. The others leave the time to transactions, or to calls that lose their answers. */
function forSplits(settings: ClusterSettings, few: ClusterSettings['faults']): ClusterSettings {
  const { seed, workload } = settings.base;
  const base = { ...settings.base, clients: 2, lanes: 3, thinkMsMax: 150, workMs: 10_000 };
  const usual = { ...settings, base, hasShop: true, faultEveryMs: 2_000 };
  if (seed % 8 === 0) return usual;
  // With a single replica or slow links, a run has time for only a few splits.
  const wires = { ...settings.wires, delayUsMax: 2_000, lateUsMax: 60_000, lostOneIn: 0 };
  const quick = { ...usual, nodes: 4, initialMembers: 3, replicaCount: 3, wires };
  if (seed % 2 === 0) return quick;
  const lean = { ...quick, hasShop: false, hasKeys: true };
  if (seed % 4 === 1) return { ...lean, base: { ...base, clients: 0, banks: 5, thinkMsMax: 40 } };
  const weights = { ...usualWeights, 'write-many': 30, 'take-many': 25 };
  return {
    ...lean,
    base: { ...base, clients: 4, banks: 0, workload: { ...workload, weights, spaceCount: 1 } },
    faultEveryMs: 60,
    faults: { ...few, stall: 100, break: 100, 'kill-gateway': 10, 'pause-client': 20 },
  };
}

/** Between the storms, the network is fast, because the order of waiters is judged by their times. */
function forWaiters(settings: ClusterSettings, few: ClusterSettings['faults']): ClusterSettings {
  const size = { nodes: 4, initialMembers: 3, replicaCount: 3, partitions: 3 };
  return {
    ...settings,
    ...size,
    base: { ...settings.base, workMs: 38_000, syncMsMax: 5, wallJumps: false },
    wires: { ...settings.wires, delayUsMax: 2_000, lateOneIn: 0, lostOneIn: 0 },
    laneBytesMax: Infinity,
    backupEveryMs: 0,
    hasShop: false,
    hasWaiters: true,
    faultEveryMs: 1_000,
    faults: { ...few, transfer: 10, 'break link': 4, 'kill-gateway': 3, 'cut one way': 2 },
  };
}

/** Five nodes with three replicas, and few other faults. Half of these runs have the shop, whose jobs wait. */
function forOutages(settings: ClusterSettings): ClusterSettings {
  const { base, faults, wires } = focused(settings, 'transactions');
  const hasShop = base.seed % 2 === 0;
  return {
    ...withSplits(settings, 20),
    // A wall clock that jumps back would shorten the outage.
    base: {
      ...base,
      workMs: 20_000,
      thinkMsMax: 200,
      banks: hasShop ? 2 : 5,
      clients: hasShop ? 1 : 0,
      wallJumps: false,
    },
    nodes: 5,
    initialMembers: 5,
    replicaCount: 3,
    partitions: 3,
    wires: { ...wires, delayUsMax: 2_000, lateUsMax: 60_000, lostOneIn: 0 },
    backupEveryMs: 0,
    hasShop,
    hasKeys: true,
    hasOutage: true,
    mergePercent: 15,
    removesEarly: false,
    faultEveryMs: 8_000,
    faults,
  };
}

const noSplits = {
  splitsMax: 0,
  splitEveryMs: 0,
  mergePercent: 0,
  removesEarly: false,
  hasKeys: false,
  hasOutage: false,
};

/** Lets partitions split and merge. Such runs keep the newest level. */
function withSplits(settings: ClusterSettings, splitsMax: number): ClusterSettings {
  const random = new Prng(settings.base.seed, 'has-splits');
  const splitEveryMs = random.pick([30, 100]);
  const hasKeys = random.chance(3, 4);
  const merging = { mergePercent: random.pick([0, 30, 50, 50]), removesEarly: random.chance(1, 2) };
  return { ...settings, splitsMax, splitEveryMs, hasKeys, ...merging };
}

/** Draws the settings of a seed. */
export function clusterSettingsOf(seed: number, profile?: ClusterProfile): ClusterSettings {
  const settings = mixedSettingsOf(seed);
  return profile === undefined ? settings : focused(settings, profile);
}

function mixedSettingsOf(seed: number): ClusterSettings {
  const random = new Prng(seed, 'cluster');
  const base = settingsOf(seed, 'mixed');
  const initialMembers = random.pick([1, 2, 3, 3, 3, 3, 5, 5, 7]);
  const nodes = Math.min(7, initialMembers + random.pick([0, 1, 2]));
  const often = (low: number, high: number): number =>
    random.chance(1, 4) ? 0 : random.between(low, high);
  const network: NetworkOptions = { ...base.network, delayUsMax: random.pick([300, 2_000]) };
  return {
    base: {
      ...base,
      network,
      bus: { lateOneIn: 0, lateMsMax: 1 },
      leaseMs: random.between(2_500, 6_000),
      workMs: 60_000,
      // Frames of several sectors, which a power cut can tear.
      workload: { ...base.workload, paddingBytes: random.pick([0, 600, 3_000]) },
      syncMsMax: random.pick([0.5, 5, 15]),
    },
    nodes,
    initialMembers,
    machines: [],
    partitions: random.between(1, 3),
    replicaCount: initialMembers,
    replaceAfterMs: Number.POSITIVE_INFINITY,
    wires: {
      delayUsMin: 100,
      delayUsMax: random.pick([500, 5_000, 20_000]),
      lateOneIn: random.pick([0, 20, 100]),
      lateUsMax: 400_000,
      lostOneIn: random.pick([0, 10, 50, 200]),
      twiceOneIn: random.pick([0, 10, 40]),
      ghostOneIn: random.pick([0, 40, 200]),
    },
    laneBytesMax: Number.POSITIVE_INFINITY,
    raft: {
      // Small windows, so that they fill.
      ...(random.chance(1, 3)
        ? { inflightMessagesMax: 2, messageBytesMax: 400, inflightBytesMax: 800 }
        : {}),
      // Without it an isolated leader continues to lead until the split heals.
      checkQuorum: random.chance(1, 2),
    },
    backupEveryMs: 0,
    hasShop: hasShop(seed),
    hasWaiters: false,
    ...noSplits,
    faultEveryMs: random.pick([300, 700, 1_500]),
    faults: {
      crash: often(2, 6),
      'crash-leader': often(1, 4),
      'crash-before-sync': often(1, 4),
      'pause-node': often(1, 4),
      split: often(1, 4),
      'cut one way': often(1, 4),
      'isolate leader': often(1, 3),
      'break link': often(1, 3),
      'isolate leader with its clients': often(4, 8),
      transfer: often(2, 5),
      'transfer under a split': often(1, 2),
      change: random.chance(1, 4) ? 0 : random.between(6, 20),
      'slow-disk': often(1, 2),
      'full-disk': often(0, 1),
      'disk-error': often(0, 1),
      'hang-disk': 0,
      'damage-file': 4,
      stop: 0,
      'stop machine': 0,
      space: 0,
      'kill-client': often(1, 3),
      'pause-client': often(1, 2),
      'pause-client-beyond-lease': often(1, 2),
      break: often(1, 4),
      stall: often(1, 3),
      'kill-gateway': often(1, 2),
      cancel: random.between(6, 14),
    },
  };
}

/**
 * Draws the settings of a seed for the cluster world: fewer initial members, and nodes that may
 * join them.
 */
export function meshSettingsOf(seed: number, profile?: ClusterProfile): ClusterSettings {
  const settings = mixedSettingsOf(seed);
  const random = new Prng(seed, 'mesh');
  const initialMembers = random.pick([1, 2, 3, 3, 3, 3, 4, 5]);
  const mixed: ClusterSettings = {
    ...settings,
    // The shop needs the newest level, which only clusters with named machines or splits keep.
    hasShop: false,
    initialMembers,
    nodes: initialMembers + random.pick([1, 2, 3]),
    partitions: random.between(1, 4),
    replicaCount: Math.min(initialMembers, random.pick([1, 2, 3, 3, 3])),
    replaceAfterMs: random.pick([3_000, 8_000, 600_000]),
    laneBytesMax: random.pick([Number.POSITIVE_INFINITY, 40_000, 4_000]),
    backupEveryMs: random.pick([0, 0, 500, 2_000]),
    faults: {
      ...settings.faults,
      change: random.between(6, 25),
      // With few replicas that move, an isolated leader can seldom be replaced.
      'isolate leader with its clients': random.between(6, 12),
      'pause-node': random.between(2, 5),
      stop: random.between(1, 4),
      'hang-disk': random.between(0, 2),
      space: random.between(3, 9),
    },
  };
  if (profile === 'shop') return onMachines(focused(mixed, profile));
  if (profile === 'splits' || profile === 'waiting') return focused(withSplits(mixed, 20), profile);
  if (profile === 'outages') return forOutages(mixed);
  if (profile !== undefined) return focused(mixed, profile);
  if (seed % 10 === 3) return forOutages(mixed);
  if (!random.chance(1, 4)) return mixed;
  return random.chance(1, 2) ? withSplits(onMachines(mixed), 6) : onMachines(mixed);
}
