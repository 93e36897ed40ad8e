import { existsSync, readdirSync, readFileSync } from 'node:fs';

/** User and system time of a process in microseconds, from /proc (in steps of 10 ms). */
export function processCpuUs(pid: number): number {
  return cpuUs(pid).own;
}

/** The same for a process and its descendants, including those that have ended. */
export function familyCpuUs(pid: number): number {
  for (;;) {
    try {
      const times = familyOf(pid).map(cpuUs);
      return times.reduce((sum, { own, endedChildren }) => sum + own + endedChildren, 0);
    } catch (error) {
      // Read again if a descendant has just ended. PostgreSQL has a process for each connection.
      const { code } = error as NodeJS.ErrnoException;
      if (
        (code !== 'ENOENT' && code !== 'ESRCH') ||
        !existsSync(`/proc/${pid}/task/${pid}/children`)
      )
        throw error;
    }
  }
}

function cpuUs(pid: number): { own: number; endedChildren: number } {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8')
    .replace(/^.*\) /, '')
    .split(' ');
  const sumUs = (at: number): number => (Number(fields[at]) + Number(fields[at + 1])) * 10_000;
  return { own: sumUs(11), endedChildren: sumUs(13) };
}

/** A process and its running descendants. */
export function familyOf(pid: number): number[] {
  const all = [pid];
  for (const parent of all) {
    for (const task of readdirSync(`/proc/${parent}/task`)) {
      const children = readFileSync(`/proc/${parent}/task/${task}/children`, 'utf8');
      all.push(...children.split(' ').filter(Boolean).map(Number));
    }
  }
  return all;
}
