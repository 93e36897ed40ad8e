/**
 * Keeps a take from passing a transaction that may have committed. Its home answers before this partition learns the
 * outcome, and the take must not get a tuple that it would not get afterwards (protocol T14).
 */

import type { Template } from '@tuplet/proto';
import { flatMap } from '../../../base/collections.ts';
import type { TupleId } from '../../../base/ids.ts';
import type { Query } from '../../../schema/gen/coordination.ts';
import type { Effect, Intent } from '../../../schema/gen/log.ts';
import { LockMatcher } from '../../partition/store/lock-matcher.ts';
import { noRow } from '../../partition/store/rows.ts';
import { awaitIntents } from '../context/awaiting.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { mayOverlap } from '../search/conditions.ts';
import { WaitingTake } from './waiter.ts';

/** An intent that can add, free or hold back the matches of a take. */
export interface EarlierIntent {
  readonly intent: Intent;
  /** The take can get the tuples with lower ids at once. */
  readonly fromId: number;
  /**
   * It can also get those that have not changed since this revision, because it could have got them before the intent
   * came. So steady commits cannot starve a take. 0 if the intent came before the take.
   */
  readonly revision: number;
}

const none: readonly EarlierIntent[] = [];

/** The intents that a take may have to wait for. `arrival` is the serial of the take. */
export function earlierIntents(
  context: LeaderContext,
  query: Query,
  arrival: number,
): readonly EarlierIntent[] {
  const { state, intentArrivals } = context;
  if (state.intents.count === 0) return none;
  const matcher = new IntentMatcher(context, query);
  return flatMap(state.intents.inSpace(query.space), (intent) => {
    const fromId = matcher.firstOf(intent);
    if (fromId === undefined) return none;
    const { serial = 0, revision = 0 } = intentArrivals.get(intent) ?? {};
    return { intent, fromId, revision: serial < arrival ? 0 : revision };
  });
}

/** One of these intents that must end before the take can get the tuple, if any. */
export function intentBefore(
  { state: { tuples } }: LeaderContext,
  intents: readonly EarlierIntent[],
  tuple: TupleId,
): Intent | undefined {
  if (intents.length === 0) return undefined;
  const revision = tuples.rows.revision(tuples.rowOf(tuple));
  return intents.find((each) => tuple >= each.fromId && revision > each.revision)?.intent;
}

/** Whether a waiting take matches a tuple that the intent adds or changes. */
export function servesTake(
  { state, waitQueue }: LeaderContext,
  { space, effects }: Intent,
): boolean {
  if (waitQueue.count === 0) return false;
  return effects.some(({ kind, tuple, contents }) => {
    const row = kind === 'insert' && tuple ? state.tuples.rowOf(tuple) : noRow;
    const bytes = row === noRow ? contents?.bytes : state.tuples.bytesOf(row);
    return bytes !== undefined && waitQueue.firstFor(space, bytes) instanceof WaitingTake;
  });
}

/** Like `awaitIntents`, but the takes that the intent serves come first (Q3), because its commit may have been answered. */
export function changeAfter(
  context: LeaderContext,
  intent: Intent,
  age: number,
  change: () => void,
  giveUp: () => void,
): void {
  const resume = servesTake(context, intent) ? () => context.parked.defer(change) : change;
  awaitIntents(context, [intent], age, resume, giveUp);
}

/** Finds the tuples of an intent that matter to a take. */
class IntentMatcher {
  readonly #context: LeaderContext;
  readonly #templates: readonly [Template];
  readonly #matcher: LockMatcher;
  /** Any job of these can hold a match back, or come before it. */
  readonly #queues: readonly unknown[];
  readonly #isByAge: boolean;

  constructor(context: LeaderContext, { space, template, order }: Query) {
    this.#context = context;
    this.#templates = [template];
    this.#matcher = new LockMatcher(context.state.tuples);
    this.#queues = context.queues.plan(space, template)?.queues ?? [];
    this.#isByAge = this.#queues.length === 0 && !order && !template.ranked;
  }

  /** The id of the oldest one that it adds, changes or locks. 0 if any tuple can come after one of them. */
  firstOf({ effects, readTuples, templates }: Intent): number | undefined {
    if (templates.some((locked) => mayOverlap(locked, this.#templates[0]))) return 0;
    const changed = new Set(effects.map(({ tuple }) => tuple));
    let first: number | undefined;
    const visit = (effect: Effect): void => {
      const { tuple = 0 } = effect;
      if ((first === undefined || tuple < first) && this.#matters(effect)) first = tuple;
    };
    // By age, it is right to pass a tuple that will be gone.
    for (const effect of effects) if (!this.#isByAge || !removes(effect)) visit(effect);
    for (const tuple of readTuples)
      if (!changed.has(tuple)) visit({ kind: 'none', tuple, contents: undefined });
    return first === undefined || this.#isByAge ? first : 0;
  }

  #matters(effect: Effect): boolean {
    const { state, queues } = this.#context;
    const row = effect.tuple === undefined ? noRow : state.tuples.rowOf(effect.tuple);
    if (this.#queues.length > 0 && row !== noRow && this.#queues.includes(queues.queueOf(row)))
      return true;
    return this.#matcher.matchesEffects(this.#templates, [effect]);
  }
}

function removes({ kind, completes, contents }: Effect): boolean {
  return kind === 'remove' || (completes === true && contents === undefined);
}
