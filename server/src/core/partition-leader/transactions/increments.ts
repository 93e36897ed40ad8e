/** Keeps the increments of a commit from passing the waiters of their records (protocol Q3, Q6). */
import { decodeValue, type Template } from '@tuplet/proto';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import type { IncrementAction, PartChange, StoredRejection } from '../../../schema/gen/log.ts';
import { rejected } from '../../../schema/rejections.ts';
import { noRow, type Row } from '../../partition/store/rows.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { demandOf } from '../wait-queue/lane.ts';
import { type Amount, plus } from '../wait-queue/pending-amounts.ts';
import { aheadOf, type Reservation } from '../wait-queue/reservations.ts';
import { amountOf, matches, namesStrictTag, withoutBounds } from '../waiters/needs.ts';
import type { Visitor, WaitingTransactions } from '../waiters/waiting-transactions.ts';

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
    return (row, { willWait, template }) =>
      !willWait || !this.#waiters.isPromised(visitor, row, template);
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
    const sums = new Map<string, number>();
    for (const { action, target, position } of changes) {
      if (action.kind !== 'increment' || target === undefined) continue;
      const { template, field, willWait } = action;
      const row = state.tuples.rowOf(target);
      const earlier = { field, delta: sums.get(`${target} ${field}`) ?? 0 };
      sums.set(`${target} ${field}`, earlier.delta + deltaOf(action));
      if (willWait) {
        if (!waiters.isPromised(visitor, row, template, earlier)) continue;
        return { ...mustWait(this.#context, space, template, earlier.delta), position };
      }
      // As with `TryAcquire` of a fair semaphore.
      const demand = waitQueue.isStrict(row) && usesUp(action) ? demandOf(template) : 0n;
      if (demand !== 0n && waiters.isKeptFrom(visitor, row, demand))
        return { ...rejected('no-match'), position };
      if (!waiters.hasRoom(visitor, row, template, earlier))
        return [...reservations.countedOn(target)].find(aheadOf({ ...visitor, isQueued: true }));
    }
    return undefined;
  }

  get #hasRivals(): boolean {
    return this.#waiters.count > 0;
  }
}

/** Whether an increment moves its field towards a bound of its own template. */
function usesUp(action: IncrementAction): boolean {
  const side = (deltaOf(action) < 0 ? 2n : 4n) << BigInt(2 * action.field);
  return (demandOf(action.template) & side) !== 0n;
}

function deltaOf({ delta }: IncrementAction): number {
  return amountOf(decodeValue(delta));
}

/** What these changes add to stored records, except to one whose amount is already reserved. */
export function amountsOf(changes: readonly PartChange[], reserved?: TupleId): Amount[] {
  const amounts: Amount[] = [];
  for (const { action, target } of changes)
    if (action.kind === 'increment' && target !== undefined && target !== reserved)
      amounts.push({ tuple: target, field: action.field, delta: deltaOf(action) });
  return amounts;
}

/** Its values tell the router what the transaction needs. */
function mustWait(
  { state, ports }: LeaderContext,
  space: SpaceId,
  template: Template,
  earlier: number,
): StoredRejection {
  const isStrict = namesStrictTag(state, space, template);
  return rejected('must-wait', ports.timestampMs(), Number(isStrict), earlier);
}

/** Why an increment without a match fails. `before` are the planned changes that precede it, and `drafts` their rows. */
export function rejectionWithoutMatch(
  context: LeaderContext,
  space: SpaceId,
  { template, field, willWait }: IncrementAction,
  before: readonly PartChange[],
  drafts: readonly { readonly row: Row }[],
): StoredRejection {
  if (!willWait) return rejected('no-match');
  const { tuples } = context.state;
  const unbounded = withoutBounds(template);
  const own = drafts.find(({ row }) => row !== noRow && tuples.matches(row, unbounded))?.row;
  if (own === undefined) return mustWait(context, space, template, 0);
  const earlier = amountsOf(before)
    .filter((amount) => amount.tuple === tuples.idOf(own) && amount.field === field)
    .reduce((sum, { delta }) => sum + delta, 0);
  // If other changes of the transaction break the condition, no wait can help.
  return matches(template, plus(tuples.bytesOf(own), field, earlier))
    ? rejected('no-match')
    : mustWait(context, space, template, earlier);
}
