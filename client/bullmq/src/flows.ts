/** What the end of a child means for its parent. A parent has one entry for each child, so siblings do not conflict. */
import type { Computed } from '@tuplet/client';
import { delay, emitWaiting, enqueue } from './states.ts';
import type { Transaction } from './transaction.ts';
import {
  type EntryKey,
  type Job,
  type JobKey,
  keyText,
  type PartKind,
  parts,
  wellFormed,
} from './tuples.ts';

export function parentOf({ parent }: Pick<Job['details'], 'parent'>): JobKey | undefined {
  return parent?.id === undefined ? undefined : { queue: parent.queueKey, id: parent.id };
}

export function childKey(parent: JobKey, kind: PartKind, child: JobKey): EntryKey {
  return [...parts(parent, kind), keyText(child)];
}

export async function addChild(
  transaction: Transaction,
  parent: JobKey,
  child: JobKey,
): Promise<void> {
  const key = childKey(parent, 'child-pending', child);
  if (!(await transaction.has(key, false))) transaction.put(key);
}

/** Removes the entry of a child. Returns whether there was one. */
export async function dropChild(
  transaction: Transaction,
  key: EntryKey,
  guess = true,
): Promise<boolean> {
  const isThere = await transaction.has(key, guess);
  if (isThere) transaction.delete(key);
  return isThere;
}

export function hasPending(transaction: Transaction, parent: JobKey): Promise<boolean> {
  return transaction.hasAny(parts(parent, 'child-pending'), true);
}

/** Lets a parent run, if it waits for its children and none is pending. */
export async function releaseIfDone(
  transaction: Transaction,
  parent: JobKey,
  nowMs: number,
): Promise<void> {
  if (!(await hasPending(transaction, parent))) await release(transaction, parent, nowMs);
}

async function release(transaction: Transaction, key: JobKey, nowMs: number): Promise<void> {
  const parent = await transaction.job(key);
  if (parent?.state === 'waiting-children') resume(transaction, parent, nowMs);
}

function resume(transaction: Transaction, parent: Job, nowMs: number): void {
  if (parent.details.delay > 0) delay(transaction, parent, nowMs, parent.details.delay);
  else {
    enqueue(transaction, parent, 'lifo');
    emitWaiting(transaction, parent, 'waiting-children');
  }
}

export async function childCompleted(
  transaction: Transaction,
  child: Job,
  result: Computed,
  nowMs: number,
): Promise<void> {
  const parent = parentOf(child.details);
  if (!parent || !(await dropChild(transaction, childKey(parent, 'child-pending', child)))) return;
  transaction.put(childKey(parent, 'processed', child), { text: result });
  await releaseIfDone(transaction, parent, nowMs);
}

/** Without one of BullMQ's four options for this, the parent keeps waiting. */
export async function childFailed(
  transaction: Transaction,
  child: Job,
  reason: string,
  nowMs: number,
): Promise<void> {
  const { fpof: fails, cpof: continues, idof: ignores, rdof: removes } = child.details.parent ?? {};
  const parent = parentOf(child.details);
  if (parent === undefined || !(fails || continues || ignores || removes)) return;
  if (!(await dropChild(transaction, childKey(parent, 'child-pending', child)))) return;
  if (fails) {
    transaction.put(childKey(parent, 'child-failed', child), { number: nowMs });
    await failParent(transaction, parent, child, nowMs);
    return;
  }
  if (continues || ignores)
    transaction.put(childKey(parent, 'ignored', child), { text: wellFormed(reason) });
  await (continues ? release : releaseIfDone)(transaction, parent, nowMs);
}

/** The next worker that gets the parent fails it. */
async function failParent(
  transaction: Transaction,
  key: JobKey,
  child: Job,
  nowMs: number,
): Promise<void> {
  const parent = await transaction.job(key);
  if (parent === undefined || parent.state === 'failed') return;
  parent.details.deferredFailure = `child ${keyText(child)} failed`;
  transaction.save(parent);
  if (parent.state === 'delayed') parent.details.delay = 0;
  if (parent.state === 'delayed' || parent.state === 'waiting-children')
    resume(transaction, parent, nowMs);
}

/** Makes a finished child pending again, because it will run again. Call it before its state changes. */
export async function childRetried(transaction: Transaction, child: Job): Promise<void> {
  const parent = parentOf(child.details);
  if (parent === undefined) return;
  const kinds =
    child.state === 'failed' ? (['child-failed', 'ignored'] as const) : (['processed'] as const);
  for (const kind of kinds)
    if (await dropChild(transaction, childKey(parent, kind, child), kind === 'processed'))
      return addChild(transaction, parent, child);
}
