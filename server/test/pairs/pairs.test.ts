/**
 * Random programs in which the features of jobs meet. They run until each pair has met. For other or more programs, set
 * TUPLET_PAIRS_SEED and TUPLET_PAIRS_PROGRAMS.
 */
import test from 'ava';
import * as fc from 'fast-check';
import { PairCoverage } from './coverage.ts';
import { run } from './driver.ts';
import { type Program, programs, rarestPair } from './programs.ts';

const seed = Number(process.env['TUPLET_PAIRS_SEED'] ?? 4);
const programsMin = Number(process.env['TUPLET_PAIRS_PROGRAMS'] ?? 0);
/** After so many programs, a pair that has never met fails the test. */
const numRuns = Math.max(programsMin, 500);
/** After so many ms, a failing program is reported without shrinking it further. */
const shrinkingMsMax = 60_000;

test.serial('random programs behave like the model, and cover each pair of features', async (t) => {
  const coverage = new PairCoverage();
  let failedAtMs = Number.POSITIVE_INFINITY;
  let passed = 0;
  let isEnough = false;
  const property = fc.property(programs, async (program) => {
    if (isEnough || performance.now() > failedAtMs + shrinkingMsMax) return;
    // Each program restarts AVA's timeout, so that a run can be long.
    t.timeout(120_000);
    await run(program, coverage.observe.bind(coverage)).catch((error) => {
      failedAtMs = Math.min(failedAtMs, performance.now());
      throw error;
    });
    if (Number.isFinite(failedAtMs)) return;
    passed += 1;
    isEnough = passed >= programsMin && coverage.missing().length === 0;
  });
  const examples: [Program][] = [[rarestPair]];
  const options = { seed, numRuns, examples, plugins: [fc.unbiased()] };
  await t.notThrowsAsync(fc.assert(property, options), `TUPLET_PAIRS_SEED=${seed}`);
  t.log(`${passed} programs have passed`);
  t.deepEqual(coverage.missing(), []);
});
