/** Compares three nodes of Tuplet with other systems in the same rounds. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { type Calibration, calibrate } from '../calibrate.ts';
import { calibrationLine, say } from '../report.ts';
import { type Case, type CasePace, cases, type Row, runCase } from '../rounds.ts';
import type { Target } from '../target.ts';
import { beforeName } from '../tuplet.ts';
import { handOffInTurn } from '../workload.ts';
import { aims, beforeAims, type Outcome, outcomeOf } from './aims.ts';
import { startEtcd } from './etcd.ts';
import { startNats } from './nats.ts';
import { startRabbitmq } from './rabbitmq.ts';
import { tableOf } from './table.ts';
import { anyName, startTupletCluster } from './tuplet.ts';

/** The systems that a cluster can be compared with. */
export type ClusterPeer = 'rabbitmq' | 'nats' | 'etcd';
/** All of them. */
export const clusterPeers: readonly ClusterPeer[] = ['rabbitmq', 'nats', 'etcd'];

type Start = (folder: string, count: number) => Promise<Target | undefined>;

const starters: Readonly<Record<ClusterPeer, Start>> = {
  rabbitmq: startRabbitmq,
  nats: startNats,
  etcd: startEtcd,
};

/**
 * Which systems a workload applies to. A queue has no keys, and only Tuplet has takes that can
 * match every tuple.
 */
const targetsOf: Readonly<Record<string, readonly string[]>> = {
  'write-64': ['tuplet', beforeName, 'rabbitmq', 'nats r3', 'etcd'],
  'pairs-64': ['tuplet', beforeName, 'rabbitmq', 'nats r3', 'etcd'],
  'hand-off': ['tuplet', anyName, beforeName, 'rabbitmq', 'nats r3', 'etcd'],
  'read-key-64': ['tuplet', beforeName, 'etcd'],
};

/**
 * Tuplet's taker waits until its take is durable. At a fixed rate, a slow disk would build up a
 * queue.
 */
const handOffCase: Pick<Case, 'says' | 'run'> = {
  says: 'one blocked taker on a second connection, one write at a time',
  run: ([producer, taker], { seconds }) => {
    if (producer === undefined || taker === undefined) throw new Error('two connections');
    return handOffInTurn(producer, taker, seconds);
  },
};

/** The workloads for clusters. */
export const clusterCases: readonly Case[] = cases
  .filter(({ name }) => name in targetsOf)
  .map((one) => (one.name === 'hand-off' ? { ...one, ...handOffCase } : one));

/** The options of a comparison. */
export interface ClusterComparisonOptions {
  readonly nodes: number;
  readonly cases: readonly Case[];
  readonly rounds: number;
  readonly pace: CasePace;
  readonly peers: readonly ClusterPeer[];
  /** The root of another built checkout whose nodes are measured too. */
  readonly before?: string;
  /** A folder for CPU profiles of Tuplet's nodes. */
  readonly profiles?: string;
}

/** All results of a comparison. */
export interface ClusterComparisonResult {
  readonly calibrations: readonly Calibration[];
  readonly rows: readonly Row[];
  readonly outcomes: readonly Outcome[];
}

/** Warm-up rounds, which are printed but not counted, because real servers run for months. */
const warmUpRound = 0;
/** Minimum seconds per workload in that round. */
const warmUpSeconds = 6;

/**
 * Runs all rounds, and prints them and a table. Servers keep running and are emptied before each
 * round.
 */
export async function compareClusters(
  folder: string,
  options: ClusterComparisonOptions,
): Promise<ClusterComparisonResult> {
  const targets: Target[] = [];
  try {
    await startTargets(folder, options, targets);
    const { rows, calibrations } = await runRounds(folder, options, targets);
    const outcomes = [...aims, ...beforeAims].flatMap((aim) => outcomeOf(aim, rows) ?? []);
    say('');
    say(`calibration first ${calibrationLine(calibrations[0])}`);
    say(`calibration last  ${calibrationLine(calibrations.at(-1))}`);
    for (const line of tableOf(rows, outcomes)) say(line);
    return { calibrations, rows, outcomes };
  } finally {
    for (const target of targets) await target.close();
  }
}

async function startTargets(
  folder: string,
  { nodes, peers, before, profiles }: ClusterComparisonOptions,
  targets: Target[],
): Promise<void> {
  const profiling = profiles === undefined ? {} : { profiles };
  targets.push(...(await startTupletCluster(folder, { nodes, ...profiling })));
  if (before !== undefined) targets.push(...(await startTupletCluster(folder, { nodes, before })));
  for (const peer of peers) {
    const own = join(folder, peer);
    mkdirSync(own);
    const target = await starters[peer](own, nodes);
    if (target === undefined) say(`${peer} is not installed: skipped`);
    else targets.push(target);
  }
}

async function runRounds(
  folder: string,
  { cases: chosen, rounds, pace }: ClusterComparisonOptions,
  targets: readonly Target[],
): Promise<{ readonly rows: readonly Row[]; readonly calibrations: readonly Calibration[] }> {
  const rows: Row[] = [];
  const calibrations = [await calibrate(folder)];
  const inTurn = [...targets];
  for (let round = warmUpRound; round <= rounds; round++) {
    for (const target of inTurn) await target.clear();
    for (const one of chosen) {
      for (const target of inTurn.filter(({ name }) => targetsOf[one.name]?.includes(name))) {
        const row = { round, workload: one.name, target: target.name };
        const seconds = round > warmUpRound ? pace.seconds : Math.max(pace.seconds, warmUpSeconds);
        const result = { ...row, ...(await runCase(one, target, { ...pace, seconds })) };
        if (round > warmUpRound) rows.push(result);
        say(lineOf(result));
      }
    }
    inTurn.reverse();
    calibrations.push(await calibrate(folder));
    say(`round ${round}  calibration ${calibrationLine(calibrations.at(-1))}`);
  }
  return { rows, calibrations };
}

function lineOf({
  round,
  workload,
  target,
  perSecond,
  p50Ms,
  p99Ms,
  nodeCpuUs,
  clientCpuUs,
}: Row): string {
  const rate = `${perSecond.toFixed(0).padStart(7)}/s`;
  const latency = `p50 ${p50Ms.toFixed(2)} p99 ${p99Ms.toFixed(2)} ms`;
  const cpu = `cpu client ${clientCpuUs.toFixed(0)}, nodes ${nodeCpuUs.map((us) => us.toFixed(0)).join(' ')} µs`;
  return `round ${round}  ${workload.padEnd(12)} ${target.padEnd(11)} ${rate}  ${latency}  ${cpu}`;
}
