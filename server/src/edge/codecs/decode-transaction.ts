/** Checks and converts the transactions in commits, reads and completions. Throws RejectedError. */

import { limits } from '@tuplet/proto';
import type * as contract from '@tuplet/proto/contract';
import type { TupleState } from '@tuplet/proto/contract';
import { resultsMax } from '../../base/limits.ts';
import type {
  Identity,
  Request,
  RequestedChange,
  RequestedTransaction,
  SpaceRef,
} from '../../node/calls/router/requests/request.ts';
import type { FieldValue } from '../../schema/gen/log.ts';
import {
  decodeCheck,
  decodeChecks,
  decodePlace,
  readsMax,
  transactionTemplateBytesMax,
} from './check-codec.ts';
import {
  cancelReasonOf,
  claimKeyOf,
  decodeNewTuple,
  positive,
  required,
  stepOf,
  traceOf,
  tupleOf,
} from './decode-fields.ts';
import { checkSize, durationMs, reject } from './rejected.ts';

/** Maximum size of the templates of all increments and updates in a transaction, in bytes. One turn compiles them all. */
const guardsBytesMax = 1_024 * 1_024;

/** Calls `identify` only for a valid request, because a digest can compile its templates. */
export function commitOf(
  message: contract.CommitRequest,
  space: SpaceRef,
  identify: () => Identity | undefined,
): Request {
  const { awaitConflict, wait } = message;
  if (message.transaction === null) reject('REQUEST_INVALID', 'transaction', 'missing');
  const transaction = transactionOf(message.transaction);
  const hasWait = transaction.reads.length > 0 || transaction.place !== undefined;
  if (awaitConflict && (transaction.changes.length > 0 || !hasWait))
    reject(
      'REQUEST_INVALID',
      'await_conflict',
      'needs a transaction with checks or a place, and no changes',
    );
  const waitMs = wait === null ? (awaitConflict ? Infinity : 0) : durationMs(wait, 'wait', 0);
  if (waitMs > 0 && !awaitConflict) reject('REQUEST_INVALID', 'wait', 'needs `await_conflict`');
  return {
    kind: 'commit',
    space,
    operation: identify(),
    transaction,
    waitMs,
  };
}

export function flushOf(message: contract.FlushRequest, space: SpaceRef): Request {
  const transaction = message.transaction && readingTransaction(message.transaction);
  if (!transaction?.changes.length && !transaction?.reads.length)
    reject('REQUEST_INVALID', 'transaction', 'needs a change or a check');
  return { kind: 'flush', space, transaction };
}

/** The transaction of a commit. */
export function transactionOf(message: contract.Transaction): RequestedTransaction {
  if (message.flushed.length > 0)
    reject('REQUEST_INVALID', 'transaction.flushed', 'a commit needs all changes and checks');
  return readingTransaction(message);
}

/** The transaction of a read or a flush. */
export function readingTransaction(message: contract.Transaction): RequestedTransaction {
  const { id, conflicts, changes, checks, place, trace, longestRun, timeLeft } = message;
  const flushed = flushedOf(message);
  const first = flushed?.changes ?? 0;
  checkSize('transaction.changes', first + changes.length, [0, resultsMax + 1], 'changes');
  const shared = traceOf(trace, 'transaction.');
  let [templateBytes, takenReads] = [0, 0];
  const decoded = changes.map((each, at) => {
    const change = changeOf(each, `transaction.changes[${first + at}]`, shared);
    if ('template' in change) templateBytes += change.template.length;
    if (change.kind === 'take') takenReads += change.reads.length;
    checkSize('transaction.changes', takenReads, [0, readsMax], 'reads of partitions in its takes');
    return change;
  });
  checkSize(
    'transaction.changes',
    templateBytes,
    [0, guardsBytesMax],
    'bytes in the templates of its increments and updates',
  );
  return {
    age: id || undefined,
    conflicts,
    changes: decoded,
    reads: decodeChecks(checks, 'transaction.checks'),
    flushed,
    place: decodePlace(place, 'transaction.place'),
    lastAttemptMs:
      longestRun === null || conflicts === 0
        ? undefined
        : Math.min(durationMs(longestRun, 'transaction.longest_run', 0), 2 ** 31),
    leftMs:
      timeLeft === null
        ? undefined
        : Math.min(durationMs(timeLeft, 'transaction.time_left', 0), 2 ** 31),
  };
}

function flushedOf({ flushed }: contract.Transaction): RequestedTransaction['flushed'] {
  if (flushed.length === 0) return undefined;
  const check = decodeCheck(flushed, 'transaction.flushed');
  if (check.changes === undefined)
    reject('REQUEST_INVALID', 'transaction.flushed', 'must be the check of a Flush');
  return check;
}

function changeOf(
  { kind: change }: contract.Change,
  path: string,
  trace: string | undefined,
): RequestedChange {
  if (change === null)
    reject(
      'REQUEST_INVALID',
      path,
      'missing; set one of write, put, update, increment, delete, take, cancel, complete and save_step',
    );
  const at = `${path}.${change.kind === 'saveStep' ? 'save_step' : change.kind}`;
  switch (change.kind) {
    case 'write':
      return { kind: 'write', tuple: decodeNewTuple(change.value, `${at}.`, trace) };
    case 'put':
      return putOf(change.value, at, trace);
    case 'delete':
      return {
        kind: 'delete',
        tag: required(change.value.tag, `${at}.tag`),
        key: required(change.value.key, `${at}.key`),
      };
    case 'increment': {
      const { template, fieldIndex, delta, willWait } = change.value;
      if (willWait)
        checkSize(
          `${at}.template`,
          template?.length ?? 0,
          [0, transactionTemplateBytesMax],
          'bytes',
        );
      return {
        kind: 'increment',
        template: required(template, `${at}.template`),
        field: fieldIndex,
        delta: required(delta, `${at}.delta`),
        willWait: willWait || undefined,
      };
    }
    case 'update': {
      const { template, fields, keepSteps, leaseChange } = change.value;
      return {
        kind: 'update',
        template: required(template, `${at}.template`),
        fields: fieldValuesOf(fields, `${at}.fields`),
        keepsSteps: keepSteps || undefined,
        leaseMs:
          leaseChange?.kind === 'lease'
            ? durationMs(leaseChange.value, `${at}.lease`, 1)
            : undefined,
        removesLease: (leaseChange?.kind === 'removeLease' && leaseChange.value) || undefined,
        keepsLease: (leaseChange?.kind === 'keepLease' && leaseChange.value) || undefined,
      };
    }
    case 'cancel': {
      const { tupleId, reason } = change.value;
      return {
        kind: 'cancel',
        job: positive(tupleId, `${at}.tuple_id`),
        reason: cancelReasonOf(reason),
      };
    }
    case 'take': {
      const reads = decodeChecks([change.value], at).filter(({ taken }) => taken > 0);
      if (reads.length === 0)
        reject(
          'REQUEST_INVALID',
          at,
          'must be the check of a Read with `for_take` that has found tuples',
        );
      return { kind: 'take', reads };
    }
    case 'complete':
      return { kind: 'claim', claim: claimKeyOf(change.value, at) };
    default: {
      const { claim, step } = change.value;
      if (step === null) reject('REQUEST_INVALID', `${at}.step`, 'missing');
      return {
        kind: 'claim',
        claim: claimKeyOf(claim, `${at}.claim`),
        step: stepOf(step, `${at}.step`),
      };
    }
  }
}

function putOf(message: contract.Put, at: string, trace: string | undefined): RequestedChange {
  const { tuple, lease, delay, delayMax, removeLease } = message;
  if (removeLease && lease !== null)
    reject('REQUEST_INVALID', `${at}.remove_lease`, 'cannot be combined with `lease`');
  if (delayMax !== null && delay === null)
    reject('REQUEST_INVALID', `${at}.delay_max`, 'needs `delay`');
  const delayMsMax = delayMax === null ? undefined : durationMs(delayMax, `${at}.delay_max`, 0);
  const put = tupleOf(tuple, lease, delay, `${at}.`, trace);
  const delayMs = Math.min(put.delayMs ?? 0, delayMsMax ?? Infinity) || undefined;
  const [restarts, removesLease] = [delay !== null, removeLease || undefined];
  return { kind: 'put', tuple: { ...put, delayMs }, restarts, delayMsMax, removesLease };
}

function fieldValuesOf(fields: readonly contract.FieldValue[], path: string): FieldValue[] {
  checkSize(path, fields.length, [1, limits.arityMax - 1], 'fields');
  return fields.map(({ fieldIndex: field, value }, at) => {
    if (field >= limits.arityMax || fields.findIndex((each) => each.fieldIndex === field) < at)
      reject(
        'REQUEST_INVALID',
        `${path}[${at}].field_index`,
        `must be below ${limits.arityMax} and differ from the others, got ${field}`,
      );
    return { field, value: required(value, `${path}[${at}].value`) };
  });
}

/** The transaction of a search, if it has one. Such a search finds the tuples in all states. */
export function searchingTransaction(message: {
  readonly transaction: contract.Transaction | null;
  readonly template: Uint8Array | null;
  readonly states: readonly TupleState[];
}): RequestedTransaction | undefined {
  const { transaction, template, states } = message;
  if (transaction === null) return undefined;
  if (states.length > 0) reject('REQUEST_INVALID', 'states', 'must be empty in a transaction');
  checkSize(
    'template',
    required(template, 'template').length,
    [0, transactionTemplateBytesMax],
    'bytes',
  );
  return readingTransaction(transaction);
}
