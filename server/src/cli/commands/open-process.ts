/** `tuplet open-process`: keeps a folder open for a program in another language, until its input ends (decision 0026). */
import { once } from 'node:events';
import { TupletError } from '@tuplet/client';
import { open } from '../../embedded/open.ts';
import { print } from '../terminal/terminal.ts';

/** How long to wait for another process that replays the log, in ms. The program cannot raise it. */
const connectTimeoutMs = 60_000;

/** `json` has the options of `open`. Prints one line: `{}` when the folder is served, or the reason and message of an error. */
export async function runOpenProcess(folder: string, json: string): Promise<void> {
  // A service manager signals all processes at once, but the program needs the node to finish its jobs.
  process.on('SIGTERM', () => undefined).on('SIGINT', () => undefined);
  // The program can end before it has read the line.
  process.stdout.on('error', () => undefined);
  const ended = once(process.stdin.resume(), 'end');
  const space = await open(folder, { connectTimeoutMs, ...JSON.parse(json) }).catch((error) => {
    const { reason, message } = TupletError.from(error);
    print(JSON.stringify({ reason, message }));
  });
  if (space !== undefined) print('{}');
  await ended;
  await space?.close();
}
