/**
 * Keeps tuples for a call that is about to use them (protocol Q2): the offer of a take, the reads of a transaction, or the
 * matches of a woken waiter. Reservations affect only the order, never correctness, so a costly lookup can stop early.
 */
import { equalBytes, type Template } from '@tuplet/proto';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import { SetMap } from '../../../base/set-map.ts';
import type { Effect } from '../../../schema/gen/log.ts';
import type { Footprint } from '../../partition/store/intents.ts';
import { LockMatcher } from '../../partition/store/lock-matcher.ts';
import type { Row } from '../../partition/store/rows.ts';
import type { TupleStore } from '../../partition/store/tuple-store.ts';
import { isBefore, type Ranked } from '../search/ranked-list.ts';
import type { SortedRange } from '../search/sorted-range.ts';
import type { Locks } from './locks.ts';

/** What a reservation keeps others from changing. */
export interface Scope {
  readonly tuples: readonly TupleId[];
  /** The hashes of the keys that have no tuple. */
  readonly absentHashes: ReadonlySet<number>;
  readonly templates: readonly Template[];
  /** Limits one of the templates to its first matches. */
  readonly range?: SortedRange | undefined;
}

/** The waiter that a reservation was made for. */
export interface WokenWaiter extends Ranked {
  /** Whether its transaction has run here since. Until then, it may need the worker of a later job. */
  readonly hasArrived: boolean;
  readonly takes: boolean;
  /** Whether it is an increment, which only needs an amount. */
  readonly isCounted: boolean;
  /** Whether it could still use a tuple with these contents. */
  accepts(tuple: TupleId, bytes: Uint8Array): boolean;
}

export interface Reservation {
  readonly space: SpaceId;
  /** Older calls pass it. With 0, none does. */
  age: number;
  /** Orders it among the takes. */
  serial: number;
  readonly scope: Scope;
  /** The tuples that it will take, which it locks. Undefined if it only reads or changes them. */
  readonly taken: readonly TupleId[] | undefined;
  /** When it lapses, in monotonic ms. */
  endMs: number;
  /** See `Contender`. */
  readonly owner: number | undefined;
  readonly waiter: WokenWaiter | undefined;
  /** T4: set for a plain read, which only needs an instant without intents. Every other call passes it. */
  readonly stopsOnlyIntents: boolean | undefined;
  onEnd: ((hasLapsed: boolean) => void) | undefined;
}

/** A transaction or a change that may want what is reserved. */
export interface Contender {
  readonly age: number;
  /** Identifies it through all its runs, once it has waited. */
  readonly owner?: number | undefined;
  /** Its place in wait queues, once it has waited. */
  readonly rank?: Ranked | undefined;
  /** Whether it has a reservation as a woken waiter. `age` is then that of the reservation. */
  readonly isServed?: boolean;
  /** Whether it asks with a verb that stands in the wait queue. */
  readonly isQueued?: boolean;
}

/** Whether a call must leave a reservation alone. */
export type IsAhead = (reservation: Reservation) => boolean;

/** Q3: a transaction that has waited is ranked by its place, even in other queues. All others are ranked by age. */
export function aheadOf({ age, owner, rank, isServed, isQueued }: Contender): IsAhead {
  return ({ waiter, owner: itsOwner, age: itsAge }) => {
    if (owner !== undefined && owner === itsOwner) return false;
    if (waiter === undefined || isServed) return itsAge < age;
    return rank === undefined ? isQueued === true || itsAge < age : isBefore(waiter, rank);
  };
}

export const noScope: Scope = { tuples: [], absentHashes: new Set(), templates: [] };

/** What reservations need of their leader. */
interface ReservationContext {
  readonly state: { readonly tuples: TupleStore };
  readonly locks: Locks;
  nextSerial(): number;
}

type Options = Pick<Reservation, 'space' | 'age' | 'scope' | 'endMs'> &
  Partial<Pick<Reservation, 'taken' | 'owner' | 'waiter' | 'stopsOnlyIntents' | 'onEnd'>>;

export class Reservations {
  readonly #context: ReservationContext;
  readonly #all = new Set<Reservation>();
  readonly #byTuple = new SetMap<TupleId, Reservation>();
  /** Those of increments. A record can have thousands, and other increments need not look at them. */
  readonly #counted = new SetMap<TupleId, Reservation>();
  /** Those of templates or absent keys, by space. Each call is compared with all of them. */
  readonly #broad = new SetMap<SpaceId, Reservation>();
  /** Those that stop only intents, by space. */
  readonly #againstIntents = new SetMap<SpaceId, Reservation>();

  constructor(context: ReservationContext) {
    this.#context = context;
  }

  get count(): number {
    return this.#all.size;
  }

  /** Whether any reservation does more than lock tuples. */
  get hasScopes(): boolean {
    return (
      this.#byTuple.size + this.#counted.size + this.#broad.size + this.#againstIntents.size > 0
    );
  }

  has(taker: object | undefined): taker is Reservation {
    return this.#all.has(taker as Reservation);
  }

  add(options: Options): Reservation {
    const { space, age, scope, taken, endMs, owner, waiter, stopsOnlyIntents, onEnd } = options;
    const serial = this.#context.nextSerial();
    const reservation = {
      space,
      age,
      serial,
      scope,
      taken,
      endMs,
      owner,
      waiter,
      stopsOnlyIntents,
      onEnd,
    };
    this.#all.add(reservation);
    for (const tuple of scope.tuples) this.#indexOf(reservation).add(tuple, reservation);
    if (stopsOnlyIntents) this.#againstIntents.add(space, reservation);
    else if (scope.templates.length + scope.absentHashes.size > 0)
      this.#broad.add(space, reservation);
    this.lock(reservation);
    return reservation;
  }

  /** Locks its tuples, except those that another call has. */
  lock(reservation: Reservation): void {
    const { locks } = this.#context;
    const free = reservation.taken?.filter((tuple) => !locks.isTaken(tuple));
    if (free !== undefined && this.#all.has(reservation)) locks.take(reservation, free);
  }

  /** Returns false if it has ended before. */
  end(reservation: Reservation, hasLapsed = false): boolean {
    if (!this.#all.delete(reservation)) return false;
    const { locks } = this.#context;
    const { space, scope, taken, waiter } = reservation;
    for (const tuple of scope.tuples) this.#indexOf(reservation).delete(tuple, reservation);
    (reservation.stopsOnlyIntents ? this.#againstIntents : this.#broad).delete(space, reservation);
    if (taken !== undefined) locks.leave(reservation, taken);
    else if (waiter !== undefined) for (const tuple of scope.tuples) locks.release(tuple);
    locks.ended(reservation);
    reservation.onEnd?.(hasLapsed);
    return true;
  }

  tick(nowMs: number): void {
    for (const reservation of this.#all)
      if (reservation.endMs <= nowMs) this.end(reservation, true);
  }

  /** The reservations of woken increments on a record, the oldest first. */
  countedOn(tuple: TupleId): ReadonlySet<Reservation> {
    return this.#counted.get(tuple);
  }

  /** A reservation ahead that these changes would break, if any. `isIntent`: they will be prepared. */
  against(
    { space, effects, changedKeys }: Footprint,
    isAhead: IsAhead,
    isIntent = false,
  ): Reservation | undefined {
    if (!this.hasScopes) return undefined;
    const matcher = this.#matcher();
    for (const effect of effects) {
      if (effect.tuple === undefined) continue;
      const breaks = (each: Reservation): boolean => isAhead(each) && !spares(effect, each);
      const found =
        find(this.#byTuple.get(effect.tuple), breaks, matcher) ??
        (effect.kind === 'increment'
          ? undefined
          : find(this.#counted.get(effect.tuple), isAhead, matcher));
      if (found !== undefined) return found;
    }
    const collides = (scope: Scope, broad: LockMatcher): boolean => {
      broad.count(changedKeys.length);
      return (
        changedKeys.some((key) => scope.absentHashes.has(key)) ||
        effects.some((effect) =>
          covers(
            scope,
            (templates) => broad.matchesEffects(templates, [effect]),
            (range) => range.excludesEffect(effect),
          ),
        )
      );
    };
    return (
      this.#findBroad(this.#broad.get(space), isAhead, collides) ??
      (isIntent ? this.#findBroad(this.#againstIntents.get(space), isAhead, collides) : undefined)
    );
  }

  /** A reservation ahead on the same tuple, key or template, if any. Both transactions probably want to change it. */
  onSame(space: SpaceId, wanted: Scope, isAhead: IsAhead): Reservation | undefined {
    if (!this.hasScopes) return undefined;
    const matcher = this.#matcher();
    for (const tuple of wanted.tuples) {
      const found = find(this.#byTuple.get(tuple), isAhead, matcher);
      if (found !== undefined) return found;
    }
    return this.#findBroad(this.#broad.get(space), isAhead, (scope, broad) => {
      broad.countBytes(scope.templates.reduce((sum, { start, end }) => sum + end - start, 0));
      return (
        [...scope.absentHashes].some((key) => wanted.absentHashes.has(key)) ||
        scope.templates.some((one) => wanted.templates.some((other) => areEqual(one, other)))
      );
    });
  }

  /** A reservation that keeps a take from a tuple without locking it, if any. */
  onTuple(row: Row, isAhead: IsAhead): Reservation | undefined {
    if (!this.hasScopes) return undefined;
    const { tuples } = this.#context.state;
    const tuple = tuples.idOf(row);
    const matcher = this.#matcher();
    return (
      find(this.#byTuple.get(tuple), (each) => !each.taken && isAhead(each), matcher) ??
      find(this.#counted.get(tuple), isAhead, matcher) ??
      this.#findBroad(this.#broad.get(tuples.rows.space(row)), isAhead, (scope, broad) =>
        coversRow(scope, row, broad),
      )
    );
  }

  /** A reservation of a waiter that reads or takes this tuple, if one passes the test. */
  ofWaiter(tuple: TupleId, test: IsAhead): Reservation | undefined {
    const all = this.#byTuple.get(tuple);
    if (all.size === 0) return undefined;
    return find(all, (each) => each.waiter !== undefined && test(each), this.#matcher());
  }

  #indexOf({ waiter }: Reservation): SetMap<TupleId, Reservation> {
    return waiter?.isCounted ? this.#counted : this.#byTuple;
  }

  #matcher(): LockMatcher {
    return new LockMatcher(this.#context.state.tuples);
  }

  #findBroad(
    all: ReadonlySet<Reservation>,
    isAhead: IsAhead,
    collides: (scope: Scope, matcher: LockMatcher) => boolean,
  ): Reservation | undefined {
    const matcher = this.#matcher();
    for (const reservation of all) {
      const { absentHashes, templates } = reservation.scope;
      matcher.count(1 + absentHashes.size + templates.length);
      const isFound = isAhead(reservation) && collides(reservation.scope, matcher);
      if (matcher.isExhausted) break;
      if (isFound) return reservation;
    }
    return undefined;
  }
}

/** Whether a tuple is among the matches that a scope protects. */
export function coversRow(scope: Scope, row: Row, matcher: LockMatcher): boolean {
  return covers(
    scope,
    (templates) => matcher.matchesRow(templates, row),
    (range) => range.excludesRow(row),
  );
}

function covers(
  { templates, range }: Scope,
  matches: (templates: readonly Template[]) => boolean,
  isExcluded: (range: SortedRange) => boolean,
): boolean {
  if (!matches(templates)) return false;
  if (range === undefined || !isExcluded(range)) return true;
  return matches(templates.toSpliced(templates.indexOf(range.template), 1));
}

/** Whether a change can ignore a reservation: its waiter has not read the tuple yet, and the new contents still match. */
function spares({ tuple, contents }: Effect, { waiter }: Reservation): boolean {
  if (tuple === undefined || contents === undefined) return false;
  return waiter?.hasArrived === false && waiter.accepts(tuple, contents.bytes);
}

function find(
  all: ReadonlySet<Reservation>,
  test: IsAhead,
  matcher: LockMatcher,
): Reservation | undefined {
  for (const reservation of all) {
    matcher.count(1);
    if (matcher.isExhausted) return undefined;
    if (test(reservation)) return reservation;
  }
  return undefined;
}

function areEqual(one: Template, other: Template): boolean {
  return equalBytes(one.bytes, one.start, one.end, other.bytes, other.start, other.end);
}
