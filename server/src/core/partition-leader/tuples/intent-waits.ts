/**
 * Lets a read wait for an instant when no intent can change its matches (protocol T4). An intent may have committed, and
 * other calls may have acted on that. A read that ignored it would see their changes without the commit.
 */
import type { Template } from '@tuplet/proto';
import { type CallId, callKey, type RouterId, type SpaceId } from '../../../base/ids.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { awaitIntents } from '../context/park-call.ts';
import type { SearchCaller } from '../search/searches.ts';
import { noScope, type Reservation } from '../wait-queue/reservations.ts';
import { ageOfNow } from './change-proposer.ts';

/** A read delays new intents for at most this long at a time, in ms, even if the home of an intent is down. */
const reservationMsMax = 2_000;

/** What a read depends on. */
export interface IntentWait {
  readonly caller: SearchCaller;
  readonly space: SpaceId;
  readonly template: Template;
  /** Ranks the read among transactions. Set by its first wait. */
  age?: number;
}

export type WaitEnd = 'unlocked' | 'timed-out' | 'cancelled';

/** A wait that has begun. */
interface OpenWait {
  readonly serial: number;
  readonly read: IntentWait;
  readonly done: (end: WaitEnd) => void;
}

export class IntentWaits {
  readonly #context: LeaderContext;
  /** By router and call. */
  readonly #open = new Map<string, OpenWait>();
  /** The reservations, by the same keys. Each outlasts its wait, because the read may need several turns to answer. */
  readonly #reservations = new Map<string, Reservation>();

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  /**
   * Waits for the intents that exist now. The caller must then look for new ones. From its second wait on, a read
   * keeps new ones away from its matches, so that steady commits cannot starve it.
   */
  wait(read: IntentWait, done: (end: WaitEnd) => void): void {
    const { caller, age } = read;
    const key = callKey(caller.router, caller.call);
    read.age ??= ageOfNow(this.#context);
    // A router can resend a call.
    this.#end(key, 'cancelled');
    const serial = this.#context.nextSerial();
    this.#open.set(key, { serial, read, done });
    if (age !== undefined) this.#reserve(key, read, age);
    this.#park(key, serial);
  }

  #reserve(key: string, { space, template }: IntentWait, age: number): void {
    const { reservations, nowMs } = this.#context;
    const reservation = reservations.add({
      space,
      age,
      scope: { ...noScope, templates: [template] },
      endMs: nowMs + reservationMsMax,
      stopsOnlyIntents: true,
      onEnd: () => this.#reservations.delete(key),
    });
    this.#reservations.set(key, reservation);
  }

  /** The parked functions know only the key, so that a cancelled read frees its memory at once. */
  #park(key: string, serial: number): void {
    const open = this.#open.get(key);
    if (open?.serial !== serial) return;
    const { read } = open;
    const intents = this.#context.state.intents.changersOf(read.space, read.template);
    const ending = (end: WaitEnd) => (): void => {
      if (this.#open.get(key)?.serial === serial) this.#end(key, end);
    };
    const age = this.#reservations.get(key)?.age ?? Number.POSITIVE_INFINITY;
    awaitIntents(this.#context, intents, age, ending('unlocked'), ending('timed-out'));
  }

  /** Also call it when a read has been answered, or waits for matches again. */
  cancel(router: RouterId, call: CallId): void {
    const { pausedSearches } = this.#context;
    if (this.#open.size + this.#reservations.size + pausedSearches.count === 0) return;
    const key = callKey(router, call);
    pausedSearches.drop(key);
    this.#end(key, 'cancelled');
  }

  /** A reservation that has outlasted its wait lapses by itself. */
  dropRouter(router: RouterId): void {
    for (const { read } of this.#open.values())
      if (read.caller.router === router) this.cancel(router, read.caller.call);
  }

  #end(key: string, end: WaitEnd): void {
    const [open, reservation] = [this.#open.get(key), this.#reservations.get(key)];
    if (reservation !== undefined && end !== 'unlocked')
      this.#context.reservations.end(reservation);
    this.#open.delete(key);
    open?.done(end);
  }
}
