/** Converts tuples for the pages, with the names of their workers. */
import { type Client, metaOf } from '@tuplet/client';
import { clientsOf } from '../jobs/find.ts';
import { endingText, finishedSteps, inputText } from '../jobs/progress.ts';
import { waitText } from '../jobs/wait-text.ts';
import type { Tuple } from '../language/output.ts';
import type { ShownTuple, TupleVersion } from './api.ts';
import { cut, fieldTexts, templateOf } from './tuple-texts.ts';

/** `lengthMax` is that of a field or a reason, in characters. */
export async function shownTuples(
  client: Pick<Client, 'admin'>,
  tuples: readonly Tuple[],
  lengthMax: number,
): Promise<readonly ShownTuple[]> {
  const claimed = tuples.filter((tuple) => metaOf(tuple)?.state === 'claimed');
  const workers = await clientsOf(client, claimed);
  return tuples.map((tuple) => {
    const meta = metaOf(tuple);
    const { job } = meta ?? {};
    const {
      session,
      errors = 0,
      crashes = 0,
      reasons = [],
      begunSteps = [],
      ending,
      wait,
    } = job ?? {};
    const input = inputText(job);
    const name = session === undefined ? undefined : workers.get(session) || `session ${session}`;
    return {
      ...versionOf(tuple),
      errors,
      crashes,
      fields: fieldTexts(tuple, lengthMax),
      template: templateOf(tuple),
      writtenMs: meta?.writtenAt?.toMilliseconds(),
      expiresMs: meta?.leaseEnd?.toMilliseconds(),
      dueMs: job?.due?.toMilliseconds(),
      claimedMs: job?.claimedAt?.toMilliseconds(),
      worker: name,
      reasons: reasons.map((reason) => cut(reason, lengthMax)),
      steps: finishedSteps(job).map((step) => cut(step.name, lengthMax)),
      begunSteps: begunSteps.map((step) => cut(step, lengthMax)),
      input: input && cut(input, lengthMax),
      ending: ending && cut(endingText(ending, meta?.state === 'dead'), lengthMax),
      wait: wait && cut(waitText(wait), lengthMax),
    };
  });
}

export function versionOf(tuple: Tuple): TupleVersion {
  const { id = 0, revision = 0, state = 'ready', failures = 0 } = metaOf(tuple) ?? {};
  const canRetry = state === 'dead' || (state === 'delayed' && failures > 0);
  return { id, revision, state, canRetry };
}
