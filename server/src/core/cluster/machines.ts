/**
 * Which nodes fail together because they run on one machine. A group has at most one voter on each
 * named machine (DESIGN.md).
 */

import type { NodeId } from '../../base/ids.ts';
import type { InitialMemberPlace, NodeRecord } from '../../schema/gen/map.ts';

/** A node, and its machine if it names one. */
export type Housed = Pick<InitialMemberPlace, 'id' | 'machine'>;

/** Identifies the machine of a node. A node that names none counts as a machine of its own. */
export function machineOf({ id, machine }: Housed): string | NodeId {
  return machine ?? id;
}

export function countMachines(nodes: readonly Housed[]): number {
  return new Set(nodes.map(machineOf)).size;
}

/** Whether two nodes name the same machine. */
export function shareMachine(one: Housed | undefined, other: Housed | undefined): boolean {
  return one?.machine !== undefined && one.machine === other?.machine;
}

/** Like `shareMachine`. If a node names no machine, guesses by the hosts of the peer addresses. */
export function mayShareMachine(one: NodeRecord, other: NodeRecord): boolean {
  if (one.machine !== undefined && other.machine !== undefined) return shareMachine(one, other);
  return hostOf(one) === hostOf(other);
}

function hostOf({ peerAddress }: NodeRecord): string {
  return peerAddress.slice(0, peerAddress.lastIndexOf(':'));
}

/**
 * The initial members that begin without a vote in group 0: all but the first one of each machine.
 */
export function bootstrapLearners(initialMembers: readonly Housed[]): readonly NodeId[] {
  return initialMembers
    .filter((node, at) => initialMembers.slice(0, at).some((each) => shareMachine(each, node)))
    .map(({ id }) => id);
}
