/**
 * Runs workloads on Tuplet and on another system. Each round runs both and is compared as a ratio,
 * because the speed of the machine drifts. The calibration before and after each round shows by how
 * much.
 */

import { type Calibration, calibrate } from './calibrate.ts';
import { startEcho } from './echo.ts';
import { median } from './latency.ts';
import { startRedis } from './redis.ts';
import { calibrationLine, say } from './report.ts';
import { type Case, type CasePace, type CaseResult, type Row, runCase } from './rounds.ts';
import type { Protocol, Target } from './target.ts';
import { beforeName, secureName, startSecureTuplet, startTuplet } from './tuplet.ts';

/** The options of a comparison. */
export interface ComparisonOptions {
  readonly cases: readonly Case[];
  readonly rounds: number;
  readonly pace: CasePace;
  readonly protocol: Protocol;
  readonly peer: 'redis' | 'none';
  /** Whether to measure a server with TLS and access control too. */
  readonly secure: boolean;
  /** The root of another built checkout whose server is measured too. */
  readonly before?: string;
}

/** All results of a comparison. */
export interface ComparisonResult {
  readonly calibrations: readonly Calibration[];
  readonly rows: readonly Row[];
}

/** A warm-up round, which is printed but not counted. */
const warmUpRound = 0;

/**
 * Runs all rounds and prints them. Servers keep running as in production, and are emptied before
 * each round.
 */
export async function compare(
  folder: string,
  options: ComparisonOptions,
): Promise<ComparisonResult> {
  const { cases, rounds, pace, protocol, peer } = options;
  const calibrations: Calibration[] = [await calibrate(folder)];
  const rows: Row[] = [];
  const targets = await startTargets(folder, options);
  if (peer === 'redis' && !targets.some(({ name }) => name === 'redis always'))
    if (cases.some((one) => one.isUnaryBesideEcho !== true))
      say('redis-server is not installed: skipped');
  for (let round = warmUpRound; round <= rounds; round++) {
    for (const target of targets) await target.clear();
    for (const one of cases) {
      for (const target of targets.filter(({ name }) => belongs(one, name, protocol))) {
        const result = await runCase(one, target, pace);
        if (round > warmUpRound)
          rows.push({ round, workload: one.name, target: target.name, ...result });
        say(`round ${round}  ${line(one.name, target.name, result)}`);
      }
    }
    targets.reverse();
    calibrations.push(await calibrate(folder));
    say(`round ${round}  calibration ${calibrationLine(calibrations.at(-1))}`);
  }
  for (const target of targets) await target.close();
  summary(cases, rows, calibrations, pace);
  return { calibrations, rows };
}

async function startTargets(
  folder: string,
  { cases, protocol, peer, secure, before }: ComparisonOptions,
): Promise<Target[]> {
  const targets: Target[] = [];
  const besideEcho = cases.some((one) => one.isUnaryBesideEcho === true);
  const besidePeer = cases.some((one) => one.isUnaryBesideEcho !== true);
  if (besidePeer) {
    targets.push(await startTuplet(folder, protocol));
    if (before !== undefined) targets.push(await startTuplet(folder, protocol, before));
    if (secure) targets.push(await startSecureTuplet(folder));
    const redis = peer === 'redis' ? await startRedis(folder) : undefined;
    if (redis !== undefined) targets.push(redis);
  }
  if (besideEcho) {
    if (!targets.some(({ name }) => name === 'tuplet unary'))
      targets.push(await startTuplet(folder, 'unary'));
    targets.push(await startEcho());
  }
  return targets;
}

function belongs(one: Case, target: string, protocol: Protocol): boolean {
  const ownName = protocol === 'unary' ? 'tuplet unary' : 'tuplet';
  return one.isUnaryBesideEcho === true
    ? target === 'tuplet unary' || target === 'bare echo'
    : [ownName, beforeName, secureName, 'redis always'].includes(target);
}

function line(workload: string, target: string, result: CaseResult): string {
  const { perSecond, p50Ms, p99Ms, p999Ms, clientCpuUs, serverCpuUs } = result;
  const cpu = `cpu client ${clientCpuUs.toFixed(1)} server ${serverCpuUs.toFixed(1)} µs`;
  const latency = `p50 ${p50Ms.toFixed(2)} p99 ${p99Ms.toFixed(2)} p99.9 ${p999Ms.toFixed(2)} ms`;
  return `${workload.padEnd(13)} ${target.padEnd(13)} ${perSecond.toFixed(0).padStart(7)}/s  ${latency}  ${cpu}`;
}

/** Prints the medians of each system, and the median and range of the ratios per round. */
function summary(
  cases: readonly Case[],
  rows: readonly Row[],
  calibrations: readonly Calibration[],
  { rate }: CasePace,
): void {
  say('');
  say(`calibration first ${calibrationLine(calibrations[0])}`);
  say(`calibration last  ${calibrationLine(calibrations.at(-1))}`);
  for (const { name } of cases) {
    const targets = rows.filter(isPeerIn(name)).map(({ target }) => target);
    const own = rows.filter((row) => row.workload === name && row.target.startsWith('tuplet'));
    // With a fixed rate or a single waiter, latency is the result. Otherwise it is throughput.
    const isLatency = rate !== undefined || name === 'hand-off';
    const measure = isLatency ? (row: Row) => row.p50Ms : (row: Row) => row.perSecond;
    const unit = isLatency ? 'ms p50' : '/s';
    const cpu = median(own.map((row) => row.clientCpuUs + row.serverCpuUs));
    const digits = isLatency ? 2 : 0;
    let text = `${name.padEnd(13)} ${own[0]?.target} ${median(own.map(measure)).toFixed(digits)} ${unit}`;
    if (isLatency) text += `, p99 ${median(own.map((row) => row.p99Ms)).toFixed(2)}`;
    text += `, cpu ${cpu.toFixed(1)} µs`;
    for (const peer of new Set(targets)) {
      const theirs = rows.filter((row) => row.workload === name && row.target === peer);
      const ratios = own.map((row, i) => measure(row) / measure(theirs[i] ?? row));
      const range = `${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)}`;
      text += `; ${peer} ${median(theirs.map(measure)).toFixed(digits)}`;
      if (isLatency) text += `, p99 ${median(theirs.map((row) => row.p99Ms)).toFixed(2)}`;
      text += `; ratio ${median(ratios).toFixed(2)} (${range})`;
    }
    say(text);
  }
}

function isPeerIn(workload: string): (row: Row) => boolean {
  return (row) => row.workload === workload && !row.target.startsWith('tuplet');
}
