/** Rejects a drain, or a higher number of replicas, that would not fit (thresholds.md). */
import type { ClusterMap } from '../../../core/cluster/cluster-map.ts';
import {
  RoomForReplicas,
  type RoomReports,
  shortfallFix,
} from '../../../core/cluster/room-for-replicas.ts';
import type { MapOutcome, MapProblem } from '../../../schema/gen/coordination.ts';
import type { MapCommand } from '../../../schema/gen/map.ts';
import type { MapPort } from '../../replicas/raft-groups/map-port.ts';

/** How long nodes have to report their room, in ms. The operator's call must still have time to commit. */
const roomWaitMs = 3_000;

/** Asks all reachable nodes for their room. Answers once, within `waitMs`. */
export type AskRoom = (waitMs: number, answer: (reports: RoomReports) => void) => void;

/** Returns `map.change` with the check. It runs on the leader of the map, which sees all commands. */
export function withRoomCheck(
  map: Pick<MapPort, 'cluster' | 'change' | 'epoch'>,
  askRoom: AskRoom,
): MapPort['change'] {
  const decide = async (command: MapCommand, reports: RoomReports): Promise<MapOutcome> => {
    // A former leader may have an outdated map. `change` sends its caller to the new one.
    const problem = map.epoch() && roomProblem(map.cluster, reports, command);
    if (problem) return { kind: 'rejected', problem };
    return await new Promise((resolve) => map.change(command, resolve));
  };
  // Each check waits until the previous command is applied, because two drains may fit only alone.
  let previous = Promise.resolve();
  return (command, answer) => {
    if (!needsRoom(command)) map.change(command, answer);
    else
      askRoom(roomWaitMs, (reports) => {
        previous = previous.then(() => decide(command, reports)).then(answer);
      });
  };
}

/** A drain with `from` comes from the cluster itself. No operator would see its error, so it waits. */
function needsRoom(command: MapCommand): boolean {
  if (command.kind === 'set-replicas') return true;
  return command.kind === 'set-node' && command.state === 'draining' && command.from === undefined;
}

function roomProblem(
  cluster: ClusterMap,
  reports: RoomReports,
  command: MapCommand,
): MapProblem | undefined {
  const { replicaCount } = cluster;
  const before = RoomForReplicas.shortfall(cluster, reports, { replicaCount });
  const after = RoomForReplicas.shortfall(cluster, reports, {
    replicaCount: command.kind === 'set-replicas' ? command.count : replicaCount,
    ...(command.kind === 'set-node' && { drained: command.node }),
  });
  // A cluster that already lacks room must still accept fewer replicas, or a repeated command.
  if (after === undefined || after.replicas <= (before?.replicas ?? 0)) return undefined;
  if (after.kind === 'full')
    return { reason: 'NO_ROOM', field: '', message: `${after.message}; first ${shortfallFix}` };
  // The caller's node retries this reason, and figures are usually missing only for a moment.
  const message = `${after.message}; some nodes are down or overloaded: start, replace or relieve them, and try again`;
  return { reason: 'NO_LEADER', field: '', message };
}
