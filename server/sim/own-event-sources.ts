import type { Clock } from '../src/base/environment.ts';
import {
  ClusterEventReader,
  type EventsSources,
} from '../src/node/network/event-sources/cluster-event-reader.ts';
import type { EventSources } from '../src/node/network/event-sources/event-sources.ts';
import type { EventHost } from '../src/node/network/requests/handlers.ts';

/**
 * The event logs of a host that has or gets a replica of each partition. `readRevision` asks the leaders.
 * By default, the host leads all partitions.
 */
export function ownEventSources(
  host: EventHost,
  clock: Clock,
  readRevision: EventsSources['readRevision'] = (partition, answer) =>
    answer(host.durableRevision(partition)),
): EventSources {
  const { eventBytesMax } = host;
  const sources: EventsSources = {
    clock,
    host,
    invoke: () => undefined,
    isOwn: () => true,
    isOnlyVoter: () => true,
    others: () => [],
    readRevision,
    onChange: () => () => undefined,
  };
  return {
    eventBytesMax,
    open: (...what) => new ClusterEventReader(sources, ...what),
    nowMs: () => clock.monotonicMs(),
  };
}
