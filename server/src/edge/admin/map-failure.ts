/** Reads and changes the cluster map, and converts rejected changes into errors for the caller. */

import type { ErrorReason } from '@tuplet/proto';
import type { SpaceDirectory } from '../../node/calls/router/routing/routing.ts';
import type { MapPort } from '../../node/replicas/raft-groups/map-port.ts';
import { type Failure, invalid, noMapLeader } from '../../schema/failure.ts';
import type { MapOutcome, MapProblem } from '../../schema/gen/coordination.ts';
import { RejectedError } from '../codecs/rejected.ts';

/**
 * Resolves when this node's copy of the map has all earlier changes. After a restart or without a quorum,
 * it can lack them. Rejects with RejectedError if the map has no leader.
 */
export async function catchUp(spaces: Pick<SpaceDirectory, 'checkMap'>): Promise<void> {
  if (await new Promise(spaces.checkMap)) return;
  const message = 'the cluster map (group 0) has no leader at the moment';
  throw new RejectedError({ ...noMapLeader, message });
}

/** Changes the map. Rejects with RejectedError if the outcome is not of this kind. */
export function changeMap<Kind extends MapOutcome['kind']>(
  { change }: { readonly change: MapPort['change'] },
  command: Parameters<MapPort['change']>[0],
  kind: Kind,
): Promise<Extract<MapOutcome, { readonly kind: Kind }>> {
  return new Promise((resolve, reject) =>
    change(command, (outcome) => {
      if (outcome.kind === kind) resolve(outcome as Extract<MapOutcome, { readonly kind: Kind }>);
      else reject(new RejectedError(rejectionOf(outcome)));
    }),
  );
}

/** The error for an unexpected result of a map change. */
function rejectionOf(outcome: MapOutcome): Failure {
  if (outcome.kind === 'rejected') return problemFailure(outcome.problem);
  const message = 'the cluster map answered with the result of another operation';
  return { reason: 'INTERNAL', message };
}

/** Converts a problem with a map change into an error that names the invalid argument. */
export function problemFailure({
  reason,
  field,
  message,
  limit,
}: Omit<MapProblem, 'reason'> & { readonly reason: ErrorReason }): Failure {
  return invalid(reason, field, message, limit);
}
