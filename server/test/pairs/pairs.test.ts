/**
 * Random programs in which the features of jobs meet. For other or more programs, set TUPLET_PAIRS_SEED and
 * TUPLET_PAIRS_PROGRAMS.
 */
import test from 'ava';
import * as fc from 'fast-check';
import { PairCoverage } from './coverage.ts';
import { run } from './driver.ts';
import { programs } from './programs.ts';

const seed = Number(process.env['TUPLET_PAIRS_SEED'] ?? 4);
const numRuns = Number(process.env['TUPLET_PAIRS_PROGRAMS'] ?? 192);
/** After so many ms, a failing program is reported without shrinking it further. */
const shrinkingMsMax = 60_000;

test.serial('random programs behave like the model, and cover each pair of features', async (t) => {
  const coverage = new PairCoverage();
  let failedAtMs = Number.POSITIVE_INFINITY;
  const property = fc.property(programs, async (program) => {
    if (performance.now() > failedAtMs + shrinkingMsMax) return;
    // Each program restarts AVA's timeout, so that a run can be long.
    t.timeout(120_000);
    await run(program, coverage.observe.bind(coverage)).catch((error) => {
      failedAtMs = Math.min(failedAtMs, performance.now());
      throw error;
    });
  });
  const options = { seed, numRuns, plugins: [fc.unbiased()] };
  await t.notThrowsAsync(fc.assert(property, options), `TUPLET_PAIRS_SEED=${seed}`);
  const pairs = coverage.pairs();
  for (const { pair, jobs } of pairs.slice(1, 4)) t.log(`rare: ${pair} in ${jobs} jobs`);
  const missing = pairs.filter(({ jobs }) => jobs === 0).map(({ pair }) => pair);
  t.deepEqual(missing, []);
});
