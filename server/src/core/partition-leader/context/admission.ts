/** Rejects calls when a session, a partition or the memory has reached its limits. */

import type { SpaceId } from '../../../base/ids.ts';
import { tupleOverheadBytes } from '../../../base/limits.ts';
import type { Change, Mutate, Take } from '../../../schema/gen/coordination.ts';
import type { ClaimKey, SessionOperation, SettledClaim } from '../../../schema/gen/log.ts';
import type { RequestRejection } from '../../../schema/rejections.ts';
import { claimExists } from '../../partition/jobs/job-life.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import { tooMuchJoined } from '../../partition/settle.ts';
import type { Row } from '../../partition/store/rows.ts';
import type { LeaderContext } from './leader-context.ts';

/** A rejection without the number of the rejected message, which the caller adds. */
interface BusyRejection extends RequestRejection {
  readonly kind: 'rejected';
}

/** The claims have ended, but the answer cannot wait until the results have arrived. */
export const tooManyDeliveries: BusyRejection = {
  kind: 'rejected',
  reason: 'WAITERS_EXHAUSTED',
  message:
    'too many calls wait in this partition until other partitions have written their results',
};

/**
 * Semantics 6.7: rejects calls that were sent with an outdated map. Their space was dropped, and a
 * new space may have its name.
 */
export const spaceDropped: BusyRejection = {
  kind: 'rejected',
  reason: 'STALE_MAP',
  message: 'the space was dropped, but the node that received the call has an outdated cluster map',
};

const diskFull: RequestRejection = {
  reason: 'DISK_FULL',
  message: 'the disk is full: take tuples or free disk space',
};

/** Another replica has room, but cannot lead or store entries yet. */
const mayGetRoom: RequestRejection = {
  reason: 'NO_LEADER',
  message: 'the partition waits for replicas with room',
};

/** Returns why nothing can be stored that needs more space, or undefined. */
export function lackOfRoom({ ports }: LeaderContext): RequestRejection | undefined {
  const full = ports.full();
  if (full === undefined) return undefined;
  if (ports.mayGetRoom()) return mayGetRoom;
  if (full === 'disk') return diskFull;
  const usage = ports.memoryText === undefined ? '' : ` (${ports.memoryText()})`;
  const message = `the memory is full${usage}: take tuples or give the server more memory`;
  return { reason: 'MEMORY_FULL', message };
}

/** Semantics 10.4: returns why a change does not fit into a full node, or undefined. */
function lackOfRoomFor(
  context: LeaderContext,
  change: Change,
  replaced: readonly Row[],
): RequestRejection | undefined {
  const { ports, state, limits } = context;
  const full = ports.full();
  if (full === undefined) return undefined;
  let growth = addedBytes(change);
  if (growth === 0) return undefined;
  const { rows } = state.tuples;
  // A file is only removed after all its tuples, so a full disk gains nothing from one of them.
  for (const row of replaced)
    growth -= tupleOverheadBytes + ((full === 'disk' && rows.stubBytes(row)) || rows.size(row));
  const usedBytes = ports.usedReserveBytes() + state.outbox.bytes;
  const leftBytes = settledOf(change).length > 0 ? limits.workReserveBytes - usedBytes : 0;
  const fits = Number.isFinite(usedBytes) && growth <= Math.max(0, leftBytes);
  return fits ? undefined : lackOfRoom(context);
}

/** Memory for the tuples and steps that a change writes, in bytes. Infinity for new work. */
function addedBytes(change: Change): number {
  if (change.kind === 'increment') return 0;
  if (change.kind === 'replace') return tupleOverheadBytes + change.bytes.length;
  if (change.kind === 'put') return tupleOverheadBytes + change.tuple.bytes.length;
  if (change.kind !== 'settle') return Number.POSITIVE_INFINITY;
  let bytes = 0;
  for (const { settlement } of change.claims) {
    if (settlement.kind === 'step') bytes += settlement.result?.length ?? 0;
    if (settlement.kind === 'wait')
      bytes += settlement.template.length * (1 + settlement.partitions.length);
    if (settlement.kind !== 'complete') continue;
    for (const { tuples } of [settlement, ...settlement.outboxMessages])
      for (const tuple of tuples) bytes += tupleOverheadBytes + tuple.bytes.length;
  }
  return bytes;
}

/**
 * Whether a space was dropped, according to this node's map or the partition's log. Either one can
 * be outdated.
 */
export function isDropped(
  { state, ports }: Pick<LeaderContext, 'state' | 'ports'>,
  id: SpaceId,
): boolean {
  return state.dropped.has(id) || ports.map.wasDropped(id);
}

/** The events of named readers can exceed their limit by this many bytes: those of one large request. */
const readerSlackBytes = 8_388_608;

/** Semantics 12.6: slows down a space that causes events faster than they become tuples. */
function readersBehind({ state }: LeaderContext, space: SpaceId): BusyRejection | undefined {
  const kept = state.readers.spaces.get(space);
  if (kept === undefined || kept.bytes <= kept.bytesMax + readerSlackBytes) return undefined;
  const message = `${kept.bytes} bytes of events wait for the named readers of the space, limit ${kept.bytesMax}; try again`;
  return { kind: 'rejected', reason: 'OVERLOADED', message };
}

/** Returns why a change cannot be logged now, or undefined. */
export function rejectionOfChange(
  context: LeaderContext,
  { operation, change }: Mutate,
): RequestRejection | undefined {
  const { ports, state } = context;
  if (change.kind !== 'cancel' && change.kind !== 'renew') {
    // Claims in a dropped space cannot be settled.
    if (isDropped(context, change.space)) return spaceDropped;
    const joined = settledOf(change).find((claimed) => hasJoined(state, claimed));
    if (joined !== undefined) return endsOnlyWithOther(joined);
    const behind = readersBehind(context, change.space);
    if (behind !== undefined) return behind;
  }
  // The others may find nothing to do. Then they need no room.
  const mustFit = change.kind === 'write' || change.kind === 'settle';
  if (mustFit && (ports.full() !== undefined || ports.map.quotas.has(change.space))) {
    const replaced = change.kind === 'settle' ? completedRows(state, change.claims) : [];
    const rejection = rejectionOfGrowth(context, change, replaced);
    if (rejection !== undefined) return rejection;
  }
  return operation?.kind === 'session' ? sessionBusy(context, operation) : undefined;
}

/**
 * Returns why the node or the space has no room for a change, or undefined. `replaced` are the
 * tuples that it removes or changes.
 */
export function rejectionOfGrowth(
  context: LeaderContext,
  change: Change,
  replaced: readonly Row[],
): RequestRejection | undefined {
  const { ports, state } = context;
  // The results of lost claims are not written, and their worker must not wait for room.
  const isLost =
    change.kind === 'settle' && !change.claims.some((each) => claimExists(state, each));
  if (isLost && Number.isFinite(ports.usedReserveBytes())) return undefined;
  const replacedBytes = replaced.reduce((sum, row) => sum + state.tuples.rows.size(row), 0);
  return lackOfRoomFor(context, change, replaced) ?? ports.overQuota(change, replacedBytes);
}

/** The claims that a change settles, or whose tuples it replaces. */
function settledOf(change: Change): readonly ClaimKey[] {
  if (change.kind === 'settle') return change.claims;
  return change.kind === 'replace' && change.target.kind === 'claim' ? [change.target] : [];
}

function hasJoined(state: PartitionState, claimed: ClaimKey): boolean {
  return claimExists(state, claimed) && state.jobs.joined.has(state.tuples.rowOf(claimed.tuple));
}

/** J1. */
function endsOnlyWithOther({ tuple }: ClaimKey): RequestRejection {
  const message = `the claim of tuple ${tuple} has joined another one and ends only with it; settle that one, and name this one in its \`joined\``;
  return { reason: 'REQUEST_INVALID', message };
}

/** The tuples of this partition that completed claims remove. A request can name a claim repeatedly. */
function completedRows(state: PartitionState, claims: readonly SettledClaim[]): readonly Row[] {
  const removed = new Set<Row>();
  for (const { tuple, revision, settlement, joined, returned } of claims) {
    if (settlement.kind !== 'complete') continue;
    const kept = new Set(returned?.claims.map((each) => each.tuple));
    for (const claimed of [{ tuple, revision }, ...(joined?.claims ?? [])])
      if (!kept.has(claimed.tuple) && claimExists(state, claimed))
        removed.add(state.tuples.rowOf(claimed.tuple));
  }
  return [...removed];
}

/** Returns why a take cannot get tuples here, or undefined. */
export function rejectionOfTake(
  context: LeaderContext,
  { operation, query }: Take,
): BusyRejection | undefined {
  const { state, limits } = context;
  // "Nothing found" would be wrong, because a new space may have the name.
  if (isDropped(context, query.space)) return spaceDropped;
  const tooMuch = tooMuchJoined(state, query.claim);
  if (tooMuch !== undefined) return { kind: 'rejected', ...tooMuch };
  const behind = readersBehind(context, query.space);
  if (behind !== undefined) return behind;
  // Semantics 4.17.
  const claims = query.claim === undefined ? 0 : state.jobs.claimsOf(operation.session);
  if (claims < limits.sessionClaimsMax) return sessionBusy(context, operation);
  const message = `the session has ${claims} claims in this partition, limit ${limits.sessionClaimsMax}`;
  return { kind: 'rejected', reason: 'SESSION_BUSY', message };
}

/** Semantics 4.17: returns why a session cannot start another operation here, or undefined. */
function sessionBusy(
  { state, limits }: LeaderContext,
  { session, lowWatermark }: SessionOperation,
): BusyRejection | undefined {
  // Computing the load above a low watermark scans all operations, so do it only if the session is
  // full.
  if (state.sessions.bytesOf(session) < limits.sessionBytesMax) return undefined;
  const bytes = state.sessions.bytesOf(session, lowWatermark);
  if (bytes < limits.sessionBytesMax) return undefined;
  const message = `the session has ${bytes} bytes of results and unacknowledged tuples in this partition, limit ${limits.sessionBytesMax}`;
  return { kind: 'rejected', reason: 'SESSION_BUSY', message };
}

/**
 * Returns why no more calls can wait in this partition, or undefined. While the node's memory is full,
 * only a few can, except those that may free memory.
 */
export function tooManyWaiters(
  { limits, ports }: LeaderContext,
  others: number,
  mayFreeMemory = false,
): BusyRejection | undefined {
  const isFull = !mayFreeMemory && others >= limits.waitersFullMax && ports.full() === 'memory';
  const waitersMax = isFull ? limits.waitersFullMax : limits.waitersMax;
  if (others < waitersMax) return undefined;
  const reason = isFull ? " while its node's memory is full" : '';
  const message = `${others} calls wait in this partition, limit ${waitersMax}${reason}`;
  return { kind: 'rejected', reason: 'WAITERS_EXHAUSTED', message };
}
