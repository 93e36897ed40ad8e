/**
 * Loaded into a server with `--import`: measures how much CPU time its event loop needs between two
 * polls, and reports the longest on the error output once a second. CPU time does not grow while
 * the machine is busy with other processes.
 */
import { readFileSync } from 'node:fs';
import { isMainThread } from 'node:worker_threads';

/** Begins each report. */
export const loopReport = 'event loop:';
const pollMs = 20;
const reportMs = 1_000;
/** Length of a clock tick in `/proc`, in ms. */
const tickMs = 10;

/** CPU time of the main thread, in ms. Where the system does not tell it, that of the process. */
function cpuMs(): number {
  try {
    const stat = readFileSync(`/proc/self/task/${process.pid}/stat`, 'latin1');
    const [user, system] = stat.slice(stat.lastIndexOf(')')).split(' ').slice(12, 14).map(Number);
    return ((user ?? 0) + (system ?? 0)) * tickMs;
  } catch {
    const { user, system } = process.cpuUsage();
    return (user + system) / 1_000;
  }
}

if (isMainThread && process.argv.includes('serve')) {
  let lastMs = cpuMs();
  let longestMs = 0;
  setInterval(() => {
    const nowMs = cpuMs();
    longestMs = Math.max(longestMs, nowMs - lastMs);
    lastMs = nowMs;
  }, pollMs).unref();
  setInterval(() => {
    process.stderr.write(`${loopReport} ${longestMs} ms\n`);
    longestMs = 0;
  }, reportMs).unref();
}
