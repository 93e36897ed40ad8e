/**
 * Lets a read wait for an instant when no intent can change its matches (protocol T4). An intent may have committed, and
 * other calls may have acted on that. A read that ignored it would see their changes without the commit.
 */
import type { Template } from '@tuplet/proto';
import { merge } from '../../../base/collections.ts';
import { type CallId, callKey, type RouterId, type SpaceId } from '../../../base/ids.ts';
import { awaitIntents } from '../context/awaiting.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import type { SearchCaller } from '../search/searches.ts';
import { noScope, type Reservation } from '../wait-queue/reservations.ts';
import { ageOfNow } from './changes.ts';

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
  readonly reservation: Reservation | undefined;
  readonly done: (end: WaitEnd) => void;
}

export class IntentWaits {
  readonly #context: LeaderContext;
  /** By router and call. */
  readonly #open = new Map<string, OpenWait>();

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  /**
   * Waits for the intents that exist now. The caller must then look for new ones. From its second wait on, a read
   * keeps new ones away from its matches, so that steady commits cannot starve it.
   */
  wait(read: IntentWait, done: (end: WaitEnd) => void): void {
    const { reservations, nowMs } = this.#context;
    const { caller, space, template, age } = read;
    const key = callKey(caller.router, caller.call);
    read.age ??= ageOfNow(this.#context);
    // A router can resend a call.
    this.#end(key, 'cancelled');
    const scope = merge(noScope, { templates: [template] });
    const endMs = nowMs + reservationMsMax;
    const reservation =
      age === undefined
        ? undefined
        : reservations.add({ space, age, scope, endMs, stopsOnlyIntents: true });
    const serial = this.#context.nextSerial();
    this.#open.set(key, { serial, read, reservation, done });
    if (reservation === undefined) this.#park(key, serial);
    else this.#context.afterEntriesInFlight(() => this.#park(key, serial));
  }

  /** The parked functions know only the key, so that a cancelled read frees its memory at once. */
  #park(key: string, serial: number): void {
    const open = this.#open.get(key);
    if (open?.serial !== serial) return;
    const { read, reservation } = open;
    const intents = this.#context.state.intents.changersOf(read.space, read.template);
    const ending = (end: WaitEnd) => (): void => {
      if (this.#open.get(key)?.serial === serial) this.#end(key, end);
    };
    const age = reservation?.age ?? Number.POSITIVE_INFINITY;
    awaitIntents(this.#context, intents, age, ending('unlocked'), ending('timed-out'));
  }

  cancel(router: RouterId, call: CallId): void {
    if (this.#open.size > 0) this.#end(callKey(router, call), 'cancelled');
  }

  dropRouter(router: RouterId): void {
    for (const [key, { read }] of this.#open)
      if (read.caller.router === router) this.#end(key, 'cancelled');
  }

  #end(key: string, end: WaitEnd): void {
    const open = this.#open.get(key);
    if (open === undefined) return;
    this.#open.delete(key);
    if (open.reservation !== undefined) this.#context.reservations.end(open.reservation);
    open.done(end);
  }
}
