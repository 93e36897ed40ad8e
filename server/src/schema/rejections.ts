/**
 * Turns the rejections that partitions store into errors. Logs and snapshots contain only a cause and its
 * values, so a message can be reworded without a new format.
 */
import type { ErrorReason } from '@tuplet/proto';
import type { RejectionCause, StoredRejection } from './gen/log.ts';

/** Why a request was rejected, for its caller. */
export interface RequestRejection {
  readonly reason: ErrorReason;
  readonly message: string;
}

/** `values` are the parameters of the cause's message in this file. */
export function rejected(cause: RejectionCause, ...values: (string | number)[]): StoredRejection {
  return { cause, values: values.map(String) };
}

/** Returns the error that the caller gets. */
export function describeRejection({ cause, values }: StoredRejection): RequestRejection {
  const [reason, message] = errors[cause];
  return { reason, message: message(...values) };
}

const errors: Record<RejectionCause, readonly [ErrorReason, (...values: string[]) => string]> = {
  'wrong-field': [
    'FIELD_MISMATCH',
    (tag, name, type, found) => `field ${name} of tag ${tag} must be ${type}, got ${found}`,
  ],
  'field-not-number': [
    'FIELD_MISMATCH',
    (tag, name, kind) =>
      `field ${name} of tag ${tag} has the kind ${kind}, but this call needs a number`,
  ],
  'kept-too-large': [
    'TUPLE_TOO_LARGE',
    (bytes, max) => `with the old fields that it keeps, the tuple has ${bytes} bytes, limit ${max}`,
  ],
  'field-missing': [
    'FIELD_MISMATCH',
    (tag, name, position) =>
      `field ${name} of tag ${tag} is missing at position ${position}; add it, or end the template with rest (... on the command line)`,
  ],
  'field-unknown': [
    'FIELD_MISMATCH',
    (tag, position, names) =>
      `tag ${tag} has no field at position ${position}; from position 1, its fields are ${names}`,
  ],
  'not-a-number': ['FIELD_MISMATCH', (field) => `field ${field} must be an int or a float`],
  'no-such-field': [
    'FIELD_MISMATCH',
    (field, arity) => `the tuple has ${arity} fields, but none at position ${field}`,
  ],
  'delta-not-a-number': ['FIELD_MISMATCH', () => 'delta must be an int or a float'],
  'float-delta': [
    'FIELD_MISMATCH',
    (field) => `field ${field} is an int, but the delta is a float`,
  ],
  'sum-overflows': [
    'INCREMENT_OVERFLOW',
    (field) => `the result in field ${field} would exceed a 64-bit int`,
  ],
  'sum-too-large': [
    'TUPLE_TOO_LARGE',
    (field, bytes, max) => `field ${field}: tuple has ${bytes} bytes, limit ${max}`,
  ],
  'claim-ended': [
    'CLAIM_LOST',
    () =>
      'the claim has ended: it was already settled, its tuple was deleted, it timed out, or its session ended',
  ],
  'job-ending': [
    'JOB_CANCELLED',
    () => 'the job was cancelled or has missed its deadline, so its work must not go on',
  ],
  'other-key': [
    'ROUTE_CHANGES',
    () => 'the key of a tuple cannot change; take the old tuple and write the new one',
  ],
  'open-key': [
    'REQUEST_INVALID',
    () =>
      'the template of an increment or an update needs plain values for the tag and its key (or its former key, while the tag is still split); to change any of several records, use transact with tx.read and tx.put',
  ],
  'no-match': ['CONDITION_FAILED', () => 'no tuple matches the template'],
  'would-overtake': [
    'CONDITION_FAILED',
    () =>
      'a tuple matches the template, but its definition forbids overtaking, and others wait for it; let the increment wait for its turn',
  ],
  'cancels-own': [
    'REQUEST_INVALID',
    () =>
      'a transaction cannot cancel a job that it writes, or put or take one that it cancels; to change its fields, use update, and to replace it with a new job, cancel it and then write',
  ],
  'kept-ambiguous': [
    'FIELD_MISMATCH',
    (what) =>
      `${what} lacks fields that a newer program has added, and the transaction removes several tuples that it could get them from; add these fields to the definition in this program`,
  ],
  'reserved-tag': [
    'REQUEST_INVALID',
    (tag) => `only the servers can change a tuple with the tag ${tag}`,
  ],
  // Its values are for the router: see `mustWait`.
  'must-wait': ['MUST_WAIT', () => 'the increment must wait for its turn'],
  conflict: [
    'CONFLICT',
    (what) =>
      what
        ? `${what} has changed since the transaction read it`
        : 'the reads of the transaction are no longer valid, because of a change, a timeout, a failover or a split',
  ],
  'step-stored': [
    'STEP_CHANGED',
    (name) =>
      `step ${JSON.stringify(name)} already has a result; the next attempt of the job gets it`,
  ],
  'job-too-large': [
    'TUPLE_TOO_LARGE',
    () =>
      'with the tuples that its waits have taken, the job would have more than 3 MiB; wait for smaller tuples',
  ],
  'no-definition': [
    'NO_UNIQUE_KEY',
    (tag) => `tag ${tag} has no unique key; first call define(${tag}, { key: 1, unique: true })`,
  ],
  'key-not-unique': [
    'NO_UNIQUE_KEY',
    (tag, version) =>
      `tag ${tag} has no unique key; its definition has version ${version}, so define all its options with unique, and version ${Number(version) + 1}`,
  ],
  'key-length': [
    'REQUEST_INVALID',
    (tag, length, key) =>
      `the key of tag ${tag} has ${length} fields, so pass a list of ${length} values, got ${key}`,
  ],
  'key-missing': [
    'REQUEST_INVALID',
    (tag, field) =>
      `the tuple has no field ${field}, which belongs to the unique key of tag ${tag}`,
  ],
  'key-exists': ['KEY_EXISTS', keyExists],
  'key-stuck': [
    'KEY_EXISTS',
    (tag, key) =>
      `the unique key ${key} of tag ${tag} belongs to an ending job with steps, but its worker has no onDead, so a new job would never run; delete the old job first, or give the worker an onDead`,
  ],
  'key-dead': [
    'KEY_EXISTS',
    (tag, key) =>
      `the unique key ${key} of tag ${tag} belongs to a dead job that has finished steps or must be undone, so a new job would never run; redrive the old job or delete it first, and give its worker an onDead`,
  ],
  'has-steps': [
    'JOB_HAS_STEPS',
    (name) =>
      `step ${JSON.stringify(name)} of the job has run with its present fields; cancel the job and write it again, or use update with keepSteps if no step depends on the fields that change`,
  ],
  'several-match': [
    'UPDATE_AMBIGUOUS',
    () =>
      'several tuples match the template, but an update changes one; add a field that tells them apart, or read them in a transaction and update each',
  ],
  'has-lease': [
    'UPDATE_AMBIGUOUS',
    () =>
      'the record has a lease, and would expire with its new fields; pass leaseMs: Infinity to make it permanent, a new leaseMs, or keepLease',
  ],
  'batch-key-exists': [
    'BATCH_HAS_DUPLICATE',
    (tag, key, state) =>
      `no tuple of the batch was written, because it repeats a key, or ${keyExists(tag, key, state)}`,
  ],
  'batch-repeats-key': [
    'BATCH_HAS_DUPLICATE',
    (tag, key) =>
      `no tuple of the batch was written, because the unique key ${key} of tag ${tag} occurs twice in the call`,
  ],
  'step-changed': [
    'STEP_CHANGED',
    (name, part) =>
      `step ${JSON.stringify(name)} was stored with a different ${part}; keep the old step for jobs that have it in claim.steps, or widen the template of the wait`,
  ],
  'steps-too-large': [
    'REQUEST_TOO_LARGE',
    (name, bytes, max) =>
      `with the result of step ${JSON.stringify(name)}, the steps of the tuple have ${bytes} bytes, limit ${max}; return less from steps, or continue a long loop in a new job`,
  ],
  'too-much-work': [
    'REQUEST_TOO_LARGE',
    (work, max) =>
      `the call would touch at least ${work} bytes of new and stored tuples, limit ${max}; use fewer or smaller tuples in one call`,
  ],
  'entry-too-large': [
    'REQUEST_TOO_LARGE',
    (bytes, max) =>
      `the log entry of the call has ${bytes} bytes, limit ${max}; send fewer or smaller tuples in one call`,
  ],
  skipped: [
    'INTERNAL',
    () => 'an operator has discarded this call, because it stopped its partition',
  ],
  unencodable: ['INTERNAL', (detail) => `the server cannot store the request: ${detail}`],
};

function keyExists(tag: string, key: string, state: string): string {
  const exists = `the unique key ${key} of tag ${tag} exists`;
  return state === 'dead'
    ? `${exists} in a dead job; redrive that job, or delete it first`
    : `${exists}; to replace its tuple, use put, or tx.put in a transaction`;
}

/** With these reasons, a partition rejects a change until there is room. */
export const fullReasons: ReadonlySet<ErrorReason> = new Set([
  'SPACE_FULL',
  'DISK_FULL',
  'MEMORY_FULL',
]);
