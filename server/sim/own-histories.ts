import type { Clock } from '../src/base/doors.ts';
import {
  ClusterHistoryReader,
  type HistorySources,
} from '../src/node/notify/cluster-history-reader.ts';
import type { Histories } from '../src/node/notify/histories.ts';
import type { HistoryHost } from '../src/node/questions/answers.ts';

/**
 * The histories of a host that has a replica of each partition. `readIndex` asks the leaders. By default,
 * the host leads all partitions.
 */
export function ownHistories(
  host: Pick<HistoryHost, 'stateOfPartition' | 'onApplied' | 'historyBytesMax'>,
  clusterId: string,
  clock: Clock,
  // The host answers only after it has applied an entry, so the local index is the end.
  readIndex: HistorySources['readIndex'] = (partition, answer) =>
    answer(host.stateOfPartition(partition).appliedIndex),
): Histories {
  const { historyBytesMax } = host;
  const sources: HistorySources = {
    clock,
    host: {
      historyBytesMax,
      hasReplica: () => true,
      stateOfPartition: (partition) => host.stateOfPartition(partition),
      onApplied: (partition, run) => host.onApplied(partition, run),
    },
    ask: () => undefined,
    isOwn: () => true,
    isOnlyVoter: () => true,
    others: () => [],
    readIndex,
    onChange: () => () => undefined,
  };
  return {
    clusterId,
    levelProblem: () => undefined,
    historyBytesMax,
    open: (...what) => new ClusterHistoryReader(sources, ...what),
    nowMs: () => clock.monotonicMs(),
  };
}
