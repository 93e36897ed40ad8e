/** Splits a partition because an operator wants it. */

import { decodeValue, groupsText, type Value } from '@tuplet/proto';
import type * as contract from '@tuplet/proto/contract';
import type { Cancel } from '../../base/environment.ts';
import type { NodeId, PartitionId } from '../../base/ids.ts';
import { memoryBlocker } from '../../core/cluster/plan-splits.ts';
import type { RoutedSpace } from '../../node/calls/router/routing/routing.ts';
import { invalid, isFailure, noLeader } from '../../schema/failure.ts';
import type { NodeStatus, PlanSplit } from '../../schema/gen/coordination.ts';
import type { Cut, Split } from '../../schema/gen/map.ts';
import { requestIdOf } from '../codecs/decode-fields.ts';
import { RejectedError, reject } from '../codecs/rejected.ts';
import type { AdminPorts } from './admin.ts';
import type { ClusterPorts } from './cluster-admin.ts';
import { catchUp, changeMap } from './map-failure.ts';

/** How long the call waits for the new partition, in ms. A million tuples take a few seconds. */
const splitMsMax = 120_000;

type Statuses = readonly (NodeStatus & { readonly node: NodeId })[];

/** Resolves when the split is published. `statuses`: the status of all nodes. Rejects with RejectedError. */
export async function splitByHand(
  request: contract.SplitPartitionRequest,
  cluster: ClusterPorts,
  spaces: AdminPorts['spaces'],
  statuses: Statuses,
): Promise<Split & { readonly where: string }> {
  const { clock, map, peerTransport } = cluster;
  const { partition, space: name, tag } = request;
  // The id also tells this split from others of the same partition.
  const requestId =
    request.requestId.length > 0
      ? requestIdOf(request.requestId, { partition, name, tag }, 'request_id')
      : `${clock.wallMs()} ${clock.monotonicMs()}`;
  const isOwn = (split: Pick<Split, 'requestId'> | undefined): boolean =>
    split?.requestId === requestId;
  await catchUp(spaces);
  let where = 'continued from an earlier attempt';
  if (![...map.lineage.splits, map.pendingChange].some(isOwn)) {
    const { parent, cut, text } = await plan(request, cluster, spaces, statuses);
    where = text;
    await changeMap(peerTransport, { kind: 'begin-split', parent, cut, requestId }, 'done');
    await catchUp(spaces);
  }
  if (isOwn(map.pendingChange)) {
    const ends: Cancel[] = [];
    await new Promise<void>((resolve) => {
      ends.push(
        clock.after(splitMsMax, resolve),
        spaces.onChange(() => isOwn(map.pendingChange) || resolve()),
      );
    });
    for (const end of ends) end();
  }
  if (isOwn(map.pendingChange))
    reject('OUTCOME_UNKNOWN', '', `the partition is still splitting after ${splitMsMax} ms`);
  const message =
    'the partition has not split, because other partitions have not answered it in time, or a definition has changed; see the log of its leader, and try again';
  return { ...(map.lineage.splits.find(isOwn) ?? reject('MOVE_IN_PROGRESS', '', message)), where };
}

/** Asks the leader of the partition where to cut. */
async function plan(
  request: contract.SplitPartitionRequest,
  { map, peerTransport }: ClusterPorts,
  spaces: AdminPorts['spaces'],
  statuses: Statuses,
): Promise<{ readonly parent: PartitionId; readonly cut: Cut; readonly text: string }> {
  const { layout } = map.lineage;
  const { partition: parent, only } = chosen(request, spaces, map.lineage.partitions);
  const { bytes = 0 } =
    statuses.flatMap(({ groups }) => groups).find(({ group }) => group === parent) ?? {};
  const holders = statuses.filter(({ node }) =>
    map.placement(parent)?.replicas.some((each) => each.node === node),
  );
  const blocker = memoryBlocker(
    bytes,
    holders.map(({ health }) => health),
  );
  if (blocker !== undefined)
    reject('CANNOT_SPLIT', '', `partition ${parent} cannot split: ${blocker}`);
  const planned = await peerTransport.planSplit({
    partition: parent,
    only,
    byLoad: false,
    percent: 50,
  });
  if (planned?.text === undefined) throw new RejectedError(noLeader(parent));
  if (planned.cut === undefined) {
    await catchUp(spaces);
    // Another split or a merge may have moved the tag.
    if (map.lineage.layout !== layout || map.pendingChange !== undefined)
      reject('MOVE_IN_PROGRESS', '', 'another partition is splitting or merging; try again');
  }
  const { cut = reject('CANNOT_SPLIT', '', planned.text) } = planned;
  return { parent, cut, text: planned.text };
}

function chosen(
  { partition, space: name, tag: encoded }: contract.SplitPartitionRequest,
  spaces: AdminPorts['spaces'],
  partitions: readonly PartitionId[],
): Pick<PlanSplit, 'partition' | 'only'> {
  if (encoded === null) {
    if (partitions.includes(partition as PartitionId))
      return { partition: partition as PartitionId, only: undefined };
    reject(
      'REQUEST_INVALID',
      'partition',
      `must be one of ${groupsText(partitions)}, got ${partition}`,
    );
  }
  if (partition !== 0)
    throw new RejectedError(
      invalid('REQUEST_INVALID', 'partition', 'set either a partition or a tag'),
    );
  if (name === '') reject('REQUEST_INVALID', 'space', 'missing; name the space of the tag');
  const space = spaces.resolve({ name });
  if (isFailure(space)) throw new RejectedError(space);
  const tag = decodeValue(encoded.slice());
  return { partition: withMostKeys(space, tag), only: { space: space.id, tag } };
}

/** The partition with the widest range of the tag's hashes. */
function withMostKeys(space: RoutedSpace, tag: Value): PartitionId {
  const [widest] = space
    .partsOfTag(tag)
    .toSorted((one, other) => other.to - other.from - (one.to - one.from));
  return widest?.partition as PartitionId;
}
