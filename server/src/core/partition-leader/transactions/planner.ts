/** Chooses the tuples for the changes of a transaction, and plans them on the latest state. */

import { fieldPaths, keyOf, manyMax, type Template } from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';
import { flatMap } from '../../../base/flat-map.ts';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import type {
  IncrementAction,
  Intent,
  PartChange,
  ReadId,
  StoredRejection,
  UpdateAction,
} from '../../../schema/gen/log.ts';
import { rejected } from '../../../schema/rejections.ts';
import { partWork } from '../../partition/entry-work.ts';
import { noRow, type Row, untakenStates } from '../../partition/store/rows.ts';
import { type Obstacle, Plan } from '../../partition/transactions/plan.ts';
import { fieldMismatch } from '../context/field-checks.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { lookupBytes, rowBytes } from '../search/comparison-costs.ts';
import { tagKeys } from '../search/conditions.ts';
import type { SearchCaller } from '../search/searches.ts';
import { rejectionWithoutMatch } from './increments.ts';

/** Maximum number of slow searches for one template. Other entries can outdate one search while the next one runs. */
const slowSearchesMax = 4;

export type Planned =
  /** In `changes`, each increment, update and take names its tuple. */
  | {
      readonly kind: 'planned';
      readonly plan: Plan;
      readonly changes: readonly PartChange[];
      /** An upper bound for the work of the changes (semantics 10.15). */
      readonly work: number;
    }
  | Obstacle;

/** A change whose template chooses its tuple, and is its condition. */
type Guarded = IncrementAction | UpdateAction;

/** The matches that a search has found for a guarded change. */
interface Candidates {
  readonly tuples: readonly TupleId[];
  /** Whether there may be more. */
  readonly isCut: boolean;
  /** The revision of the state at the end of the search. */
  readonly revision: number;
}

/** What to plan. `isForRead`: see Plan. */
export interface Planning {
  readonly space: SpaceId;
  readonly changes: readonly PartChange[];
  readonly isForRead: boolean;
  /** The reads of a commit. They may have seen these changes. */
  readonly reads?: readonly ReadId[];
  /** Which of several matches an increment should change, if it has the choice. */
  readonly prefers?: ((row: Row, action: IncrementAction) => boolean) | undefined;
  readonly caller?: SearchCaller | undefined;
  /** A plan of earlier changes, to add these to. After a search of several turns, the result is a new plan of them all. */
  readonly before?: { readonly plan: Plan; readonly changes: readonly PartChange[] };
  /** The `additionsOf` the whole transaction, if these changes are only some of it. */
  readonly additions?: readonly number[];
  /** Called before a search that needs more turns. If it returns false, the planning ends without a result. */
  readonly mayWait?: (freesRoom: boolean) => boolean;
}

/**
 * Calls `done` with a plan that is valid only until the next command. The call is synchronous unless a
 * search needs several turns. `stale` means that the read of a take is no longer valid, or that other entries keep
 * invalidating the searches.
 */
export function planChanges(
  context: LeaderContext,
  planning: Planning,
  done: (planned: Planned) => void,
): void {
  new Planner(context, planning, done).run();
}

/**
 * The positions of the changes that can add a tuple. A read remembers such a change by its place in this list, because
 * the commit can have more changes in front, such as the end of a claim.
 */
export function additionsOf(changes: readonly PartChange[]): number[] {
  return changes
    .filter(({ action: { kind } }) => kind === 'write' || kind === 'put' || kind === 'delete')
    .map(({ position }) => position);
}

class Planner {
  readonly #context: LeaderContext;
  readonly #planning: Planning;
  readonly #done: (planned: Planned) => void;
  readonly #candidates = new Map<Template, Candidates>();
  readonly #slowSearches = new Map<Template, number>();
  #comparedEnd = 0;
  #isRepeated = false;

  constructor(context: LeaderContext, planning: Planning, done: (planned: Planned) => void) {
    this.#context = context;
    this.#planning = planning;
    this.#done = done;
  }

  run(): void {
    const planned = this.#plan();
    this.#isRepeated = true;
    if (planned !== 'searches') this.#done(planned);
  }

  #plan(): Planned | 'searches' {
    const { state, limits, openReads } = this.#context;
    const { space, isForRead, reads = [], before, changes: added } = this.#planning;
    const isContinued = before !== undefined && !this.#isRepeated;
    const requested = this.#withTakes(
      before === undefined || isContinued ? added : [...before.changes, ...added],
    );
    if (requested === undefined) return { kind: 'stale' };
    let work = partWork(state, { space, changes: requested });
    const readSets = () => flatMap(reads, (id) => openReads.get(space, id)?.set ?? []);
    const plan = isContinued ? before.plan : new Plan(state, space, isForRead, readSets);
    const changes: PartChange[] = [];
    this.#context.comparisons.add(requested.length * lookupBytes);
    this.#comparedEnd = this.#context.comparisons.bytes + limits.entryWorkMax;
    for (const each of requested) {
      const { action } = each;
      const invalid = 'template' in action && this.#checkGuard(action);
      if (invalid) return { kind: 'veto', rejection: { ...invalid, position: each.position } };
      const rival = 'template' in action && this.#intentOnChoice(action);
      if (rival) return { kind: 'locked', intent: rival };
      const change = 'template' in action ? this.#withTarget(plan, each, action) : each;
      if (change === 'searches') return change;
      if (change !== each && change !== undefined)
        work += partWork(state, { space, changes: [change] });
      if (work > limits.entryWorkMax || this.#context.comparisons.bytes > this.#comparedEnd)
        return {
          kind: 'veto',
          rejection: rejected(
            'too-much-work',
            Math.max(work, limits.entryWorkMax + 1),
            limits.entryWorkMax,
          ),
        };
      const isAmbiguous = action.kind === 'update' && this.#hasSeveralMatches(plan, action);
      if (isAmbiguous && !isForRead)
        return {
          kind: 'veto',
          rejection: { ...rejected('several-match'), position: each.position },
        };
      const obstacle = change === undefined ? this.#noMatch(each, changes, plan) : plan.add(change);
      // The commit will report that. The read depends on whether it can happen.
      if (obstacle !== undefined && !isForRead) return obstacle;
      if (change !== undefined) changes.push(change);
    }
    return { kind: 'planned', plan, changes, work };
  }

  #checkGuard(action: Guarded): StoredRejection | undefined {
    const { template } = action;
    const summed = action.kind === 'increment' ? fieldPaths[action.field] : undefined;
    const use = { space: this.#planning.space, template, summed };
    const mismatch = fieldMismatch(this.#context, use);
    return mismatch ?? (this.#fixesKey(template) ? undefined : rejected('open-key'));
  }

  /** T14: an intent that could make a change choose another of several matches. Its commit may have been answered. */
  #intentOnChoice({ template }: Guarded): Intent | undefined {
    const { state, allMatcher } = this.#context;
    const { space, isForRead } = this.#planning;
    if (isForRead || state.intents.count === 0 || allMatcher.findsByKey({ space, template }))
      return undefined;
    return state.intents.changersOf(space, template)[0];
  }

  /** Semantics 3.11: whether no split can ever divide the matches of a template. */
  #fixesKey({ alternatives }: Template): boolean {
    const { definitions } = this.#context.state;
    const { space } = this.#planning;
    let first: string | undefined;
    for (const pattern of alternatives) {
      const tags = tagKeys(pattern);
      if (tags === undefined) return false;
      for (const tag of tags) {
        const { definition, keyed } = definitions.ofKey(space, tag) ?? {};
        const canSplit = definition?.key.length && !definition.forbidsSplit;
        const hash = canSplit ? keyed?.hashPattern(pattern) : 0;
        if (hash === undefined) return false;
        if (alternatives.length === 1 && tags.length === 1) return true;
        const place = `${hash} ${(definition ? keyOf(definition.tags[0] ?? null) : tag).join()}`;
        first ??= place;
        if (place !== first) return false;
      }
    }
    return true;
  }

  /** Replaces each take by a change for each of its tuples. Undefined if its read is no longer valid. */
  #withTakes(changes: readonly PartChange[]): readonly PartChange[] | undefined {
    if (!changes.some(({ action }) => action.kind === 'take')) return changes;
    const { space, additions = additionsOf(changes) } = this.#planning;
    const all: PartChange[] = [];
    for (const change of changes) {
      const { action, position } = change;
      if (action.kind !== 'take') {
        all.push(change);
        continue;
      }
      const taken = action.read && this.#context.openReads.get(space, action.read)?.set.taken;
      if (taken === undefined || all.length > changes.length + 10 * manyMax) return undefined;
      for (const each of taken.slice(0, action.read?.taken)) {
        const chosen =
          typeof each === 'number' ? { target: each } : { addedBy: additions[each.addedBy] };
        all.push({ position, ...chosen, action: { kind: 'take' } });
      }
    }
    return all;
  }

  /**
   * Prefers the oldest match that is not claimed. But the reads of a transaction and its commit must agree, so they
   * ignore claims. Undefined if nothing matches.
   */
  #withTarget(
    plan: Plan,
    change: PartChange,
    action: Guarded,
  ): PartChange | undefined | 'searches' {
    const { template } = action;
    const { tuples, revision } = this.#context.state;
    const wanted = action.kind === 'update' ? 2 : 1;
    const candidates = this.#candidates.get(template) ?? this.#search(plan, template, wanted);
    if (candidates === undefined) return 'searches';
    const rows = candidates.tuples.map((id) => tuples.rowOf(id));
    this.#context.comparisons.add(rows.length * rowBytes);
    const isMatch = (row: Row): boolean =>
      row !== noRow &&
      !tuples.rows.isExpired(row, this.#context.state.timestampMs) &&
      plan.matches(row, template);
    const { isForRead, reads = [], prefers } = this.#planning;
    const isPreferred = (row: Row): boolean =>
      (!tuples.rows.isClaimed(row) || plan.draftOf(row) !== undefined) &&
      (action.kind === 'update' || (prefers?.(row, action) ?? true));
    const isFree = (row: Row): boolean =>
      isMatch(row) && (isForRead || reads.length > 0 || isPreferred(row));
    const free = rows.find(isFree);
    if (free !== undefined) return { ...change, target: tuples.idOf(free) };
    // "No match" must be true now, and not only when an earlier search ended.
    const claimed = rows.find(isMatch);
    const hasMore = candidates.isCut && (rows.length < manyMax || claimed === undefined);
    if (candidates.revision !== revision || hasMore)
      return this.#search(plan, template, manyMax)
        ? this.#withTarget(plan, change, action)
        : 'searches';
    this.#context.comparisons.add(plan.drafts.length * rowBytes);
    const own = plan.drafts.find((draft) => draft.contents && plan.matches(draft, template));
    if (own !== undefined)
      return own.tuple ? { ...change, target: own.tuple } : { ...change, addedBy: own.position };
    return claimed === undefined ? undefined : { ...change, target: tuples.idOf(claimed) };
  }

  /** Semantics 3.12. Call it after `#withTarget`, which has searched for two matches of an update. */
  #hasSeveralMatches(plan: Plan, { template }: UpdateAction): boolean {
    const { state, allMatcher } = this.#context;
    if (allMatcher.findsByKey({ space: this.#planning.space, template })) return false;
    const rows = this.#candidates.get(template)?.tuples.map((id) => state.tuples.rowOf(id)) ?? [];
    const unchanged = rows.filter(
      (row) => !plan.draftOf(row)?.contents && plan.matches(row, template),
    );
    const changed = plan.drafts.filter((draft) => draft.contents && plan.matches(draft, template));
    return unchanged.length + changed.length > 1;
  }

  /** Undefined if the search needs more turns. The whole plan then begins again. */
  #search(plan: Plan, template: Template, max: number): Candidates | undefined {
    const { state, searches, limits } = this.#context;
    const { space, caller } = this.#planning;
    // Rows can be reused while a search lasts, but ids cannot.
    const filter = (row: Row): boolean => {
      const draft = plan.draftOf(row);
      return draft?.tuple !== state.tuples.idOf(row) || plan.matches(draft, template);
    };
    const query = { space, template, states: untakenStates, max };
    const search = this.#context.searchFor(plan.drafts.length > 0 ? { ...query, filter } : query);
    const keep = (): Candidates => {
      const tuples = search
        .rows()
        .slice(0, max)
        .map((row) => state.tuples.idOf(row));
      const candidates = { tuples, isCut: tuples.length === max, revision: state.revision };
      this.#candidates.set(template, candidates);
      return candidates;
    };
    if (search.begin(limits.searchSliceRows * rowBytes)) return keep();
    // Searches can take long, so they leave the reserve to changes that wait for a tuple.
    if (this.#planning.mayWait?.(false) === false) return undefined;
    const count = (this.#slowSearches.get(template) ?? 0) + 1;
    this.#slowSearches.set(template, count);
    if (count > slowSearchesMax) this.#done({ kind: 'stale' });
    else
      searches.add(caller, search, () => {
        keep();
        this.run();
      });
    return undefined;
  }

  /** T4: a change without a match fails only if no intent could add one, because that intent may have committed. */
  #noMatch({ action, position }: PartChange, before: readonly PartChange[], plan: Plan): Obstacle {
    assert('template' in action, 'only a guarded change can lack a match');
    const { space } = this.#planning;
    const [intent] = this.#context.state.intents.changersOf(space, action.template);
    if (intent !== undefined) return { kind: 'locked', intent };
    const rejection =
      action.kind === 'update'
        ? rejected('no-match')
        : rejectionWithoutMatch(this.#context, space, action, before, plan.drafts);
    return { kind: 'veto', rejection: { ...rejection, position } };
  }
}
