/**
 * Loaded into a server with `--import`: measures how much CPU time its main thread uses between two
 * timers, and reports long stretches on the error output. CPU time does not grow while the machine is
 * busy with other processes. Needs Linux.
 */
import { readFileSync } from 'node:fs';
import { isMainThread } from 'node:worker_threads';

const pollMs = 20;
/** Shorter stretches are not reported, in ms. */
const reportedMsMin = 40;

/** CPU time of the main thread of a process, in ms. */
export function cpuMs(pid: number): number {
  return Number.parseInt(readFileSync(`/proc/${pid}/schedstat`, 'latin1'), 10) / 1e6;
}

/** Finds the reports in a server's output. `atMs` is the Unix time of the middle of a stretch. */
export function stretchesIn(output: string): { ms: number; atMs: number }[] {
  const reports = [...output.matchAll(/event loop: (\d+) ms at (\d+)/g)];
  return reports.map(([, ms, atMs]) => ({ ms: Number(ms), atMs: Number(atMs) }));
}

if (isMainThread && process.argv.includes('serve')) {
  let last = { usedMs: cpuMs(process.pid), atMs: Date.now() };
  setInterval(() => {
    const now = { usedMs: cpuMs(process.pid), atMs: Date.now() };
    const ms = Math.round(now.usedMs - last.usedMs);
    if (ms >= reportedMsMin)
      process.stderr.write(`event loop: ${ms} ms at ${Math.round((last.atMs + now.atMs) / 2)}\n`);
    last = now;
  }, pollMs).unref();
}
