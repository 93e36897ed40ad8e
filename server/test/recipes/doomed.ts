/** A process that runs programs until each has died at its moment. Then the test kills the process. */
import { setTimeout as pause } from 'node:timers/promises';
import { connect } from '@tuplet/client';
import { type Part, ProgramRun } from './run.ts';

/** The server returns the claims of the killed process after this time. */
const sessionLeaseMs = 2_000;
/** On a slow machine, a program can take another way, and never reach its moment. */
const lifeMs = 20_000;
const [, , server] = process.argv;

// If a dead program prints something, this throws, also in a listener.
process.on('uncaughtException', () => {});
process.once('disconnect', () => process.exit());
process.once('message', async (parts: Part[]) => {
  const client = await connect(server, { sessionLeaseMs });
  const runs = parts.map((part) => new ProgramRun(part, client));
  // A program that throws has died, too.
  const ended = Promise.allSettled(runs.map((run) => run.ended));
  await Promise.race([ended, pause(lifeMs)]);
  for (const run of runs) run.kill();
  process.send?.(runs.map(({ lines, moments }) => ({ lines, moments })));
});
