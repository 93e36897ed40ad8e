/** Encodes the changes of a transaction. All functions throw if an argument is invalid. */
import { durationOfMs, encodeValue, type Float } from '@tuplet/proto';
import type { ChangeInit, ClaimTokenInit, UpdateInit } from '@tuplet/proto/contract';
import {
  checkField,
  type Field,
  type PutOptions,
  rejectOption,
  type UpdateOptions,
  type WriteManyOptions,
} from '../base/options.ts';
import {
  keyBytes,
  prepare,
  tagBytes,
  toDuration,
  toNewTuples,
  tupleBytes,
} from '../calls/request-fields.ts';
import { type SumCheck, Union } from '../tuples/matched-types.ts';
import { numberOf } from '../tuples/sums.ts';
import type { PreparedTemplate } from '../tuples/template.ts';
import { valueBytes } from '../tuples/value.ts';

export function toWrites(tuples: readonly unknown[], options?: WriteManyOptions): ChangeInit[] {
  return toNewTuples(tuples, options).map((value) => ({ kind: { kind: 'write', value } }));
}

export function toPut(tuple: unknown, options?: PutOptions): ChangeInit {
  const removeLease = options?.leaseMs === Number.POSITIVE_INFINITY;
  const value = {
    tuple: tupleBytes(tuple),
    lease: removeLease ? undefined : toDuration(options?.leaseMs),
    removeLease,
    delay: toDuration(options?.delayMs),
    delayMax: toDuration(options?.maxDelayMs),
  };
  return { kind: { kind: 'put', value } };
}

export function toDelete(tag: unknown, key: unknown): ChangeInit {
  return { kind: { kind: 'delete', value: { tag: tagBytes(tag), key: keyBytes(tag, key) } } };
}

export function toIncrement(
  template: unknown,
  field: Field,
  delta: number | bigint | Float,
  willWait = false,
): ChangeInit {
  const prepared = prepare(template);
  const fieldIndex = positionOf(prepared, field);
  const value = { template: prepared.encode(), fieldIndex, delta: encodeValue(delta), willWait };
  return { kind: { kind: 'increment', value } };
}

/** Undefined if the increment cannot leave a value that a schema rejects, so that it needs no read. */
export function sumCheckOf(
  template: unknown,
  field: Field,
  delta: number | bigint | Float,
): SumCheck | undefined {
  if (!(template instanceof Union)) return undefined;
  const prepared = prepare(template);
  const position = positionOf(prepared, field);
  const checks = prepared.specs.flatMap(({ matchers }) =>
    prepared.names.map((names) =>
      names.sumCheck(position, matchers[position], numberOf(delta) ?? 0),
    ),
  );
  return checks.find((check) => check !== undefined);
}

export function toComplete(claim: ClaimKey): ChangeInit {
  return { kind: { kind: 'complete', value: toVersion(claim) } };
}

export function toUpdate(template: unknown, values: unknown, options?: UpdateOptions): ChangeInit {
  const prepared = prepare(template);
  const entries =
    typeof values === 'object' && !Array.isArray(values) ? Object.entries(values ?? {}) : [];
  if (entries.length === 0) rejectOption('values', values, 'an object with at least one field');
  const fields = entries.map(([field, value]) => {
    // Otherwise a misspelt variable would leave the field as it is.
    if (value === undefined) rejectOption(field, value, 'a value, or null to clear the field');
    const fieldIndex = positionOf(prepared, field);
    const checked = prepared.names.reduce(
      (each, names) => names.toStoredField(fieldIndex, each),
      value,
    );
    return { fieldIndex, value: valueBytes(checked) };
  });
  const kept = { keepSteps: options?.keepSteps, leaseChange: toLeaseChange(options ?? {}) };
  return { kind: { kind: 'update', value: { template: prepared.encode(), fields, ...kept } } };
}

function toLeaseChange({ leaseMs, keepLease }: UpdateOptions): UpdateInit['leaseChange'] {
  if (leaseMs === undefined) return keepLease ? { kind: 'keepLease', value: true } : null;
  if (keepLease) rejectOption('keepLease', keepLease, 'omitted if leaseMs is set');
  if (leaseMs === Number.POSITIVE_INFINITY) return { kind: 'removeLease', value: true };
  return { kind: 'lease', value: durationOfMs(leaseMs) };
}

export function toCancel(tupleId: number, reason = ''): ChangeInit {
  return { kind: { kind: 'cancel', value: { tupleId, reason: shortReason(reason) } } };
}

function positionOf(template: PreparedTemplate, field: Field): number {
  checkField('field', field);
  const path = template.pathOf(field);
  if (!/^\d+$/.test(path)) rejectOption('field', field, 'a whole field, not a path into a record');
  return Number(path);
}

/** The server stores only this many characters of a reason. */
const reasonCharactersMax = 500;

/** Names a claim. */
export interface ClaimKey {
  readonly id: number;
  readonly token: number;
}

export function toVersion({ id, token }: ClaimKey): ClaimTokenInit {
  return { tupleId: id, revision: token };
}

/** Cuts a long text, and lets Buffer replace invalid characters, so that no error message is rejected. */
export function shortReason(reason: string): string {
  return Buffer.from(reason.slice(0, reasonCharactersMax)).toString();
}
