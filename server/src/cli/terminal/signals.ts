/** How servers and commands react to Ctrl-C, SIGTERM and other signals. */
import { closeSync, openSync } from 'node:fs';
import { isatty } from 'node:tty';
import { whenOrphaned } from './child-processes.ts';

/** How a server reacts to signals. */
interface ServerSignals {
  /** Called once, with the reason: a signal or the end of the parent process. */
  readonly stop: (reason: string) => void;
  readonly reload: (signal: string) => void;
}

/** A signal that is repeated within this time counts as one, in ms. */
const repeatMs = 1_000;

/**
 * Calls `run` on Ctrl-C or SIGTERM, so that the command can finish cleanly. A second signal within
 * `repeatMs` is ignored, because npx sends each Ctrl-C twice. A later one ends the process at once.
 */
export function whenInterrupted(run: () => void): void {
  const onSignal = (): void => {
    run();
    setTimeout(() => process.off('SIGINT', onSignal).off('SIGTERM', onSignal), repeatMs).unref();
  };
  process.on('SIGINT', onSignal).on('SIGTERM', onSignal);
}

/**
 * Calls `run` on the next signal as well, which would otherwise end the process. Call it from the
 * `run` of `whenInterrupted`, so that no signal arrives without a handler.
 */
export function whenInterruptedAgain(run: () => void): void {
  setTimeout(() => whenInterrupted(run), repeatMs).unref();
}

/**
 * Prevents Node.js from opening its debugger port on SIGUSR1. Any local user could run code in this
 * process through that port.
 */
export function rejectDebugger(): void {
  process.on('SIGUSR1', () => undefined);
}

/**
 * Keeps the exit code if the terminal was closed. At its exit, Node.js restores the settings of each
 * terminal that it still has open, and aborts if that fails.
 */
export function tolerateClosedTerminal(): void {
  const terminals = [0, 1, 2].filter(isatty);
  process.on('exit', () => {
    for (const descriptor of terminals) if (!isatty(descriptor)) closeSync(descriptor);
  });
}

/**
 * Handles all signals that would end the server before it hands over its leaderships. SIGKILL and
 * SIGQUIT (Ctrl-\) still end it at once.
 */
export function watchSignals({ stop, reload }: ServerSignals): void {
  let isStopping = false;
  const stopOnce = (reason: string): void => {
    if (isStopping) return;
    isStopping = true;
    stop(reason);
  };
  // Ignore repeated signals: npm sends each Ctrl-C a second time.
  process.on('SIGTERM', stopOnce).on('SIGINT', stopOnce);
  const hadTerminal = isatty(0);
  process.on('SIGHUP', (signal) => {
    if (hadTerminal && !hasTerminal()) stopOnce(signal);
    else reload(signal);
  });
  // Log rotation tools send SIGUSR2. Without a handler it would end the process.
  process.on('SIGUSR2', () => undefined);
  // For the nodes of `tuplet cluster up`.
  whenOrphaned(() => stopOnce('the parent process has ended'));
  // Without `unref`, the IPC channel would keep a process alive that failed to start.
  process.channel?.unref();
}

/** Whether the process still has its original terminal. */
function hasTerminal(): boolean {
  try {
    closeSync(openSync('/dev/tty', 'r'));
    return true;
  } catch {
    return false;
  }
}
