/**
 * Limits the memory that a node holds for a space besides its tuples (thresholds.md). Only leaders
 * decide with these numbers, so replicas need not agree on them. See decision 0008.
 */

import type { SpaceId } from '../../../base/ids.ts';
import type { Change, Mutate } from '../../../schema/gen/coordination.ts';
import type { SpaceQuotas } from '../../../schema/gen/map.ts';
import type { RequestRejection } from '../../../schema/rejections.ts';
import { claimExists } from '../../partition/jobs/job-life.ts';
import { writtenTupleBytes } from '../../partition/sessions/sessions.ts';
import type { LeaderBasics } from './leader-basics.ts';

/**
 * The budget of a space is its quota of bytes, but at least this many bytes. Idle clients leave their last
 * results behind, and those of several must fit even if the tuples are large.
 */
export const budgetBytesMin: number = 16 * 1_048_576;
/** Steps and reasons can use this multiple of the budget, so that work can be finished. */
const workShare = 2;
/** The oldest open operation of a session can always store a result of this size, in bytes. */
const smallResultBytes = 1_024;
/** How many characters of a reason remain if a space has no room for it. */
const shortReasonLength = 16;

/** The budgets of the spaces that have a quota of bytes. Other spaces have no limit. */
export class Budgets {
  readonly #context: LeaderBasics;

  constructor(context: LeaderBasics) {
    this.#context = context;
  }

  /** Each partition's share of the budget, in bytes. Infinity if there is no limit. */
  shareBytes(space: SpaceId): number {
    return Math.floor(this.budgetBytes(space) / this.#context.ports.map.lineage.partitions.length);
  }

  /** Returns why a change does not fit into the budget of its space, or undefined. */
  rejection({ operation, change }: Mutate): RequestRejection | undefined {
    const { state, ports } = this.#context;
    const { space } = change;
    const budget = this.budgetBytes(space);
    const held = budget === Number.POSITIVE_INFINITY ? 0 : ports.heldFor(space);
    if (held < budget) return undefined;
    const rejection = hasStep(change) ? this.rejectionOfSteps(space) : undefined;
    if (rejection !== undefined || operation?.kind !== 'session') return rejection;
    // A session frees its results only after its oldest operation is answered. So that operation
    // must not be rejected because of them, nor because of its results in other partitions, which
    // learn of the new low watermark later.
    const isOldest = operation.sequence === operation.lowWatermark;
    if (isOldest && this.#resultBytes(change) <= smallResultBytes) return undefined;
    const own = isOldest ? state.sessions.heldBy(operation.session, space) : 0;
    // Only results count here, because no session can free the steps and failures of other jobs.
    const here = state.sessions.heldFor(space);
    if (held - own < budget || here - own < this.shareBytes(space)) return undefined;
    const message = overBudget(held, budget, 'send fewer changes at a time, close idle clients');
    return { reason: 'SESSION_BUSY', message };
  }

  /** Returns why the jobs of a space can store no more steps, or undefined. */
  rejectionOfSteps(space: SpaceId): RequestRejection | undefined {
    const [held, max] = [this.#context.ports.heldFor(space), workShare * this.budgetBytes(space)];
    if (held < max) return undefined;
    return {
      reason: 'SPACE_FULL',
      message: overBudget(held, max, 'finish or remove jobs that have steps'),
    };
  }

  /**
   * Call it for each change. The results of request ids can use as much as the budget. Beyond that, the
   * oldest ones go, because no client can free them, and rejecting changes would stop workers for minutes.
   */
  makeRoom({ operation: request }: Mutate): void {
    if (request?.kind !== 'request') return;
    const { state, ports } = this.#context;
    const { space } = request;
    if (state.requests.heldFor(space) < this.shareBytes(space)) return;
    if (ports.requestBytesFor(space) < this.budgetBytes(space)) return;
    this.#context.apply({ kind: 'forget-requests', request });
  }

  /** A job must always be able to fail or be cancelled. If its space has no room, the reason is cut off instead. */
  fittingReason(space: SpaceId, reason: string): string {
    if (reason.length <= shortReasonLength) return reason;
    if (this.#context.ports.heldFor(space) < workShare * this.budgetBytes(space)) return reason;
    return `${[...reason].slice(0, shortReasonLength).join('')}...`;
  }

  /** In bytes. Infinity if there is no limit. */
  budgetBytes(space: SpaceId): number {
    return budgetOf(this.#context.ports.map.quotas.get(space));
  }

  /** Approximate size of the lists in the result of a change, in bytes. */
  #resultBytes(change: Change): number {
    if (change.kind === 'write') return change.tuples.length * writtenTupleBytes;
    if (change.kind === 'commit' && change.isBatch)
      return change.parts.reduce((sum, { changes }) => sum + 8 * changes.length, 0);
    if (change.kind !== 'settle') return 0;
    return (
      8 *
      change.claims.filter((claim) => !claimExists(this.#context.state, change.space, claim)).length
    );
  }
}

/** The budget of a space with these quotas, in bytes. Infinity if there is no limit. */
export function budgetOf(quotas: SpaceQuotas | undefined): number {
  const bytesMax = quotas?.bytesMax ?? 0;
  return bytesMax === 0 ? Number.POSITIVE_INFINITY : Math.max(budgetBytesMin, bytesMax);
}

function overBudget(held: number, max: number, fix: string): string {
  return `the node holds ${held} bytes of results, steps and failures for the space, limit ${max}; ${fix}, or raise the quota with \`tuplet space set NAME --max-bytes NUMBER\``;
}

function hasStep(change: Change): boolean {
  if (change.kind === 'settle') return change.claims.some(({ settlement }) => 'name' in settlement);
  if (change.kind !== 'commit') return false;
  return change.parts.some(({ changes }) =>
    changes.some(({ action }) => action.kind === 'claim' && action.step),
  );
}
