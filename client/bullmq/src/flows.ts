/** Flows: which children a parent waits for, and what became of the others. One tuple for each parent. */
import { t } from '@tuplet/client';
import { writeJob } from './alarm.ts';
import {
  delayed,
  detailsWith,
  type Job,
  type JobPlace,
  jobOf,
  keyOf,
  waiting,
  withId,
} from './job.ts';
import type { Step } from './step.ts';

const tag = 'bullmq/family';

/** Children by their key, such as `bull:orders:42`. */
export interface Family {
  readonly pending: string[];
  /** Results, as JSON. */
  readonly processed: Record<string, string>;
  /** Reasons of failures that the parent ignores. */
  readonly ignored: Record<string, string>;
  readonly failed: string[];
}

export const familyOf = ({
  queue,
  id,
}: {
  readonly queue: string;
  readonly id: string | object;
}): unknown[] => [tag, queue, id, t.string];
export const noFamily = (): Family => ({ pending: [], processed: {}, ignored: {}, failed: [] });
export const readFamily = (tuple: readonly unknown[] | undefined): Family =>
  tuple === undefined ? noFamily() : (JSON.parse(tuple[3] as string) as Family);
export const familyTuple = ({ queue, id }: JobPlace, family: Family): string[] => [
  tag,
  queue,
  id,
  JSON.stringify(family),
];

export function parentOf(job: Job): JobPlace | undefined {
  const { parent } = job.details;
  return parent?.id === undefined ? undefined : { queue: parent.queueKey, id: parent.id };
}

export type Outcome =
  | { readonly kind: 'completed'; readonly value: string }
  | { readonly kind: 'failed'; readonly reason: string }
  /** `withParent`: a parent in the same queue that waits for nothing else is removed, too. */
  | { readonly kind: 'removed'; readonly withParent?: boolean };

/** Tells the parent what became of a child, and lets it go on if it waited for nothing else. */
export async function settleChild(step: Step, child: Job, outcome: Outcome): Promise<void> {
  const parent = parentOf(child);
  if (parent === undefined) return;
  const options = (child.details.opts ?? {}) as Record<string, unknown>;
  const isIgnored =
    options['continueParentOnFailure'] === true || options['ignoreDependencyOnFailure'] === true;
  const matters =
    outcome.kind !== 'failed' ||
    isIgnored ||
    options['failParentOnFailure'] === true ||
    options['removeDependencyOnFailure'] === true;
  if (!matters) return;
  const tuple = await step.takeIfExists(familyOf(parent));
  if (tuple === undefined) return;
  const family = readFamily(tuple);
  const key = keyOf(child);
  const at = family.pending.indexOf(key);
  if (at < 0) {
    step.write(tuple);
    return;
  }
  family.pending.splice(at, 1);
  let mustResume = family.pending.length === 0;
  const dropsParent = outcome.kind === 'removed' && outcome.withParent === true;
  if (mustResume && dropsParent && parent.queue === child.queue) {
    const waits = await step.takeIfExists(withId(parent.queue, parent.id, 'waiting-children'));
    if (waits !== undefined) return await settleChild(step, jobOf(waits), outcome);
  }
  let failure: string | undefined;
  if (outcome.kind === 'completed') family.processed[key] = outcome.value;
  if (outcome.kind === 'failed') {
    if (options['failParentOnFailure'] === true) {
      family.failed.push(key);
      failure = `child ${key} failed`;
      mustResume = true;
    } else if (isIgnored) {
      family.ignored[key] = outcome.reason;
      if (options['continueParentOnFailure'] === true) mustResume = true;
    }
  }
  step.write(familyTuple(parent, family));
  if (mustResume) await resume(step, parent, failure);
}

/** Moves a parent that waits for its children to the waiting jobs. With a failure, it will fail there. */
export async function resume(
  step: Step,
  parent: JobPlace,
  deferredFailure?: string,
): Promise<void> {
  const { queue, id } = parent;
  const states = ['waiting-children', ...(deferredFailure === undefined ? [] : startable)];
  const tuple = await step.takeIfExists(withId(queue, id, t.oneOf(...states)));
  if (tuple === undefined) return;
  const old = jobOf(tuple);
  const job = deferredFailure ? { ...old, details: detailsWith(old, { deferredFailure }) } : old;
  await writeJob(step, afterChildren(job, old.state));
}

/** States in which a parent can be if it does not wait for its children, and has not begun. */
const startable = ['delayed', 'front', 'wait', 'prioritized'];

export function afterChildren(job: Job, from: Job['details']['from']): Job {
  const delay = job.details.delay ?? 0;
  const isLate = delay > 0 && job.details.deferredFailure === undefined;
  return isLate ? delayed(job, from, Date.now() + delay) : waiting(job, from);
}
