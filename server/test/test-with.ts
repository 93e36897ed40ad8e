import { spawnSync } from 'node:child_process';
import test, { type ExecutionContext } from 'ava';

/** Declares a test that needs a command. Where the command fails, the test is skipped and says why. */
export function testWith(
  [command = '', ...args]: readonly string[],
  title: string,
  run: (t: ExecutionContext) => Promise<void> | void,
): void {
  if (spawnSync(command, args).status === 0) test(title, run);
  else test.skip(`${title} (not run: ${command} does not work here)`, run);
}
