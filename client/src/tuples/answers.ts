/**
 * Decodes the server's answers to calls with tuples, and keeps the metadata of these tuples. All
 * functions that read bytes throw DecodeError.
 */
import {
  decodeTuple,
  malformed,
  type SecondsAndNanos,
  type Value as StoredValue,
  Timestamp,
} from '@tuplet/proto';
import type {
  GetResponse,
  Job as JobMessage,
  StoredTuple,
  Written as WrittenMessage,
} from '@tuplet/proto/contract';
import { errorFor } from '../base/error.ts';
import { stateNumbers, type TupleState } from '../base/options.ts';
import type { TupleVersion } from './argument-types.ts';
import { newMark } from './hidden-data.ts';
import { namingOf } from './named-fields.ts';
import { decodeResult } from './step-results.ts';
import type { Converter } from './template.ts';
import type { Named } from './tuple-type.ts';
import { fromStored, type Value, type Writable } from './value.ts';
import type { Written } from './written.ts';

/** The metadata of a tuple. */
export interface TupleMeta {
  /** Id of the tuple. It contains the partition and is never reused. */
  readonly id: number;
  /** The number of the tuple's last change in its partition. */
  readonly revision: number;
  /** How often the tuple was taken and then returned to the space. */
  readonly deliveries: number;
  /** When the tuple expires. Undefined if never. */
  readonly leaseEnd: Timestamp | undefined;
  /** When the tuple was written, or its job has last started over, by the partition's clock. */
  readonly writtenAt: Timestamp | undefined;
  /** Its state when it was found. */
  readonly state: TupleState;
  /** How often a claim of the tuple has failed: errors and crashes. */
  readonly failures: number;
  /**
   * Set for tuples that have failed, if they come from a read, a take or a claim. A read also sets it
   * for claimed, delayed and waiting tuples, and the event `written` for tuples with a delay.
   */
  readonly job: Job | undefined;
  /** The trace that the tuple was written with, if it comes from a read, a take or a claim. */
  readonly trace?: Trace;
  /**
   * For a tuple that an import has written, if it comes from a read, a take or a claim: the id
   * of its original, or of the first one if that is a copy too.
   */
  readonly originalId?: number;
}

/** The headers of W3C Trace Context. OpenTelemetry's `propagation.extract` accepts this object. */
export interface Trace {
  readonly traceparent: string;
  /** Can be empty. */
  readonly tracestate: string;
}

/** Details of a tuple that is claimed, delayed, waiting or has failed. */
export interface Job {
  /** The session of the worker that has claimed the tuple. Undefined if it is not claimed. */
  readonly session: number | undefined;
  /** When the tuple was claimed. Undefined if it is not claimed. */
  readonly claimedAt: Timestamp | undefined;
  /** When its delay ends, or when its wait or its claim times out. Otherwise undefined. */
  readonly due: Timestamp | undefined;
  /** How many of its failures were errors, which workers have reported. */
  readonly errors: number;
  /** How many of its failures were crashes: the worker has lost the claim. */
  readonly crashes: number;
  /** The last 5 reasons for failures, the oldest first. */
  readonly reasons: readonly string[];
  /** When it has last failed. Undefined if it has not. */
  readonly failedAt: Timestamp | undefined;
  /** The steps that workers have finished: see `Claim.step`. */
  readonly steps: readonly Step[];
  /** The names of steps that have begun, but have no result. See `Claim.steps`. */
  readonly begunSteps: readonly string[];
  /** Set if the work must not continue. */
  readonly ending: Ending | undefined;
  /** The `Claim.sleep`, the `Claim.waitFor` or the transaction that the job waits in. It lasts at most until `due`. */
  readonly wait: Wait | undefined;
  /** Set if its last worker had `onDead`. If the job is cancelled, it then waits for such a worker. */
  readonly canEnd?: boolean;
  /** Set if a put with a delay has changed it while it ran. The job starts over afterwards, but not before this time. */
  readonly restartsAt?: Timestamp | undefined;
}

/** The causes of an early end, in the order of their numbers in the contract. */
export const endingCauses = ['cancelled', 'failed', 'late', 'expired'] as const;

/** Why a job ends early. */
export interface Ending {
  /** `cancelled`: by a client. `failed`: too often, or for good. `late`: by its deadline. `expired`: by its lease. */
  readonly cause: (typeof endingCauses)[number];
  readonly reason: string;
}

/** What a job waits for. */
export interface Wait {
  /** The name of the step. Empty if the job waits in a transaction. */
  readonly name: string;
  /** The encoded Template message. Undefined for a sleep and for `Transaction.retry`. */
  readonly template: Uint8Array | undefined;
  /** How many matches it needs. 0 without a template. */
  readonly count: number;
  /** The date that the handler has given it, if any. */
  readonly until?: Timestamp | undefined;
}

/** A finished step of the work on a tuple. */
export interface Step {
  readonly name: string;
  /** What it returned. Undefined if it returned nothing. */
  readonly result: Writable | undefined;
  /** The tuples that `Claim.waitFor` has taken, if any. */
  readonly tuples?: Value[][] | undefined;
  /** What it has waited for, if it was `Claim.sleep` or `Claim.waitFor`. */
  readonly wait?: Omit<Wait, 'name'> | undefined;
  /** True if `onDead` has stored it. */
  readonly undoes?: boolean | undefined;
  /** True if it ran inside another step. */
  readonly inner?: boolean | undefined;
}

const stateNames = new Map(
  Object.entries(stateNumbers).map(([name, number]) => [number as number, name as TupleState]),
);

const metas = newMark<TupleMeta>();
const places = newMark<Uint8Array>();

/** The place of a job whose turn in a wait queue has come. */
export function placeOf(tuple: readonly unknown[]): Uint8Array | undefined {
  return places.get(tuple);
}

/**
 * Returns the metadata of a tuple that this SDK returned: id, revision, state and more,
 * as they were at that time. Returns undefined for any other tuple, and for undefined.
 */
export function metaOf(tuple: readonly unknown[] | Named | undefined): TupleMeta | undefined {
  return metas.get(tuple);
}

/** A tuple that this SDK returned, or the id of a tuple. */
export type TupleReference = readonly unknown[] | Named | number | { readonly id: number };

export function idOf(tuple: TupleReference): number {
  if (typeof tuple === 'number') return tuple;
  const meta: { readonly id: number } | undefined = isTuple(tuple) ? metaOf(tuple) : tuple;
  // The `id` of a copy such as `{ ...seat }` is one of its fields.
  const isCopy =
    meta === tuple && Object.keys(tuple).length > 1 && !('revision' in tuple || 'token' in tuple);
  if (typeof meta?.id === 'number' && !isCopy) return meta.id;
  const message = 'must be a tuple that this SDK returned, or the id of a tuple';
  throw errorFor('REQUEST_INVALID', message, { field: 'tuple_id' });
}

export function isVersion<Version = TupleVersion>(target: unknown): target is Version {
  return typeof target === 'object' && target !== null && 'revision' in target && !isTuple(target);
}

/** Named fields can be called `id` or `revision`, too. */
function isTuple(tuple: object): tuple is readonly unknown[] | Named {
  return Array.isArray(tuple) || namingOf(tuple) !== undefined;
}

/** Converts a timestamp. Returns undefined if there is none. */
export function timestampOf(message: SecondsAndNanos | null): Timestamp | undefined {
  return message === null ? undefined : new Timestamp(message.seconds, message.nanos);
}

/** Returns every value as it is stored, with floats as Float. */
export const asStored: Converter = { convert: (values) => values };

/** The converter for the matches of a template. `isExact`: see `exactValues`, which applies only to lists. */
export function converterOf<Its extends Converter | undefined>(
  template: Its,
  isExact: boolean | undefined,
): Its | Converter {
  return isExact && !template?.names?.length ? asStored : template;
}

/** Decodes the values of a tuple. Accepts any size. The converter can turn the list into an object with named fields. */
export function valuesOf(bytes: Uint8Array, converter: Converter | undefined): Value[] {
  const stored = decodeTuple(bytes);
  // Change the array in place. Values that need no conversion stay in it.
  const values = stored as Value[];
  for (let i = 0; i < stored.length; i += 1) {
    const value = stored[i] as StoredValue;
    if (typeof value === 'object' && value !== null)
      values[i] = fromStored(value, converter === asStored);
  }
  return (converter?.convert(values, bytes) ?? values) as Value[];
}

function jobOf(message: JobMessage, failures: number, isExact: boolean): Job {
  const { sessionId, claimedAt, due, reasons, failedAt, crashes, steps, ending } = message;
  const { waitFor: wait } = message;
  return {
    session: sessionId === 0 ? undefined : sessionId,
    claimedAt: timestampOf(claimedAt),
    due: timestampOf(due),
    errors: failures - crashes,
    crashes,
    reasons,
    failedAt: timestampOf(failedAt),
    steps: steps.map(({ name, result, tuples, undoes, inner, waitFor: wait }) => ({
      name,
      ...(undoes && { undoes }),
      ...(inner && { inner }),
      result: decodeResult(result, isExact) as Step['result'],
      ...(tuples.length > 0 && {
        tuples: tuples.map((bytes) => valuesOf(bytes, isExact ? asStored : undefined)),
      }),
      ...(wait && { wait: { template: wait.template?.slice(), count: wait.count } }),
    })),
    begunSteps: message.begunSteps,
    ending:
      ending === null
        ? undefined
        : { cause: endingCauses[ending.cause - 1] ?? 'cancelled', reason: ending.reason },
    wait:
      wait === null
        ? undefined
        : {
            name: wait.name,
            template: wait.template?.slice(),
            count: wait.count,
            ...(wait.until && { until: timestampOf(wait.until) }),
          },
    ...(message.canEnd && { canEnd: true }),
    ...(message.replaced && { restartsAt: timestampOf(message.restartsAt) }),
  };
}

/** Decodes the values of a stored tuple and attaches its metadata. */
export function tupleOf(
  stored: StoredTuple | null | undefined,
  converter: Converter | undefined,
): Value[] {
  if (!stored?.tuple) throw malformed('a tuple in the answer has no fields');
  return withMeta(valuesOf(stored.tuple, converter), stored, converter === asStored);
}

/** The tuples of a get, with undefined for each key that has none. */
export function tuplesByKey(
  { found, missing }: GetResponse,
  converter: Converter | undefined,
): (Value[] | undefined)[] {
  const tuples: (Value[] | undefined)[] = found.map((stored) => tupleOf(stored, converter));
  for (const position of missing) tuples.splice(position, 0, undefined);
  return tuples;
}

/** Attaches the metadata of a stored tuple to its values. */
function withMeta(values: Value[], stored: StoredTuple, isExact = false): Value[] {
  let meta: TupleMeta = {
    id: stored.tupleId,
    revision: stored.revision,
    deliveries: stored.deliveries,
    leaseEnd: timestampOf(stored.leaseEnd),
    writtenAt: timestampOf(stored.writtenAt),
    state: stateNames.get(stored.state) ?? 'ready',
    failures: stored.failures,
    job: stored.job === null ? undefined : jobOf(stored.job, stored.failures, isExact),
  };
  if (stored.trace !== null) meta = { ...meta, trace: stored.trace };
  if (stored.originalId !== 0) meta = { ...meta, originalId: stored.originalId };
  if (stored.job?.place.length) places.set(values, stored.job.place.slice());
  metas.set(values, meta);
  return values;
}

export function toWritten(message: WrittenMessage | null): Written {
  if (message === null) throw malformed('the answer does not describe the written tuple');
  const { tupleId, revision, leaseEnd } = message;
  return { id: tupleId, revision, leaseEnd: timestampOf(leaseEnd) };
}

/** The result of `renew`. */
export interface Renewed {
  /** When the tuple now expires. Undefined if never. */
  readonly leaseEnd: Timestamp | undefined;
}
