/** Answers the requests of other nodes, for example for events or for the status of this node. */
import type { Clock } from '../../../base/environment.ts';
import type { GroupId, NodeId, PartitionId } from '../../../base/ids.ts';
import { notifyEventsMax, notifyMessageBytes } from '../../../base/limits.ts';
import { TimeSlices } from '../../../base/time-slices.ts';
import { reachableProblem } from '../../../core/cluster/nodes.ts';
import { durableCut } from '../../../core/partition/durable-reader.ts';
import type { NodeHealth, ReadEvents, ReadStatus } from '../../../schema/gen/coordination.ts';
import type { PartitionHost } from '../../replicas/partition-host.ts';
import type { GroupReads } from './group-reads.ts';
import { HistoryScans, type ScanHost } from './history-scans.ts';
import { KeptReaders } from './kept-readers.ts';
import { type NodeLoad, nodeStatus } from './node-status.ts';
import type { AnswerTable, AnswerTo } from './peer-rpc.ts';
import { type AskRoom, withRoomCheck } from './room-check.ts';

/** How long a node waits for new events before it tells another node that there are none, in ms. */
const eventWaitMs = 5_000;

/** Functions of the node's host that are needed to read recent events. */
export type EventHost = Pick<
  PartitionHost,
  'hasReplica' | 'stateOfPartition' | 'durableRevision' | 'onApplied' | 'eventBytesMax'
>;

/** Functions of the node's host that answer requests. */
export type AnsweringHost = EventHost &
  ScanHost &
  Pick<
    PartitionHost,
    | 'map'
    | 'readIndex'
    | 'replicaOf'
    | 'afterCommits'
    | 'handOver'
    | 'isCaughtUp'
    | 'isObserved'
    | 'dataLevel'
    | 'clusterSnapshots'
    | 'stateOf'
    | 'copiesOf'
    | 'planSplit'
    | 'skipFailedEntry'
    | 'loadOf'
    | 'replicaSizes'
    | 'copyProgress'
  >;

/** What a status contains apart from the groups and the node's health. */
export type StatusDetails = Omit<ReadStatus, 'kind'>;

export const noDetails: StatusDetails = { withSpaces: false, withWaiting: false, sessions: [] };

export interface PeerHandlersOptions {
  readonly clock: Clock;
  readonly host: AnsweringHost;
  /** Whether this node's replica of a partition is known to be current. */
  readonly keepsUp: (partition: PartitionId) => boolean;
  readonly reads: GroupReads;
  /** This node and the linked ones. */
  readonly reachable: () => ReadonlySet<NodeId>;
  readonly askRoom: AskRoom;
  /** Whether the node of a replica can get a leadership now. */
  readonly canLead: (group: GroupId, replica: number) => boolean;
  /** The resources and alarms of this node. */
  readonly health: (() => NodeHealth) | undefined;
  /** See NodeLoad. */
  readonly load: ((details: StatusDetails) => NodeLoad) | undefined;
}

/** How this node answers the requests of all nodes. */
export function peerHandlers(options: PeerHandlersOptions): AnswerTable {
  const { clock, host, keepsUp, reads, reachable, canLead, health, load } = options;
  const scans = new HistoryScans(host, clock);
  const change = withRoomCheck(host.map, options.askRoom);
  const listings = new TimeSlices(clock);
  const readers = new KeptReaders(clock);
  const reports = new TimeSlices(clock);
  return {
    'change-map': ({ command }, answer) => {
      // The node that asks may be unable to reach another one although this node can.
      const problem = reachableProblem(command, reachable());
      if (problem === undefined)
        change(command, (outcome) => answer({ kind: 'change-map', outcome }));
      else answer({ kind: 'change-map', outcome: { kind: 'rejected', problem } });
    },
    'read-group-part': (request, answer) => reads.answer(request, answer),
    'read-copies': ({ partition, keys }, answer) => {
      const copies = host.copiesOf(partition, keys);
      answer(copies && { kind: 'read-copies', copies });
    },
    'accept-loss': ({ kind, partition, skips }, answer) => {
      if (skips) {
        const skipped = host.skipFailedEntry(partition);
        answer(skipped === undefined ? undefined : { kind, skipped });
      } else
        host.logCommand(partition, { kind }, (isDone) =>
          answer(isDone ? { kind, skipped: '' } : undefined),
        );
    },
    'plan-split': (request, answer) => {
      const plan = host.planSplit(request);
      answer(plan && { kind: 'plan-split', ...plan });
    },
    'read-index': ({ group, space }, answer) =>
      // If this node cannot confirm that it leads, the answer waits until it can, or until it is
      // deposed.
      host.readIndex(
        group,
        (index, revision) =>
          answer(index && { kind: 'read-index', index, revision: revision || undefined }),
        space,
      ),
    'transfer-leadership': ({ group, to }, answer) => {
      if (canLead(group, to) && host.isCaughtUp(group, to)) host.handOver(group, to);
      answer(undefined);
    },
    'read-status': (details, answer) => {
      const report = (): void => {
        const status = nodeStatus(host, clock, reachable(), health?.(), load?.(details));
        answer({ kind: 'read-status', status });
      };
      // These details read all open calls, and one message can have hundreds of requests.
      if (details.withSpaces || details.withWaiting)
        host.afterCommits(clock, () => reports.now(report));
      else report();
    },
    'read-events': (request, answer) => {
      const { partition } = request;
      const answerIf = (isCurrent: boolean): void =>
        isCurrent
          ? answerEvents(host, clock, { listings, readers }, request, answer)
          : answer(undefined);
      // A replica that lags would silently return no new events. The age of one that was not read for a
      // while is unknown, but a leader can prove at once that it is current.
      if (host.hasReplica(partition) && keepsUp(partition)) answerIf(true);
      else host.readIndex(partition, (index) => answerIf(index !== undefined));
    },
    'find-finished': (request, answer) => scans.answer(request, answer),
    'begin-snapshot': ({ snapshot }, answer) => {
      const begun = host.clusterSnapshots.begin(snapshot);
      answer(begun && { kind: 'begin-snapshot', ...begun });
    },
    'keep-snapshot': ({ snapshot, isOver }, answer) => {
      const { clusterSnapshots } = host;
      if (isOver) clusterSnapshots.end(snapshot);
      clusterSnapshots.keep(snapshot, (isKept) =>
        answer(isKept ? { kind: 'keep-snapshot' } : undefined),
      );
    },
  };
}

/** Answers at once if there are events, otherwise when there are some or after `eventWaitMs`. */
function answerEvents(
  host: EventHost,
  clock: Clock,
  { listings, readers }: { readonly listings: TimeSlices; readonly readers: KeptReaders },
  { partition, after, bytesMax, listing, layout = 0 }: ReadEvents,
  answer: AnswerTo<'read-events'>,
): void {
  if (after === undefined) {
    const place = durableCut(host.stateOfPartition(partition), host.durableRevision(partition));
    answer({ kind: 'read-events', outcome: { kind: 'cut', place } });
    return;
  }
  const bytes = Math.min(bytesMax, notifyMessageBytes);
  const reader = readers.take(partition, listing);
  const poll = (isLast: boolean): boolean => {
    if (!host.hasReplica(partition)) {
      answer(undefined);
      return true;
    }
    const [state, durable] = [host.stateOfPartition(partition), host.durableRevision(partition)];
    const found = reader.read(state, durable, { ...after, layout }, listing, [
      notifyEventsMax,
      bytes,
    ]);
    if (found.kind === 'events' && found.records.length === 0 && !isLast) return false;
    readers.keep(partition, listing, reader);
    answer({ kind: 'read-events', outcome: found });
    return true;
  };
  // One message can have the requests of many streams, and each listing can compare a large tuple.
  const run = (work: () => void): void => (listing === undefined ? work() : listings.now(work));
  run(() => {
    if (poll(false)) return;
    const stopWaiting = (): void => {
      cancelPoll();
      cancelLate();
    };
    const answerNow = (): void => {
      stopWaiting();
      run(() => poll(true));
    };
    const cancelLate = clock.after(eventWaitMs, answerNow);
    const cancelPoll = host.onApplied(partition, () => {
      if (listing !== undefined && !reader.holdsSlice) answerNow();
      else if (poll(false)) stopWaiting();
    });
  });
}
