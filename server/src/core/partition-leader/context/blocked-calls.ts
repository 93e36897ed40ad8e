/** Lets calls wait until an intent, a hold or another part of a transaction is out of their way (protocol T4). */

import type { TupleId } from '../../../base/ids.ts';
import { SetMap } from '../../../base/set-map.ts';
import type { Intent } from '../../../schema/gen/log.ts';
import type { Row } from '../../partition/store/rows.ts';
import type { IsAhead } from './holds.ts';
import type { LeaderContext } from './leader-context.ts';

/** Anything that calls can wait for. Its owner calls `ended`. */
export type Blocker = object;

/** A call gives up after it has waited this long for an intent, in ms. By then, its router has done so. */
const intentMsMax = 10_000;

interface Waiting {
  readonly age: number;
  readonly resume: () => void;
  readonly endMs: number;
  readonly giveUp: (() => void) | undefined;
}

export class BlockedCalls {
  /** T10: asks the home of an intent to abort it. */
  wound: (intent: Intent) => void = () => {};
  readonly #context: LeaderContext;
  readonly #waiting = new SetMap<Blocker, Waiting>();
  /** The tuples that takes have passed over because of a blocker. */
  readonly #skipped = new SetMap<Blocker, TupleId>();

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  /** Number of blockers that calls wait for. */
  get count(): number {
    return this.#waiting.size;
  }

  /** Calls `resume` when the blocker has ended. The lowest age goes first. */
  wait(blocker: Blocker, age: number, resume: () => void, giveUp?: () => void): void {
    this.#waiting.add(blocker, { age, resume, giveUp, endMs: this.#context.nowMs + intentMsMax });
  }

  /**
   * Calls `resume` when these intents have ended, which can be now. Newer transactions must give way. If an intent
   * lasts too long, calls `giveUp` instead.
   */
  afterIntents(
    intents: readonly Intent[],
    age: number,
    resume: () => void,
    giveUp?: () => void,
  ): void {
    const open = intents.filter((intent) => this.#context.state.intents.has(intent));
    const last = open.at(-1);
    for (const intent of open) if (age < intent.age) this.wound(intent);
    if (last === undefined) resume();
    else this.wait(last, age, () => this.afterIntents(open, age, resume, giveUp), giveUp);
  }

  tick(): void {
    const { state, nowMs } = this.#context;
    for (const intent of this.#waiting.size > 0 ? state.intents.all() : [])
      for (const waiting of this.#waiting.get(intent)) {
        if (waiting.endMs > nowMs || waiting.giveUp === undefined) continue;
        this.#waiting.delete(intent, waiting);
        waiting.giveUp();
      }
  }

  /** Whether a take must leave a tuple alone for now. It is offered again afterwards. */
  keepsFromTake(row: Row, isAhead: IsAhead): boolean {
    const { state, holds } = this.#context;
    const blocker = state.intents.protectorOf(row) ?? holds.onTuple(row, isAhead);
    if (blocker !== undefined) this.#skipped.add(blocker, state.tuples.idOf(row));
    return blocker !== undefined;
  }

  ended(blocker: Blocker): void {
    const { locks, busy } = this.#context;
    const waiting = [...this.#waiting.take(blocker)].sort((one, other) => one.age - other.age);
    for (const { resume } of waiting) busy.woken.push(resume);
    for (const tuple of this.#skipped.take(blocker)) locks.release(tuple);
  }
}
