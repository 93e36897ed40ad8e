/** Applies what workers say about their claims (protocol E6), and what other partitions send (D1). */

import { unreachable } from '../../base/assert.ts';
import type { SpaceId, TupleId } from '../../base/ids.ts';
import type {
  ClaimKey,
  DeliverCommand,
  SettleCommand,
  SettledClaim,
  Settlement,
  Step,
  StoredRejection,
} from '../../schema/gen/log.ts';
import type { SettledResult } from '../../schema/gen/results.ts';
import type { GridParts } from './grid/definition-table.ts';
import { resolve } from './jobs/apply-effects.ts';
import {
  beginWait,
  canRevive,
  endDelay,
  failJob,
  forgetTake,
  interruption,
  isWaiting,
  keepStep,
  redriveWait,
  releaseJob,
  reviveJob,
} from './jobs/job-life.ts';
import { changedStep, isStepCheck, stepOfWait, stepsProblem, withStep } from './jobs/steps.ts';
import { forward, receiveWait } from './splits/forward.ts';
import type { SplitParts } from './splits/split-parts.ts';
import { endOf } from './store/deadlines.ts';
import { noRow, type Row } from './store/rows.ts';
import { writeTuple } from './tuples/write.ts';

type SettleParts = GridParts & Pick<SplitParts, 'family'>;

const release: Settlement = { kind: 'release', retryMs: 0 };

/**
 * Returns why one of these steps does not fit into its job, or undefined. Steps of one request
 * can belong to the same tuple.
 */
export function stepsRejection(
  state: SettleParts,
  { space, claims }: SettleCommand,
): StoredRejection | undefined {
  const { tuples, jobs } = state;
  const steps = new Map<TupleId, readonly Step[]>();
  for (const claimed of claims) {
    const { tuple, settlement } = claimed;
    if (!('name' in settlement) || settlement.name === '') continue;
    const row = rowWith(state, space, claimed);
    if (row === noRow) continue;
    const job = jobs.of(row);
    const others = steps.get(tuple) ?? job.steps;
    const step: Step =
      settlement.kind === 'wait'
        ? stepOfWait(settlement)
        : { result: undefined, ...settlement, kind: 'step' };
    const stored = others.find(({ name }) => name === step.name);
    const change = stored && changedStep(stored, step, state.tuples.comparisons);
    if (change !== undefined) return change;
    if (isStepCheck(settlement)) continue;
    const all = withStep(others, step);
    const problem = stepsProblem(tuples.rows.size(row), all, job.ending?.hasBegun === true);
    if (problem !== undefined) return problem;
    steps.set(tuple, all);
  }
  return undefined;
}

/** E6 `SETTLE`: ends or continues claims, each one independently. */
export function settle(state: SettleParts, { space, claims }: SettleCommand): SettledResult {
  const lost: number[] = [];
  const stopped: number[] = [];
  for (const [position, claimed] of claims.entries()) {
    const { kind } = claimed.settlement;
    const isEnding = hasBecomeEnding(state, space, claimed);
    if (isEnding) stopped.push(position);
    if (isEnding && kind === 'begin') continue;
    // Semantics 5.26: a job that has become ending must not begin a wait, so its claim is released instead.
    const isRejected = isEnding && kind === 'wait';
    const hasSettled = settleOne(
      state,
      space,
      isRejected ? { ...claimed, settlement: release } : claimed,
    );
    if (!hasSettled || isRejected) lost.push(position);
  }
  return { kind: 'settled', lost, stopped };
}

/** Whether a claim exists, and its job has become ending since it began. */
function hasBecomeEnding(state: SettleParts, space: SpaceId, claimed: ClaimKey): boolean {
  const row = rowWith(state, space, claimed);
  if (row === noRow || !state.tuples.rows.isClaimed(row)) return false;
  return interruption(state, row, state.timestampMs) !== undefined;
}

/** Settles one claim. Returns false if it has ended. */
function settleOne(state: SettleParts, space: SpaceId, claimed: SettledClaim): boolean {
  const { settlement } = claimed;
  const row = rowWith(state, space, claimed);
  if (row === noRow) return false;
  if (state.tuples.rows.isClaimed(row)) settleClaimed(state, row, settlement);
  else if (settlement.kind !== 'release') return false;
  else if (isWaiting(state, row)) redriveWait(state, row);
  else if (state.jobs.of(row).lacks !== undefined) endDelay(state, row);
  else if (canRevive(state, row)) reviveJob(state, row, settlement.retryMs);
  else return false;
  return true;
}

function settleClaimed(state: SettleParts, row: Row, settlement: Settlement): void {
  switch (settlement.kind) {
    case 'fail':
      forgetTake(state, row);
      failJob(state, row, settlement);
      return;
    case 'release':
      forgetTake(state, row);
      releaseJob(state, row, settlement);
      return;
    case 'wait':
      forgetTake(state, row);
      beginWait(state, row, settlement);
      return;
    case 'extend':
      state.tuples.extend(row, endOf(state.timestampMs, settlement.timeoutMs));
      return;
    case 'begin':
      keepStep(state, row, { ...settlement, kind: 'step', result: undefined, isOpen: true });
      return;
    case 'step':
      // Copy the result, because the memory of the entry is reused.
      if (!isStepCheck(settlement))
        keepStep(state, row, { ...settlement, result: settlement.result?.slice() });
      return;
    default:
      unreachable(settlement);
  }
}

/** The row of a tuple in this space, if it still has this revision. */
function rowWith(state: SettleParts, space: SpaceId, { tuple, revision }: ClaimKey): Row {
  const { rows } = state.tuples;
  const row = state.tuples.rowOf(tuple);
  return row !== noRow && rows.revision(row) === revision && rows.space(row) === space
    ? row
    : noRow;
}

/**
 * D1: ends intents, stores waits, and writes the events of named readers. Skips outbox messages that are already
 * applied, because the sender repeats them until it gets a confirmation.
 */
export function deliver(state: SettleParts, { from, outboxMessages }: DeliverCommand): void {
  for (const message of outboxMessages) {
    const { number, space, resolution, wait, layout = 0, isForwarded } = message;
    if (number <= state.outbox.receivedFrom(from)) continue;
    state.outbox.receive(from, number);
    if (state.dropped.has(space)) continue;
    // M8: the message was for an earlier partition with this number.
    if (layout < (state.family.birth?.layout ?? 0) && !isForwarded) continue;
    for (const tuple of forward(state, message)) writeTuple(state, space, tuple);
    if (resolution !== undefined)
      resolve(state, resolution.attempt, resolution.commits, resolution.timestampMs);
    if (wait !== undefined) receiveWait(state, wait);
  }
}
