import { spawn } from 'node:child_process';

/**
 * Tells systemd when the server has started (`Type=notify`), and from then on that its event loop
 * still runs (`WatchdogSec`).
 *
 * Node.js cannot send datagrams to a Unix socket, so the `systemd-notify` command does it. A shell
 * starts it for each line that it reads, because forking blocks Node.js for about 0.2 s for each GB
 * of its memory. So call this function before the data is loaded.
 *
 * Returns the function to call when the server has started.
 */
export function openServiceManager(onFailure: (message: string) => void): () => void {
  const { NOTIFY_SOCKET: socket, WATCHDOG_USEC: watchdogUs } = process.env;
  if (socket === undefined) return () => undefined;
  const child = spawn('sh', ['-c', notifier], { stdio: ['pipe', 'ignore', 'ignore'] });
  child.unref();
  child.on('error', ({ message }) => onFailure(message));
  child.on('exit', (code) => {
    if (code !== 0 && code !== null) onFailure(`systemd-notify ended with code ${code}`);
  });
  // The shell has ended, which is reported above.
  child.stdin.on('error', () => undefined);
  const tell = (): void => void child.stdin.write('\n');
  return () => {
    tell();
    if (watchdogUs === undefined) child.stdin.end();
    // Three times within the limit, so that one late message does not matter.
    else setInterval(tell, Number(watchdogUs) / 3_000).unref();
  };
}

const notifier =
  'read -r _ && systemd-notify --ready || exit; while read -r _; do systemd-notify WATCHDOG=1; done';
