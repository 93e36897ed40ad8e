/** Ends a node whose main thread stands still, and logs where it stood. */
import { Worker } from 'node:worker_threads';
import { exitCodes } from '../../base/exit-codes.ts';
import type { LogFormat } from './server-log.ts';

/**
 * How long the main thread can loop or block, in ms. The longest garbage collections take some
 * seconds. A loop can take 100 MB each second, so the 60 s of systemd and Kubernetes are too long.
 */
const standstillMsMax = 20_000;
/** Number of checks within that time. */
const checks = 20;

/** The `workerData` of the watchdog's thread. */
interface WatchdogInput {
  /** The main thread sets this to 1, and the watchdog to 0. */
  readonly heartbeat: Int32Array;
  readonly limitMs: number;
  readonly checkMs: number;
  readonly format: LogFormat;
  readonly exitCode: number;
  /** From where to load packages. */
  readonly moduleUrl: string;
}

/** Starts the watchdog's thread, which does not keep the process alive. */
export function startWatchdog(
  format: LogFormat,
  onFailure: (error: Error) => void,
  limitMs: number = standstillMsMax,
): void {
  const heartbeat = new Int32Array(new SharedArrayBuffer(4));
  const checkMs = limitMs / checks;
  setInterval(() => Atomics.store(heartbeat, 0, 1), checkMs).unref();
  const workerData: WatchdogInput = {
    heartbeat,
    limitMs,
    checkMs,
    format,
    exitCode: exitCodes.failed,
    moduleUrl: import.meta.url,
  };
  // As text, the code needs no file of its own in bundles, and its thread loads no other modules.
  const code = `(${watch})(require, require('node:worker_threads').workerData)`;
  new Worker(code, { eval: true, name: 'tuplet-watchdog', workerData, execArgv: [] })
    .on('error', onFailure)
    .unref();
}

/** Runs in the watchdog's thread, so it cannot use anything else in this file. */
function watch(load: NodeJS.Require, input: WatchdogInput): void {
  const { heartbeat, limitMs, checkMs, format, exitCode, moduleUrl } = input;
  const { readFileSync, write }: typeof import('node:fs') = load('node:fs');
  /** How long to wait for the stack, and then for the log, in ms. Both can hang, too. */
  const stepMsMax = 1_000;
  let stoodMs = 0;
  let cpuMs = 0;
  // Counts checks instead of time, so that a pause of the whole process counts as one check.
  const timer = setInterval(() => {
    const { user, system } = process.cpuUsage();
    const usedMs = (user + system) / 1_000 - cpuMs;
    cpuMs += usedMs;
    if (Atomics.exchange(heartbeat, 0, 0) === 1) stoodMs = 0;
    // Time in which the main thread waits for a CPU does not count.
    else stoodMs += isRunnable() ? Math.min(usedMs, checkMs) : checkMs;
    if (stoodMs < limitMs) return;
    clearInterval(timer);
    void report().finally(end);
  }, checkMs);

  /** Whether the main thread runs or waits for a CPU. Only Linux tells. */
  function isRunnable(): boolean {
    try {
      return /^State:\s+R/m.test(readFileSync('/proc/self/status', 'latin1'));
    } catch {
      return false;
    }
  }

  async function report(): Promise<void> {
    const stack = await within(mainStack);
    const native = isRunnable() ? 'in native code' : 'in a system call: check the disk';
    const where = stack === undefined ? native : 'in JavaScript';
    const msg = `ending this process, because its main thread has stood still for ${limitMs / 1_000} s ${where}`;
    const time = new Date().toISOString();
    const line =
      format === 'json'
        ? JSON.stringify({ level: 'fatal', time, msg, stack })
        : `${time} FATAL ${msg}${stack === undefined ? '' : `\n${stack}`}`;
    await within((done) => write(2, `${line}\n`, () => done(undefined)));
  }

  /** The inspector interrupts JavaScript, but not native code. It opens no port for this. */
  function mainStack(done: (stack: string | undefined) => void): void {
    const { Session }: typeof import('node:inspector') = load('node:inspector');
    const session = new Session();
    session.connectToMainThread();
    const expression = "new Error().stack.split('\\n').slice(2).join('\\n')";
    session.post('Runtime.evaluate', { expression }, (_, answer) => done(answer?.result.value));
  }

  /** Returns undefined if the step fails or takes too long. */
  function within(
    step: (done: (text: string | undefined) => void) => void,
  ): Promise<string | undefined> {
    return new Promise<string | undefined>((done) => {
      setTimeout(() => done(undefined), stepMsMax);
      step(done);
    }).catch(() => undefined);
  }

  /** `process.exit` would only end this thread, and a core dump would contain all tuples. */
  function end(): void {
    process.kill(process.pid, 'SIGKILL');
    // Process 1 of a container ignores its own SIGKILL.
    const koffi = load('node:module').createRequire(moduleUrl)('#koffi');
    koffi.load(null).func('void _exit(int code)')(exitCode);
  }
}
