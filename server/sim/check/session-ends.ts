/** When the sessions of receivers ended. From then on, others may receive their tuples. */
import { type FoundJson, type History, handOverOf, type Operation, receivedBy } from './history.ts';

/** When the session that answered an operation may have ended. Infinity: never. */
export function sessionEndOf(history: History, operation: Operation): number {
  if (operation.arguments.session === false) return ownSessionEndOf(history, operation);
  const { process, session } = operation;
  const own = session === undefined ? undefined : history.sessionEnds.get(session);
  return Math.min(
    own ?? Number.POSITIVE_INFINITY,
    history.ends.get(process) ?? Number.POSITIVE_INFINITY,
  );
}

/**
 * The earliest time when a receiver's session may have been over if it ended at `end`. Includes the
 * pause or the lapse of a lease that led to its end.
 */
export function mayHaveEnded(
  history: History,
  receiver: Operation,
  end: number = sessionEndOf(history, receiver),
): number {
  if (end === Number.POSITIVE_INFINITY) return end;
  const cause = history.faults.find(
    (fault) =>
      (fault.fault === 'pause' || fault.fault === 'lapse') &&
      fault.process === receiver.process &&
      fault.time <= end &&
      fault.time >= receiver.completed,
  );
  return Math.min(end, cause?.time ?? end);
}

/** When an operation had its tuples. Without a session: when they were sent to its connection. */
export function receivedAt(history: History, operation: Operation): number {
  const [found] = receivedBy(operation);
  const given = found === undefined ? undefined : history.given.get(handOverOf(found));
  return given?.time ?? operation.completed;
}

/**
 * A take without a session runs in a session of its node, which its caller does not know. The end
 * of that session shows only in the tuples that were given back. Without an observer, it may have
 * ended at once.
 */
function ownSessionEndOf(history: History, operation: Operation): number {
  if (history.committed === undefined) return operation.completed;
  const returns = returnsOf(history);
  const times = receivedBy(operation).map(
    (found) => returns.get(handOverOf(found)) ?? Number.POSITIVE_INFINITY,
  );
  return Math.min(...times, Number.POSITIVE_INFINITY);
}

type Returns = ReadonlyMap<string, number>;
const known = new WeakMap<History, Returns>();

/** By hand-over: when its tuple was given back. */
function returnsOf(history: History): Returns {
  const before = known.get(history);
  if (before !== undefined) return before;
  const returns = new Map<string, number>();
  for (const events of history.committed?.values() ?? []) {
    for (const { time, event } of events) {
      if (event.kind === 'RETURNED') returns.set(handOverOf(deliveredBefore(event)), time);
    }
  }
  known.set(history, returns);
  return returns;
}

/** Giving a tuple back adds one delivery. */
function deliveredBefore({ id, deliveries }: Pick<FoundJson, 'id' | 'deliveries'>) {
  return { id, deliveries: deliveries - 1 };
}
