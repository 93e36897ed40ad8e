/** The targets for three nodes compared with other systems, and whether a run met them. */
import { median } from '../latency.ts';
import type { Row } from '../rounds.ts';
import { beforeName } from '../tuplet.ts';
import { anyName } from './tuplet.ts';

/** The result of a workload: operations per second, or milliseconds if it measures latency. */
function figure(row: Row): number {
  return isLatency(row.workload) ? row.p50Ms : row.perSecond;
}

/** Whether a workload is judged by its latency. */
export function isLatency(workload: string): boolean {
  return workload === 'hand-off';
}

/** The ratio of our result to the best of some others, per round. */
export interface Aim {
  readonly workload: string;
  readonly target: string;
  readonly beside: readonly string[];
  /** The minimum for throughput, or the maximum for latency. */
  readonly ratio: number;
}

/** Targets for ratios. */
export const aims: readonly Aim[] = [
  { workload: 'write-64', target: 'tuplet', beside: ['rabbitmq'], ratio: 2 },
  { workload: 'write-64', target: 'tuplet', beside: ['nats r3'], ratio: 1.5 },
  { workload: 'pairs-64', target: 'tuplet', beside: ['rabbitmq', 'nats r3'], ratio: 2 },
  { workload: 'hand-off', target: 'tuplet', beside: ['rabbitmq', 'nats r3'], ratio: 1 },
  { workload: 'hand-off', target: anyName, beside: ['tuplet'], ratio: 2 },
  { workload: 'read-key-64', target: 'tuplet', beside: ['etcd'], ratio: 8 },
];

/** Targets for the ratio to another checkout: not slower. */
export const beforeAims: readonly Aim[] = ['write-64', 'pairs-64', 'hand-off', 'read-key-64'].map(
  (workload) => ({ workload, target: 'tuplet', beside: [beforeName], ratio: 1 }),
);

/** Maximum CPU microseconds per operation on all nodes. */
export const cpuAims: Readonly<Record<string, number>> = { 'write-64': 60, 'pairs-64': 120 };

/** Number of rounds that may be below three quarters of a target. */
const poorMax = 1;

/** The outcome of a target. Undefined if no other system was measured. */
export interface Outcome extends Aim {
  /** One ratio per round. */
  readonly ratios: readonly number[];
  readonly median: number;
  /** Number of rounds below three quarters of the target, or for latency, above it by as much. */
  readonly poor: number;
  readonly isMet: boolean;
}

/** Computes the ratios of all rounds. */
export function outcomeOf(aim: Aim, rows: readonly Row[]): Outcome | undefined {
  const better = isLatency(aim.workload) ? Math.min : Math.max;
  const ratios = rows.filter(isOf(aim.workload, aim.target)).flatMap((own) => {
    const others = rows
      .filter(({ round }) => round === own.round)
      .filter((row) => aim.beside.some((name) => isOf(aim.workload, name)(row)))
      .map(figure);
    return others.length === 0 ? [] : [figure(own) / better(...others)];
  });
  if (ratios.length === 0) return undefined;
  const middle = median(ratios);
  const poor = ratios.filter((ratio) => !reaches(aim, ratio, 0.75)).length;
  return {
    ...aim,
    ratios,
    median: middle,
    poor,
    isMet: reaches(aim, middle, 1) && poor <= poorMax,
  };
}

function reaches({ workload, ratio: aim }: Aim, ratio: number, share: number): boolean {
  return isLatency(workload) ? ratio <= aim / share : ratio >= aim * share;
}

/** Selects the rows of one workload on one system. */
export function isOf(workload: string, target: string): (row: Row) => boolean {
  return (row) => row.workload === workload && row.target === target;
}
