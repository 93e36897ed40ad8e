import { readdirSync, readFileSync } from 'node:fs';

/** User and system time of a process in microseconds, from /proc (in steps of 10 ms). */
export function processCpuUs(pid: number): number {
  return statTimesUs(pid, 11);
}

/** The same for the children of a process that have ended. */
export function endedChildrenCpuUs(pid: number): number {
  return statTimesUs(pid, 13);
}

/** Adds a user time and the system time after it. Fields are counted from the one after the program's name. */
function statTimesUs(pid: number, userField: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8')
    .replace(/^.*\) /, '')
    .split(' ');
  return (Number(fields[userField]) + Number(fields[userField + 1])) * 10_000;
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
