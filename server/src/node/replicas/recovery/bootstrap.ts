/**
 * Creates the first log entries and the replicas of a new group. Every initial member writes the
 * same first log entries to its disk.
 */

import type { GroupId, LogIndex, NodeId, Term } from '../../../base/ids.ts';
import { replicasDefault } from '../../../base/limits.ts';
import { configurationOf, emptyConfiguration } from '../../../core/raft/configuration.ts';
import { StepKind, Transition } from '../../../core/raft/configuration-change.ts';
import { encodeChange } from '../../../core/raft/configuration-change-codec.ts';
import { Entry, EntryKind, noBytes } from '../../../core/raft/message.ts';
import type { InitialMember } from '../../../schema/gen/map.ts';
import { levels } from '../../../schema/levels.ts';
import type { LogWrite } from '../../storage/entry.ts';
import type { Bootstrap } from '../ports/host-options.ts';
import { type GroupPast, noPast } from '../raft-groups/group.ts';
import type { ReplicaStart } from '../raft-groups/replica.ts';

/**
 * Creates each group with one replica on each of the given nodes. `replica` is the id on this node.
 */
export function bootstrapAll(replica: number, nodes: readonly number[]): Bootstrap {
  return {
    replica,
    initialMembers: nodes.map((id) =>
      initialMemberAt(id as NodeId, `127.0.0.1:${firstPeerPort + id - 1}`),
    ),
    replicaCount: nodes.length,
  };
}

/** The entry of an initial member in the map, until the node publishes its own description. */
export function initialMemberAt(id: NodeId, peerAddress: string): InitialMember {
  return { id, name: `node-${id}`, zone: '', peerAddress, clientAddress: '', ...levels };
}

/** First peer port for initial members without an address: a single node, and nodes in tests. */
const firstPeerPort = 7_448;

/** A single node. The planned number of replicas applies when more nodes join. */
export const lone: Bootstrap = { ...bootstrapAll(1, [1]), replicaCount: replicasDefault };

/** Term of a group's first entries. No replica was elected in it. */
export const bootstrapTerm: Term = 1 as Term;

/** The `GroupPast` of a new group, which contains only its first entries. */
export const bootstrapPast: GroupPast = { ...noPast, appliedTerm: bootstrapTerm };

/** The first entries of a group. Each adds one initial member. All are committed from the start. */
function bootstrapEntries(replicas: readonly number[], learners: readonly number[]): Entry[] {
  return replicas.map((replica, at) => {
    const steps = [
      { kind: learners.includes(replica) ? StepKind.learner : StepKind.voter, replica },
    ];
    const payload = encodeChange({ transition: Transition.auto, steps, context: noBytes });
    return new Entry(bootstrapTerm, at + 1, EntryKind.change, payload);
  });
}

/**
 * The write to the log that creates an initial member's replica. It must be on disk before the
 * replica sends any message. `learners`: those of `replicas` that have no vote.
 */
export function bootstrapWrite(
  group: GroupId,
  replica: number,
  replicas: readonly number[],
  learners: readonly number[] = [],
): LogWrite {
  return {
    group,
    replica: { replica, state: 'living' },
    entries: bootstrapEntries(replicas, learners),
    hardState: { term: bootstrapTerm, vote: 0, commit: replicas.length },
  };
}

/** The start state of an initial member's replica, after its batch is on disk. */
export function bootstrapStart(
  group: GroupId,
  replica: number,
  replicas: readonly number[],
  learners: readonly number[] = [],
): ReplicaStart {
  const voters = replicas.filter((each) => !learners.includes(each));
  const configuration = configurationOf(voters, learners);
  const applied = replicas.length as LogIndex;
  return {
    group,
    id: replica,
    configuration,
    applied,
    log: {
      hardState: { term: bootstrapTerm, vote: 0, commit: applied },
      baseIndex: 0,
      baseTerm: 0,
      entries: bootstrapEntries(replicas, learners),
      snapshot: null,
    },
  };
}

/**
 * The write to the log that creates a joining replica. It must be on disk before the replica sends
 * any message.
 */
export function joiningWrite(group: GroupId, replica: number): LogWrite {
  return { group, replica: { replica, state: 'living' } };
}

/** The start state of a replica that joins an existing group. It has no data yet. */
export function joiningStart(group: GroupId, replica: number): ReplicaStart {
  return {
    group,
    id: replica,
    configuration: emptyConfiguration,
    applied: 0 as LogIndex,
    log: {
      hardState: { term: 0, vote: 0, commit: 0 },
      baseIndex: 0,
      baseTerm: 0,
      entries: [],
      snapshot: null,
    },
  };
}
