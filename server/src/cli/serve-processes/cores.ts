/** Decides how many processes `--processes auto` starts. */
import { readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { dirname, join } from 'node:path';

/** `auto` starts at most this many processes. Each is a node, and has a connection to every other one. */
const autoProcessesMax = 16;
/** `auto` starts one process for this much of the memory limit, in bytes. An empty one needs 95 MB. */
const autoBytesPerProcess = 500_000_000;

/** One process for each whole core, as far as the memory limit allows. */
export function autoProcesses(memoryBytes: number, cores: number = coresAllowed()): number {
  const fitting = Math.min(cores, memoryBytes / autoBytesPerProcess, autoProcessesMax);
  return Math.max(1, Math.floor(fitting));
}

/** The cores that this process may use. Node.js can miss the CPU quotas of the parents of its control group. */
function coresAllowed(): number {
  return Math.min(availableParallelism(), coresOfQuota(textOf));
}

/**
 * The lowest CPU quota of this process's control group and its parents, in cores. Infinite if there
 * is none. `read` returns the text of a file, or nothing if it is missing.
 */
export function coresOfQuota(read: (path: string) => string): number {
  const groups = read('/proc/self/cgroup');
  const quotas: string[] = [];
  for (const folder of withParents(/^0::(\/.*)$/m.exec(groups)?.[1]))
    quotas.push(read(join('/sys/fs/cgroup', folder, 'cpu.max')));
  // Version 1 of control groups.
  for (const folder of withParents(/^\d+:(?:\w+,)*cpu(?:,\w+)*:(\/.*)$/m.exec(groups)?.[1])) {
    const file = (name: string): string => read(join('/sys/fs/cgroup/cpu', folder, name)).trim();
    quotas.push(`${file('cpu.cfs_quota_us')} ${file('cpu.cfs_period_us')}`);
  }
  const cores = quotas.map((text) => {
    const [, quota, period] = /^(\d+) (\d+)/.exec(text) ?? [];
    return quota === undefined ? Number.POSITIVE_INFINITY : Number(quota) / Number(period);
  });
  return Math.min(...cores);
}

function withParents(folder: string | undefined): readonly string[] {
  if (folder === undefined) return [];
  return folder === '/' ? [folder] : [folder, ...withParents(dirname(folder))];
}

function textOf(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}
