/** Parks a call until other calls are out of its way. */
import type { TupleId } from '../../../base/ids.ts';
import type { Intent } from '../../../schema/gen/log.ts';
import { interruption } from '../../partition/jobs/job-life.ts';
import { noRow } from '../../partition/store/rows.ts';
import type { LeaderContext } from './leader-context.ts';

/** How long a change waits for a tuple that a client has, in ms (semantics 3.17, 15.6). */
export const busyMsMax = 5_000;
/** A call gives up after it has waited this long for an intent, in ms. By then, its router has done so. */
export const intentMsMax = 10_000;

/** Calls `resume` when the claim or the hand-over of a tuple may have ended, or soon after the monotonic `untilMs`. */
export function awaitClient(
  context: LeaderContext,
  tuple: TupleId,
  untilMs: number,
  resume: () => void,
): void {
  context.parked.park(tuple, resume, { untilMs, age: Number.POSITIVE_INFINITY });
  // The tuple's receipt can be one of the commands that wait.
  context.applyPostponed();
  // Semantics 15.14: a put need not wait for a late job.
  if (!hasBecomeLate(context, tuple)) return;
  logTime(context);
  context.parked.unpark(tuple);
}

/** Moves the clock of the state to the present. It learns the time only from commands. */
export function logTime(context: LeaderContext): void {
  context.apply({ kind: 'expire', tuples: [] });
}

/** Whether a job has missed its deadline since the last command. */
export function hasBecomeLate({ state, ports }: LeaderContext, tuple: TupleId): boolean {
  const row = state.tuples.rowOf(tuple);
  if (row === noRow || interruption(state, row, state.timestampMs) !== undefined) return false;
  return interruption(state, row, ports.timestampMs()) !== undefined;
}

/**
 * T4: calls `resume` when these intents have ended, which can be now. Newer transactions must give way. If they
 * last for `msMax`, calls `giveUp` instead.
 */
export function awaitIntents(
  context: LeaderContext,
  intents: readonly Intent[],
  age: number,
  resume: () => void,
  giveUp?: () => void,
  msMax: number = intentMsMax,
): void {
  const { state, parked, nowMs } = context;
  const open = intents.filter((intent) => state.intents.has(intent));
  const last = open.at(-1);
  for (const intent of open) if (age < intent.age) context.wound(intent);
  if (last === undefined) {
    resume();
    return;
  }
  const untilMs = nowMs + msMax;
  const again = (): void =>
    giveUp && state.intents.has(last)
      ? giveUp()
      : awaitIntents(context, open, age, resume, giveUp, untilMs - context.nowMs);
  parked.park(last, again, { age, untilMs: giveUp && untilMs });
}

/** What a call parks on until the queues of a space are built, or have got their share of a limit (G3, G4). */
export function queuesOfSpace(space: number): string {
  return `queues of space ${space}`;
}
