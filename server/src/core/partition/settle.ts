/**
 * Applies what workers say about their claims (protocol E6), together with the claims that have joined them
 * (J1), and what other partitions send (D1).
 */

import { unreachable } from '../../base/assert.ts';
import { groupBy } from '../../base/group-by.ts';
import { originOf, type PartitionId, type SpaceId, type TupleId } from '../../base/ids.ts';
import type {
  ClaimKey,
  ClaimOptions,
  CompleteClaim,
  DeliverCommand,
  JoinedClaims,
  NewTuple,
  OutboxMessage,
  SettleCommand,
  SettledClaim,
  Settlement,
  Step,
  StoredRejection,
} from '../../schema/gen/log.ts';
import type { OutboxMessagePlace, SettledResult } from '../../schema/gen/results.ts';
import type { RequestRejection } from '../../schema/rejections.ts';
import { rejected } from '../../schema/rejections.ts';
import { messageWork } from './entry-work.ts';
import type { GridParts } from './grid/definitions.ts';
import { missingKey } from './grid/key-checks.ts';
import { upsert } from './grid/put.ts';
import { outgrows, staysInPlace } from './grid/replace.ts';
import { answerBytes } from './jobs/described.ts';
import {
  beginWait,
  canRevive,
  claimExists,
  completeJob,
  failJob,
  forgetTake,
  interruption,
  keepStep,
  releaseJob,
  reviveJob,
} from './jobs/job-life.ts';
import { jobReasons } from './jobs/reasons.ts';
import { stepsProblem, withStep } from './jobs/steps.ts';
import { receiveWaitMessage } from './jobs/waits.ts';
import { forward } from './splits/forward.ts';
import type { SplitParts } from './splits/split-parts.ts';
import { endOf } from './store/deadlines.ts';
import { noRow, type Row } from './store/rows.ts';
import { rewriteTuple } from './tuples/write.ts';

type SettleParts = GridParts & Pick<SplitParts, 'family'>;

/**
 * Semantics 5.13: returns why no more claims can join the anchor in these options, or undefined.
 * One entry must end all of them, and cannot be rejected if the anchor is in another partition.
 */
export function tooMuchJoined(
  state: SettleParts,
  options: ClaimOptions | undefined,
): RequestRejection | undefined {
  if (options?.anchor === undefined) return undefined;
  const { joinedBytesMax } = state.limits;
  let bytes = 0;
  for (const row of state.jobs.joinedTo(options.anchor)) bytes += answerBytes(state, row);
  if (bytes < joinedBytesMax) return undefined;
  const message = `the tuples that have joined the claim in this partition have ${bytes} bytes, limit ${joinedBytesMax}; use fewer large tuples in one transaction`;
  return { reason: 'REQUEST_TOO_LARGE', message };
}

/**
 * Returns why one of these steps or results does not fit into its job, or undefined. Steps of one request
 * can belong to the same tuple.
 */
export function stepsRejection(
  state: SettleParts,
  claims: readonly SettledClaim[],
): StoredRejection | undefined {
  const { tuples, jobs } = state;
  const steps = new Map<TupleId, readonly Step[]>();
  const isTooLarge = (result: NewTuple): boolean =>
    result.replaces !== undefined && outgrows(state, tuples.rowOf(result.replaces), result);
  for (const { tuple, settlement } of claims) {
    if (settlement.kind === 'complete' && settlement.tuples.some(isTooLarge))
      return rejected('result-too-large');
    if (!('name' in settlement)) continue;
    const others = steps.get(tuple) ?? jobs.of(tuples.rowOf(tuple)).steps;
    const result = settlement.kind === 'step' ? settlement.result : undefined;
    const all = withStep(others, { kind: 'step', name: settlement.name, result });
    const problem = stepsProblem(all);
    if (problem !== undefined) return problem;
    steps.set(tuple, all);
  }
  return undefined;
}

/** E6 `SETTLE`: ends or continues claims, each one independently. */
export function settle(state: SettleParts, { space, claims }: SettleCommand): SettledResult {
  const lost: number[] = [];
  const stopped: number[] = [];
  const outboxMessages: OutboxMessagePlace[] = [];
  for (const [position, claimed] of claims.entries()) {
    const { kind } = claimed.settlement;
    const isStopped = mustStop(state, space, claimed);
    if (isStopped) stopped.push(position);
    if (isStopped && kind === 'begin') continue;
    // Semantics 5.26: the work must not go on.
    const isRejected = isStopped && (kind === 'complete' || kind === 'wait');
    const sent = settleOne(state, space, isRejected ? released(claimed) : claimed);
    if (sent === 'lost' || isRejected) lost.push(position);
    if (sent !== 'lost') outboxMessages.push(...sent);
  }
  return { kind: 'settled', lost, outboxMessages, stopped };
}

/** Whether a claim exists, and its job has become ending since it began. */
function mustStop(state: SettleParts, space: SpaceId, claimed: ClaimKey): boolean {
  const row = rowWith(state, space, claimed);
  if (row === noRow || !state.tuples.rows.isClaimed(row)) return false;
  return interruption(state, row, state.timestampMs) !== undefined;
}

/** Releases a claim with all that have joined it. */
function released({ tuple, revision, joined, returned }: SettledClaim): SettledClaim {
  const all = [...(joined?.claims ?? []), ...(returned?.claims ?? [])];
  const claims = all.filter((each) => each.tuple !== tuple);
  const settlement: Settlement = { kind: 'release', retryMs: 0 };
  return { tuple, revision, settlement, ...(claims.length > 0 && { joined: { claims } }) };
}

/** Settles one claim. Returns where its messages for other partitions are in the outbox. */
function settleOne(
  state: SettleParts,
  space: SpaceId,
  claimed: SettledClaim,
): readonly OutboxMessagePlace[] | 'lost' {
  const { settlement, joined: { claims: joined } = noneJoined } = claimed;
  const row = rowWith(state, space, claimed);
  if (row === noRow) {
    // J2: the claim has ended, here or in another partition, so those that have joined it end.
    if (settlement.kind === 'release' && !claimExists(state, claimed))
      releaseJoined(state, space, [claimed, ...joined]);
    return 'lost';
  }
  if (!state.tuples.rows.isClaimed(row)) {
    if (settlement.kind !== 'release') return 'lost';
    // J2: a client can let claims join a tuple that is not claimed.
    if (joined.length > 0) releaseJoined(state, space, [claimed, ...joined]);
    if (joined.length > 0 || !canRevive(state, row)) return 'lost';
    reviveJob(state, row, settlement.retryMs);
    return nothingSent;
  }
  // J1: a joined claim ends only with the one that it has joined.
  if (state.jobs.joined.has(row)) return 'lost';
  switch (settlement.kind) {
    case 'complete':
      return complete(state, row, claimed, settlement);
    case 'fail':
      forgetTake(state, row);
      failJob(state, row, settlement);
      return returnJoined(state, space, claimed);
    case 'release':
      forgetTake(state, row);
      releaseJob(state, row, settlement);
      return returnJoined(state, space, claimed);
    case 'wait':
      forgetTake(state, row);
      beginWait(state, row, settlement);
      return returnJoined(state, space, claimed);
    case 'extend':
      state.tuples.extend(row, endOf(state.timestampMs, settlement.timeoutMs));
      return nothingSent;
    case 'begin':
      keepStep(state, row, { ...settlement, kind: 'step', result: undefined, isOpen: true });
      return nothingSent;
    case 'step':
      // Copy the result, because the memory of the entry is reused.
      keepStep(state, row, { ...settlement, result: settlement.result?.slice() });
      return nothingSent;
    default:
      return unreachable(settlement);
  }
}

const nothingSent: readonly OutboxMessagePlace[] = [];
const noneJoined: JoinedClaims = { claims: [] };

/** The row of a tuple in this space, if it still has this revision. */
function rowWith(state: SettleParts, space: SpaceId, { tuple, revision }: ClaimKey): Row {
  const { rows } = state.tuples;
  const row = state.tuples.rowOf(tuple);
  return row !== noRow && rows.revision(row) === revision && rows.space(row) === space
    ? row
    : noRow;
}

/**
 * J1: removes the tuple and those of joined claims, unless they are in `returned`. Writes its results.
 * What belongs to other partitions goes into the outbox. Changes nothing if a joined claim of this
 * partition has ended.
 */
function complete(
  state: SettleParts,
  row: Row,
  claimed: SettledClaim,
  { tuples, outboxMessages, layout }: CompleteClaim,
): readonly OutboxMessagePlace[] | 'lost' {
  const space = state.tuples.rows.space(row);
  const { claims, here, elsewhere } = endingTogether(state, claimed);
  const rows = new Set(here.length === 0 ? [row] : endingRows(state, space, claims));
  if (here.some(({ tuple }) => !rows.has(state.tuples.rowOf(tuple)))) return 'lost';
  const { returned } = claimed;
  if (returned !== undefined) {
    const staying = endingTogether(state, { ...claimed, joined: returned });
    const stayingRows = endingRows(state, space, staying.claims);
    if (staying.here.some(({ tuple }) => !stayingRows.has(state.tuples.rowOf(tuple))))
      return 'lost';
    for (const { tuple } of staying.here) rows.delete(state.tuples.rowOf(tuple));
  }
  // Y6: after a split, the router has named each partition that may have a joined claim.
  const named = outboxMessages.map(({ partition }) => partition);
  const ending = layout === undefined || elsewhere.size === 0 ? elsewhere : new Set(named);
  const results = outboxMessages.filter((each) => each.tuples.length > 0);
  const canHold = results.length + ending.size > 0;
  const keyHash = canHold ? state.definitions.orderedKeyOf(row) : undefined;
  for (const result of completeTuples(state, rows, tuples)) writeResult(state, space, result);
  const sent = results.map(({ partition, tuples: its }) => {
    const completed = ending.delete(partition) ? { claims } : undefined;
    return state.outbox.add(partition, { space, tuples: its, completed, keyHash, layout });
  });
  const completion = { space, tuples: [], completed: { claims }, keyHash, layout };
  for (const partition of ending) sent.push(state.outbox.add(partition, completion));
  if (returned === undefined) return sent;
  return [...sent, ...returnJoined(state, space, { ...claimed, joined: returned })];
}

/** J1: the tuples of joined claims return to the space. This is not a failure. */
function returnJoined(
  state: SettleParts,
  space: SpaceId,
  claimed: SettledClaim,
): readonly OutboxMessagePlace[] {
  if (claimed.joined === undefined) return nothingSent;
  const { claims, elsewhere } = endingTogether(state, claimed);
  releaseJoined(state, space, claims);
  return [...elsewhere].map((partition) =>
    state.outbox.add(partition, { space, tuples: [], returned: { claims } }),
  );
}

/**
 * A claim with those that have joined it, and which of these are here. Each partition gets all of
 * them, so that it can check which claim its own ones have joined.
 */
function endingTogether(
  { family, tuples }: Pick<SettleParts, 'family' | 'tuples'>,
  { tuple, revision, joined: { claims: joined } = noneJoined }: SettledClaim,
): {
  readonly claims: readonly ClaimKey[];
  readonly here: readonly ClaimKey[];
  readonly elsewhere: Set<PartitionId>;
} {
  const isHere = (each: ClaimKey): boolean =>
    family.isOnlyHolder(each) || tuples.rowOf(each.tuple) !== noRow;
  const elsewhere = new Set(joined.filter((each) => !isHere(each)).map(originOf));
  const here = joined.filter(isHere);
  return { claims: [{ tuple, revision }, ...joined], here, elsewhere };
}

/**
 * The rows of this partition whose claims end together. Leaves out those that have ended, those of
 * other spaces, and those that have joined a claim which is not among them.
 */
function endingRows(
  state: SettleParts,
  space: SpaceId,
  claims: readonly ClaimKey[],
): ReadonlySet<Row> {
  const { rows } = state.tuples;
  // A tuple can join an earlier claim of itself, so its id alone is not enough.
  const isNamed = (anchor: ClaimKey): boolean =>
    claims.some(({ tuple, revision }) => tuple === anchor.tuple && revision === anchor.revision);
  const ending = new Set<Row>();
  for (const claimed of claims) {
    const row = state.tuples.rowOf(claimed.tuple);
    // A claim can join one of another space, in which its worker may have more rights.
    if (!claimExists(state, claimed) || rows.space(row) !== space) continue;
    const anchor = state.jobs.of(row).claim?.anchor;
    if (anchor === undefined || isNamed(anchor)) ending.add(row);
  }
  return ending;
}

/** Removes claimed tuples, unless a result takes their place. Returns the other results. */
function completeTuples(
  state: SettleParts,
  rows: ReadonlySet<Row>,
  results: readonly NewTuple[],
): readonly NewTuple[] {
  const replacing = groupBy(results, ({ replaces }) => replaces);
  const placed = new Set<NewTuple>();
  for (const row of rows) {
    const [result] = replacing.get(state.tuples.idOf(row)) ?? [];
    if (result !== undefined && outgrows(state, row, result)) failOutgrown(state, row, result);
    else if (result !== undefined && staysInPlace(state, row, result))
      replaceClaimed(state, row, result);
    else {
      completeJob(state, row);
      continue;
    }
    placed.add(result);
  }
  return results.filter((result) => !placed.has(result));
}

/**
 * Semantics 5.33: another partition has accepted a result that does not fit into its job. Both fail, because a
 * new tuple would lose the matches and repeat the steps.
 */
function failOutgrown(state: SettleParts, row: Row, result: NewTuple): void {
  const failure = { reason: jobReasons.tooLarge, isFinal: true };
  const { id } = upsert(state, state.tuples.rows.space(row), result);
  failJob(state, state.tuples.rowOf(id), failure);
  forgetTake(state, row);
  failJob(state, row, failure);
}

/** Gives a claimed tuple new content, and returns it to the space. */
function replaceClaimed(
  state: SettleParts,
  row: Row,
  { bytes, leaseMs, delayMs = 0 }: NewTuple,
): void {
  const { tuples, timestampMs } = state;
  const leaseEndMs =
    leaseMs === undefined ? tuples.rows.leaseEndMs(row) : endOf(timestampMs, leaseMs);
  forgetTake(state, row);
  rewriteTuple(state, row, { revision: state.appliedIndex, bytes, leaseEndMs });
  releaseJob(state, row, { retryMs: delayMs });
}

function releaseJoined(state: SettleParts, space: SpaceId, claims: readonly ClaimKey[]): void {
  for (const row of endingRows(state, space, claims)) {
    forgetTake(state, row);
    releaseJob(state, row);
  }
}

/** Writes a result. That of a schedule is left out while its last tuple is unfinished (semantics 11.4). */
function writeResult(state: SettleParts, space: SpaceId, tuple: NewTuple): void {
  const { tuples, jobs, timestampMs } = state;
  const { schedule } = tuple;
  for (const row of schedule === undefined ? [] : jobs.scheduledBy(space, schedule))
    if (tuples.rows.state(row) !== 'dead' && tuples.rows.leaseEndMs(row) > timestampMs) return;
  const { id } = upsert(state, space, tuple);
  // It can come from another partition, so it is too late to reject it.
  const field = missingKey(state, space, tuple.bytes);
  if (field !== undefined)
    failJob(state, tuples.rowOf(id), { reason: jobReasons.lacksKey(field), isFinal: true });
}

/**
 * D1: writes tuples from another partition, ends joined claims, and continues waits. Skips outbox messages
 * that are already written, because the sender repeats them until it gets a confirmation.
 *
 * It is too late to reject results that need too much work. So they go into this partition's own outbox, one
 * by one, and later entries write them. Newer results queue behind them.
 */
export function deliver(state: SettleParts, { from, outboxMessages }: DeliverCommand): void {
  const { partition, outbox, limits } = state;
  const isDeferred = ({ number, isForwarded }: OutboxMessage): boolean =>
    isForwarded === true && number > outbox.receivedFrom(partition);
  let mustDefer = from !== partition && outbox.to(partition).some(isDeferred);
  for (const message of outboxMessages) {
    const { number, space, completed, returned, wait } = message;
    if (number <= state.outbox.receivedFrom(from)) continue;
    state.outbox.receive(from, number);
    if (state.dropped.has(space)) continue;
    const tuples = forward(state, from, message);
    mustDefer ||= tuples.length > 1 && messageWork(state, message) > limits.entryWorkMax;
    const ending = endingRows(state, space, completed?.claims ?? []);
    for (const result of completeTuples(state, ending, tuples)) {
      if (mustDefer) outbox.add(partition, { space, tuples: [result], isForwarded: true });
      else writeResult(state, space, result);
    }
    if (returned !== undefined) releaseJoined(state, space, returned.claims);
    if (wait !== undefined) receiveWaitMessage(state, from, space, wait);
  }
}
