/**
 * Keeps a take from passing a transaction that may have committed. Its home answers before this partition learns the
 * outcome, and the take must not get a tuple that it would not get afterwards (protocol T14).
 */

import type { Template } from '@tuplet/proto';
import type { TupleId } from '../../../base/ids.ts';
import type { Query } from '../../../schema/gen/coordination.ts';
import type { Effect, Intent } from '../../../schema/gen/log.ts';
import { LockMatcher } from '../../partition/store/lock-matcher.ts';
import { noRow } from '../../partition/store/rows.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { awaitIntents } from '../context/park-call.ts';
import { mayOverlap } from '../search/conditions.ts';
import { WaitingTake } from './waiting-takes-and-reads.ts';

/** An intent that a take must wait for, unless it needs only older tuples. */
export interface EarlierIntent {
  readonly intent: Intent;
  /** The take can get the tuples with lower ids at once. */
  readonly fromId: number;
  /** Whether any such intent was there when the take arrived. Only then can the take miss one of its matches. */
  readonly precedesTake: boolean;
}

/**
 * The intent that holds the most tuples back from a take. `arrival` is the serial of the take. An intent that came
 * later, and is not answered early, counts only for the tuples that are newer than those it adds. So steady commits
 * cannot starve a take.
 */
export function earlierIntent(
  context: LeaderContext,
  query: Query,
  arrival: number,
): EarlierIntent | undefined {
  const { state, intentSerials, earlyIntents } = context;
  if (state.intents.count === 0) return undefined;
  const concern = new IntentMatcher(context, query);
  let first: { intent: Intent; fromId: number } | undefined;
  let precedesTake = false;
  for (const intent of state.intents.inSpace(query.space)) {
    const isEarlier = (intentSerials.get(intent) ?? 0) < arrival;
    const fromId =
      isEarlier || earlyIntents.has(intent)
        ? concern.firstOf(intent)
        : concern.firstAddedBy(intent);
    if (fromId === undefined) continue;
    precedesTake ||= isEarlier;
    if (first === undefined || fromId < first.fromId) first = { intent, fromId };
  }
  return first && { intent: first.intent, fromId: first.fromId, precedesTake };
}

/** Whether a waiting take matches a tuple that the intent adds or changes. */
function servesTake({ state, waitQueue }: LeaderContext, { space, effects }: Intent): boolean {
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
  /** Whether a new tuple can come before older ones. */
  readonly #prefersNew: boolean;

  constructor(context: LeaderContext, { space, template, order }: Query) {
    this.#context = context;
    this.#templates = [template];
    this.#matcher = new LockMatcher(context.state.tuples);
    const queues = context.queues.plan(space, template)?.queues ?? [];
    this.#queues = queues;
    this.#prefersNew =
      Boolean(order ?? template.ranked) ||
      queues.some(({ definition }) => definition.isFair || definition.priority !== undefined);
    this.#isByAge = queues.length === 0 && !this.#prefersNew;
  }

  /** The id of the oldest one that it adds. By age, that includes a tuple that it changes into a match. */
  firstAddedBy({ effects }: Intent): TupleId | undefined {
    // Such a take would starve: its best tuple can always be newer than some open intent.
    if (this.#prefersNew) return undefined;
    const { tuples } = this.#context.state;
    let first: TupleId | undefined;
    for (const effect of effects) {
      const { kind, tuple } = effect;
      if (tuple === undefined || tuple > (first ?? tuple) || !this.#matters(effect)) continue;
      const isMatch = (): boolean => this.#matcher.matchesRow(this.#templates, tuples.rowOf(tuple));
      if (kind === 'insert' || (this.#isByAge && !isMatch())) first = tuple;
    }
    return first;
  }

  /** The id of the oldest one that it adds, changes or locks. 0 if any tuple can come after one of them. */
  firstOf({ effects, readTuples, templates }: Intent): number | undefined {
    if (
      templates.some((locked) => mayOverlap(locked, this.#templates[0], this.#context.comparisons))
    )
      return 0;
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
