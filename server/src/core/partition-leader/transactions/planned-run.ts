/**
 * What one run of a transaction has changed and read in this partition so far. A read plans only the changes that it can
 * see, and the next read continues with that plan unless its tuples have changed (protocol T13).
 */
import type { Template } from '@tuplet/proto';
import { flatMap } from '../../../base/flat-map.ts';
import type { SpaceId } from '../../../base/ids.ts';
import type { Reading } from '../../../schema/gen/coordination.ts';
import type { PartChange } from '../../../schema/gen/log.ts';
import { type Draft, type Obstacle, Plan } from '../../partition/transactions/plan.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { guardsOf } from '../context/message-bytes.ts';
import { noReadSet, type OpenRead } from '../context/open-transaction-reads.ts';
import type { SearchCaller } from '../search/searches.ts';
import { additionsOf, planChanges } from './planner.ts';
import { anySubject, overlaps, type Subject, Subjects, union } from './read-subjects.ts';

/** A kept plan can hold this many bytes for each change, besides the tuple that the change brings. */
const draftBytesMax = 1_024;

/** The changes of a run, as one read sees them. Valid only in this turn, unless the read detaches the plan. */
export interface OwnChanges {
  readonly kind: 'planned';
  readonly plan: Plan;
  /** The drafts of the plan that the read can see, in the order of their first changes. */
  readonly drafts: readonly Draft[];
  /** The templates of the planned increments and updates on which no earlier read depends. This one must. */
  readonly guards: readonly Template[];
}

/** A plan of some of the changes. */
interface PartialPlan {
  readonly plan: Plan;
  /** In the order in which they were planned. */
  readonly changes: PartChange[];
  /** True at the index of each of them in the run. */
  readonly isPlanned: boolean[];
  /** Above their positions. */
  end: number;
  /** It is not kept if its drafts are larger, because only its changes count towards the memory of calls. */
  bytesMax: number;
  /** The subject of each draft. */
  readonly subjects: Subject[];
  readonly guards: Set<Template>;
}

export class PlannedRun {
  /** See `additionsOf`. */
  readonly additions: number[] = [];
  /** How many tuples it has taken, by the counters of their reads. */
  readonly takes: Map<number, number> = new Map();
  readonly subjects: Subjects;
  readonly #context: LeaderContext;
  readonly #space: SpaceId;
  readonly #isKept: boolean;
  readonly #changes: { readonly change: PartChange; readonly subject: Subject }[] = [];
  readonly #subjectAt = new Map<number, Subject>();
  readonly #reads = new Set<OpenRead>();
  #hasLostRead = false;
  #partial: PartialPlan | undefined;
  /** One of these ends when a tuple or a key of `#partial` changes. */
  #watches: OpenRead[] = [];

  /** `isKept`: whether it serves more than one read. Call `dropPlan` after the last one. */
  constructor(context: LeaderContext, space: SpaceId, isKept: boolean) {
    this.#context = context;
    this.#space = space;
    this.#isKept = isKept;
    this.subjects = new Subjects(context.state, space);
  }

  /** Whether one of its reads is no longer valid, so that it cannot commit. */
  get hasConflict(): boolean {
    for (const { isClosed } of this.#reads) if (isClosed) return true;
    return this.#hasLostRead;
  }

  /** Those of these changes that it does not have yet. A read repeats the changes since the last flush. */
  newChanges(changes: readonly PartChange[]): readonly PartChange[] {
    const last = this.#changes.at(-1)?.change.position ?? -1;
    return changes.filter(({ position }) => position > last);
  }

  /** Adds new changes, and reads that it may already have. */
  add(changes: readonly PartChange[], reads: Reading['earlier'] = []): void {
    for (const id of reads) {
      const read = this.#context.openReads.get(this.#space, id);
      if (read === undefined) this.#hasLostRead = true;
      else this.#reads.add(read);
      for (const template of read?.set.templates ?? []) this.#partial?.guards.delete(template);
    }
    for (const change of changes) {
      const { action, position } = change;
      const subject = this.#subjectOf(change);
      this.#changes.push({ change, subject });
      this.#subjectAt.set(position, subject);
      if (action.kind === 'take' && action.read !== undefined)
        this.takes.set(action.read.counter, action.read.taken);
    }
    this.additions.push(...additionsOf(changes));
  }

  /** Plans the changes before position `end` that a read can see. Calls `done` like `planChanges`. */
  plan(
    read: { readonly subject: Subject; readonly end: number; readonly caller: SearchCaller },
    done: (planned: OwnChanges | Obstacle) => void,
  ): void {
    const { subject, end, caller } = read;
    const { definitions } = this.#context.state;
    const { changes: definitionChanges } = definitions;
    const partial = this.#takePartial(end);
    const changes = this.#select(partial, subject, end);
    const { additions } = this;
    const space = this.#space;
    const planning = { space, changes, isForRead: true, caller, additions, before: partial };
    planChanges(this.#context, planning, (planned) => {
      if (planned.kind !== 'planned') return done(planned);
      if (definitions.changes !== definitionChanges) return done({ kind: 'stale' });
      const { plan } = planned;
      const guards = guardsOf(changes);
      for (const guard of guards) partial.guards.add(guard);
      const isContinued = plan === partial.plan;
      if (isContinued && this.#isKept) this.#keep(partial, changes, guards);
      const drafts = plan.drafts
        .filter(({ position }, at) =>
          overlaps(
            (isContinued && partial.subjects[at]) || this.#subjectOfDraft(position),
            subject,
          ),
        )
        .sort((one, other) => one.position - other.position);
      done({ kind: 'planned', plan, drafts, guards: [...partial.guards] });
    });
  }

  /** Call it if a read needs its plan for more turns. Later reads then leave that plan alone. */
  detachPlan(plan: Plan): void {
    if (this.#partial?.plan === plan) this.dropPlan();
  }

  /** Frees its plan. */
  dropPlan(): void {
    for (const watch of this.#watches) this.#context.openReads.close(watch);
    this.#watches = [];
    this.#partial = undefined;
  }

  /** The plan so far, or else an empty one. No other read gets it until `#keep`. */
  #takePartial(end: number): PartialPlan {
    const { state, openReads } = this.#context;
    const partial = this.#partial;
    this.#partial = undefined;
    if (partial !== undefined && partial.end <= end && openReads.areValid(this.#watches))
      return partial;
    this.dropPlan();
    const plan = new Plan(state, this.#space, true, () => []);
    return {
      plan,
      changes: [],
      isPlanned: [],
      end: 0,
      bytesMax: 0,
      subjects: [],
      guards: new Set(),
    };
  }

  /** The changes that a read can see and a plan lacks, and the earlier ones that these can see. */
  #select({ isPlanned }: PartialPlan, subject: Subject, end: number): PartChange[] {
    const selected: PartChange[] = [];
    let wanted = subject;
    while (isPlanned.length < this.#changes.length) isPlanned.push(false);
    for (let at = this.#changes.length - 1; at >= 0; at -= 1) {
      const each = this.#changes[at];
      if (each === undefined || isPlanned[at] || each.change.position >= end) continue;
      if (!overlaps(each.subject, wanted)) continue;
      wanted = union(wanted, each.subject);
      isPlanned[at] = true;
      selected.push(each.change);
    }
    return selected.reverse();
  }

  /** Keeps a plan for the next read, and watches what these changes have added to it. */
  #keep(partial: PartialPlan, changes: readonly PartChange[], guards: readonly Template[]): void {
    this.#partial = partial;
    const last = changes.at(-1);
    if (last === undefined) return;
    const { plan, subjects } = partial;
    for (const { action } of changes)
      partial.bytesMax += draftBytesMax + ('tuple' in action ? action.tuple.bytes.length : 0);
    if (bytesOf(plan) > partial.bytesMax) {
      this.dropPlan();
      return;
    }
    const drafts = plan.drafts.slice(subjects.length);
    for (const { position } of drafts) subjects.push(this.#subjectOfDraft(position));
    for (const change of changes) partial.changes.push(change);
    partial.end = Math.max(partial.end, last.position + 1);
    const set = {
      ...noReadSet,
      tuples: flatMap(drafts, ({ tuple }) => tuple ?? []),
      // Each change has at most one new key.
      absentHashes: new Set(plan.changedKeys.slice(-changes.length)),
      templates: guards,
    };
    this.#watches.push(this.#context.openReads.open(this.#space, set));
  }

  #subjectOfDraft(position: number): Subject {
    return this.#subjectAt.get(position) ?? anySubject;
  }

  #subjectOf({ action }: PartChange): Subject {
    if ('tuple' in action) return this.subjects.ofTuple(action.tuple.bytes);
    if ('template' in action) return this.subjects.ofTemplate(action.template);
    if (action.kind === 'delete') return this.subjects.ofKeys([action.key]);
    // A take counts towards the limits of its whole tag.
    const id = action.kind === 'take' ? action.read : undefined;
    const tag = id && this.#context.openReads.get(this.#space, id)?.set.takenTag;
    return { tag, keys: undefined };
  }
}

function bytesOf({ drafts }: Plan): number {
  return drafts.reduce((sum, { contents }) => sum + (contents?.bytes.length ?? 0), 0);
}
