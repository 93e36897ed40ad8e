/**
 * Works out what the changes of a transaction do to the tuples of a partition, without changing anything. The leader
 * plans to decide and to serve reads, and logs the effects (protocol L3).
 */

import {
  equalBytes,
  FieldOffsets,
  hash32,
  limits,
  matchTuple,
  reservedTagOf,
  type Template,
} from '@tuplet/proto';
import { unreachable } from '../../../base/assert.ts';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import { toByteString } from '../../../schema/fields.ts';
import type {
  CancelAction,
  Checks,
  ClaimAction,
  Effect,
  IncrementAction,
  Intent,
  NewTuple,
  PartChange,
  PutAction,
  Step,
  StoredRejection,
  UpdateAction,
} from '../../../schema/gen/log.ts';
import { rejected } from '../../../schema/rejections.ts';
import type { GridParts } from '../grid/definition-table.ts';
import { incremented } from '../grid/increment.ts';
import {
  changesKey,
  encodeKey,
  isLeaving,
  keyDead,
  keyExists,
  keyOfTuple,
  keyStuck,
  recordText,
  repeatsKey,
  sharesKey,
  type UniqueKey,
  withOldFields,
} from '../grid/key-checks.ts';
import { updated } from '../grid/update.ts';
import { cannotBeUndone } from '../jobs/job.ts';
import {
  canBeReplaced,
  type FieldChange,
  fieldChangeOf,
  isInput,
  stepOnFields,
  stepsWithInput,
} from '../jobs/job-input.ts';
import {
  canBeTaken,
  claimExists,
  currentJob,
  hasCancelledRun,
  interruption,
  isCancellable,
  mustFinish,
  waitExists,
} from '../jobs/job-life.ts';
import { isReplayOf27 } from '../jobs/job-parts.ts';
import { roomBytes, stepsProblem, withStep } from '../jobs/steps.ts';
import { noRow, type Row } from '../store/rows.ts';

const offsets = new FieldOffsets();

/** The effect on one tuple so far. */
export type Draft = { -readonly [Field in keyof Effect]: Effect[Field] } & {
  /** `noRow` if the tuple is new. */
  readonly row: Row;
  /** The position of the first change that names it. */
  readonly position: number;
};

/** Why a change cannot be made now. */
export type Obstacle =
  | { readonly kind: 'veto'; readonly rejection: StoredRejection }
  /** A client has the tuple, or its job is ending. */
  | { readonly kind: 'busy'; readonly tuple: TupleId }
  /** `lock` is the id of the tuple, or the negated hash of the key. */
  | { readonly kind: 'locked'; readonly intent: Intent; readonly lock?: number }
  /** The tuple that the leader or a read has chosen is gone, or no longer fits. */
  | { readonly kind: 'stale' };

/** What some reads of a transaction depend on. */
export type Reads = Pick<Checks, 'tuples' | 'templates'>;

const stale: Obstacle = { kind: 'stale' };

export class Plan {
  /** In the order of their first changes. */
  readonly drafts: Draft[] = [];
  /** The hashes of the unique keys that it changes. */
  readonly changedKeys: number[] = [];
  readonly #state: GridParts;
  readonly #space: SpaceId;
  readonly #isForRead: boolean;
  readonly #reads: () => readonly Reads[];
  readonly #byRow = new Map<Row, Draft>();
  // Most plans need none of these.
  #byKey: Map<string, Draft> | undefined;
  #added: Map<number, Draft> | undefined;
  /**
   * The tuples that takes have removed, so that a later write of the same key keeps their unknown fields. A take
   * followed by a write is an update; a delete followed by a write is not.
   */
  #taken: Map<Draft, Pick<Draft, 'row' | 'contents'>> | undefined;

  /**
   * `isForRead`: the plan only shows a transaction its own changes, so claims and intents are no obstacles.
   * `reads` returns its reads in this partition, for `#isSuperseded`.
   */
  constructor(state: GridParts, space: SpaceId, isForRead: boolean, reads: () => readonly Reads[]) {
    this.#reads = reads;
    this.#state = state;
    this.#space = space;
    this.#isForRead = isForRead;
  }

  /** The drafts that do something. A tuple that is added and removed again does not. */
  get effects(): Draft[] {
    return this.drafts.filter(({ row, contents }) => row !== noRow || contents !== undefined);
  }

  draftOf(row: Row): Draft | undefined {
    return this.#byRow.get(row);
  }

  draftOfKey({ bytes }: UniqueKey): Draft | undefined {
    return this.#byKey?.get(toByteString(bytes));
  }

  /** Whether a tuple matches after the changes so far. */
  matches(tuple: Row | Draft, template: Template): boolean {
    const draft = typeof tuple === 'number' ? this.#byRow.get(tuple) : tuple;
    const { contents, kind, row = tuple as Row } = draft ?? {};
    if (contents !== undefined)
      return matchTuple(
        template,
        contents.bytes,
        offsets.scan(contents.bytes),
        this.#state.tuples.comparisons,
      );
    return kind !== 'remove' && row !== noRow && this.#state.tuples.matches(row, template);
  }

  /** Adds the next change. Claims must come first, because they allow changes of their tuples. */
  add(change: PartChange): Obstacle | undefined {
    const obstacle = this.#add(change);
    if (obstacle?.kind !== 'veto') return obstacle;
    return veto({ ...obstacle.rejection, position: change.position });
  }

  #add(change: PartChange): Obstacle | undefined {
    const { action, position } = change;
    switch (action.kind) {
      case 'write':
        return this.#write(action.tuple, position);
      case 'put': {
        const key = keyOfTuple(this.#state, this.#space, action.tuple.bytes, true);
        return 'cause' in key ? veto(key) : this.#put(key, action, position);
      }
      case 'delete':
        return this.#delete(action.key, position);
      case 'increment':
      case 'update':
        return this.#changeFields(change, action);
      case 'cancel':
        return this.#cancel(action, position);
      case 'take':
        return this.#take(change);
      case 'claim':
        return this.#claim(action, position);
      default:
        return unreachable(action);
    }
  }

  #write(tuple: NewTuple, position: number): Obstacle | undefined {
    if (tuple.schedule !== undefined && this.#isUnfinished(tuple.schedule)) return undefined;
    const key = keyOfTuple(this.#state, this.#space, tuple.bytes, false);
    if (key === undefined) return this.#insert(tuple, position);
    if ('cause' in key) return veto(key);
    // A schedule has no caller that could handle KEY_EXISTS.
    if (tuple.schedule !== undefined)
      return this.#put(key, { kind: 'put', tuple, restarts: true }, position);
    const draft = this.#draftWithKey(key, position);
    if (!('row' in draft)) return draft;
    if (tuple.original !== undefined)
      return draft.kind === 'none'
        ? (this.#claimedByOther(draft) ?? this.#set(draft, 'rewrite', tuple))
        : veto(repeatsKey(key, tuple.bytes));
    const { jobs, tuples } = this.#state;
    const isReplaced = jobs.of(draft.row).restart !== undefined;
    if (this.#isStuck(draft)) return veto(keyStuck(key, tuple.bytes));
    if (draft.cancels !== undefined && exists(draft) && draft.kind !== 'debounce')
      return isReplaced && isReplayOf27(this.#state)
        ? { kind: 'busy', tuple: tuples.idOf(draft.row) }
        : this.#replace(key, draft, 'debounce', tuple);
    const isOwnJob = draft.completes && draft.kind === 'none';
    // Semantics 15.7: a debounced put is newer than the result of the run, so it wins.
    if (isOwnJob && isReplaced) return undefined;
    if (!exists(draft) || isOwnJob || this.#isForRead)
      return this.#replace(key, draft, 'rewrite', tuple);
    if (this.#isLeaving(draft)) return this.#succeed(draft, tuple);
    const state = draft.row === noRow ? 'ready' : tuples.rows.state(draft.row);
    return veto(keyExists(key, tuple.bytes, state, 'key-exists'));
  }

  /** Semantics 7.17: a short tuple without a unique key keeps the last fields of the one that it succeeds. */
  #insert(tuple: NewTuple, position: number): Obstacle | undefined {
    const draft = this.#newDraft(noRow, position);
    const { fields } = this.#state.definitions.ofTuple(this.#space, tuple.bytes) ?? {};
    if (fields === undefined || offsets.scan(tuple.bytes).arity >= fields.arity)
      return this.#set(draft, 'insert', tuple);
    const [bytes = tuple.bytes, ...others] = this.#predecessorsOf(tuple.bytes).map((old) =>
      withOldFields(tuple.bytes, old),
    );
    if (others.some((each) => !equalBytes(each, 0, each.length, bytes, 0, bytes.length)))
      return veto(rejected('kept-ambiguous', recordText(this.#state, this.#space, tuple.bytes)));
    return this.#setLonger(draft, 'insert', tuple, bytes);
  }

  /** The tuples with the same tag and key that the transaction has completed or taken. */
  #predecessorsOf(tuple: Uint8Array): Uint8Array[] {
    const removed = this.drafts.filter(({ completes, isTaken }) => completes || isTaken);
    const all = removed.map(({ row }) => this.#state.tuples.bytesOf(row));
    for (const { length } of all) this.#state.tuples.comparisons.add(length + tuple.length);
    return all.filter((old) => sharesKey(this.#state, this.#space, tuple, old));
  }

  /** Semantics 11.4: whether a tuple of an earlier run is still there, and holds the new one back. That run is then skipped. */
  #isUnfinished(schedule: string): boolean {
    const { tuples, jobs, timestampMs } = this.#state;
    return [...jobs.scheduledBy(this.#space, schedule)].some(
      (row) =>
        tuples.rows.state(row) !== 'dead' &&
        (!tuples.rows.isReady(row) || isCancellable(jobs.of(row)) || isReplayOf27(this.#state)) &&
        (tuples.rows.leaseEndMs(row) > timestampMs || tuples.rows.outlastsLease(row)),
    );
  }

  #put(key: UniqueKey, put: PutAction, position: number): Obstacle | undefined {
    const draft = this.#draftWithKey(key, position);
    if (!('row' in draft)) return draft;
    if (put.tuple.schedule === undefined && this.#isStuck(draft))
      return veto(keyStuck(key, put.tuple.bytes));
    if (put.restarts) {
      if (put.tuple.schedule === undefined && this.#keepsDeadRun(draft))
        return veto(keyDead(key, put.tuple.bytes));
      draft.delayMsMax = put.delayMsMax;
      return this.#replace(key, draft, 'debounce', put.tuple);
    }
    if (draft.cancels !== undefined && draft.kind !== 'debounce')
      return veto(rejected('cancels-own'));
    if (this.#isSuperseded(draft)) return undefined;
    // It keeps the times that an earlier change has set.
    const earlier = draft.contents;
    const leaseMs = put.removesLease ? undefined : (put.tuple.leaseMs ?? earlier?.leaseMs);
    const tuple = earlier ? { ...put.tuple, leaseMs, delayMs: earlier.delayMs } : put.tuple;
    if (put.removesLease) draft.removesLease = true;
    if (this.#isLeaving(draft)) return this.#succeed(draft, tuple);
    const obstacle = this.#claimedByOther(draft) ?? this.#replace(key, draft, 'put', tuple);
    return obstacle ?? this.#usedByStep(draft);
  }

  /** Semantics 15.14: a new job with the key of an ending one starts after that has ended. */
  #succeed(draft: Draft, tuple: NewTuple): Obstacle | undefined {
    if (isReplayOf27(this.#state))
      return { kind: 'busy', tuple: this.#state.tuples.idOf(draft.row) };
    draft.succeeds = true;
    return this.#set(draft, 'debounce', tuple);
  }

  /** Semantics 15.7: whether a job is dead, and a new run cannot replace it. */
  #keepsDeadRun(draft: Draft): boolean {
    const { tuples, jobs } = this.#state;
    if (!this.#changesRun(draft) || tuples.rows.state(draft.row) !== 'dead') return false;
    return !canBeReplaced(jobs.of(draft.row));
  }

  /** Semantics 15.6: rejects new contents that the steps of a job may not fit. */
  #usedByStep(draft: Draft): Obstacle | undefined {
    if (!this.#changesRun(draft)) return undefined;
    const job = this.#state.jobs.of(draft.row);
    if (job.steps.length === 0) return undefined;
    const step = stepOnFields(job, this.#change(draft));
    return step && veto(rejected('has-steps', step.name));
  }

  /** Semantics 3.12: rejects an update that may be meant to outlast the lease of its record. */
  #unsaidLease(draft: Draft): Obstacle | undefined {
    const { row, contents, removesLease } = draft;
    if (!this.#changesRun(draft) || (contents?.leaseMs ?? removesLease) !== undefined)
      return undefined;
    const expires = this.#state.tuples.rows.leaseEndMs(row) < Infinity;
    return expires && isInput(this.#change(draft)) ? veto(rejected('has-lease')) : undefined;
  }

  /** Whether a change reaches the present run of a stored tuple from outside its claim. */
  #changesRun({ row, kind, completes, step }: Draft): boolean {
    if (row === noRow || completes || step || strength[kind] > strength.put) return false;
    return !this.#isForRead && !isReplayOf27(this.#state);
  }

  #change({ row, contents }: Draft): FieldChange {
    const old = this.#state.tuples.bytesOf(row);
    return fieldChangeOf(this.#state, row, old, contents?.bytes ?? old);
  }

  /** Semantics 15.14: whether a job is ending, and will be dead because no worker can undo its steps. */
  #isStuck({ row, kind, completes, step, cancels }: Draft): boolean {
    const isReplaced = strength[kind] > strength.debounce;
    if (row === noRow || isReplaced || completes || step || this.#isForRead) return false;
    const job = currentJob(this.#state, row);
    return (job.ending ?? cancels) !== undefined && cannotBeUndone(job);
  }

  /** Semantics 15.7: whether a run sets fields of its own record, and has not seen a debounced put that is newer. */
  #isSuperseded({ row, tuple, kind, completes, step }: Draft): boolean {
    if (tuple === undefined || strength[kind] > strength.increment || !(completes || step))
      return false;
    if (this.#state.jobs.of(row).restart === undefined) return false;
    return !this.#reads().some(
      ({ tuples, templates }) =>
        tuples.includes(tuple) || templates.some((template) => this.matches(row, template)),
    );
  }

  #delete(tagAndKey: Uint8Array, position: number): Obstacle | undefined {
    const key = encodeKey(this.#state, this.#space, tagAndKey);
    if ('cause' in key) return veto(key);
    const draft = this.#draftWithKey(key, position);
    if (!('row' in draft)) return draft;
    this.#taken?.delete(draft);
    return this.#claimedByOther(draft) ?? remove(draft);
  }

  #changeFields(change: PartChange, action: IncrementAction | UpdateAction): Obstacle | undefined {
    const draft = this.#chosen(change);
    if (!('row' in draft)) return draft;
    if (!this.matches(draft, action.template)) return stale;
    if (action.kind === 'update' && this.#isSuperseded(draft)) return undefined;
    const { tuples } = this.#state;
    const { row, contents } = draft;
    const old = contents?.bytes ?? tuples.bytesOf(row);
    const reserved = reservedTagOf(old, offsets.scan(old));
    if (reserved !== undefined) return veto(rejected('reserved-tag', reserved));
    const { fields } = this.#state.definitions.ofTuple(this.#space, old) ?? {};
    const changed =
      action.kind === 'update'
        ? updated(old, action, fields)
        : incremented(old, action.field, action.delta, fields);
    if ('cause' in changed) return veto(changed);
    if (changesKey(this.#state, this.#space, old, changed.bytes, this.#state.tuples.comparisons))
      return veto(rejected('other-key'));
    const next = {
      ...(contents ?? { slot: tuples.rows.slot(row), leaseMs: undefined }),
      ...changed,
    };
    if (action.kind === 'update')
      return this.#claimedByOther(draft) ?? this.#update(draft, action, next);
    return (
      this.#claimedByOther(draft) ?? this.#set(draft, 'increment', next) ?? this.#usedByStep(draft)
    );
  }

  #update(draft: Draft, action: UpdateAction, next: NewTuple): Obstacle | undefined {
    const { keepsSteps, keepsLease, leaseMs, removesLease } = action;
    if (removesLease) draft.removesLease = true;
    const contents = { ...next, leaseMs: removesLease ? undefined : (leaseMs ?? next.leaseMs) };
    return (
      this.#set(draft, 'put', contents) ??
      (keepsSteps ? undefined : this.#usedByStep(draft)) ??
      (keepsLease ? undefined : this.#unsaidLease(draft))
    );
  }

  #cancel({ job, reason }: CancelAction, position: number): Obstacle | undefined {
    const { tuples, timestampMs } = this.#state;
    const row = tuples.rowIn(this.#space, job);
    if (row === noRow || tuples.rows.isExpired(row, timestampMs)) return undefined;
    const draft = this.#draftWithRow(row, position);
    if (!('row' in draft)) return draft;
    if (draft.completes || strength[draft.kind] > strength.put)
      return veto(rejected('cancels-own'));
    // Another call has cancelled it since the read, and only one of them may refund it.
    if (!isCancellable(currentJob(this.#state, row))) return stale;
    draft.cancels = reason;
    return undefined;
  }

  #take(change: PartChange): Obstacle | undefined {
    const draft = this.#chosen(change);
    if (!('row' in draft)) return draft;
    if (draft.cancels !== undefined) return veto(rejected('cancels-own'));
    const isStored = draft.row !== noRow && draft.kind !== 'rewrite';
    if (!exists(draft) || (isStored && !this.#isForRead && !canBeTaken(this.#state, draft.row)))
      return stale;
    draft.isTaken ||= draft.row !== noRow;
    this.#taken ??= new Map();
    this.#taken.set(draft, { row: draft.row, contents: draft.contents });
    return this.#claimedByOther(draft) ?? remove(draft);
  }

  #claim({ claim, step, isWait }: ClaimAction, position: number): Obstacle | undefined {
    const state = this.#state;
    const row = state.tuples.rowOf(claim.tuple);
    // A job whose lease is over would lose the matches of its wait.
    const exists = isWait
      ? waitExists(state, claim) && !state.tuples.rows.isExpired(row, state.timestampMs)
      : claimExists(state, this.#space, claim);
    if (!exists) return veto(rejected('claim-ended'));
    const draft = this.#draftWithRow(row, position);
    if (!('row' in draft)) return draft;
    if (interruption(state, row, state.timestampMs) !== undefined)
      return veto(rejected('job-ending'));
    if (step === undefined) {
      draft.completes = true;
      return undefined;
    }
    const { steps, ending } = state.jobs.of(row);
    if (!isWait && steps.some(({ name, isOpen }) => name === step.name && !isOpen))
      return veto(rejected('step-stored', step.name));
    draft.step = step;
    const [size, all] = [state.tuples.rows.size(row), withStep(steps, step)];
    if (step.tuples?.length && roomBytes(size, all) < 0) return veto(rejected('job-too-large'));
    const problem = stepsProblem(size, all, ending?.hasBegun === true);
    return problem && veto(problem);
  }

  /** Like `#set`, but keeps the fields that an older program does not know (semantics 7.17). */
  #replace(
    { defined: { fields } }: UniqueKey,
    draft: Draft,
    kind: Effect['kind'],
    tuple: NewTuple,
  ): Obstacle | undefined {
    const isShort = fields !== undefined && offsets.scan(tuple.bytes).arity < fields.arity;
    const old = exists(draft) ? draft : this.#taken?.get(draft);
    if (!isShort || old === undefined) return this.#set(draft, kind, tuple);
    const oldBytes = old.contents?.bytes ?? this.#state.tuples.bytesOf(old.row);
    return this.#setLonger(draft, kind, tuple, withOldFields(tuple.bytes, oldBytes));
  }

  #setLonger(
    draft: Draft,
    kind: Effect['kind'],
    tuple: NewTuple,
    bytes: Uint8Array,
  ): Obstacle | undefined {
    this.#state.tuples.comparisons.add(bytes.length);
    return bytes.length > limits.tupleBytesMax
      ? veto(rejected('kept-too-large', bytes.length, limits.tupleBytesMax))
      : this.#set(draft, kind, { ...tuple, bytes });
  }

  /** Gives a draft new contents. What earlier changes have done to its job stays. */
  #set(draft: Draft, kind: Effect['kind'], contents: NewTuple): Obstacle | undefined {
    if (draft.row === noRow) draft.kind = 'insert';
    else if (draft.kind === 'remove' || draft.kind === 'rewrite') draft.kind = 'rewrite';
    else if (strength[kind] > strength[draft.kind]) draft.kind = kind;
    draft.contents = contents;
    const steps = this.#stepsAfter(draft);
    return steps.length > 0 && roomBytes(contents.bytes.length, steps) < 0
      ? veto(rejected('job-too-large'))
      : undefined;
  }

  /** The steps that the job of a draft keeps beside its new contents. */
  #stepsAfter({ row, kind, completes, cancels }: Draft): readonly Step[] {
    if (row === noRow || completes || kind === 'rewrite') return [];
    const { tuples } = this.#state;
    const job = currentJob(this.#state, row);
    if (kind !== 'debounce') return job.steps;
    const finishes = tuples.rows.isClaimed(row) || mustFinish(job) || cancels !== undefined;
    const isCancelled = hasCancelledRun(this.#state, job) || cancels !== undefined;
    return finishes ? stepsWithInput(job, tuples.bytesOf(row), isCancelled) : [];
  }

  /** See `isLeaving`. The claim that ends the job can change it. */
  #isLeaving({ row, kind, completes, step }: Draft): boolean {
    if (row === noRow || completes || step !== undefined || this.#isForRead) return false;
    return strength[kind] <= strength.put && isLeaving(this.#state, row);
  }

  #claimedByOther({ row, tuple, completes, step }: Draft): Obstacle | undefined {
    if (tuple === undefined || completes || step !== undefined || this.#isForRead) return undefined;
    return this.#state.tuples.rows.isClaimed(row) ? { kind: 'busy', tuple } : undefined;
  }

  /** The draft of the tuple that the leader has chosen for a change. */
  #chosen({ target, addedBy, position }: PartChange): Draft | Obstacle {
    if (target === undefined) return this.#added?.get(addedBy ?? -1) ?? stale;
    const { tuples, timestampMs } = this.#state;
    const row = tuples.rowOf(target);
    const isHere = row !== noRow && tuples.rows.space(row) === this.#space;
    return isHere && !tuples.rows.isExpired(row, timestampMs)
      ? this.#draftWithRow(row, position)
      : stale;
  }

  #draftWithKey(key: UniqueKey, position: number): Draft | Obstacle {
    const name = toByteString(key.bytes);
    const known = this.#byKey?.get(name);
    if (known !== undefined) return known;
    const hash = hash32(key.bytes);
    const intent = this.#isForRead
      ? undefined
      : this.#state.intents.changerOfKey(this.#space, hash);
    if (intent !== undefined) return { kind: 'locked', intent, lock: -Math.abs(hash) };
    const row = key.keys.rowWith(key.bytes);
    const isHidden = this.#isForRead && row !== noRow && !this.#state.tuples.rows.isPresent(row);
    const draft =
      row === noRow || isHidden
        ? this.#newDraft(noRow, position)
        : this.#draftWithRow(row, position);
    if (!('row' in draft)) return draft;
    this.#byKey ??= new Map();
    this.#byKey.set(name, draft);
    this.changedKeys.push(hash);
    return draft;
  }

  #draftWithRow(row: Row, position: number): Draft | Obstacle {
    const known = this.#byRow.get(row);
    if (known !== undefined) return known;
    const { tuples, intents } = this.#state;
    if (!this.#isForRead) {
      const intent = intents.changerOf(row);
      if (intent !== undefined) return { kind: 'locked', intent, lock: tuples.idOf(row) };
      // The tuple is handed over. The client's take may already have finished, with only the receipt still in flight.
      if (!tuples.rows.isPresent(row)) return { kind: 'busy', tuple: tuples.idOf(row) };
    }
    return this.#newDraft(row, position);
  }

  #newDraft(row: Row, position: number): Draft {
    const tuple = row === noRow ? undefined : this.#state.tuples.idOf(row);
    const draft: Draft = { kind: 'none', tuple, contents: undefined, row, position };
    this.drafts.push(draft);
    if (row !== noRow) this.#byRow.set(row, draft);
    else {
      this.#added ??= new Map();
      this.#added.set(position, draft);
    }
    return draft;
  }
}

/** If several changes give a stored tuple new contents, the strongest one decides what happens to its job. */
const strength: Record<Effect['kind'], number> = {
  none: 0,
  increment: 1,
  put: 2,
  debounce: 3,
  rewrite: 4,
  insert: 4,
  remove: 4,
};

/** Whether there is a tuple after the changes so far. */
export function exists({ row, kind, contents }: Draft): boolean {
  return contents !== undefined || (row !== noRow && kind !== 'remove');
}

function remove(draft: Draft): undefined {
  draft.kind = 'remove';
  draft.contents = undefined;
}

function veto(rejection: StoredRejection): Obstacle {
  return { kind: 'veto', rejection };
}
