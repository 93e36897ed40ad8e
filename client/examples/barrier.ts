/**
 * Works in three phases together with others. No process starts a phase before all have finished
 * the last one. The arguments are the job, the name of this process, and how many there are:
 *
 *     node client/dist/examples/barrier.js monday ann 2
 *     node client/dist/examples/barrier.js monday bob 2
 *
 * If you kill a process, the others wait until you start it again.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { open, t } from 'tuplet';

const { TUPLET_SERVER = './data' } = process.env;
const [, , job = 'monday', name = 'ann', count = '2'] = process.argv;

await using space = await open(TUPLET_SERVER, { name: `barrier ${name}` });

for (const phase of ['load', 'sort', 'merge']) {
  // After a restart, the process continues with its first unfinished phase.
  if ((await space.readIfExists(['finished', job, phase, name])) === undefined) {
    console.log(`${name}: ${phase}`);
    await pause(300); // the work
    await space.write(['finished', job, phase, name], { leaseMs: 3_600_000 });
  }
  await space.readMany(['finished', job, phase, t.string], { min: Number(count) });
}
