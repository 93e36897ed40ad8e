/** Encodes and decodes the checks and places of transactions. Clients only pass them on. */

import { manyMax, numberOf, type Value } from '@tuplet/proto';
import { flatMap } from '../../base/flat-map.ts';
import { keptNeedsMax } from '../../base/limits.ts';
import { decodeMessage, encodeMessage } from '../../base/wire-fields.ts';
import { allNeeds } from '../../core/partition/jobs/wait-table.ts';
import {
  type Check,
  type Need,
  type Place,
  type ReadId,
  readCheck,
  readPlace,
  writeCheck,
  writePlace,
} from '../../schema/gen/log.ts';
import { checkSize, reject } from './rejected.ts';

/** All checks of a transaction can name this many reads. A check has one for each partition that it depends on. */
export const readsMax: number = 16 * manyMax;

/**
 * Maximum size of a template in a transaction's read, in bytes. The leader must compare the template with every change
 * in the space.
 */
export const transactionTemplateBytesMax: number = 64 * 1_024;
/** The template and the earlier increments of each need. */
const placeBytesMax = (1 + keptNeedsMax) * (transactionTemplateBytesMax + 32 * manyMax);

export function encodeCheck(check: Check): Uint8Array {
  return encodeMessage(writeCheck, check);
}

/** Throws RejectedError. */
export function decodeCheck(check: Uint8Array, field: string): Check {
  try {
    return decodeMessage(readCheck, check);
  } catch {
    const message = 'is not a check; pass the `check` of an answer unchanged';
    return reject('REQUEST_INVALID', field, message);
  }
}

/** One of the checks can be that of a flush. Throws RejectedError. */
export function decodeChecks(checks: readonly Uint8Array[], field: string): readonly ReadId[] {
  const all = checks.slice(0, manyMax + 1).map((check) => decodeCheck(check, field));
  const flushes = Number(all.some(({ changes }) => changes !== undefined));
  checkSize(field, checks.length - flushes, [0, manyMax], 'reads');
  const reads = flatMap(all, (check) => check.reads);
  checkSize(field, reads.length, [0, readsMax], 'reads of partitions');
  return reads;
}

export function encodePlace(place: Place | undefined): Uint8Array | undefined {
  return place && encodeMessage(writePlace, place);
}

/** Undefined if it is empty. Throws RejectedError. */
export function decodePlace(bytes: Uint8Array, field: string): Place | undefined {
  if (bytes.length === 0) return undefined;
  checkSize(field, bytes.length, [0, placeBytesMax], 'bytes');
  try {
    const place = decodeMessage(readPlace, bytes);
    if (allNeeds(place).every(isValid) && isNumber(place.priority ?? 0)) return place;
  } catch {
    // Rejected below.
  }
  return reject(
    'REQUEST_INVALID',
    field,
    'is not a place; pass the `place` of an answer unchanged',
  );
}

function isValid({ template, count, takes, amount, claim }: Need): boolean {
  // Only the router's own transactions claim.
  if (claim !== undefined) return false;
  if (template.length > transactionTemplateBytesMax || (!takes && count > 1)) return false;
  if (amount === undefined) return true;
  return !takes && [amount, ...(amount.earlier ?? [])].every(({ delta }) => isNumber(delta));
}

/** NaN has no order. */
function isNumber(value: Value): boolean {
  return !Number.isNaN(Number(numberOf(value)));
}
