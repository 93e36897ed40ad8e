/** Encodes and decodes the checks of transactions. Clients only pass them on. */
import { manyMax } from '@tuplet/proto';
import { decodeMessage, encodeMessage } from '../../base/wire-fields.ts';
import { type ReadId, readCheck, writeCheck } from '../../schema/gen/log.ts';
import { checkSize, reject } from './rejected.ts';

/** All checks of a transaction can name this many reads. A check has one for each partition that it depends on. */
export const readsMax: number = 16 * manyMax;

export function encodeCheck(reads: readonly ReadId[] | undefined): Uint8Array | undefined {
  return reads && encodeMessage(writeCheck, { reads });
}

/** Throws RejectedError. */
export function decodeChecks(checks: readonly Uint8Array[], field: string): readonly ReadId[] {
  checkSize(field, checks.length, [0, manyMax], 'checks');
  const reads = checks.flatMap((check) => {
    try {
      return decodeMessage(readCheck, check).reads;
    } catch {
      return reject(
        'REQUEST_INVALID',
        field,
        'is not a check; pass the `check` of an answer unchanged',
      );
    }
  });
  checkSize(field, reads.length, [0, readsMax], 'reads of partitions');
  return reads;
}
