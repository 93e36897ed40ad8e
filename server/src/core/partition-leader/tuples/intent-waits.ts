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

/** A read delays writers for at most this long at a time, in ms, even if the home of an intent is down. */
const reservationMsMax = 2_000;

/** What a read depends on. */
export interface IntentWait {
  readonly caller: SearchCaller;
  readonly space: SpaceId;
  readonly template: Template;
  /** Ranks the read among transactions. Set by its first wait. */
  age?: number;
}

/** A wait that has begun. */
interface OpenWait {
  readonly router: RouterId;
  readonly reservation: Reservation | undefined;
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
   * reserves its matches, so that steady commits cannot starve it. With `giveUp`, the wait has a time limit, and
   * `cancel` leads to that function.
   */
  wait(read: IntentWait, resume: () => void, giveUp?: () => void): void {
    const context = this.#context;
    const { state, reservations, nowMs } = context;
    const { caller, space, template, age } = read;
    const key = callKey(caller.router, caller.call);
    read.age ??= ageOfNow(context);
    this.#end(key);
    const scope = merge(noScope, { templates: [template] });
    const endMs = nowMs + reservationMsMax;
    const reservation =
      age === undefined ? undefined : reservations.add({ space, age, scope, endMs });
    const open = { router: caller.router, reservation };
    this.#open.set(key, open);
    const after = (next: () => void) => (): void => {
      const isWanted = this.#open.get(key) === open;
      if (isWanted) this.#end(key);
      (isWanted ? next : giveUp)?.();
    };
    const wait = (): void => {
      const intents = state.intents.changersOf(space, template);
      const rank = age ?? Number.POSITIVE_INFINITY;
      awaitIntents(context, intents, rank, after(resume), giveUp && after(giveUp));
    };
    if (reservation === undefined) wait();
    else context.afterEntriesInFlight(wait);
  }

  cancel(router: RouterId, call: CallId): void {
    if (this.#open.size > 0) this.#end(callKey(router, call));
  }

  dropRouter(router: RouterId): void {
    for (const [key, open] of this.#open) if (open.router === router) this.#end(key);
  }

  #end(key: string): void {
    const { reservation } = this.#open.get(key) ?? {};
    if (reservation !== undefined) this.#context.reservations.end(reservation);
    this.#open.delete(key);
  }
}
