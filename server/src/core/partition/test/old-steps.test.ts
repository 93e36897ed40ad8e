/** Converts the steps in which version 0.10.0 kept the end of a job. */
import { encodeValue, type Value } from '@tuplet/proto';
import test from 'ava';
import type { Step } from '../../../schema/gen/log.ts';
import { noJob } from '../jobs/job.ts';
import { withoutOldSteps } from '../jobs/old-steps.ts';

function step(name: string, result: Value): Step {
  return { kind: 'step', name, result: encodeValue(result) };
}

const steps = [step('charge', 'paid'), step('tuplet/begun', ['charge', 'ship'])];

test('begun steps become open, and their job needs no onDead [5.23]', (t) => {
  const job = withoutOldSteps({ ...noJob, steps });
  t.deepEqual(
    job.steps.map(({ name, isOpen = false }) => `${name} ${isOpen}`),
    ['charge false', 'ship true'],
  );
  t.deepEqual([job.ending, job.rules.canEnd], [undefined, undefined]);
});

test('a job that the SDK has ended waits for onDead [5.23]', (t) => {
  const end = new Map(Object.entries({ kind: 'deadline', reason: 'too late' }));
  const job = withoutOldSteps({ ...noJob, steps: [...steps, step('tuplet/end', end)] });
  t.like(job, { ending: { cause: 'late', reason: 'too late' }, rules: { canEnd: true } });
});
