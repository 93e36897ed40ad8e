/** Puts wait queues into words for the commands and the console, and decides which of them are stuck. */
import type { Space, WaitQueue, Writable } from '@tuplet/client';
import type { Waiter } from '@tuplet/client/internal';
import { allMatchers } from '@tuplet/proto';
import { formatValue } from '../language/format.ts';
import { formatTemplate, valueIn } from '../language/format-template.ts';
import { shortened, type Tuple, table } from '../language/output.ts';
import { ageText } from '../terminal/durations-and-sizes.ts';
import { type Compared, compare, mismatchOf, patternsOf } from './explain-mismatch.ts';

/** A typing error never heals, so it is named early, in ms. */
const typoMs = 2_000;
/** Programs create their records at the start. After this time, in ms, one is missed. */
const missingRecordMs = 300_000;
/** Large requests wait for all running jobs to end. After this time, in ms, they may be too large. */
const blockedMs = 900_000;

/** A wait queue as texts and numbers. Times are in Unix ms. */
export interface ShownQueue {
  readonly template: string;
  readonly waiting: number;
  readonly sinceMs: number;
  readonly blockedSinceMs: number | undefined;
  /** The record, or else such as `3 free` or `none`. */
  readonly supply: string;
  readonly nearest: Nearest | undefined;
  readonly waiters: readonly ShownWaiter[];
  /** Set if it will probably not move until somebody acts: why, and what to do. */
  readonly problem: string | undefined;
}

/** The tuple that is most similar to a thing without a match. */
interface Nearest {
  readonly fields: readonly string[];
  readonly differs: readonly number[];
  /** Such as `field 2 is North, but the waiter asks for north`. */
  readonly why: string;
  readonly isTypo: boolean;
}

export interface ShownWaiter {
  /** Undefined for a call. */
  readonly id: number | undefined;
  /** The tuple of the job, or `a call`. */
  readonly name: string;
  /** The tag of the job as it is typed. */
  readonly tag: string | undefined;
  /** Such as `3 × seat,?int` or `gpus,a100,>=8, adds -8`. */
  readonly need: string;
  readonly step: string | undefined;
  readonly priority: number;
  readonly sinceMs: number;
  readonly isWoken: boolean;
}

export function shownQueue(queue: WaitQueue, nowMs: number = Date.now()): ShownQueue {
  const shown = {
    template: formatTemplate(queue.template),
    waiting: queue.waiting,
    sinceMs: queue.since.toMilliseconds(),
    blockedSinceMs: queue.blockedSince?.toMilliseconds(),
    supply: supplyText(queue),
    nearest: nearestOf(queue),
    waiters: queue.waiters.map(shownWaiter),
  };
  return { ...shown, problem: problemOf(queue, shown, nowMs) };
}

function fieldsOf(tuple: Tuple): string[] {
  return (tuple as Writable[]).map((value) => shortened(formatValue(value), 30));
}

function tupleText(tuple: Tuple): string {
  return shortened(fieldsOf(tuple).join(','));
}

function supplyText({ supply, isSupplyTruncated, example, waiters }: WaitQueue): string {
  if (supply === 0) return isSupplyTruncated ? 'unknown' : 'none';
  const areTaken = waiters.every(({ takes }) => takes);
  if (supply === 1 && example !== undefined && !areTaken) return tupleText(example);
  const count = `${supply.toLocaleString('en-US')}${isSupplyTruncated ? '+' : ''}`;
  return `${count} ${areTaken ? 'free' : 'matching'}`;
}

function shownWaiter(waiter: Waiter): ShownWaiter {
  const { id, tuple, template, count, amount, step, priority, since, isWoken } = waiter;
  const wanted = template === undefined ? 'a change' : shortened(formatTemplate(template));
  return {
    id,
    name: id === undefined ? 'a call' : tuple === undefined ? `job ${id}` : tupleText(tuple),
    tag: tuple && formatValue(tuple[0] as Writable),
    need: `${count > 1 ? `${count} × ` : ''}${wanted}${amount === undefined ? '' : ` (adds ${amount})`}`,
    step,
    priority,
    sinceMs: since.toMilliseconds(),
    isWoken,
  };
}

function nearestOf({ template, nearest }: WaitQueue): Nearest | undefined {
  const found = nearest && compare(patternsOf(template), nearest.tuple);
  if (nearest === undefined || found === undefined) return undefined;
  const { why, isMistake } = mismatchOf(found, 'the waiter');
  const isTypo = found.fields.every((field) => isAlike(found, field) ?? isMistake);
  return { fields: fieldsOf(nearest.tuple), differs: nearest.fields, why, isTypo };
}

/** Whether only the case, spaces or the kind differ from the wanted value. Undefined if no single value is wanted. */
function isAlike({ tuple, pattern }: Compared, field: number | 'length'): boolean | undefined {
  const matcher = field === 'length' ? undefined : allMatchers(pattern)[field];
  if (field === 'length' || matcher?.kind !== 'actual') return undefined;
  const plain = (value: Writable): string =>
    (typeof value === 'string' ? value : formatValue(value)).trim().toLowerCase();
  return plain(valueIn(matcher)) === plain(tuple[field] as Writable);
}

/** A long wait alone is no problem: stock sells out, and a workflow can wait for days. */
function problemOf(
  { supply, isSupplyTruncated, waiters }: WaitQueue,
  { nearest, sinceMs, blockedSinceMs, waiters: shown }: Omit<ShownQueue, 'problem'>,
  nowMs: number,
): string | undefined {
  if (nearest?.isTypo && nowMs - sinceMs >= typoMs)
    return `No tuple matches. ${nearestText(nearest)}`;
  const lacksRecord = supply === 0 && !isSupplyTruncated && waiters.some(({ takes }) => !takes);
  if (lacksRecord && nowMs - sinceMs >= missingRecordMs)
    return `No record matches. ${nearest ? nearestText(nearest) : 'Write one, or cancel the waiters.'}`;
  const head = shown.find(({ isWoken }) => !isWoken);
  if (head === undefined || blockedSinceMs === undefined || nowMs - blockedSinceMs < blockedMs)
    return undefined;
  return `${blockText(head, nowMs - blockedSinceMs)} Add supply, or cancel it.`;
}

function nearestText({ fields, why }: Nearest): string {
  return `The nearest one is ${shortened(fields.join(','))}: ${why}.`;
}

function blockText({ name, need }: ShownWaiter, ms: number): string {
  return `${name} needs ${need}, and has blocked the others for ${ageText(ms)}, because the definition forbids overtaking.`;
}

/** What there is of a thing, and what keeps its queue from moving. */
export function queueText(queue: ShownQueue, nowMs: number = Date.now()): string {
  const { supply, nearest, blockedSinceMs, waiters } = queue;
  const head = waiters.find(({ isWoken }) => !isWoken);
  return [
    nearest ? `No tuple matches. ${nearestText(nearest)}` : `Supply: ${supply}.`,
    ...(head && blockedSinceMs !== undefined ? [blockText(head, nowMs - blockedSinceMs)] : []),
  ].join(' ');
}

/** A queue with its first waiters, for a terminal. */
export function queueStory(queue: ShownQueue): string {
  const { template, waiting, waiters } = queue;
  const rows = waiters.map(({ id, name, need, priority, sinceMs, isWoken }) => [
    ...[name, String(id ?? '-'), need, String(priority)],
    ageText(Date.now() - sinceMs) + (isWoken ? ', woken' : ''),
  ]);
  const more = waiting - waiters.length;
  return [
    `${waiting.toLocaleString('en-US')} ${waiting === 1 ? 'waits' : 'wait'} for ${shortened(template)}`,
    queueText(queue),
    table(['WAITER', 'ID', 'NEEDS', 'PRIORITY', 'WAITED'], rows),
    ...(more > 0 ? [`and ${more.toLocaleString('en-US')} more`] : []),
  ].join('\n');
}

/** The place of a waiting job. */
export interface JobPlace {
  /** Since when it waits, which waiters are ahead, and what there is. */
  readonly text: string;
  /** Undefined if it waits for a change of what it has read. */
  readonly queue: ShownQueue | undefined;
}

/** Undefined if the job is in no wait queue, or not yet. */
export async function placeOf(space: Space, id: number): Promise<JobPlace | undefined> {
  const { job, queues } = await space.waitQueues(undefined, { job: id });
  if (job === undefined) return undefined;
  const waited = `It has waited for ${ageText(Date.now() - job.since.toMilliseconds())}.`;
  const queue = queues[0] && shownQueue(queues[0]);
  if (queue === undefined) return { text: waited, queue };
  const [first] = queue.waiters;
  const name = `${first?.name}${first?.id === undefined ? '' : ` (job ${first.id})`}`;
  const ahead =
    job.ahead === 0
      ? 'It is first.'
      : job.ahead === 1
        ? `1 waiter is ahead: ${name}.`
        : `${job.ahead.toLocaleString('en-US')} waiters are ahead, and the first is ${name}.`;
  return { text: `${waited} ${ahead} ${queueText(queue)}`, queue };
}
