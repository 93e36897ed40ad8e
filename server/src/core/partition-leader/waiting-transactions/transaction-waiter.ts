/**
 * A transaction in the wait queue, of a call or of a job:
 *
 *     queued ──▶ reserved ──▶ its commit, its next wait or the end of its job removes it
 *       ▲  ▲        │  │
 *       │  └────────┘  ▼        an earlier waiter or a change has taken its tuples, or its workers are stalled
 *       └────────── absent      its reservation has lapsed, or its woken call is late, until its transaction runs here again
 */

import type { Meter, Template } from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import type { Query } from '../../../schema/gen/coordination.ts';
import type { ClaimKey, Need, Place } from '../../../schema/gen/log.ts';
import { templateOf } from '../../partition/jobs/wait-table.ts';
import { noRow } from '../../partition/store/rows.ts';
import type { TupleStore } from '../../partition/store/tuple-store.ts';
import { rowBytes } from '../search/comparison-costs.ts';
import type { Link, Ranked } from '../search/ranked-list.ts';
import type { SlicedSearch } from '../search/searches.ts';
import type { FairShare } from '../wait-queue/fair-shares.ts';
import { type Threshold, thresholdOf } from '../wait-queue/number-bounds.ts';
import type { Reservation, WokenWaiter } from '../wait-queue/reservations.ts';
import {
  type Demand,
  demandOf,
  demandOfIncrement,
  type Lane,
  type Service,
  type Waiter,
  wholeTuples,
} from '../wait-queue/waiter-lane.ts';
import { afterEarlier, amountOf, matches, withoutAmounts, withoutBounds } from './needs.ts';

/** Compiling a template costs as much as comparing this many bytes, and its own size. */
export const compileBytes: number = 16 * rowBytes;
/** A waiter keeps its compiled template if that needs at most this many bytes. */
const keptTemplateBytesMax = 2_048;

/** Identifies a transaction through its runs. Ids of jobs and of calls can be equal. */
export function ownerOf({ owner, isJob }: Pick<Place, 'owner' | 'isJob'>): number {
  return isJob ? owner : -owner;
}

/** Tells a transaction to run again. */
export interface Waker {
  ring(waiter: TransactionWaiter): void;
  /** The waiter has left. */
  stop(waiter: TransactionWaiter): void;
}

/** Waiters share the meter of their service, because a million can wait. */
type MeteredService = Service & { readonly meter: Meter };

export interface WaiterOptions extends Ranked {
  readonly space: SpaceId;
  /** See `ownerOf`. */
  readonly owner: number;
  /** The wait of its job. Undefined for a call. */
  readonly job: ClaimKey | undefined;
  /** Undefined if it only waits for a change of its reads. */
  readonly need: Need | undefined;
  /** Whether other partitions can have some of the matches that it needs at once. */
  readonly spansPartitions: boolean;
  /** Q5: the kind of worker that runs its job. If one job is late, its group is skipped. Undefined for a call. */
  readonly group: number | undefined;
  /** How long its transaction needs to get here after it was woken, in ms, as far as that is known. */
  readonly runMs: number;
  /** When its wait began, by the clock of a partition. Default: `sinceMs`. */
  readonly beganMs?: number | undefined;
  readonly waker: Waker;
}

interface Compiled {
  readonly template: Template;
  readonly query: Query;
  readonly demand: Demand;
}

export class TransactionWaiter implements Waiter, WokenWaiter {
  readonly space: SpaceId;
  readonly owner: number;
  readonly job: ClaimKey | undefined;
  readonly priority: number;
  readonly sinceMs: number;
  readonly serial: number;
  readonly need: Need | undefined;
  readonly spansPartitions: boolean;
  readonly group: number | undefined;
  readonly runMs: number;
  readonly waker: Waker;
  readonly service: MeteredService;
  /** When it has entered this queue, in monotonic ms. */
  readonly enteredMs: number;
  /** When its wait began, for listings. A run that ends in the same wait does not reset it. */
  beganMs: number;
  share: FairShare | undefined = undefined;
  lane: Lane | undefined = undefined;
  link: Link<Waiter> | undefined = undefined;
  reservation: Reservation | undefined = undefined;
  search: SlicedSearch | undefined = undefined;
  /** Whether something else that its transaction has read has changed. */
  isStale = false;
  isWoken = false;
  hasArrived = false;
  /** Q2: its runs cannot prolong its reservation beyond this time, in monotonic ms. Undefined before the first one. */
  turnEndMs: number | undefined = undefined;
  /** Q4: whether it has found its record, and so widened the window of its readers. */
  hasFound = false;
  isGone = false;
  /** The first tuple that it was woken for. */
  wokenFor: TupleId | undefined = undefined;
  /**
   * Q7: how long it was first in a queue that forbids overtaking, in ms. This limits how long it can keep that turn.
   * Undefined until its turn has come there.
   */
  firstMs: number | undefined = undefined;
  /** Q7: set if this is a placeholder, which blocks others but is never served. When it expires, in monotonic ms. */
  keepsUntilMs: number | undefined = undefined;
  /** Q7: the placeholders of its transaction in other queues. */
  kept: readonly TransactionWaiter[] | undefined = undefined;
  /** If it spans partitions: `fingerprintOf` the tuples that its transaction last found here. */
  seen = 0;
  /** Stops to watch its reads. */
  unwatch: (() => void) | undefined = undefined;
  #compiled: Compiled | undefined = undefined;

  constructor(options: WaiterOptions, service: MeteredService, nowMs: number) {
    this.space = options.space;
    this.owner = options.owner;
    this.job = options.job;
    this.priority = options.priority;
    this.sinceMs = options.sinceMs;
    this.serial = options.serial;
    this.need = options.need;
    this.spansPartitions = options.spansPartitions;
    this.group = options.group;
    this.runMs = options.runMs;
    this.waker = options.waker;
    this.service = service;
    this.enteredMs = Math.floor(nowMs);
    this.beganMs = options.beganMs ?? options.sinceMs;
  }

  get turn(): number | undefined {
    return this.share?.turn;
  }

  get takes(): boolean {
    return this.need?.takes === true;
  }

  get isCounted(): boolean {
    return this.need?.amount !== undefined;
  }

  /** The template of its need. */
  get template(): Template {
    return this.#compile().template;
  }

  get query(): Query {
    return this.#compile().query;
  }

  get demand(): Demand {
    return this.takes ? wholeTuples : this.#compile().demand;
  }

  /** Undefined if earlier increments of its transaction change what it needs. */
  get threshold(): Threshold | undefined {
    const amount = this.need?.amount;
    return amount?.earlier?.length ? undefined : thresholdOf(this.template, amount?.field);
  }

  accepts(tuple: TupleId, bytes: Uint8Array): boolean {
    const { meter } = this.service;
    return matches(
      this.template,
      afterEarlier(this.need?.amount?.earlier, tuple, bytes, meter),
      meter,
    );
  }

  /** Whether the record of one of its earlier increments is gone. */
  hasLostEarlier(tuples: TupleStore): boolean {
    return this.need?.amount?.earlier?.some(({ tuple }) => tuples.rowOf(tuple) === noRow) === true;
  }

  /** Frees its compiled template. A million jobs can wait, and most are never compared with a tuple. */
  shrink(): void {
    this.#compiled = undefined;
  }

  #compile(): Compiled {
    if (this.#compiled !== undefined) return this.#compiled;
    const need = present(this.need, 'only a waiter with a need has a template');
    this.service.meter.add(compileBytes + need.template.length);
    const template = templateOf(need);
    const { amount } = need;
    const query = {
      space: this.space,
      template: need.takes ? template : recordsOf(template, amount),
      min: this.spansPartitions ? 1 : need.count,
      max: need.count,
      claim: need.claim,
    };
    const demand = amount
      ? demandOfIncrement(template, amount.field, amountOf(amount.delta))
      : demandOf(template);
    const compiled = { template, query, demand };
    if (template.memoryBytes <= keptTemplateBytesMax) this.#compiled = compiled;
    return compiled;
  }
}

/** Matches the records that would serve a reader or an increment if they had enough. */
function recordsOf(template: Template, amount: Need['amount']): Template {
  if (amount === undefined) return withoutBounds(template);
  const changed = amount.earlier?.map(({ field }) => field) ?? [];
  return withoutAmounts(template, amount.field, changed);
}
