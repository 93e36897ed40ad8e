/** Encodes the changes of a transaction. All functions throw if an argument is invalid. */
import { encodeValue, type Float } from '@tuplet/proto';
import type { ChangeInit } from '@tuplet/proto/contract';
import {
  checkField,
  type Field,
  type PutOptions,
  rejectOption,
  type WriteManyOptions,
} from '../calls/options.ts';
import {
  keyBytes,
  prepare,
  tagBytes,
  toDuration,
  toNewTuples,
  tupleBytes,
} from '../calls/request-fields.ts';
import { type ClaimKey, toVersion } from '../claims/claim-link.ts';

export function toWrites(tuples: readonly unknown[], options?: WriteManyOptions): ChangeInit[] {
  return toNewTuples(tuples, options).map((value) => ({ kind: { kind: 'write', value } }));
}

export function toPut(tuple: unknown, options?: PutOptions): ChangeInit {
  const value = {
    tuple: tupleBytes(tuple),
    lease: toDuration(options?.leaseMs),
    delay: toDuration(options?.delayMs),
    delayMax: toDuration(options?.maxDelayMs),
  };
  return { kind: { kind: 'put', value } };
}

export function toDelete(tag: unknown, key: unknown): ChangeInit {
  return { kind: { kind: 'delete', value: { tag: tagBytes(tag), key: keyBytes(key) } } };
}

export function toIncrement(
  template: unknown,
  field: Field,
  delta: number | bigint | Float,
  willWait = false,
): ChangeInit {
  checkField('field', field);
  const prepared = prepare(template);
  const fieldIndex = Number(prepared.pathOf(field));
  if (String(field).includes('.'))
    rejectOption('field', field, 'a whole field, not a path into a record');
  const value = { template: prepared.encode(), fieldIndex, delta: encodeValue(delta), willWait };
  return { kind: { kind: 'increment', value } };
}

export function toComplete(claim: ClaimKey): ChangeInit {
  return { kind: { kind: 'complete', value: toVersion(claim) } };
}
