/**
 * `npm run suite bullmq-judge` runs random BullMQ programs on Redis and on Tuplet. After each step,
 * it compares results, errors, jobs, states, counts, the order of lists, and events.
 *
 * - `SEED`: the first program. Default: random.
 * - `MINUTES`: how long to start new programs. Default: 1. With 0, only one program runs.
 * - `SHRINK_SECONDS`: how long to shorten a program that differs. Default: 30.
 * - `WITHOUT`: actions and features to leave out, such as `restart,cutCall,large`.
 * - `SUBJECT`: `tuplet`, or a test of the judge itself: `redis` must not differ from Redis, and
 *   each of the `mutants` must.
 */
import { clock } from './clock.ts';
import { type Difference, judge, shrink } from './compare.ts';
import { mutants, mutate } from './mutants.ts';
import { generate, type Program, show } from './program.ts';
import { type Store, startRedis, startTuplet } from './stores.ts';

const { SEED, MINUTES = 1, SHRINK_SECONDS = 30, WITHOUT = '', SUBJECT = 'tuplet' } = process.env;
const firstSeed = Number(SEED ?? Math.floor(Math.random() * 1e9));
const print = (line: string): boolean => process.stdout.write(`${line}\n`);

/** Runs programs until one differs or the time is over. */
async function search(redis: Store, subject: Store): Promise<[Program, Difference] | undefined> {
  const endMs = performance.now() + Number(MINUTES) * 60_000;
  let [seed, steps] = [firstSeed, 0];
  let found: [Program, Difference] | undefined;
  do {
    const program = generate(seed, WITHOUT.split(','));
    const verdict = await judge(program, redis, subject);
    if (verdict.difference) found = [program, verdict.difference];
    steps += verdict.steps;
    seed += 1;
  } while (found === undefined && performance.now() < endMs);
  print(`compared ${steps} steps of ${seed - firstSeed} programs, from seed ${firstSeed}`);
  return found;
}

function report(program: Program, { at, listings, values }: Difference): void {
  print(`\nSeed ${program.seed} differs in the last step of this program:\n`);
  for (const [step, listing] of listings.entries())
    for (const line of listing) print(`${String(step + 1).padStart(4)}  ${line}`);
  print(`\nStep ${at + 1} (${program.steps[at]?.action}) differs in ${values.length} values:`);
  for (const [path, expected, actual] of values.slice(0, 8))
    print(`\n${path.slice(1)}\n  Redis:   ${show(expected)}\n  subject: ${show(actual)}`);
  const settings = `SEED=${program.seed} MINUTES=0${WITHOUT && ` WITHOUT=${WITHOUT}`}`;
  print(`\nTo repeat it: ${settings} SUBJECT=${SUBJECT} npm run suite bullmq-judge`);
}

async function findsNoDifference(redis: Store, subject: Store): Promise<boolean> {
  const found = await search(redis, subject);
  if (found === undefined) return true;
  const attempt = (program: Program) => judge(program, redis, subject);
  report(...(await shrink(found, attempt, Number(SHRINK_SECONDS) * 1_000)));
  return false;
}

async function findsAllMutants(redis: Store, subject: Store): Promise<boolean> {
  let findsAll = true;
  for (const [name, mutant] of Object.entries(mutants)) {
    const found = await search(redis, mutate(subject, mutant));
    print(found ? `✔ ${name}: ${found[1].values[0]?.[0].slice(1)}` : `✘ ${name}: not found`);
    findsAll &&= found !== undefined;
  }
  return findsAll;
}

if (!['tuplet', 'redis', 'mutants'].includes(SUBJECT))
  throw new Error(`SUBJECT must be tuplet, redis or mutants, got "${SUBJECT}"`);
clock.install();
const redis = await startRedis();
const subject = await (SUBJECT === 'tuplet' ? startTuplet() : startRedis());
async function exit(code: number): Promise<never> {
  await Promise.all([redis.close(), subject.close()]);
  // The clients of a step that has hung would keep the process alive.
  process.exit(code);
}
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => void exit(1));
process.once('uncaughtException', (error) => {
  print(error.stack ?? `${error}`);
  void exit(1);
});
const check = SUBJECT === 'mutants' ? findsAllMutants : findsNoDifference;
await exit((await check(redis, subject)) ? 0 : 1);
