/**
 * The model's view of transactions: what their changes do, and what their intents lock. Only a claim or a cancel, and
 * then one other change, can name the same tuple.
 */

import {
  decodeTuple,
  decodeValue,
  encodeTuple,
  FieldOffsets,
  matchTuple,
  noMeter,
  type Template,
} from '@tuplet/proto';
import { unreachable } from '../../../base/assert.ts';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import type {
  Checks,
  ClaimAction,
  Effect,
  NewTuple,
  Part,
  PartChange,
} from '../../../schema/gen/log.ts';
import type { ModelTuple, StateModel } from './testing-model.ts';

/** The tag whose field 1 is a unique key. */
export const keyedTag = 'k';
/** The step with the tuple that a debounced run began with. */
export const inputStep = 'tuplet/input';

export interface ModelPlan {
  readonly space: SpaceId;
  readonly effects: Effect[];
  readonly changedKeys: unknown[];
  readonly readTuples: readonly TupleId[];
  readonly readKeys: readonly unknown[];
  readonly templates: readonly Template[];
}

/** The unique key of a tuple, or of `[tag, key]`. */
export function keyIn(bytes: Uint8Array): unknown {
  const [tag, key] = decodeTuple(bytes);
  return tag === keyedTag ? key : undefined;
}

function matches(template: Template, bytes: Uint8Array | undefined): boolean {
  return (
    bytes !== undefined && matchTuple(template, bytes, new FieldOffsets().scan(bytes), noMeter)
  );
}

export function hasSteps({ steps }: ModelTuple): boolean {
  return steps.some(({ name }) => name !== inputStep);
}

export function mayNeedCleanup(tuple: ModelTuple): boolean {
  return tuple.canEnd || hasSteps(tuple);
}

export function isCancellable({ ending, restart }: ModelTuple): boolean {
  return ending === undefined || (restart !== undefined && restart.cancels === undefined);
}

export function isExpired(tuple: ModelTuple, nowMs: number): boolean {
  const { state, leaseEndMs = Infinity } = tuple;
  return leaseEndMs <= nowMs && state !== 'handed' && state !== 'claimed' && !mayNeedCleanup(tuple);
}

function isPresent(model: StateModel, tuple: ModelTuple | undefined): tuple is ModelTuple {
  if (tuple === undefined || isExpired(tuple, model.timestampMs)) return false;
  return tuple.state !== 'handed' && tuple.state !== 'prepared';
}

function withKey(model: StateModel, space: SpaceId, key: unknown): ModelTuple | undefined {
  return [...model.tuples.values()].find(
    (tuple) =>
      tuple.space === space && !isExpired(tuple, model.timestampMs) && keyIn(tuple.bytes) === key,
  );
}

/** Undefined if a change is not possible, or a read has changed. Ignores intents. */
export function planOf(
  model: StateModel,
  { space, changes, checks }: Omit<Part, 'locked'>,
): ModelPlan | undefined {
  if (checks !== undefined && !areUnchanged(model, space, checks)) return undefined;
  const { tuples: readTuples = [], absent = [], templates = [] } = checks ?? {};
  const readKeys = absent.map(keyIn);
  const plan = { space, effects: [], changedKeys: [], readTuples, readKeys, templates };
  return changes.every((change) => addChange(model, plan, change)) ? plan : undefined;
}

function areUnchanged(
  model: StateModel,
  space: SpaceId,
  { since, tuples, absent }: Checks,
): boolean {
  return (
    tuples
      .map((id) => model.tuples.get(id))
      .every((tuple) => isPresent(model, tuple) && tuple.revision <= since) &&
    absent.every((key) => withKey(model, space, keyIn(key)) === undefined)
  );
}

function addChange(model: StateModel, plan: ModelPlan, change: PartChange): boolean {
  const { action, target } = change;
  const key =
    'tuple' in action
      ? keyIn(action.tuple.bytes)
      : action.kind === 'delete'
        ? keyIn(action.key)
        : undefined;
  const id =
    action.kind === 'claim' ? action.claim.tuple : action.kind === 'cancel' ? action.job : target;
  const tuple = key === undefined ? id && model.tuples.get(id) : withKey(model, plan.space, key);
  if (key !== undefined) plan.changedKeys.push(key);
  if (
    action.kind === 'cancel' &&
    (tuple?.space !== plan.space || isExpired(tuple, model.timestampMs))
  )
    return true;
  if (tuple === undefined) {
    if ('tuple' in action)
      plan.effects.push({ kind: 'insert', tuple: undefined, contents: action.tuple });
    return id === undefined;
  }
  if (!isPresent(model, tuple) || tuple.space !== plan.space) return false;
  const earlier = plan.effects.find((effect) => effect.tuple === tuple.id);
  const isRead =
    plan.readTuples.includes(tuple.id) ||
    plan.templates.some((template) => matches(template, tuple.bytes));
  const effect = effectOn(tuple, change, earlier, isRead, model.timestampMs);
  if (effect === undefined || isRefused(tuple, action, { ...earlier, ...effect })) return false;
  if (earlier !== undefined) Object.assign(earlier, effect);
  else plan.effects.push({ kind: 'none', tuple: tuple.id, contents: undefined, ...effect });
  return true;
}

/** `earlier` is the effect of the same transaction on the job of the tuple. */
function effectOn(
  tuple: ModelTuple,
  { action }: PartChange,
  earlier: Effect | undefined,
  isRead: boolean,
  nowMs: number,
): Partial<Effect> | undefined {
  const { state, ending, restart, leaseEndMs = Infinity } = tuple;
  const isOwn = earlier?.completes || earlier?.step !== undefined;
  const isBusy = state === 'claimed' && !isOwn;
  const isLeaving = !isCancellable(tuple) && state !== 'dead' && !isOwn;
  const isStuck = (ending ?? earlier?.cancels) !== undefined && hasSteps(tuple) && !tuple.canEnd;
  if (isStuck && !isOwn && 'tuple' in action) return undefined;
  switch (action.kind) {
    case 'write':
      if (earlier?.cancels) return { kind: 'debounce', contents: action.tuple };
      if (!earlier?.completes) return isLeaving ? successor(action.tuple) : undefined;
      // A debounced put wins over the result of the run.
      return restart ? {} : { kind: 'rewrite', contents: action.tuple };
    case 'put': {
      if (action.restarts && state === 'dead' && !canBeReplaced(tuple)) return undefined;
      if (action.restarts)
        return { kind: 'debounce', contents: action.tuple, delayMsMax: action.delayMsMax };
      if (isOwn && restart && !isRead) return {};
      if (earlier?.cancels) return undefined;
      if (isLeaving) return successor(action.tuple);
      return isBusy ? undefined : { kind: 'put', contents: action.tuple };
    }
    case 'delete':
      return isBusy ? undefined : { kind: 'remove' };
    case 'increment': {
      if (isBusy || !matches(action.template, tuple.bytes)) return undefined;
      const fields = decodeTuple(tuple.bytes);
      const sum = Number(fields[action.field]) + Number(decodeValue(action.delta));
      const bytes = encodeTuple(fields.with(action.field, sum));
      return { kind: 'increment', contents: { slot: tuple.slot, bytes, leaseMs: undefined } };
    }
    case 'update': {
      if (isBusy || !matches(action.template, tuple.bytes)) return undefined;
      if (isOwn && restart && !isRead) return {};
      const fields = [...decodeTuple(tuple.bytes)];
      for (const { field, value } of action.fields) fields[field] = decodeValue(value);
      return {
        kind: 'put',
        contents: { slot: tuple.slot, bytes: encodeTuple(fields), leaseMs: undefined },
      };
    }
    case 'cancel':
      return isCancellable(tuple) && !earlier?.completes ? { cancels: action.reason } : undefined;
    case 'take': {
      const isFree = state === 'ready' && !ending && !hasSteps(tuple) && leaseEndMs > nowMs;
      return isFree && !earlier?.cancels ? { kind: 'remove', isTaken: true } : undefined;
    }
    case 'claim':
      return effectOnClaim(tuple, action);
    default:
      return unreachable(action);
  }
}

function successor(contents: NewTuple): Partial<Effect> {
  return { kind: 'debounce', contents, succeeds: true };
}

/** Whether new fields would reach a job that has used the old ones, or an update leaves open if a record expires. */
function isRefused(
  tuple: ModelTuple,
  action: PartChange['action'],
  effect: Partial<Effect>,
): boolean {
  const { kind, contents, completes, step } = effect;
  if ((kind !== 'put' && kind !== 'increment') || completes || step) return false;
  if (!('template' in action) && action.kind !== 'put') return false;
  if (Buffer.compare(contents?.bytes ?? tuple.bytes, tuple.bytes) === 0) return false;
  if (hasSteps(tuple) && !tuple.steps.some(({ name }) => name === inputStep)) return true;
  return action.kind === 'update' && (tuple.leaseEndMs ?? Infinity) < Infinity;
}

export function canBeReplaced(tuple: ModelTuple): boolean {
  return !hasSteps(tuple) && !(tuple.ending && tuple.canEnd);
}

function effectOnClaim(
  { state, revision, ending, steps }: ModelTuple,
  { claim, step }: ClaimAction,
): Partial<Effect> | undefined {
  if (state !== 'claimed' || revision !== claim.revision || ending?.hasBegun === false)
    return undefined;
  if (step === undefined) return { completes: true };
  return steps.some(({ name }) => name === step.name) ? undefined : { step };
}

/** Whether one plan changes something that the other one changes or has read. */
function disturbs(model: StateModel, one: ModelPlan, other: ModelPlan): boolean {
  const tuples = [...other.readTuples, ...other.effects.flatMap(({ tuple }) => tuple ?? [])];
  const isMatch = (bytes: Uint8Array | undefined): boolean =>
    other.templates.some((template) => matches(template, bytes));
  return (
    one.changedKeys.some((key) => [...other.changedKeys, ...other.readKeys].includes(key)) ||
    one.effects.some(({ tuple, contents }) => {
      if (isMatch(contents?.bytes)) return true;
      return (
        tuple !== undefined && (tuples.includes(tuple) || isMatch(model.tuples.get(tuple)?.bytes))
      );
    })
  );
}

/** Whether an intent is in the way of a plan. */
export function isBlocked(model: StateModel, plan: ModelPlan): boolean {
  return [...model.intents.values()].some(
    (intent) =>
      intent.space === plan.space &&
      (disturbs(model, plan, intent) || disturbs(model, intent, plan)),
  );
}

/** Whether an intent keeps a tuple from changing. */
export function isProtected(model: StateModel, id: TupleId): boolean {
  const space = model.tuples.get(id)?.space;
  const effects: Effect[] = [{ kind: 'remove', tuple: id, contents: undefined }];
  const nothing = { changedKeys: [], readTuples: [], readKeys: [], templates: [] };
  return space !== undefined && isBlocked(model, { space, effects, ...nothing });
}
