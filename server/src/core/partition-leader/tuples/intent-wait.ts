/**
 * Lets a read wait for an instant when no intent can change its matches (protocol T4). An intent may have committed, and
 * other calls may have acted on that. A read that ignored it would see their changes without the commit.
 */
import type { Template } from '@tuplet/proto';
import { merge } from '../../../base/collections.ts';
import type { SpaceId } from '../../../base/ids.ts';
import type { Intent } from '../../../schema/gen/log.ts';
import { awaitIntents } from '../context/awaiting.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { noScope } from '../wait-queue/reservations.ts';
import { ageOfNow } from './changes.ts';

/** A read delays writers for at most this long at a time, in ms, even if the home of an intent is down. */
const reservationMsMax = 2_000;

/** The tuples that a read depends on. */
interface Matches {
  readonly space: SpaceId;
  readonly template: Template;
}

export class IntentWait {
  readonly #context: LeaderContext;
  readonly #matches: Matches;
  /** Ranks the read among transactions. Set by its first wait. */
  #age: number | undefined;

  constructor(context: LeaderContext, matches: Matches) {
    this.#context = context;
    this.#matches = matches;
  }

  /**
   * Waits for the intents that exist now. The caller must then look for new ones. From the second time on, it reserves
   * the matches, so that a steady stream of commits cannot starve the read.
   */
  wait(resume: () => void, giveUp?: () => void): void {
    const context = this.#context;
    const { reservations, nowMs } = context;
    const { space, template } = this.#matches;
    const age = this.#age;
    if (age === undefined) {
      this.#age = ageOfNow(context);
      awaitIntents(context, this.#intents(), Number.POSITIVE_INFINITY, resume, giveUp);
      return;
    }
    const scope = merge(noScope, { templates: [template] });
    const reservation = reservations.add({ space, age, scope, endMs: nowMs + reservationMsMax });
    const after = (next: () => void) => (): void => {
      reservations.end(reservation);
      next();
    };
    context.afterEntriesInFlight(() =>
      awaitIntents(context, this.#intents(), age, after(resume), giveUp && after(giveUp)),
    );
  }

  #intents(): Intent[] {
    return this.#context.state.intents.changersOf(this.#matches.space, this.#matches.template);
  }
}
