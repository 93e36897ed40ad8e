import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';

const program = fileURLToPath(new URL('./reset-stream.js', import.meta.url));

/** The fault is a loop in native code that takes 130 MB a second, so run one at a time. */
const survives = test.macro(async (t, caller: string, frame: string) => {
  const options = { timeout: 15_000, killSignal: 'SIGKILL' } as const;
  await t.notThrowsAsync(promisify(execFile)(process.execPath, [program, caller, frame], options));
});

test.serial(
  'a node does not hang if its peer resets one stream of a link',
  survives,
  'link',
  'reset',
);
test.serial(
  'a node does not hang if its peer rejects one stream of a link',
  survives,
  'link',
  'goaway',
);
test.serial(
  'a program does not hang if it cancels calls when one fails',
  survives,
  'cancel',
  'reset',
);
test.serial(
  'the SDK does not hang if it disconnects when a call fails',
  survives,
  'hangUp',
  'reset',
);
