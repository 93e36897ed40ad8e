/** Keeps the increments of a commit from passing the waiters of their records (protocol Q3, Q6). */

import { decodeValue, type Meter, type Template } from '@tuplet/proto';
import { flatMap } from '../../../base/flat-map.ts';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import type {
  EarlierIncrement,
  IncrementAction,
  PartChange,
  StoredRejection,
} from '../../../schema/gen/log.ts';
import { rejected } from '../../../schema/rejections.ts';
import { noRow, type Row } from '../../partition/store/rows.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { mayOverlap } from '../search/conditions.ts';
import { aheadOf, type Reservation } from '../wait-queue/reservations.ts';
import { demandOfIncrement } from '../wait-queue/waiter-lane.ts';
import {
  afterEarlier,
  amountOf,
  matches,
  namesStrictTag,
  withoutAmounts,
} from '../waiting-transactions/needs.ts';
import type {
  RecordRequest,
  Visitor,
  WaitingTransactions,
} from '../waiting-transactions/waiting-transactions.ts';

export class Increments {
  readonly #context: LeaderContext;
  readonly #waiters: WaitingTransactions;

  constructor(context: LeaderContext, waiters: WaitingTransactions) {
    this.#context = context;
    this.#waiters = waiters;
  }

  /** Of several matching records, a waiting increment should choose one that is not promised to others. */
  preferenceOf(visitor: Visitor): ((row: Row, action: IncrementAction) => boolean) | undefined {
    if (!this.#hasRivals) return undefined;
    return (row, action) =>
      !action.willWait || !this.#waiters.isPromised(visitor, row, requestOf(action));
  }

  /** Why planned changes must fail, or the reservation that they must wait for. Undefined if they can go on. */
  obstacleOf(
    space: SpaceId,
    visitor: Visitor,
    changes: readonly PartChange[],
  ): StoredRejection | Reservation | undefined {
    if (!this.#hasRivals) return undefined;
    const { state, waitQueue, reservations } = this.#context;
    const waiters = this.#waiters;
    const earlier = new Map<TupleId, EarlierIncrement[]>();
    for (const [at, { action, target, position }] of changes.entries()) {
      if (action.kind !== 'increment' || target === undefined) continue;
      const row = state.tuples.rowOf(target);
      const request = requestOf(action, earlier.get(target));
      earlier.set(target, [...(request.earlier ?? []), incrementOf(target, action)]);
      if (action.willWait) {
        if (!waiters.isPromised(visitor, row, request)) continue;
        const before = incrementsBefore(action, changes.slice(0, at), this.#context.comparisons);
        return { ...mustWait(this.#context, space, action, before), position };
      }
      // As with `TryAcquire` of a fair semaphore.
      const isStrict = request.demand !== 0n && waitQueue.isStrict(row);
      if (isStrict && waiters.isKeptFrom(visitor, row, request.demand, true))
        return { ...rejected('would-overtake'), position };
      if (!waiters.hasRoom(visitor, row, request))
        return [...reservations.countedOn(target)].find(aheadOf({ ...visitor, isQueued: true }));
    }
    return undefined;
  }

  get #hasRivals(): boolean {
    return this.#waiters.count > 0;
  }
}

function requestOf(action: IncrementAction, earlier?: readonly EarlierIncrement[]): RecordRequest {
  const { template, field } = action;
  return { template, demand: demandOfIncrement(template, field, deltaOf(action)), earlier };
}

function incrementOf(tuple: TupleId, { field, delta }: IncrementAction): EarlierIncrement {
  return { tuple, field, delta: decodeValue(delta) };
}

function deltaOf({ delta }: IncrementAction): number {
  return amountOf(decodeValue(delta));
}

/** A planned increment of a stored record. */
interface Planned extends EarlierIncrement {
  readonly position: number;
}

/** The increments among these changes that could choose the same record as another one. */
function incrementsBefore(
  later: IncrementAction,
  changes: readonly PartChange[],
  meter: Meter,
): Planned[] {
  const fields = flatMap(changes, ({ action }) =>
    action.kind === 'increment' ? action.field : [],
  );
  const changed = [...new Set(fields)];
  const recordsOf = ({ template, field }: IncrementAction): Template =>
    withoutAmounts(template, field, changed);
  const wanted = recordsOf(later);
  return flatMap(changes, ({ action, target, position }) =>
    action.kind === 'increment' && target && mayOverlap(recordsOf(action), wanted, meter)
      ? { ...incrementOf(target, action), position }
      : [],
  );
}

/** Its values tell the router what the transaction needs. */
function mustWait(
  { state, ports }: LeaderContext,
  space: SpaceId,
  { template }: IncrementAction,
  earlier: readonly Planned[],
): StoredRejection {
  const isStrict = namesStrictTag(state, space, template);
  const targets = flatMap(earlier, ({ position, tuple }) => [position, tuple]);
  return rejected('must-wait', ports.timestampMs(), Number(isStrict), ...targets);
}

/** Why an increment without a match fails. `before` are the planned changes that precede it, and `drafts` their rows. */
export function rejectionWithoutMatch(
  context: LeaderContext,
  space: SpaceId,
  action: IncrementAction,
  before: readonly PartChange[],
  drafts: readonly { readonly row: Row }[],
): StoredRejection {
  if (!action.willWait) return rejected('no-match');
  const { tuples } = context.state;
  const earlier = incrementsBefore(action, before, context.comparisons);
  const wouldServe = ({ row }: { readonly row: Row }): boolean =>
    row !== noRow &&
    matches(
      action.template,
      afterEarlier(earlier, tuples.idOf(row), tuples.bytesOf(row), context.comparisons),
      context.comparisons,
    );
  // If other changes of the transaction break the condition, no wait can help.
  return drafts.some(wouldServe) ? rejected('no-match') : mustWait(context, space, action, earlier);
}
