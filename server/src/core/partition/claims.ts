/**
 * Starts, extends and ends claims, stores their steps and results, and retries tuples that have
 * failed when a client asks for it (semantics §5). A claimed tuple stays in the space until its
 * worker completes it. The claim gives the tuple a new revision, which is the claim's token. A
 * request with an older token comes from a worker that has lost the claim.
 */
import { unreachable } from '../../base/assert.ts';
import {
  type LogIndex,
  type PartitionId,
  partitionOf,
  type SessionId,
  type SpaceId,
  type TupleId,
} from '../../base/ids.ts';
import type {
  ClaimKey,
  ClaimOptions,
  CompleteClaim,
  DeliverCommand,
  JoinedClaims,
  NewTuple,
  RequestRejection,
  SessionOperation,
  SettleCommand,
  SettledClaim,
  Step,
} from '../../schema/gen/log.ts';
import type { OutboxMessagePlace, SettledResult } from '../../schema/gen/results.ts';
import { noClaim, stepsProblem, unclaimed, withAttempt, withStep } from './jobs.ts';
import type { PartitionState } from './partition-state.ts';
import { staysInPlace } from './replace.ts';
import { handedBytes } from './sessions.ts';
import {
  endClaim,
  endOf,
  failTuple,
  releaseTuple,
  removeTuple,
  writeTuple,
} from './tuple-lifecycle.ts';
import { noRow, type Row } from './tuples/rows.ts';

/** No claim has this revision, because the first entry of a partition claims nothing. */
const noClaimsRevision = 1 as LogIndex;

/**
 * Claims a ready tuple for a take. The client has not confirmed yet that it has received the tuple.
 */
export function claim(
  state: PartitionState,
  row: Row,
  { session, sequence }: SessionOperation,
  { timeoutMs, failuresMax, crashesMax, detached, anchor, worker = '' }: ClaimOptions,
): void {
  const { tuples, jobs, timestampMs } = state;
  const known = unclaimed(jobs.get(row));
  tuples.rows.setRevision(row, state.appliedIndex);
  const isJoined = anchor !== undefined;
  // A client can guess the token of a later claim. Two that join each other would never end.
  const isLater =
    isJoined &&
    partitionOf(anchor.tuple) === state.partition &&
    anchor.revision >= state.appliedIndex;
  tuples.setState(row, 'claimed', endOf(timestampMs, isJoined ? undefined : timeoutMs));
  jobs.set(row, {
    ...known,
    session,
    sequence,
    claimedAtMs: timestampMs,
    failuresMax,
    crashesMax,
    isDetached: detached || isJoined,
    anchor: isLater ? { ...anchor, revision: noClaimsRevision } : anchor,
    stop: known.stop && { ...known.stop, isEnding: true },
    attempts: state.finished.keeps(row) ? withAttempt(known, timestampMs, worker) : known.attempts,
  });
  state.eventLog.add('claimed', state, row);
}

/**
 * Semantics 5.13: returns why no further claim can join the anchor in these options, or undefined.
 * One entry must end all of them, and cannot be rejected if the anchor is in another partition.
 */
export function tooMuchJoined(
  state: PartitionState,
  options: ClaimOptions | undefined,
): RequestRejection | undefined {
  if (options?.anchor === undefined) return undefined;
  const { joinedBytesMax } = state.limits;
  let bytes = 0;
  for (const row of state.jobs.joinedTo(options.anchor)) bytes += state.answerBytes(row);
  if (bytes < joinedBytesMax) return undefined;
  const message = `the tuples that have joined the claim in this partition have ${bytes} bytes, limit ${joinedBytesMax}; use fewer large tuples in one transaction`;
  return { reason: 'REQUEST_TOO_LARGE', message };
}

/** E3: the client has confirmed the tuple. A detached claim no longer needs the session. */
export function claimReceived({ jobs }: PartitionState, row: Row): void {
  const job = jobs.get(row) ?? noClaim;
  jobs.set(row, { ...job, sequence: 0, session: job.isDetached ? 0 : job.session });
}

/** The claim has timed out, which counts as a crash. */
export function claimTimedOut(state: PartitionState, row: Row): void {
  forgetTake(state, row);
  failTuple(state, row, { reason: 'the claim has timed out', isCrash: true });
}

/**
 * Ends the claims of a session that has ended, and returns their rows, sorted by age. The tuples
 * wait until they can return to the space.
 */
export function loseClaims(state: PartitionState, session: SessionId): Row[] {
  const { tuples, jobs } = state;
  const { rows } = tuples;
  const lost: Row[] = [];
  const claims = [...jobs.claimedBy(session)];
  for (const row of claims.sort((a, b) => rows.counter(a) - rows.counter(b))) {
    const job = jobs.get(row) ?? noClaim;
    if (job.isDetached) {
      jobs.set(row, { ...job, session: 0, sequence: 0 });
      continue;
    }
    const { failuresMax, crashesMax } = job;
    tuples.setState(row, 'handed');
    jobs.set(row, { ...unclaimed(job), failuresMax, crashesMax, isLost: true });
    lost.push(row);
  }
  return lost;
}

/** The client has closed the take before it got the tuple, so returning it is not a failure. */
export function unclaim(state: PartitionState, row: Row): void {
  if (!state.tuples.rows.isClaimed(row)) return;
  state.tuples.setState(row, 'handed');
  endClaim(state, row);
}

/**
 * Returns why a result of these steps cannot be stored, or undefined. Steps of one request can belong
 * to the same tuple.
 */
export function stepsRejection(
  { tuples, jobs }: Pick<PartitionState, 'tuples' | 'jobs'>,
  claims: readonly SettledClaim[],
): RequestRejection | undefined {
  const steps = new Map<TupleId, readonly Step[]>();
  for (const { tuple, settlement } of claims) {
    if (settlement.kind !== 'step') continue;
    const others = steps.get(tuple) ?? jobs.get(tuples.rowOf(tuple))?.steps ?? [];
    const all = withStep(others, settlement);
    const problem = stepsProblem(all);
    if (problem !== undefined) return problem;
    steps.set(tuple, all);
  }
  return undefined;
}

/**
 * E6 `SETTLE`: ends or extends claims, each one independently. The result lists those that no
 * longer exist.
 */
export function settle(state: PartitionState, { space, claims }: SettleCommand): SettledResult {
  const lost: number[] = [];
  const outboxMessages: OutboxMessagePlace[] = [];
  for (const [position, claimed] of claims.entries()) {
    const sent = settleOne(state, space, claimed);
    if (sent === 'lost') lost.push(position);
    else outboxMessages.push(...sent);
  }
  return { kind: 'settled', lost, outboxMessages };
}

/** Settles one claim. Returns where its results for other partitions are in the outbox. */
function settleOne(
  state: PartitionState,
  space: SpaceId,
  claimed: SettledClaim,
): readonly OutboxMessagePlace[] | 'lost' {
  const { settlement, joined: { claims: joined } = noneJoined } = claimed;
  const row = rowWith(state, space, claimed);
  if (row === noRow) {
    // J2: the claim has ended, here or in another partition, so those that have joined it end.
    if (settlement.kind === 'release' && !state.isClaimed(claimed))
      releaseJoined(state, space, [claimed, ...joined]);
    return 'lost';
  }
  if (!state.tuples.rows.isClaimed(row)) {
    if (settlement.kind !== 'release') return 'lost';
    // J2: a client can let claims join a tuple that is not claimed.
    if (joined.length > 0) releaseJoined(state, space, [claimed, ...joined]);
    if (joined.length > 0 || !canRevive(state, row)) return 'lost';
    revive(state, row, settlement.retryMs);
    return nothingSent;
  }
  // J1: a joined claim ends only with the one that it has joined.
  if (state.jobs.joined.has(row)) return 'lost';
  switch (settlement.kind) {
    case 'complete':
      return complete(state, row, claimed, settlement);
    case 'fail':
      forgetTake(state, row);
      failTuple(state, row, settlement);
      return returnJoined(state, space, claimed);
    case 'release':
      forgetTake(state, row);
      releaseTuple(state, row, settlement.retryMs);
      return returnJoined(state, space, claimed);
    case 'extend':
      state.tuples.extend(row, endOf(state.timestampMs, settlement.timeoutMs));
      return nothingSent;
    case 'step':
      keepStep(state, row, settlement);
      state.eventLog.addChanged(state, row);
      return nothingSent;
    default:
      return unreachable(settlement);
  }
}

function keepStep({ jobs, finished, timestampMs }: PartitionState, row: Row, step: Step): void {
  const job = jobs.get(row) ?? noClaim;
  // Copy the result, because the memory of the entry is reused.
  const own = {
    ...step,
    result: step.result?.slice(),
    ...(finished.keeps(row) && { atMs: timestampMs }),
  };
  jobs.set(row, { ...job, steps: withStep(job.steps, own) });
}

const nothingSent: readonly OutboxMessagePlace[] = [];
const noneJoined: JoinedClaims = { claims: [] };

/** The row of a tuple in this space, if it still has this revision. */
function rowWith(state: PartitionState, space: SpaceId, { tuple, revision }: ClaimKey): Row {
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
  state: PartitionState,
  row: Row,
  claimed: SettledClaim,
  { tuples, outboxMessages }: CompleteClaim,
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
  completeTuples(state, space, rows, tuples);
  const sent = outboxMessages.map(({ partition, tuples: results }) => {
    const completed = elsewhere.delete(partition) ? { claims } : undefined;
    return state.outbox.add(partition, { space, tuples: results, completed });
  });
  for (const partition of elsewhere)
    sent.push(state.outbox.add(partition, { space, tuples: [], completed: { claims } }));
  if (returned === undefined) return sent;
  return [...sent, ...returnJoined(state, space, { ...claimed, joined: returned })];
}

/** J1: the tuples of joined claims return to the space. This is not a failure. */
function returnJoined(
  state: PartitionState,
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
  { partition: self }: PartitionState,
  { tuple, revision, joined: { claims: joined } = noneJoined }: SettledClaim,
): {
  readonly claims: readonly ClaimKey[];
  readonly here: readonly ClaimKey[];
  readonly elsewhere: Set<PartitionId>;
} {
  const elsewhere = new Set(joined.map((each) => partitionOf(each.tuple)));
  elsewhere.delete(self);
  const here = joined.filter((each) => partitionOf(each.tuple) === self);
  return { claims: [{ tuple, revision }, ...joined], here, elsewhere };
}

/**
 * The rows of this partition whose claims end together. Leaves out those that have ended, those of
 * other spaces, and those that have joined a claim which is not among them.
 */
function endingRows(
  state: PartitionState,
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
    if (!state.isClaimed(claimed) || rows.space(row) !== space) continue;
    const anchor = state.jobs.get(row)?.anchor;
    if (anchor === undefined || isNamed(anchor)) ending.add(row);
  }
  return ending;
}

/** Removes claimed tuples, unless a result takes their place, and writes the other results. */
function completeTuples(
  state: PartitionState,
  space: SpaceId,
  rows: ReadonlySet<Row>,
  results: readonly NewTuple[],
): void {
  let others = results;
  for (const row of rows) {
    const id = state.tuples.idOf(row);
    const result = others.find(({ replaces }) => replaces === id);
    if (result === undefined || !staysInPlace(state, row, result)) completeTuple(state, row);
    else {
      replaceClaimed(state, row, result);
      others = others.filter((other) => other !== result);
    }
  }
  for (const tuple of others) writeResult(state, space, tuple);
}

/** Gives a claimed tuple new content, and returns it to the space. */
function replaceClaimed(
  state: PartitionState,
  row: Row,
  { bytes, leaseMs, delayMs = 0 }: NewTuple,
): void {
  const { tuples, timestampMs } = state;
  const old = tuples.kept(row);
  const leaseEndMs =
    leaseMs === undefined ? tuples.rows.leaseEndMs(row) : endOf(timestampMs, leaseMs);
  forgetTake(state, row);
  tuples.replace(row, { revision: state.appliedIndex, bytes, leaseEndMs });
  state.eventLog.add('replaced', state, row, old);
  releaseTuple(state, row, delayMs);
}

function releaseJoined(state: PartitionState, space: SpaceId, claims: readonly ClaimKey[]): void {
  for (const row of endingRows(state, space, claims)) {
    forgetTake(state, row);
    releaseTuple(state, row, 0);
  }
}

function completeTuple(state: PartitionState, row: Row): void {
  forgetTake(state, row);
  state.eventLog.add('completed', state, row);
  state.finished.add(row, 'completed');
  removeTuple(state, row);
}

/** Whether a tuple has failed, and is dead or waits for its next attempt. */
function canRevive({ tuples: { rows }, timestampMs }: PartitionState, row: Row): boolean {
  if (rows.leaseEndMs(row) <= timestampMs) return false;
  if (rows.state(row) === 'dead') return true;
  return rows.state(row) === 'delayed' && rows.failures(row) > 0;
}

/**
 * Gives a failed tuple new attempts, after a pause if `retryMs` is not 0. In an ordered group, a dead
 * tuple returns to its old place if that is free. A delayed one has kept its place.
 */
function revive(state: PartitionState, row: Row, retryMs: number): void {
  const { tuples, groups, jobs, takeLimits } = state;
  const { rows } = tuples;
  rows.clearFailures(row);
  rows.setRevision(row, state.appliedIndex);
  const { steps, schedule, stop, trace, attempts } = jobs.get(row) ?? noClaim;
  jobs.set(row, { ...noClaim, steps, schedule, stop, trace, attempts });
  const group = rows.state(row) === 'dead' ? rows.group(row) : 0;
  const isLimited = retryMs === 0 && !takeLimits.admits(rows.limitGroup(row), false);
  const mustWait = isLimited || (group > 0 && groups.isBusy(group));
  const next = retryMs === 0 ? 'ready' : 'delayed';
  const dueMs = endOf(state.timestampMs, retryMs === 0 && mustWait ? undefined : retryMs);
  tuples.setState(row, mustWait ? 'queued' : next, dueMs);
  if (group > 0) groups.join(row);
  state.eventLog.add('returned', state, row);
}

/** The claim ends, so the take that claimed the tuple needs no receipt any more. */
export function forgetTake(state: PartitionState, row: Row): void {
  const { session, sequence } = state.jobs.get(row) ?? noClaim;
  if (session === 0 || sequence === 0) return;
  state.sessions.receive(session, sequence, row, handedBytes(state.tuples.rows.size(row)));
}

/** Writes a result. That of a schedule is left out while its last tuple is unfinished (semantics 11.4). */
function writeResult(state: PartitionState, space: SpaceId, tuple: NewTuple): void {
  const { tuples, jobs, timestampMs } = state;
  const { schedule } = tuple;
  for (const row of schedule === undefined ? [] : jobs.scheduledBy(space, schedule))
    if (tuples.rows.state(row) !== 'dead' && tuples.rows.leaseEndMs(row) > timestampMs) return;
  const { id } = writeTuple(state, space, tuple);
  if (schedule !== undefined) jobs.set(tuples.rowOf(id), { ...noClaim, schedule });
}

/**
 * D1: writes tuples from another partition, and ends joined claims. Skips outbox messages that are
 * already written, because the sender repeats them until it gets a confirmation.
 */
export function deliver(state: PartitionState, { from, outboxMessages }: DeliverCommand): void {
  for (const { number, space, tuples, completed, returned } of outboxMessages) {
    if (number <= state.outbox.receivedFrom(from)) continue;
    state.outbox.receive(from, number);
    if (state.dropped.has(space)) continue;
    completeTuples(state, space, endingRows(state, space, completed?.claims ?? []), tuples);
    if (returned !== undefined) releaseJoined(state, space, returned.claims);
  }
}
