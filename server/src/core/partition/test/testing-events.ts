import type { LogIndex } from '../../../base/ids.ts';
import type { EventPlace } from '../../../schema/gen/results.ts';
import { decodeEvent, type SpaceEvent } from '../events/event-codec.ts';
import type { EventLog } from '../events/event-log.ts';

/** The position before every event. */
export const beforeAllEvents: EventPlace = { revision: 0 as LogIndex, position: 0 };

/** Like `EventLog.records`, but returns decoded events. */
export function readEvents(
  eventLog: EventLog,
  ...limits: Parameters<EventLog['records']>
): readonly SpaceEvent[] | 'compacted' {
  const records = eventLog.records(...limits);
  return records === 'compacted' ? records : records.map(decodeEvent);
}
