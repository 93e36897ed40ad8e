/**
 * Works out what the changes of a transaction do to the tuples of a partition, without changing anything. The leader
 * plans to decide and to serve reads, and each replica plans again when it applies the entry (protocol L3).
 */
import { FieldOffsets, hash32, limits, matching, matchTuple, type Template } from '@tuplet/proto';
import { unreachable } from '../../../base/assert.ts';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import { toByteString } from '../../../schema/fields.ts';
import type {
  ClaimAction,
  Effect,
  IncrementAction,
  Intent,
  NewTuple,
  PartChange,
  PutAction,
  StoredRejection,
} from '../../../schema/gen/log.ts';
import { rejected } from '../../../schema/rejections.ts';
import type { GridParts } from '../grid/definitions.ts';
import { incremented } from '../grid/increment.ts';
import {
  changesKey,
  encodeKey,
  keyExists,
  keyOfTuple,
  repeatsKey,
  type UniqueKey,
  withOldFields,
} from '../grid/key-checks.ts';
import { canBeTaken, claimExists, interruption, waitExists } from '../jobs/job-life.ts';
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
  /** A client has the tuple. */
  | { readonly kind: 'busy'; readonly tuple: TupleId }
  | { readonly kind: 'locked'; readonly intent: Intent }
  /** The tuple that the leader has chosen is gone, or no longer matches. */
  | { readonly kind: 'stale' };

const stale: Obstacle = { kind: 'stale' };

export class Plan {
  /** In the order of their first changes. */
  readonly drafts: Draft[] = [];
  /** The hashes of the unique keys that it changes. */
  readonly changedKeys: number[] = [];
  readonly #state: GridParts;
  readonly #space: SpaceId;
  readonly #isForRead: boolean;
  readonly #byRow = new Map<Row, Draft>();
  // Most plans need none of these.
  #byKey: Map<string, Draft> | undefined;
  #added: Map<number, Draft> | undefined;
  /**
   * The tuples that takes have removed, so that a later write of the same key keeps their unknown fields. A take
   * followed by a write is an update; a delete followed by a write is not.
   */
  #taken: Map<Draft, Pick<Draft, 'row' | 'contents'>> | undefined;

  /** `isForRead`: the plan only shows a transaction its own changes, so claims and intents are no obstacles. */
  constructor(state: GridParts, space: SpaceId, isForRead = false) {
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
      return matchTuple(template, contents.bytes, offsets.scan(contents.bytes));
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
        return this.#increment(change, action);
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
    if (key === undefined) return this.#set(this.#newDraft(noRow, position), 'insert', tuple);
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
    // After a debounced put, the record is no longer the job that was claimed.
    const isOwnJob =
      draft.completes && draft.kind === 'none' && jobs.of(draft.row).restart === undefined;
    if (!exists(draft) || isOwnJob || this.#isForRead)
      return this.#replace(key, draft, 'rewrite', tuple);
    const state = draft.row === noRow ? 'ready' : tuples.rows.state(draft.row);
    return veto(keyExists(key, tuple.bytes, state, 'key-exists'));
  }

  /** Semantics 11.4. */
  #isUnfinished(schedule: string): boolean {
    const { tuples, jobs, timestampMs } = this.#state;
    return [...jobs.scheduledBy(this.#space, schedule)].some(
      (row) => tuples.rows.state(row) !== 'dead' && tuples.rows.leaseEndMs(row) > timestampMs,
    );
  }

  #put(key: UniqueKey, put: PutAction, position: number): Obstacle | undefined {
    const draft = this.#draftWithKey(key, position);
    if (!('row' in draft)) return draft;
    if (!put.restarts)
      return this.#claimedByOther(draft) ?? this.#replace(key, draft, 'put', put.tuple);
    draft.delayMsMax = put.delayMsMax;
    return this.#replace(key, draft, 'debounce', put.tuple);
  }

  #delete(tagAndKey: Uint8Array, position: number): Obstacle | undefined {
    const key = encodeKey(this.#state, this.#space, tagAndKey);
    if ('cause' in key) return veto(key);
    const draft = this.#draftWithKey(key, position);
    if (!('row' in draft)) return draft;
    this.#taken?.delete(draft);
    return this.#claimedByOther(draft) ?? remove(draft);
  }

  #increment(
    change: PartChange,
    { template, field, delta }: IncrementAction,
  ): Obstacle | undefined {
    const draft = this.#chosen(change);
    if (!('row' in draft)) return draft;
    if (!this.matches(draft, template)) return stale;
    const { tuples } = this.#state;
    const { row, contents } = draft;
    const old = contents?.bytes ?? tuples.bytesOf(row);
    const { fields } = this.#state.definitions.ofTuple(this.#space, old) ?? {};
    const sum = incremented(old, field, delta, fields);
    if ('cause' in sum) return veto(sum);
    if (changesKey(this.#state, this.#space, old, sum.bytes)) return veto(rejected('other-key'));
    const next = { ...(contents ?? { slot: tuples.rows.slot(row), leaseMs: undefined }), ...sum };
    return this.#claimedByOther(draft) ?? this.#set(draft, 'increment', next);
  }

  #take(change: PartChange): Obstacle | undefined {
    const draft = this.#chosen(change);
    if (!('row' in draft)) return draft;
    const isStored = draft.kind === 'none';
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
      return veto(rejected('job-stopped'));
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
    const bytes = withOldFields(tuple.bytes, oldBytes);
    matching.bytes += bytes.length;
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
    const { steps } = this.#state.jobs.of(draft.row);
    const keepsSteps = steps.length > 0 && !draft.completes && draft.kind !== 'rewrite';
    return keepsSteps && roomBytes(contents.bytes.length, steps) < 0
      ? veto(rejected('job-too-large'))
      : undefined;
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
    if (intent !== undefined) return { kind: 'locked', intent };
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
      if (intent !== undefined) return { kind: 'locked', intent };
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
