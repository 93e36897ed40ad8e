/** When claims may have ended, as far as their workers can know. */
import { type FoundJson, type History, type Operation, tokenOf } from './history.ts';
import { mayHaveEnded, sessionEndOf } from './session-ends.ts';
import { undisturbed } from './timestamps.ts';

const nsPerMs = 1_000_000;
/** Rounding to whole milliseconds, and the drift of the partition's clock. */
const marginNs = 5 * nsPerMs;
const never = Number.POSITIVE_INFINITY;

/** What workers did with one claim, or with a dead tuple. */
export type Settlings = readonly Operation[];

const known = new WeakMap<History, ReadonlyMap<string, Settlings>>();

/** By token: the calls that have ended or extended the claim, or may have. */
export function settlingsOf(history: History): ReadonlyMap<string, Settlings> {
  const before = known.get(history);
  if (before !== undefined) return before;
  const settlings = new Map<string, Operation[]>();
  for (const operation of history.operations) {
    const { arguments: asked, outcome } = operation;
    if (asked.version === undefined || outcome === 'failed') continue;
    const token = tokenOf(asked.version);
    settlings.set(token, [...(settlings.get(token) ?? []), operation]);
  }
  known.set(history, settlings);
  return settlings;
}

/** The time from which another client may get a tuple that this operation took or claimed. */
export function heldUntil(history: History, receiver: Operation, found: FoundJson): number {
  if (found.state !== 'claimed') return mayHaveEnded(history, receiver);
  const settlings = settlingsOf(history).get(tokenOf(found)) ?? [];
  const given = settlings.filter(
    ({ operation }) => operation === 'fail' || operation === 'release',
  );
  return Math.min(
    claimLostAt(history, receiver),
    timeoutOf(history, receiver, settlings),
    ...given.map(({ invoked }) => invoked),
  );
}

/** When the session of a claim may have ended. Never, if the claim has no session. */
export function claimLostAt(history: History, claimer: Operation): number {
  if (claimer.arguments.session === false) return never;
  const end = Math.min(
    sessionEndOf(history, claimer),
    history.claimEnds.get(claimer.session ?? 0) ?? never,
  );
  if (claimer.arguments.isAssigned && end !== never) return claimer.invoked;
  return mayHaveEnded(history, claimer, end);
}

/** When a claim may have timed out. */
export function timeoutOf(history: History, claimer: Operation, settlings: Settlings): number {
  const { invoked, arguments: asked } = claimer;
  let end = invoked + (asked.timeoutMs ?? never) * nsPerMs;
  let last = invoked;
  for (const { operation, arguments: extended, invoked: at, outcome } of settlings) {
    if (operation !== 'extend') continue;
    const next = at + (extended.timeoutMs ?? 0) * nsPerMs;
    // A successful call was in time.
    end = outcome === 'ok' ? next : Math.min(end, next);
    last = at;
  }
  if (end === never) return never;
  // A clock that jumps may end claims early.
  return undisturbed(history, invoked, Math.max(end, last)) ? end - marginNs : invoked;
}
