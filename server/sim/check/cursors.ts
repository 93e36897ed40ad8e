/** Checks that a disconnected client can resume while the events since its last connection are still kept. */

import { disturbed } from './calm.ts';
import type { Checker, Committed, EventJson, History, Stream, Violation } from './history.ts';

const nsPerMs = 1_000_000;
/** An undisturbed connection of this length, in ms, has received a cursor after all earlier events. */
const caughtUpNs = 500 * nsPerMs;
/** Maximum size of an event without its tuples, in bytes of JSON. */
const eventBytes = 100;
/** After these, events are removed as if they were too old. */
const ageingFaults = ['wall clock jumped', 'a closed partition was removed early'];

/** The last time when the client certainly had a cursor after all earlier events. Undefined: never. */
function caughtUpAt(history: History, { operation, cursors }: Stream): number | undefined {
  const breaks = history.faults.filter(
    ({ fault, process }) => fault === 'subscription broken' && process === operation.process,
  );
  let from = 0;
  let caughtUp: number | undefined;
  for (const { time } of breaks) {
    const since = time - caughtUpNs;
    const isConnected = cursors.some((at) => at > from && at <= since);
    if (isConnected && !disturbed(history, since, time, [])) caughtUp = since;
    from = time;
  }
  return caughtUp;
}

function bytesOf({ tuple, old }: EventJson): number {
  return eventBytes + JSON.stringify(tuple).length + (old ? JSON.stringify(old).length : 0);
}

function bytesBetween(events: readonly Committed[], from: number, to: number): number {
  const between = events.filter(({ time }) => time >= from && time <= to);
  return between.reduce((sum, { event }) => sum + bytesOf(event), 0);
}

/** CURSOR_COMPACTED is only correct if a partition got many events after the client was disconnected. */
export const cursors: Checker = {
  name: 'cursors',
  check(history) {
    const violations: Violation[] = [];
    const { committed, eventBytesMax } = history;
    if (committed === undefined || eventBytesMax === undefined) return violations;
    for (const stream of history.streams) {
      const { operation } = stream;
      if (operation.result.reason !== 'CURSOR_COMPACTED') continue;
      const hasAged = history.faults.some(
        ({ fault, time }) => ageingFaults.includes(fault) && time < operation.completed,
      );
      if (hasAged) continue;
      const from = caughtUpAt(history, stream);
      if (from === undefined) continue;
      const all = [...committed.values()].flat();
      const missed = [...new Set(all.map(({ event }) => event.partition))].map((partition) => {
        const events = all.filter(({ event }) => event.partition === partition);
        return bytesBetween(events, from, operation.completed);
      });
      const most = Math.max(...missed);
      if (most > eventBytesMax / 2) continue;
      const message = `a cursor was rejected after ${most} of ${eventBytesMax} bytes of events`;
      violations.push({ checker: 'cursors', message, operations: [operation.id] });
    }
    return violations;
  },
};
